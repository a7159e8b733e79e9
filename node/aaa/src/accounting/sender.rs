//! Decides which accounting requests are sent when, and delivers each Start and Stop at least once.
//!
//! ```text
//!            queued                    unblocked                 answered()             acknowledged()
//!   outbox ────────> waiting ────────────────> ready ──> in flight ──────────> delivered ─────────────> removed
//!                    for the session's Start,  ^               │
//!                    for an Interim-Update in  └───────────────┘
//!                    flight, or for its final     unanswered()
//!                    counters
//! ```
//!
//! Each session has one request in flight at a time, in the order of its records. The RADIUS client
//! retransmits a request and tries all servers of a group. When the client gives up, a Start or Stop is queued
//! again, and an Interim-Update is dropped. So is an update that is still unsent when the next is due.
//!
//! `server_group` selects the next request of each group, `ignored_records` handles a record that gets no reply
//! while others do, and `late_updates` keeps an unanswered Interim-Update from overwriting a Stop.
//!
//! A crash loses no Start or Stop: every unacknowledged record is in the session table, where the next owner
//! finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::{AccountingKind, SessionRow, Traffic, TunnelRow};
use holdfast_cluster::table::PendingRecord;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::TunnelId;

use self::ignored_records::RecordBackoff;
pub use self::ignored_records::{IGNORED_RECORD_TIMEOUT, IgnoredRecordWarning, UnansweredRecords};
pub use self::late_updates::{DeliveryNotice, HeldStopPolicy, StopEvent};
use self::late_updates::{LateUpdates, StopProgress};
use self::server_group::{Flight, ServerGroup};

mod acknowledgement;
mod ignored_records;
mod late_updates;
mod reply_and_retry_backoff;
mod server_group;

/// Maximum requests that one server group is working on. Requests that it ignores do not count.
pub const WINDOW: usize = 64;

/// Maximum queued Interim-Updates per server group. The excess is dropped, because later updates supersede
/// it.
pub(crate) const INTERIMS_MAX: usize = 65_536;

/// Identifies a request when its outcome is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKey {
    /// A server group's Accounting-On, with a number that the sender assigns.
    On(u64),
    /// A Start or Stop, with its sequence number in the outbox (the session table's queue of undelivered
    /// records).
    PendingRecord(u64),
    /// An Interim-Update, with a number that the sender assigns.
    Interim(u64),
}

/// A snapshot of a session for an Interim-Update.
#[derive(Clone, Debug)]
pub struct InterimSnapshot {
    /// The row of the session's tunnel.
    pub tunnel: Arc<TunnelRow>,
    /// The session's row.
    pub session: Arc<SessionRow>,
    /// Traffic counters since the session opened.
    pub traffic: Traffic,
    /// How long the session has been open.
    pub lasted: Duration,
    /// Time of the snapshot, in seconds since 1970.
    pub unix_s: u64,
}

/// The content of an Accounting-Request.
#[derive(Clone, Debug)]
pub enum Request {
    /// Accounting-On: the cluster is new, so all sessions that the server still lists have ended.
    On {
        /// Event time in seconds since 1970.
        unix_s: u64,
    },
    /// Accounting-Off: the cluster is shutting down and has no sessions left.
    Off {
        /// Event time in seconds since 1970.
        unix_s: u64,
    },
    /// A Start, or a Stop with its final counters.
    Pending(Arc<PendingRecord>, Option<Traffic>),
    /// An Interim-Update.
    Interim(Arc<InterimSnapshot>),
}

/// An action that the caller must perform.
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a request to a server group, and report the outcome to the sender.
    Send {
        /// Identifies the request when its outcome is reported.
        key: RequestKey,
        /// Name of the server group.
        group: Arc<str>,
        /// The request to send.
        request: Request,
    },
    /// Remove these delivered records from the session table.
    Acknowledge(Vec<u64>),
}

/// Event counts since the last call to [`Sender::take_tally`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryCounts {
    /// Starts and Stops that a server has confirmed.
    pub delivered: u64,
    /// Interims that a server has confirmed.
    pub interims: u64,
    /// Requests that no server of their group has answered.
    pub unanswered: u64,
    /// Interim-Updates that were dropped unsent or got no reply.
    pub interims_dropped: u64,
    /// Accounting-Ons given up because a session began first.
    pub on_given_up: u64,
}

