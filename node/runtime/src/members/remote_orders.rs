//! Commands for a session that another node owns: a change from a RADIUS server, a disconnect, or a probe.
//!
//! The owner does not acknowledge a command. The sender sees in its own copy of the table whether the command is done,
//! and repeats it until then, to the new owner if the group has moved. Commands are idempotent. Each is a tag followed
//! by JSON, and a node ignores unknown tags.

use std::sync::Mutex;

use holdfast_cluster::records::SessionRow;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::lns::change::Change;
use crate::lns::ending;

/// Of other nodes, that wait to be carried out. More are dropped and counted; they come again.
const ORDERS_MAX: usize = 256;

const TAG: u8 = 0xd2;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoteOrder {
    tunnel: u16,
    session: u16,
    /// Of the session that is meant: its ids may be another's by now.
    pub acct_session_id: String,
    /// What it is to be held to from now on.
    #[serde(default, skip_serializing_if = "Change::is_empty")]
    pub change: Change,
    /// Whether it is to be ended.
    #[serde(default)]
    pub end: bool,
    /// Whether it is to be ended unless its subscriber gives a sign of life.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub probe: bool,
}

/// A subscriber who was asked for a sign of life has given one. Who does not know this message passes it over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StillThere(pub SessionIds);

/// The first octet; both ids follow.
const STILL_THERE: u8 = 0xd3;

impl StillThere {
    /// As it is sent.
    pub fn encode(self) -> Vec<u8> {
        let (tunnel, session) = self.0;
        let ([a, b], [c, d]) = (tunnel.get().to_be_bytes(), session.get().to_be_bytes());
        vec![STILL_THERE, a, b, c, d]
    }

    /// As it came; `None` if it is something else.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let [STILL_THERE, a, b, c, d] = *octets else {
            return None;
        };
        let tunnel = TunnelId::new(u16::from_be_bytes([a, b]))?;
        Some(Self((tunnel, SessionId::new(u16::from_be_bytes([c, d]))?)))
    }
}

impl RemoteOrder {
    /// For a session with this row.
    pub fn new((tunnel, session): SessionIds, row: &SessionRow, change: Change, end: bool) -> Self {
        Self {
            tunnel: tunnel.get(),
            session: session.get(),
            acct_session_id: row.acct_session_id.clone(),
            change,
            end,
            probe: false,
        }
    }

    /// To ask the subscriber of a session with this row for a sign of life.
    pub fn probe(ids: SessionIds, row: &SessionRow) -> Self {
        Self {
            probe: true,
            ..Self::new(ids, row, Change::default(), false)
        }
    }

    /// Of which session; `None` if there can be none.
    pub fn ids(&self) -> Option<SessionIds> {
        TunnelId::new(self.tunnel).zip(SessionId::new(self.session))
    }

    /// Whether it is done, or cannot be any more, by the row of the session that is meant; `None`: not yet.
    pub fn outcome(&self, row: Option<&SessionRow>) -> Option<Outcome> {
        let Some(row) = row else {
            return Some(match self.end || self.probe {
                true => Outcome::Done,
                false => Outcome::Gone,
            });
        };
        match self.end || self.probe {
            // Whoever owns it from here on ends it. Having left open is not enough: the link could be negotiated anew.
            true => ending::cause(row).is_some().then_some(Outcome::Done),
            // A new timeout can end the session at once.
            false if (row.is_open() || ending::cause(row).is_some()) && self.change.is_in(row) => {
                Some(Outcome::Done)
            }
            false => self.change.is_outdated(row).then_some(Outcome::Outdated),
        }
    }

    /// As it goes to another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut octets = vec![TAG];
        octets.extend(serde_json::to_vec(self).expect("numbers and texts can be written as JSON"));
        octets
    }

    /// As it came; `None` for what is none, or of a newer version.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let (tag, text) = octets.split_first()?;
        serde_json::from_slice(text).ok().filter(|_| *tag == TAG)
    }
}

/// What became of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The table has it.
    Done,
    /// The session has ended meanwhile.
    Gone,
    /// The session has followed so many newer orders that it cannot know whether it has followed this one.
    Outdated,
}

/// Those of other nodes that wait.
#[derive(Debug)]
pub struct RemoteOrders {
    sender: mpsc::Sender<RemoteOrder>,
    inbox: Mutex<Option<mpsc::Receiver<RemoteOrder>>>,
}

