//! Commands for a session that another node owns: a CoA change, a disconnect, or an LCP echo check.
//!
//! The owner does not acknowledge a command. The sender sees in its own copy of the table whether the command
//! is done, and repeats it until then, to the new owner if the group has moved. Commands are idempotent. Each
//! is a tag followed by JSON, and a node ignores unknown tags.

use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::terminating;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::request_queue::RequestQueue;
use crate::peers::tags;

/// Maximum queued commands from other nodes. Further commands are dropped and counted, and their senders
/// repeat them.
const COMMANDS_MAX: usize = 256;

/// A command to a session's owner to change, end or check the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoteSessionCommand {
    tunnel: u16,
    session: u16,
    /// Identifies the session, because its tunnel and session IDs may have been reused.
    pub acct_session_id: String,
    /// The session's new rate limits, filters or timeouts.
    #[serde(default, skip_serializing_if = "SessionSettingsChange::is_empty")]
    pub change: SessionSettingsChange,
    /// Whether to end the session.
    #[serde(default)]
    pub end: bool,
    /// Whether to end the session unless its subscriber answers an LCP echo.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub probe: bool,
}

/// Reports that a subscriber has answered an echo check. Releases that do not support the message ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EchoReplyNotice(pub SessionIds);

impl EchoReplyNotice {
    pub fn encode(self) -> Vec<u8> {
        let (tunnel, session) = self.0;
        let ([a, b], [c, d]) = (tunnel.get().to_be_bytes(), session.get().to_be_bytes());
        vec![tags::ECHO_REPLY, a, b, c, d]
    }

    /// Decodes the message. Returns `None` for other messages.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let [tags::ECHO_REPLY, a, b, c, d] = *octets else {
            return None;
        };
        let tunnel = TunnelId::new(u16::from_be_bytes([a, b]))?;
        Some(Self((tunnel, SessionId::new(u16::from_be_bytes([c, d]))?)))
    }
}

impl RemoteSessionCommand {
    /// Creates a command that changes or ends the session with this row.
    pub fn new(
        (tunnel, session): SessionIds,
        row: &SessionRow,
        change: SessionSettingsChange,
        end: bool,
    ) -> Self {
        Self {
            tunnel: tunnel.get(),
            session: session.get(),
            acct_session_id: row.acct_session_id.clone(),
            change,
            end,
            probe: false,
        }
    }

    /// Creates a command that checks the session's subscriber with an LCP echo.
    pub fn probe(ids: SessionIds, row: &SessionRow) -> Self {
        Self { probe: true, ..Self::new(ids, row, SessionSettingsChange::default(), false) }
    }

    /// Returns the session's IDs, or `None` if they are invalid.
    pub fn ids(&self) -> Option<SessionIds> {
        TunnelId::new(self.tunnel).zip(SessionId::new(self.session))
    }

    /// Derives the command's result from the session's current row. Returns `None` while the command is
    /// pending.
    pub fn outcome(&self, row: Option<&SessionRow>) -> Option<RemoteCommandOutcome> {
        let Some(row) = row else {
            return Some(match self.end || self.probe {
                true => RemoteCommandOutcome::Done,
                false => RemoteCommandOutcome::Gone,
            });
        };
        match self.end || self.probe {
            // Once the row has a termination cause, whichever node owns the session will end it. Leaving the
            // open state is not enough, because the link could be renegotiated.
            true => terminating::cause(row).is_some().then_some(RemoteCommandOutcome::Done),
            // A new timeout can end the session at once.
            false if (row.is_open() || terminating::cause(row).is_some()) && self.change.is_in(row) => {
                Some(RemoteCommandOutcome::Done)
            }
            false => self.change.is_outdated(row).then_some(RemoteCommandOutcome::Outdated),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut octets = vec![tags::SESSION_COMMAND];
        octets.extend(serde_json::to_vec(self).expect("serializes to JSON"));
        octets
    }

    /// Decodes a command. Returns `None` for other messages, and for commands with unknown fields from a
    /// newer release.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let (tag, text) = octets.split_first()?;
        serde_json::from_slice(text).ok().filter(|_| *tag == tags::SESSION_COMMAND)
    }
}

/// The result of a [`RemoteSessionCommand`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteCommandOutcome {
    /// The session table shows the command's effect.
    Done,
    /// The session has ended meanwhile.
    Gone,
    /// So many newer commands have been applied that the row no longer shows whether this one was.
    Outdated,
}

/// The queue of commands from other nodes.
#[derive(Debug, Default)]
pub struct RemoteCommandQueue {
    requests: RequestQueue<RemoteSessionCommand, COMMANDS_MAX>,
}