#[derive(Debug)]
struct QueuedRecord {
    record: Arc<PendingRecord>,
    group: Arc<str>,
    traffic: Option<Traffic>,
    /// Backoff state, if the servers have ignored this record while answering others.
    backoff: Option<RecordBackoff>,
    /// The [`Flight::number`] of the first attempt.
    first_flight: Option<u64>,
    /// The end of the record's backoff, or of its wait for an Interim-Update.
    paused_until: Option<Duration>,
    stop: StopProgress,
}

impl QueuedRecord {
    fn is_complete(&self) -> bool {
        self.record.kind == AccountingKind::Start || self.traffic.is_some()
    }
}

/// The pending requests of one session.
#[derive(Debug, Default)]
struct SessionQueue {
    records: BTreeSet<u64>,
    interim: Option<u64>,
}

/// Queues, orders and retries the accounting requests of this node.
#[derive(Debug, Default)]
pub struct Sender {
    records: BTreeMap<u64, QueuedRecord>,
    queues: BTreeMap<String, SessionQueue>,
    groups: BTreeMap<Arc<str>, ServerGroup>,
    interims: BTreeMap<u64, (Arc<str>, Arc<InterimSnapshot>)>,
    /// The requests in flight, with their server groups.
    in_flight: BTreeMap<RequestKey, (Arc<str>, Flight)>,
    /// The paused records, ordered by the end of their pause.
    paused: BTreeSet<(Duration, u64)>,
    late_updates: LateUpdates,
    next_number: u64,
    /// Delivered records whose removal has not been proposed to the table yet.
    unproposed: BTreeSet<u64>,
    unproposed_since: Option<Duration>,
    /// Delivered records whose removal has been proposed.
    proposed: BTreeSet<u64>,
    counts: DeliveryCounts,
    warnings: Vec<IgnoredRecordWarning>,
}

impl Sender {
    /// Queues an Accounting-On as the first request to `group`. It is abandoned if a session starts before it
    /// is delivered.
    pub fn announce(&mut self, group: &str, unix_s: u64) {
        self.next_number += 1;
        let number = self.next_number;
        self.group(group).1.on = Some((number, unix_s));
    }

    /// Queues a pending Start or Stop from one of this node's tunnel groups. Without a server `group`, the
    /// record is acknowledged unsent. Duplicates are ignored.
    pub fn enqueue(&mut self, now: Duration, pending: &Arc<PendingRecord>, group: Option<&str>) {
        let sequence = pending.sequence;
        let is_delivered = self.unproposed.contains(&sequence) || self.proposed.contains(&sequence);
        if is_delivered || self.records.contains_key(&sequence) {
            return;
        }
        let Some(group) = group else {
            return self.queue_acknowledgement(now, sequence);
        };
        let (group, state) = self.group(group);
        if state.on.take().is_some() {
            self.counts.on_given_up += 1;
        }
        let name = pending.session.acct_session_id.clone();
        let record = QueuedRecord {
            record: pending.clone(),
            group,
            traffic: pending.traffic.filter(|_| !is_planted(Bug::StopsDiffer)),
            backoff: None,
            first_flight: None,
            paused_until: None,
            stop: StopProgress::default(),
        };
        self.records.insert(sequence, record);
        let queue = self.queues.entry(name.clone()).or_default();
        queue.records.insert(sequence);
        if let Some(number) =
            queue.interim.filter(|number| !self.in_flight.contains_key(&RequestKey::Interim(*number)))
        {
            self.drop_interim(number);
        }
        self.advance_session_queue(&name);
    }

    /// Returns whether a record is a Stop that is waiting for its final counters.
    pub fn wants_traffic(&self, sequence: u64) -> bool {
        self.records.get(&sequence).is_some_and(|record| !record.is_complete())
    }

    /// Sets the final counters of a Stop. Only the first call has an effect, so that all copies of the Stop
    /// are identical.
    pub fn finalize(&mut self, sequence: u64, traffic: Traffic) {
        let Some(record) = self.records.get_mut(&sequence) else {
            return;
        };
        if record.traffic.is_none() {
            record.traffic = Some(traffic);
        }
        let name = record.record.session.acct_session_id.clone();
        self.advance_session_queue(&name);
    }

    /// Like [`Self::finalize`], but takes the counters from the Stop as the session table has stored it. Also
    /// adopts its event time, which may have been backdated.
    pub fn finalize_from(&mut self, last: &Arc<PendingRecord>) {
        if let Some(record) = self.records.get_mut(&last.sequence) {
            record.record = last.clone();
        }
        self.finalize(last.sequence, last.traffic.unwrap_or_default());
    }

