//! The calls of one tunnel (RFC 2661 §7.4 and §7.5): their state machines and their lookup table.
//!
//! A state machine only returns an action. The connection sends the messages.

mod lac;
mod lns;
mod outgoing;
mod table;

pub(crate) use table::CallTable;

use std::time::Duration;

use crate::ids::SessionId;
use crate::message::{Iccn, Icrq, Ocrq};

/// Which end of the call this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRole {
    /// This side answers incoming calls and requests outgoing calls.
    Lns,
    /// This side requests incoming calls and answers outgoing calls.
    Lac,
}

/// Which messages set a call up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// ICRQ, ICRP and ICCN.
    Incoming,
    /// OCRQ, OCRP and OCCN.
    Outgoing,
}

/// The state of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallState {
    /// The call has not started, or has ended.
    Idle,
    /// The request waits for the tunnel to open.
    WaitTunnel,
    /// The ICRQ or OCRQ is sent.
    WaitReply,
    /// The ICRP or OCRP is sent or received, and the ICCN or OCCN is yet to follow.
    WaitConnect,
    /// Data may flow.
    Established,
}

/// An event for a call's state machine. The request is an ICRQ or OCRQ, the reply an ICRP or OCRP, and
/// "connected" an ICCN or OCCN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallInput {
    RequestAcceptable,
    RequestRefused,
    Reply,
    ReplyRefused,
    ConnectedAcceptable,
    ConnectedRefused,
    Cdn,
    /// A local close, caused by an operator, a timeout or an invalid message.
    Close,
    /// This side requests a call.
    Dial,
    TunnelOpen,
    /// The called party of an outgoing call has answered.
    Answered,
}

/// The action that a state transition requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallAction {
    Nothing,
    SendRequest,
    SendReply,
    SendConnected,
    SendCdn,
    /// Data may flow from now on.
    Connect,
    CleanUp,
}

/// Returns the action and the next state, from the state machine for this direction and role.
pub(crate) fn transition(
    (direction, role): (Direction, CallRole),
    state: CallState,
    input: CallInput,
) -> (CallAction, CallState) {
    match (direction, role) {
        (Direction::Incoming, CallRole::Lns) => lns::transition(state, input),
        (Direction::Incoming, CallRole::Lac) => lac::transition(state, input),
        (Direction::Outgoing, CallRole::Lns) => outgoing::lns_transition(state, input),
        (Direction::Outgoing, CallRole::Lac) => outgoing::lac_transition(state, input),
    }
}

/// The messages with which a LAC sets up an incoming call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    /// The call request. The connection sets its session ID.
    pub icrq: Icrq,
    /// Sent when the LNS accepts the call.
    pub iccn: Iccn,
    /// The Random Vector for hiding the subscriber's response or password in the ICCN with the tunnel's
    /// secret. It must be random and never reused.
    pub random_vector: Option<[u8; 16]>,
}

/// The state of one call. It is limited to 40 bytes, because a node holds a hundred thousand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) peer: Option<SessionId>,
    pub(crate) direction: Direction,
    pub(crate) role: CallRole,
    pub(crate) state: CallState,
    /// When the call's setup times out.
    pub(crate) deadline: Option<Duration>,
    /// The messages still to be sent for a locally requested call.
    pub(crate) request: Option<Box<CallRequest>>,
}

/// A call that this side requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallRequest {
    Incoming(Box<Dial>),
    Outgoing(Ocrq),
}

impl Call {
    /// Creates a call by applying `input` to the idle state.
    pub(crate) fn new(machine: (Direction, CallRole), input: CallInput) -> Self {
        Self {
            peer: None,
            direction: machine.0,
            role: machine.1,
            state: transition(machine, CallState::Idle, input).1,
            deadline: None,
            request: None,
        }
    }

    pub(crate) fn transition(&self, input: CallInput) -> (CallAction, CallState) {
        transition((self.direction, self.role), self.state, input)
    }

    pub(crate) fn snapshot(&self, local: SessionId) -> CallSnapshot {
        CallSnapshot {
            local,
            peer: self.peer,
            role: self.role,
            state: match (self.direction, self.role, self.state) {
                (Direction::Outgoing, CallRole::Lns, CallState::WaitConnect) => CallState::WaitReply,
                (_, _, state) => state,
            },
            deadline: self.deadline,
            dial: match self.request.as_deref() {
                Some(CallRequest::Incoming(dial)) => Some(dial.clone()),
                Some(CallRequest::Outgoing(_)) | None => None,
            },
        }
    }

    pub(crate) fn restore(snapshot: &CallSnapshot) -> Self {
        let (direction, state) = match (snapshot.role, snapshot.state) {
            (CallRole::Lns, CallState::WaitReply) if snapshot.peer.is_some() => {
                (Direction::Outgoing, CallState::WaitConnect)
            }
            (CallRole::Lns, state @ (CallState::WaitTunnel | CallState::WaitReply))
            | (CallRole::Lac, state @ CallState::WaitConnect) => (Direction::Outgoing, state),
            // Treat all other calls as incoming. That is also safe for an established outgoing call, because
            // both kinds then behave alike.
            (_, state) => (Direction::Incoming, state),
        };
        Self {
            peer: snapshot.peer,
            direction,
            role: snapshot.role,
            state,
            deadline: snapshot.deadline,
            request: snapshot.dial.clone().map(|dial| Box::new(CallRequest::Incoming(dial))),
        }
    }
}

/// The persistent state of a call, which the application stores to restore the call after a restart.
///
/// Whether the call is incoming or outgoing is not stored, but inferred from role and state. For that reason,
/// an LNS that waits for an OCCN appears in [`CallState::WaitReply`], with `peer` set. An OCRQ that waits for
/// its tunnel is not stored: after a restore, that call is closed when the tunnel opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallSnapshot {
    /// The local session ID.
    pub local: SessionId,
    /// The peer's session id, once known.
    pub peer: Option<SessionId>,
    /// This side's role in the call.
    pub role: CallRole,
    /// The state of the call.
    pub state: CallState,
    /// When the call's setup times out, on the same clock as the `now` arguments of [`crate::Connection`].
    pub deadline: Option<Duration>,
    /// On a LAC: the setup messages that are still to be sent.
    pub dial: Option<Box<Dial>>,
}

/// Handles any input that does not advance the call's setup, once the peer is aware of the call.
fn unexpected(state: CallState, input: CallInput) -> (CallAction, CallState) {
    match input {
        CallInput::Cdn => (CallAction::CleanUp, CallState::Idle),
        CallInput::RequestAcceptable
        | CallInput::RequestRefused
        | CallInput::Reply
        | CallInput::ReplyRefused
        | CallInput::ConnectedAcceptable
        | CallInput::ConnectedRefused
        | CallInput::Close => (CallAction::SendCdn, CallState::Idle),
        CallInput::Dial | CallInput::TunnelOpen | CallInput::Answered => (CallAction::Nothing, state),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The inputs of incoming calls, in the order of the variants.
    pub(super) const INPUTS: [CallInput; 10] = [
        CallInput::RequestAcceptable,
        CallInput::RequestRefused,
        CallInput::Reply,
        CallInput::ReplyRefused,
        CallInput::ConnectedAcceptable,
        CallInput::ConnectedRefused,
        CallInput::Cdn,
        CallInput::Close,
        CallInput::Dial,
        CallInput::TunnelOpen,
    ];

    #[test]
    fn call_fits_in_40_bytes() {
        assert!(size_of::<Call>() <= 40, "{}", size_of::<Call>());
    }
}
