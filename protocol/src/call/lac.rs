//! The LAC's state machine for incoming calls (RFC 2661 §7.4.1). The connection carries out the actions.
//!
//! | state | event | action | next |
//! |---|---|---|---|
//! | idle | call detected | open tunnel if needed | wait-tunnel |
//! | idle | ICCN, ICRP, CDN | clean up | idle |
//! | wait-tunnel | line drop or close | clean up | idle |
//! | wait-tunnel | tunnel open | send ICRQ | wait-reply |
//! | wait-reply | ICRP acceptable | send ICCN | established |
//! | wait-reply | ICRP not acceptable | send CDN, clean up | idle |
//! | wait-reply | ICRQ | send CDN, clean up | idle |
//! | wait-reply | CDN, ICCN | clean up | idle |
//! | wait-reply | line drop or close | send CDN, clean up | idle |
//! | established | CDN | clean up | idle |
//! | established | ICRQ, ICRP, ICCN | send CDN, clean up | idle |
//! | established | line drop or close | send CDN, clean up | idle |
//!
//! In wait-tunnel the peer has not received the session ID yet, so messages for that ID are ignored.

use super::{CallAction as Action, CallInput as Input, CallState as State, unexpected};

/// Returns the action and the next state for an input.
pub(crate) fn transition(state: State, input: Input) -> (Action, State) {
    match state {
        State::Idle => idle(input),
        State::WaitTunnel => wait_tunnel(input),
        State::WaitReply => wait_reply(input),
        State::Established => unexpected(State::Established, input),
        // Only the LNS uses this state for incoming calls.
        State::WaitConnect => (Action::CleanUp, State::Idle),
    }
}

fn idle(input: Input) -> (Action, State) {
    match input {
        Input::Dial => (Action::Nothing, State::WaitTunnel),
        Input::ConnectedAcceptable
        | Input::ConnectedRefused
        | Input::Reply
        | Input::ReplyRefused
        | Input::Cdn => (Action::CleanUp, State::Idle),
        Input::RequestAcceptable
        | Input::RequestRefused
        | Input::Close
        | Input::TunnelOpen
        | Input::Answered => (Action::Nothing, State::Idle),
    }
}

fn wait_tunnel(input: Input) -> (Action, State) {
    match input {
        Input::Close => (Action::CleanUp, State::Idle),
        Input::TunnelOpen => (Action::SendRequest, State::WaitReply),
        Input::Dial
        | Input::Answered
        | Input::RequestAcceptable
        | Input::RequestRefused
        | Input::Reply
        | Input::ReplyRefused
        | Input::ConnectedAcceptable
        | Input::ConnectedRefused
        | Input::Cdn => (Action::Nothing, State::WaitTunnel),
    }
}

fn wait_reply(input: Input) -> (Action, State) {
    match input {
        Input::Reply => (Action::SendConnected, State::Established),
        Input::ReplyRefused | Input::RequestAcceptable | Input::RequestRefused | Input::Close => {
            (Action::SendCdn, State::Idle)
        }
        Input::Cdn | Input::ConnectedAcceptable | Input::ConnectedRefused => (Action::CleanUp, State::Idle),
        Input::Dial | Input::TunnelOpen | Input::Answered => (Action::Nothing, State::WaitReply),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::INPUTS;
    use super::*;
    use Action::*;
    use State::*;

    fn row(state: State) -> [(Action, State); 10] {
        INPUTS.map(|input| transition(state, input))
    }

    #[test]
    fn transitions_from_idle() {
        let clean = (CleanUp, Idle);
        let none = (Nothing, Idle);
        assert_eq!(
            row(Idle),
            [none, none, clean, clean, clean, clean, clean, none, (Nothing, WaitTunnel), none]
        );
    }

    #[test]
    fn transitions_from_wait_tunnel() {
        let none = (Nothing, WaitTunnel);
        let expected =
            [none, none, none, none, none, none, none, (CleanUp, Idle), none, (SendRequest, WaitReply)];
        assert_eq!(row(WaitTunnel), expected);
    }

    #[test]
    fn transitions_from_wait_reply() {
        let cdn = (SendCdn, Idle);
        let clean = (CleanUp, Idle);
        let none = (Nothing, WaitReply);
        let expected = [cdn, cdn, (SendConnected, Established), cdn, clean, clean, clean, cdn, none, none];
        assert_eq!(row(WaitReply), expected);
    }

    #[test]
    fn transitions_from_established() {
        let cdn = (SendCdn, Idle);
        let none = (Nothing, Established);
        assert_eq!(row(Established), [cdn, cdn, cdn, cdn, cdn, cdn, (CleanUp, Idle), cdn, none, none]);
    }

    #[test]
    fn any_event_in_an_lns_only_state_clears_the_call() {
        assert_eq!(row(WaitConnect), [(CleanUp, Idle); 10]);
    }
}