impl Default for RemoteOrders {
    fn default() -> Self {
        let (sender, inbox) = mpsc::channel(ORDERS_MAX);
        Self {
            sender,
            inbox: Mutex::new(Some(inbox)),
        }
    }
}

impl RemoteOrders {
    /// `false`: dropped, too many wait.
    pub fn take(&self, act: RemoteOrder) -> bool {
        self.sender.try_send(act).is_ok()
    }

    /// For the one who carries them out; `None` when taken already.
    pub fn inbox(&self) -> Option<mpsc::Receiver<RemoteOrder>> {
        self.inbox.lock().expect("held for a take").take()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{NcpRow, PppRow};
    use holdfast_ppp::Cause;

    use super::*;

    fn ids() -> SessionIds {
        let tunnel = TunnelId::new(0x0102).expect("not zero");
        (tunnel, SessionId::new(5).expect("not zero"))
    }

    fn open(session_timeout: u32) -> SessionRow {
        let ncp = NcpRow {
            open: true,
            ..NcpRow::default()
        };
        let ppp = PppRow {
            ncps: vec![ncp],
            session_timeout,
            ..PppRow::default()
        };
        SessionRow {
            acct_session_id: "0001-0002".to_owned(),
            ppp: Some(ppp),
            ..SessionRow::default()
        }
    }

    fn change(session_timeout_s: u32) -> Change {
        Change {
            session_timeout_s: Some(session_timeout_s),
            ..Change::default()
        }
    }

    #[test]
    fn an_act_comes_as_it_went_and_is_no_other_order() {
        for act in [
            RemoteOrder::new(ids(), &open(0), change(60), false),
            RemoteOrder::new(ids(), &open(0), Change::default(), true),
            RemoteOrder::probe(ids(), &open(0)),
        ] {
            let octets = act.encode();
            assert!(octets.len() > 4);
            assert_eq!(crate::members::leader_orders::Message::decode(&octets), None);
            assert_eq!(crate::members::handover::Notice::decode(&octets), None);
            assert_eq!(RemoteOrder::decode(&octets), Some(act));
        }
        let there = StillThere(ids()).encode();
        assert_eq!(StillThere::decode(&there), Some(StillThere(ids())));
        assert_eq!(RemoteOrder::decode(&there), None);
        assert_eq!(crate::members::leader_orders::Message::decode(&there), None);
        assert_eq!(crate::members::handover::Notice::decode(&there), None);
        assert_eq!(RemoteOrder::decode(&[]), None);
        assert_eq!(RemoteOrder::decode(&[1, 2, 0, 0]), None, "the end of a session");
        // Half of what a newer version wants is not what it wants.
        let newer =
            b"\xd2{\"tunnel\":258,\"session\":5,\"acct_session_id\":\"a\",\"end\":true,\"quietly\":true}";
        assert_eq!(RemoteOrder::decode(newer), None);
    }

    #[test]
    fn a_change_is_done_when_the_open_row_has_it() {
        let act = RemoteOrder::new(ids(), &open(0), change(60), false);
        assert_eq!(act.outcome(Some(&open(0))), None);
        assert_eq!(act.outcome(Some(&open(60))), Some(Outcome::Done));
        assert_eq!(act.outcome(None), Some(Outcome::Gone));
        let mut closed = open(60);
        closed.ppp.as_mut().expect("set").ncps.clear();
        assert_eq!(
            act.outcome(Some(&closed)),
            None,
            "PPP begins anew, and may grant otherwise"
        );
    }

    #[test]
    fn an_end_is_done_when_the_row_says_that_the_session_ends_or_is_gone() {
        let act = RemoteOrder::new(ids(), &open(0), Change::default(), true);
        assert_eq!(act.outcome(Some(&open(0))), None);
        assert_eq!(act.outcome(None), Some(Outcome::Done));
        let mut left = open(0);
        ending::leave_open(&mut left, None);
        assert_eq!(act.outcome(Some(&left)), None, "PPP begins anew");
        ending::leave_open(&mut left, Some(Cause::Administrative));
        assert_eq!(act.outcome(Some(&left)), Some(Outcome::Done));
    }

    #[test]
    fn no_more_wait_than_there_is_room_for() {
        let acts = RemoteOrders::default();
        let act = RemoteOrder::new(ids(), &open(0), Change::default(), true);
        assert!((0..ORDERS_MAX).all(|_| acts.take(act.clone())));
        assert!(!acts.take(act));
    }
}
