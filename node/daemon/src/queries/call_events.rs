//! The starts and ends of the cluster's sessions, as a stream that a client can resume at any member.
//!
//! Nothing is stored for it. What a reader has missed is derived from the call history and the open sessions.

use std::cmp::Ordering::{Greater, Less};
use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, PastCall, SessionInfo};
use holdfast_cluster::records::SessionRow;
use holdfast_io::{clock, tasks};
use holdfast_monitoring::history::{CallEvent, CallOrder, CallRecord, EndedCalls};
use holdfast_protocol::SessionIds;
use holdfast_table::ended_calls::{Position, opened_table_ms};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;

use super::why;
use crate::NodeBackend;

/// A session's owner notes the time of the start before the table accepts it, so starts are replayed from this much earlier.
const COMMIT_DELAY_MAX_MS: u64 = 60_000;
/// How long to wait for a table that is behind the one from which the client comes.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// From when on a reader still needs the starts and the ends, in table time. It has no count of calls, which a reseller
/// must not learn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventId {
    /// A promotion may set the table's clock back.
    recovery: u64,
    starts_ms: u64,
    ends_ms: u64,
}

/// Something that happened to a call.
#[derive(Debug)]
pub enum CallNotification {
    /// With its Unix time.
    Online(Box<SessionInfo>, u64),
    Ended(Box<PastCall>),
    /// At least this many events cannot be replayed.
    Missed(u64),
}

/// A stream of the logins and ended calls of the whole cluster.
#[derive(Debug)]
pub struct CallEvents {
    node: Arc<NodeBackend>,
    live: broadcast::Receiver<CallEvent>,
    /// Of the last event that was returned.
    id: EventId,
    /// The number of the last end that was returned or is in `replay`.
    call_ends: Option<u64>,
    replay: VecDeque<Replayed>,
    /// The sessions whose ends were replayed. `live` may still have their starts.
    ended: HashSet<String>,
    /// The live starts before this time were replayed, if they are needed.
    live_from_ms: u64,
}

#[derive(Debug)]
enum Replayed {
    Missed(u64),
    StartOf(Arc<CallRecord>),
    End(Arc<CallRecord>),
    Open(SessionIds, Arc<SessionRow>),
    Done(EventId),
}