    /// Queues an Interim-Update for a session of this node, or drops it if it cannot be sent soon.
    pub fn interim(&mut self, group: &str, interim: InterimSnapshot) {
        let name = interim.session.acct_session_id.clone();
        let (group, state) = self.group(group);
        let has_capacity = state.accepts_interim();
        let queue = self.queues.entry(name.clone()).or_default();
        match queue.interim {
            // The previous update is still in flight.
            Some(number) if self.in_flight.contains_key(&RequestKey::Interim(number)) => {
                self.counts.interims_dropped += 1;
            }
            Some(number) => {
                self.counts.interims_dropped += 1;
                self.interims.insert(number, (group, Arc::new(interim)));
            }
            None if !has_capacity || !queue.records.is_empty() => {
                self.counts.interims_dropped += 1;
                self.remove_queue_if_empty(&name);
            }
            None => {
                self.next_number += 1;
                let number = self.next_number;
                queue.interim = Some(number);
                self.interims.insert(number, (group.clone(), Arc::new(interim)));
                self.groups.entry(group).or_default().interims.insert(number);
            }
        }
    }

    /// Drops the requests of tunnels that have moved to another node. A request in flight may still arrive,
    /// in addition to the new owner's copy.
    pub fn retain(&mut self, is_own: impl Fn(TunnelId) -> bool) {
        let dropped = self.records.values().filter(|record| !is_own(record.record.tunnel));
        let dropped: Vec<u64> = dropped.map(|record| record.record.sequence).collect();
        for sequence in dropped {
            self.drop_record(sequence);
        }
        let waiting = self.groups.values().flat_map(|group| &group.interims).copied();
        let has_moved = |number: &u64| {
            let tunnel = self.interims.get(number).and_then(|(_, interim)| interim.tunnel.id());
            tunnel.is_some_and(|tunnel| !is_own(tunnel))
        };
        for number in Vec::from_iter(waiting.filter(has_moved)) {
            self.drop_interim(number);
        }
    }

    /// Drops all records with sequence numbers below `first`, after the table has removed them.
    pub fn forget_before(&mut self, first: u64) {
        while let Some((&sequence, _)) = self.records.range(..first).next() {
            self.drop_record(sequence);
        }
    }

    /// Drops a record that the table has removed.
    pub fn forget(&mut self, sequence: u64) {
        self.drop_record(sequence);
    }

    /// Returns the undelivered record with this sequence number.
    pub fn pending_record(&self, sequence: u64) -> Option<&Arc<PendingRecord>> {
        self.records.get(&sequence).map(|record| &record.record)
    }

    /// Returns the number of undelivered records.
    pub fn waiting(&self) -> usize {
        self.records.len()
    }

    /// Returns the names of the unresponsive server groups.
    pub fn silent(&self) -> impl Iterator<Item = &str> {
        let silent = self.groups.iter().filter(|(_, group)| group.is_unresponsive());
        silent.map(|(name, _)| &**name)
    }

    /// Returns and resets the event counts.
    pub fn take_tally(&mut self) -> DeliveryCounts {
        std::mem::take(&mut self.counts)
    }

    /// Takes the warnings about records that the servers keep ignoring.
    pub fn take_notices(&mut self) -> Vec<IgnoredRecordWarning> {
        std::mem::take(&mut self.warnings)
    }

    /// Returns the next action for the caller.
    pub fn poll_output(&mut self, now: Duration) -> Option<Command> {
        self.late_updates.expire(now);
        self.groups.values_mut().for_each(|group| group.release_overtaken(now));
        while let Some(&(_, sequence)) = self.paused.first().filter(|(until, _)| *until <= now) {
            self.resume(sequence);
        }
        if let Some(acknowledge) = self.acknowledge(now) {
            return Some(acknowledge);
        }
        loop {
            let (name, (key, lane)) =
                self.groups.iter().find_map(|(name, group)| Some((name.clone(), group.next(now)?)))?;
            if matches!(key, RequestKey::PendingRecord(sequence) if self.hold_stop(now, sequence)) {
                continue;
            }
            let request = self.request(&name, key);
            let group = self.groups.get_mut(&name).expect("it was just found");
            let flight = group.handle_sent(now, key, lane);
            if let RequestKey::PendingRecord(sequence) = key {
                let record = self.records.get_mut(&sequence).expect("ready records exist");
                group.dequeue(record);
                record.first_flight.get_or_insert(flight.number);
            }
            self.in_flight.insert(key, (name.clone(), flight));
            return Some(Command::Send { key, group: name, request });
        }
    }