impl RemoteCommandQueue {
    /// Queues a command. Returns `false` if it was dropped because the queue is full.
    pub fn take(&self, act: RemoteSessionCommand) -> bool {
        self.requests.push(act)
    }

    /// Takes the queue's receiver. Later calls return `None`.
    pub fn inbox(&self) -> Option<mpsc::Receiver<RemoteSessionCommand>> {
        self.requests.take_receiver()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Grant, PppRow};
    use holdfast_ppp::Cause;

    use super::*;

    fn ids() -> SessionIds {
        let tunnel = TunnelId::new(0x0102).expect("not zero");
        (tunnel, SessionId::new(5).expect("not zero"))
    }

    fn open_row(session_timeout: u32) -> SessionRow {
        let ppp = PppRow { passes_frames: true, ..PppRow::default() };
        let grant =
            Grant { session_timeout_s: Some(session_timeout).filter(|it| *it > 0), ..Grant::default() };
        SessionRow { acct_session_id: "0001-0002".to_owned(), ppp: Some(ppp), grant, ..SessionRow::default() }
    }

    fn change(session_timeout_s: u32) -> SessionSettingsChange {
        SessionSettingsChange {
            grant: Grant { session_timeout_s: Some(session_timeout_s), ..Grant::default() },
            ..SessionSettingsChange::default()
        }
    }

    #[test]
    fn commands_round_trip_and_match_no_other_message_type() {
        for act in [
            RemoteSessionCommand::new(ids(), &open_row(0), change(60), false),
            RemoteSessionCommand::new(ids(), &open_row(0), SessionSettingsChange::default(), true),
            RemoteSessionCommand::probe(ids(), &open_row(0)),
        ] {
            let octets = act.encode();
            assert!(octets.len() > 4);
            assert_eq!(crate::leader_messages::LeaderMessage::decode(&octets), None);
            assert_eq!(crate::pending_handovers::HandoverMessage::decode(&octets), None);
            assert_eq!(RemoteSessionCommand::decode(&octets), Some(act));
        }
        let notice = EchoReplyNotice(ids()).encode();
        assert_eq!(EchoReplyNotice::decode(&notice), Some(EchoReplyNotice(ids())));
        assert_eq!(RemoteSessionCommand::decode(&notice), None);
        assert_eq!(crate::leader_messages::LeaderMessage::decode(&notice), None);
        assert_eq!(crate::pending_handovers::HandoverMessage::decode(&notice), None);
        assert_eq!(RemoteSessionCommand::decode(&[]), None);
        assert_eq!(RemoteSessionCommand::decode(&[1, 2, 0, 0]), None, "a disconnect command");
        // A command from a newer release must not be executed partially.
        let newer =
            b"\xd2{\"tunnel\":258,\"session\":5,\"acct_session_id\":\"a\",\"end\":true,\"quietly\":true}";
        assert_eq!(RemoteSessionCommand::decode(newer), None);
    }

    #[test]
    fn change_command_completes_when_the_open_session_has_the_new_value() {
        let act = RemoteSessionCommand::new(ids(), &open_row(0), change(60), false);
        assert_eq!(act.outcome(Some(&open_row(0))), None);
        assert_eq!(act.outcome(Some(&open_row(60))), Some(RemoteCommandOutcome::Done));
        assert_eq!(act.outcome(None), Some(RemoteCommandOutcome::Gone));
        let mut closed = open_row(60);
        closed.close(None);
        assert_eq!(act.outcome(Some(&closed)), None, "PPP restarts, and the authorization may change");
    }

    #[test]
    fn disconnect_completes_when_the_session_is_terminating_or_removed() {
        let act = RemoteSessionCommand::new(ids(), &open_row(0), SessionSettingsChange::default(), true);
        assert_eq!(act.outcome(Some(&open_row(0))), None);
        assert_eq!(act.outcome(None), Some(RemoteCommandOutcome::Done));
        let mut left = open_row(0);
        terminating::mark_not_open(&mut left, None);
        assert_eq!(act.outcome(Some(&left)), None, "PPP restarts");
        terminating::mark_not_open(&mut left, Some(Cause::Administrative));
        assert_eq!(act.outcome(Some(&left)), Some(RemoteCommandOutcome::Done));
    }

    #[test]
    fn command_queue_is_bounded() {
        let acts = RemoteCommandQueue::default();
        let act = RemoteSessionCommand::new(ids(), &open_row(0), SessionSettingsChange::default(), true);
        assert!((0..COMMANDS_MAX).all(|_| acts.take(act.clone())));
        assert!(!acts.take(act));
    }
}