impl CallEvents {
    /// Follows the events after `last`, or else from now on.
    ///
    /// # Errors
    /// Another member probably knows more.
    pub async fn follow(node: Arc<NodeBackend>, last: Option<EventId>) -> Result<Self, ApiError> {
        let live = node.process.history.follow();
        let (id, replay, ended) = (last.unwrap_or_default(), VecDeque::new(), HashSet::new());
        let mut events = Self { node, live, id, call_ends: None, replay, ended, live_from_ms: 0 };
        if last.is_some() {
            let deadline = clock::since_boot() + LAG_TIMEOUT;
            loop {
                let (now, _) = events.present().await;
                let is_behind = events.node.shared.members.is_some()
                    && now.recovery == id.recovery
                    && now.ends_ms < id.ends_ms;
                if !is_behind && !events.node.lacks_quorum() {
                    break;
                }
                // This member has all that is committed, so the ID is from another cluster.
                if events.node.shared.table.published().caught_up()
                    && !events.node.lacks_quorum()
                    && clock::since_boot() >= deadline
                {
                    break;
                }
                (clock::since_boot() < deadline).ok_or_else(cut_off)?;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            events.catch_up(1).await;
        } else {
            let (now, call_ends) = events.present().await;
            (events.call_ends, events.live_from_ms) = (call_ends, u64::MAX);
            events.replay.push_back(Replayed::Done(now));
        }
        Ok(events)
    }

    /// Waits for the next event, which may only have an ID. Returns `None` when the node stops.
    pub async fn next(&mut self) -> Option<(Option<CallNotification>, EventId)> {
        loop {
            if let Some(next) = self.replay.pop_front() {
                return Some((self.replayed(next), self.id));
            }
            let (at, event) = match self.live.recv().await {
                Ok(CallEvent::Online(ids, row, at)) => (at, Replayed::Open(ids, row)),
                Ok(CallEvent::Ended(record)) => {
                    let of_order =
                        |it: CallOrder| Position { table_ms: it.ended_table_ms, call_ends: Some(it.number) };
                    (record.order.map(of_order).unwrap_or_default(), Replayed::End(record))
                }
                Ok(CallEvent::Missed(count)) | Err(RecvError::Lagged(count)) => {
                    self.catch_up(count).await;
                    continue;
                }
                Err(RecvError::Closed) => return None,
            };
            let is_end = matches!(event, Replayed::End(_));
            let order =
                at.call_ends.zip(self.call_ends).map(|(own, last)| own.cmp(&(last + u64::from(is_end))));
            match (&event, order) {
                (_, Some(Greater)) => self.catch_up(1).await,
                (Replayed::End(_), Some(Less)) => {}
                (Replayed::Open(_, row), Some(Less))
                    if at.table_ms < self.live_from_ms || self.ended.contains(&row.acct_session_id) => {}
                _ => {
                    self.call_ends = self.call_ends.max(at.call_ends);
                    self.id.starts_ms = self.id.starts_ms.max(at.table_ms);
                    self.id.ends_ms = self.id.ends_ms.max(at.table_ms);
                    self.replay.push_back(event);
                }
            }
        }
    }

    /// The ID of this moment, and how many calls have ended.
    async fn present(&self) -> (EventId, Option<u64>) {
        let read = self.node.shared.table.ask(|table| {
            let now_ms = table.now_ms();
            (EventId { recovery: table.recovery_id(), starts_ms: now_ms, ends_ms: now_ms }, table.call_ends())
        });
        read.await.unwrap_or((self.id, None))
    }

    /// Queues what has happened since `self.id`. If that is incomplete, `missed` events are reported as lost.
    async fn catch_up(&mut self, missed: u64) {
        self.live = self.live.resubscribe();
        let (before, _) = self.present().await;
        let (from, node) = (self.id, self.node.clone());
        let is_due = move |opened_ms: u64| opened_ms.saturating_add(COMMIT_DELAY_MAX_MS) >= from.starts_ms;
        let mut open = tasks::blocking(move || {
            node.shared.directory.select(usize::MAX, |_, it| opened_table_ms(&it.row).is_some_and(is_due))
        })
        .await;
        open.sort_by_key(|(_, row)| opened_table_ms(row));
        // A session that the search has not found has ended by now, or it begins in `live`.
        let (_, call_ends) = self.present().await;
        self.node.process.history.flush_all().await;
        let followed = *self.node.shared.table.published().calls_over.followed_from.lock();
        let earlier = followed.call_ends.filter(|_| followed.table_ms < from.ends_ms).unwrap_or(0);
        let mut calls = EndedCalls::new(from.ends_ms, earlier, call_ends.unwrap_or(0));
        let mut reader = self.node.process.history.reader().await;
        let (calls, is_read) = tasks::blocking(move || {
            let is_read = reader.fill(&mut calls).is_ok();
            (calls, is_read)
        })
        .await;
        let is_comparable =
            call_ends.is_some() && from.recovery == before.recovery && from.ends_ms <= before.ends_ms;
        self.replay
            .extend((!is_read || !is_comparable || calls.has_gap()).then_some(Replayed::Missed(missed)));
        self.ended = calls.records.iter().map(|record| record.session.clone()).collect();
        for record in calls.records.into_iter().rev().map(Arc::new) {
            let is_new = record.order.and_then(|it| it.opened_table_ms).is_some_and(is_due);
            self.replay.extend(is_new.then(|| Replayed::StartOf(record.clone())));
            self.replay.push_back(Replayed::End(record));
        }
        let open = open.into_iter().filter(|(_, row)| !self.ended.contains(&row.acct_session_id));
        self.replay.extend(open.map(|(ids, row)| Replayed::Open(ids, row)).chain([Replayed::Done(before)]));
        (self.call_ends, self.live_from_ms) = (call_ends, from.ends_ms);
    }

    fn replayed(&mut self, event: Replayed) -> Option<CallNotification> {
        Some(match event {
            Replayed::Missed(count) => CallNotification::Missed(count),
            Replayed::StartOf(record) => {
                let time = record.over_ms.saturating_sub(record.online_ms) / 1_000;
                CallNotification::Online(start_of(&record).into(), time)
            }
            Replayed::End(record) => {
                self.id.ends_ms = self.id.ends_ms.max(record.order.map_or(0, |it| it.ended_table_ms));
                CallNotification::Ended(why::past_call(&record).into())
            }
            Replayed::Open(ids, row) => {
                let address = row.grant.ipv4_address().map(|address| address.to_string());
                let mut info = why::session_info_builder(&self.node.shared, &self.node.process)(&(ids, row));
                // A session that is ending reports none.
                info.address = info.address.or(address);
                let time = clock::unix().as_secs().saturating_sub(info.connected_seconds.unwrap_or(0));
                CallNotification::Online(info.into(), time)
            }
            Replayed::Done(id) => {
                self.id = id;
                return None;
            }
        })
    }
}

impl NodeBackend {
    fn lacks_quorum(&self) -> bool {
        self.shared.members.as_ref().is_some_and(|members| members.lacks_quorum())
    }

    /// Waits until this node has lost its quorum for a while, so that a client moves on to a member that has events.
    pub async fn until_cut_off(&self) -> ApiError {
        let mut last_quorum = None;
        loop {
            if !self.lacks_quorum() {
                last_quorum = Some(clock::since_boot());
            } else if last_quorum.is_some_and(|at| clock::since_boot() > at + CUT_OFF_TIMEOUT) {
                return cut_off();
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

fn cut_off() -> ApiError {
    ApiError::unavailable("this member has no quorum, or is behind the others; resume at another member")
}

/// What the history knows of the start of a session.
fn start_of(record: &CallRecord) -> SessionInfo {
    let call = why::past_call(record);
    let own = usize::from(call.address.is_some()) + record.prefixes().iter().flatten().count();
    SessionInfo {
        routes: record.networks().skip(own).map(|net| net.to_string()).collect(),
        state: "open".to_owned(),
        user: call.user,
        address: call.address,
        link_prefix: call.link_prefix,
        delegated_prefix: call.delegated_prefix,
        ipv6_addresses: Vec::from_iter(call.ipv6_address),
        calling_number: call.calling_number,
        acct_session_id: call.acct_session_id,
        policy: call.policy,
        lac: call.lac,
        lac_address: call.lac_address,
        circuit_id: call.circuit_id,
        remote_id: call.remote_id,
        site: call.site,
        vrf: call.vrf,
        unverified: call.unverified,
        ..SessionInfo::default()
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.recovery, self.starts_ms, self.ends_ms)
    }
}

impl FromStr for EventId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match Result::<Vec<u64>, _>::from_iter(text.split('-').map(str::parse)).as_deref() {
            Ok(&[recovery, starts_ms, ends_ms]) => Ok(Self { recovery, starts_ms, ends_ms }),
            _ => Err(
                "Last-Event-ID is not an ID of this stream; send the last one unchanged, or none to begin now",
            ),
        }
    }
}
