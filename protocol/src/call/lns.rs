//! The LNS's state machine for incoming calls (RFC 2661 §7.4.2). The connection carries out the actions.
//!
//! | state | event | action | next |
//! |---|---|---|---|
//! | idle | ICRQ acceptable | send ICRP | wait-connect |
//! | idle | ICRQ not acceptable | send CDN, clean up | idle |
//! | idle | ICRP | send CDN, clean up | idle |
//! | idle | ICCN | clean up | idle |
//! | wait-connect | ICCN acceptable | prepare for data | established |
//! | wait-connect | ICCN not acceptable | send CDN, clean up | idle |
//! | wait-connect | ICRQ or ICRP | send CDN, clean up | idle |
//! | established | ICRQ, ICRP or ICCN | send CDN, clean up | idle |
//! | any | CDN | clean up | idle |
//! | wait-connect, established | local close | send CDN, clean up | idle |
//!
//! An OCRP or OCCN for an incoming call is treated as an unacceptable ICRP.

use super::{CallAction as Action, CallInput as Input, CallState as State, unexpected};

/// Returns the action and the next state for an input.
pub(crate) fn transition(state: State, input: Input) -> (Action, State) {
    match state {
        State::Idle => idle(input),
        State::WaitConnect => wait_connect(input),
        State::Established => unexpected(State::Established, input),
        // Only the LAC uses these states for incoming calls.
        State::WaitTunnel | State::WaitReply => (Action::CleanUp, State::Idle),
    }
}

fn idle(input: Input) -> (Action, State) {
    match input {
        Input::RequestAcceptable => (Action::SendReply, State::WaitConnect),
        Input::RequestRefused | Input::Reply | Input::ReplyRefused => (Action::SendCdn, State::Idle),
        Input::ConnectedAcceptable | Input::ConnectedRefused | Input::Cdn => (Action::CleanUp, State::Idle),
        Input::Close | Input::Dial | Input::TunnelOpen | Input::Answered => (Action::Nothing, State::Idle),
    }
}

fn wait_connect(input: Input) -> (Action, State) {
    match input {
        Input::ConnectedAcceptable => (Action::Connect, State::Established),
        Input::ConnectedRefused
        | Input::RequestAcceptable
        | Input::RequestRefused
        | Input::Reply
        | Input::ReplyRefused
        | Input::Close => (Action::SendCdn, State::Idle),
        Input::Cdn => (Action::CleanUp, State::Idle),
        Input::Dial | Input::TunnelOpen | Input::Answered => (Action::Nothing, State::WaitConnect),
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
        let cdn = (SendCdn, Idle);
        let clean = (CleanUp, Idle);
        let none = (Nothing, Idle);
        assert_eq!(
            row(Idle),
            [(SendReply, WaitConnect), cdn, cdn, cdn, clean, clean, clean, none, none, none]
        );
    }

    #[test]
    fn transitions_from_wait_connect() {
        let cdn = (SendCdn, Idle);
        let none = (Nothing, WaitConnect);
        assert_eq!(
            row(WaitConnect),
            [cdn, cdn, cdn, cdn, (Connect, Established), cdn, (CleanUp, Idle), cdn, none, none]
        );
    }

    #[test]
    fn transitions_from_established() {
        let cdn = (SendCdn, Idle);
        let none = (Nothing, Established);
        assert_eq!(row(Established), [cdn, cdn, cdn, cdn, cdn, cdn, (CleanUp, Idle), cdn, none, none]);
    }

    #[test]
    fn any_event_in_a_lac_only_state_clears_the_call() {
        for state in [WaitTunnel, WaitReply] {
            assert_eq!(row(state), [(CleanUp, Idle); 10]);
        }
    }
}