    /// Returns the time at which to poll again, unless another event occurs first.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let groups = self.groups.values().filter_map(ServerGroup::poll_timeout);
        groups.chain(self.acknowledge_at()).chain(self.paused.first().map(|(until, _)| *until)).min()
    }
}

impl Sender {
    fn group(&mut self, name: &str) -> (Arc<str>, &mut ServerGroup) {
        let name: Arc<str> = match self.groups.get_key_value(name) {
            Some((known, _)) => known.clone(),
            None => name.into(),
        };
        let group = self.groups.entry(name.clone()).or_default();
        (name, group)
    }

    fn request(&self, group: &str, key: RequestKey) -> Request {
        match key {
            RequestKey::On(_) => Request::On {
                unix_s: self.groups.get(group).and_then(|group| group.on).map_or(0, |(_, unix_s)| unix_s),
            },
            RequestKey::PendingRecord(sequence) => {
                let record = self.records.get(&sequence).expect("ready records exist");
                Request::Pending(record.record.clone(), record.traffic)
            }
            RequestKey::Interim(number) => {
                let (_, interim) = self.interims.get(&number).expect("queued interims exist");
                Request::Interim(interim.clone())
            }
        }
    }

    /// Marks the first record of a session as ready, unless something blocks it.
    fn advance_session_queue(&mut self, name: &str) {
        let Some(queue) = self.queues.get(name) else {
            return;
        };
        let Some(&head) = queue.records.first() else {
            return self.remove_queue_if_empty(name);
        };
        let record = self.records.get(&head).expect("a session queue lists only existing records");
        let is_blocked = record.paused_until.is_some()
            || self.in_flight.contains_key(&RequestKey::PendingRecord(head))
            || queue.interim.is_some() && !self.late_updates.may_overtake(record.stop);
        if record.is_complete() && !is_blocked {
            self.groups.entry(record.group.clone()).or_default().enqueue(record);
        }
    }

    fn pause(&mut self, sequence: u64, until: Duration) {
        if let Some(record) = self.records.get_mut(&sequence) {
            self.groups.entry(record.group.clone()).or_default().dequeue(record);
            record.paused_until = Some(until);
            self.paused.insert((until, sequence));
        }
    }

    /// Ends a record's pause, if it has one, and queues the record unless something else blocks it.
    fn resume(&mut self, sequence: u64) {
        let Some(record) = self.records.get_mut(&sequence) else {
            return;
        };
        if let Some(until) = record.paused_until.take() {
            self.paused.remove(&(until, sequence));
        }
        let session = record.record.session.clone();
        self.advance_session_queue(&session.acct_session_id);
    }

    fn remove_queue_if_empty(&mut self, name: &str) {
        let is_idle = |queue: &SessionQueue| queue.records.is_empty() && queue.interim.is_none();
        if self.queues.get(name).is_some_and(is_idle) {
            self.queues.remove(name);
        }
    }

    fn drop_record(&mut self, sequence: u64) {
        let Some(record) = self.records.remove(&sequence) else {
            return;
        };
        if let Some(group) = self.groups.get_mut(&record.group) {
            group.dequeue(&record);
            group.unanswered.remove(&sequence);
        }
        if let Some(until) = record.paused_until {
            self.paused.remove(&(until, sequence));
        }
        let name = &record.record.session.acct_session_id;
        if let Some(queue) = self.queues.get_mut(name) {
            queue.records.remove(&sequence);
        }
        self.advance_session_queue(name);
    }

    /// Drops a queued Interim-Update without sending it.
    fn drop_interim(&mut self, number: u64) {
        self.counts.interims_dropped += 1;
        if let Some((group, _)) = self.interims.get(&number)
            && let Some(group) = self.groups.get_mut(group)
        {
            group.interims.remove(&number);
        }
        self.end_interim(number);
    }

    fn end_interim(&mut self, number: u64) {
        let Some((_, interim)) = self.interims.remove(&number) else {
            return;
        };
        let name = &interim.session.acct_session_id;
        if let Some(queue) = self.queues.get_mut(name) {
            queue.interim = None;
        }
        self.advance_session_queue(name);
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
