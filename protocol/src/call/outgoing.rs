//! The state machines of outgoing calls (RFC 2661 §7.5). An ICRP or ICCN for such a call is treated as an
//! unacceptable OCRP.

use super::{CallAction as Action, CallInput as Input, CallState as State, unexpected};

/// The LAC, which dials (§7.5.1). [`State::WaitConnect`] is the RFC's wait-cs-answer.
///
/// | state | event | action | next |
/// |---|---|---|---|
/// | idle | OCRQ acceptable | send OCRP, dial | wait-cs-answer |
/// | idle | OCRQ not acceptable, OCRP | send CDN, clean up | idle |
/// | idle | OCCN, CDN | clean up | idle |
/// | wait-cs-answer | the called party answers | send OCCN | established |
/// | wait-cs-answer, established | failure, line drop or close | send CDN, clean up | idle |
/// | wait-cs-answer, established | OCRQ, OCRP, OCCN | send CDN, clean up | idle |
/// | wait-cs-answer, established | CDN | clean up | idle |
pub(super) fn lac_transition(state: State, input: Input) -> (Action, State) {
    match (state, input) {
        (State::Idle, Input::RequestAcceptable) => (Action::SendReply, State::WaitConnect),
        (State::Idle, Input::RequestRefused | Input::Reply | Input::ReplyRefused) => DISCONNECT,
        (State::Idle, Input::ConnectedAcceptable | Input::ConnectedRefused | Input::Cdn) => CLEAN_UP,
        (State::Idle, Input::Close | Input::Dial | Input::TunnelOpen | Input::Answered) => {
            (Action::Nothing, state)
        }
        (State::WaitConnect, Input::Answered) => (Action::SendConnected, State::Established),
        (State::WaitConnect | State::Established, _) => unexpected(state, input),
        // Only the LNS has these states.
        (State::WaitTunnel | State::WaitReply, _) => CLEAN_UP,
    }
}

/// The LNS, which requests the call (§7.5.2).
///
/// | state | event | action | next |
/// |---|---|---|---|
/// | idle | local open | open the tunnel if needed | wait-tunnel |
/// | idle | OCRP, OCCN, CDN | clean up | idle |
/// | wait-tunnel | tunnel open | send OCRQ | wait-reply |
/// | wait-tunnel | local close | clean up | idle |
/// | wait-reply | OCRP acceptable | none | wait-connect |
/// | wait-reply | OCRP not acceptable, OCRQ, OCCN | send CDN, clean up | idle |
/// | wait-connect | OCCN | none | established |
/// | wait-connect | OCRQ, OCRP | send CDN, clean up | idle |
/// | established | OCRQ, OCRP, OCCN | send CDN, clean up | idle |
/// | wait-reply, wait-connect, established | CDN | clean up | idle |
/// | wait-reply, wait-connect, established | local close | send CDN, clean up | idle |
pub(super) fn lns_transition(state: State, input: Input) -> (Action, State) {
    match (state, input) {
        (State::Idle, Input::Dial) => (Action::Nothing, State::WaitTunnel),
        (State::Idle, Input::Reply | Input::ReplyRefused | Input::Cdn) => CLEAN_UP,
        (State::Idle, Input::ConnectedAcceptable | Input::ConnectedRefused) => CLEAN_UP,
        (State::WaitTunnel, Input::TunnelOpen) => (Action::SendRequest, State::WaitReply),
        (State::WaitTunnel, Input::Close) => CLEAN_UP,
        // The peer has not received the session ID yet.
        (State::Idle | State::WaitTunnel, _) => (Action::Nothing, state),
        (State::WaitReply, Input::Reply) => (Action::Nothing, State::WaitConnect),
        (State::WaitConnect, Input::ConnectedAcceptable) => (Action::Connect, State::Established),
        (State::WaitReply | State::WaitConnect | State::Established, _) => unexpected(state, input),
    }
}

const DISCONNECT: (Action, State) = (Action::SendCdn, State::Idle);
const CLEAN_UP: (Action, State) = (Action::CleanUp, State::Idle);

#[cfg(test)]
mod tests {
    use super::super::tests::INPUTS;
    use super::*;

    /// Checks a row of a table. Each letter is the cell for one input: OCRQ (acceptable, not), OCRP
    /// (acceptable, not), OCCN (acceptable, not), CDN, close, dial, tunnel open, answered. `D` sends a CDN,
    /// `c` cleans up, `-` changes nothing, and `>` is `advance`.
    fn assert_row(
        machine: fn(State, Input) -> (Action, State),
        state: State,
        cells: &[u8; 11],
        advance: Option<(Action, State)>,
    ) {
        for (input, cell) in INPUTS.into_iter().chain([Input::Answered]).zip(cells) {
            let expected = match cell {
                b'D' => Some((Action::SendCdn, State::Idle)),
                b'c' => Some((Action::CleanUp, State::Idle)),
                b'-' => Some((Action::Nothing, state)),
                _ => advance,
            };
            assert_eq!(Some(machine(state, input)), expected, "{input:?} in {state:?}");
        }
    }

    #[test]
    fn lac_transitions_match_the_table() {
        use {Action::*, State::*};
        assert_row(lac_transition, Idle, b">DDDccc----", Some((SendReply, WaitConnect)));
        assert_row(lac_transition, WaitConnect, b"DDDDDDcD-->", Some((SendConnected, Established)));
        assert_row(lac_transition, Established, b"DDDDDDcD---", None);
        assert_row(lac_transition, WaitTunnel, b"ccccccccccc", None);
        assert_row(lac_transition, WaitReply, b"ccccccccccc", None);
    }

    #[test]
    fn lns_transitions_match_the_table() {
        use {Action::*, State::*};
        assert_row(lns_transition, Idle, b"--ccccc->--", Some((Nothing, WaitTunnel)));
        assert_row(lns_transition, WaitTunnel, b"-------c->-", Some((SendRequest, WaitReply)));
        assert_row(lns_transition, WaitReply, b"DD>DDDcD---", Some((Nothing, WaitConnect)));
        assert_row(lns_transition, WaitConnect, b"DDDD>DcD---", Some((Connect, Established)));
        assert_row(lns_transition, Established, b"DDDDDDcD---", None);
    }
}
