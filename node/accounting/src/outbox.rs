//! Decides which records of the outbox this node delivers, and when a Stop gets its final counters. This
//! module does no I/O, so the simulation uses the same code.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::{FinalCounterTracker, Sender};
use holdfast_cluster::commands::{Command, FinalTraffic, Finalize, StopTime};
use holdfast_cluster::table::PendingRecord;
use holdfast_cluster::{Epoch, Table};
use holdfast_protocol::{Group, SessionIds};

use holdfast_members::peers::Frame;
use holdfast_members::traffic::{TrafficTotals, counter_store};
use holdfast_table::published::PublishedTableState;

/// How long to wait for the session table to accept or refuse a command.
pub const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum `Finalize` commands in flight, which store the final counters of Stop records. They have priority
/// over the commands of calls, and must not starve those.
const FINALIZING_MAX: usize = 2;

/// Maximum records per query, so that the table's thread is not blocked for long.
const PAGE_SIZE: usize = 4_096;

/// A batch of pending accounting records from the outbox.
#[derive(Debug)]
pub struct OutboxPage {
    /// Oldest first.
    pub records: Vec<Arc<PendingRecord>>,
    /// The sequence number at which the next page starts.
    pub next: u64,
    /// Whether no further records are available yet.
    pub is_last: bool,
    /// The sequence number of the oldest pending record, or of the next record if the outbox is empty.
    pub first: u64,
    /// The sequence number that the next new record will get.
    pub next_sequence: u64,
    /// The number of records in the whole outbox.
    pub length: usize,
    /// The total number of records that were dropped because the outbox was full.
    pub dropped: u64,
}

impl OutboxPage {
    /// Reads the page that starts at the sequence number `from`.
    pub fn read(table: &Table, published: &PublishedTableState, from: u64) -> Self {
        // A Stop must not be finalized before this node has recorded its session's last activity.
        let end = published.accounting.processed_before();
        let records = table.outbox_from(from).take_while(|record| record.sequence < end);
        let records: Vec<_> = records.take(PAGE_SIZE).cloned().collect();
        let next_sequence = table.next_record();
        let is_last = records.len() < PAGE_SIZE;
        let next = match records.last().filter(|_| !is_last) {
            Some(last) => last.sequence + 1,
            None => end,
        };
        Self {
            first: table.outbox().next().map_or(next_sequence, |record| record.sequence),
            length: table.outbox_len(),
            dropped: table.accounting_dropped(),
            records,
            next,
            is_last,
            next_sequence,
        }
    }
}

/// Stop records as the table has them, by sequence number.
pub(crate) type StoredStops = BTreeMap<u64, Arc<PendingRecord>>;

/// Reads those of these Stops that are still in the outbox.
pub fn read_stops(table: &Table, sequences: &[u64]) -> StoredStops {
    let stored = sequences.iter().filter_map(|sequence| table.pending_record(*sequence));
    stored.map(|stop| (stop.sequence, stop.clone())).collect()
}

/// This node's progress in delivering the outbox. A Stop passes through the methods in their order here.
#[derive(Debug, Default)]
pub struct OutboxDelivery {
    /// Orders and retries the requests. The caller drains its output.
    pub sender: Sender,
    closing: FinalCounterTracker,
    /// The batches of Stops that wait for the members or for the table, at most [`FINALIZING_MAX`].
    finalizing: usize,
    cursor: u64,
    /// This node's tunnel groups at the last check, with their epochs (counts of ownership changes).
    groups: Vec<(Group, Epoch)>,
    /// [`PublishedTableState::ownership_changes`] at that check.
    ownership_changes: u64,
}

impl OutboxDelivery {
    /// Drops the records of lost groups, and rewinds the cursor for gained groups. Returns whether the
    /// groups have changed.
    pub fn sync_owned_groups(&mut self, published: &PublishedTableState) -> bool {
        let groups = || Group::all().filter_map(|group| Some((group, published.own_epoch(group)?)));
        let changes = published.ownership_changes();
        if std::mem::replace(&mut self.ownership_changes, changes) == changes
            || groups().eq(self.groups.iter().copied())
        {
            return false;
        }
        (self.groups, self.cursor) = (groups().collect(), 0);
        self.sender.retain(|tunnel| published.owns(tunnel));
        self.closing.forget(|sequence| !self.sender.wants_traffic(sequence));
        true
    }

    /// The sequence number of the first unread record.
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    /// Queues the records of this node's groups. A record without a server group is acknowledged unsent.
    pub fn handle_page(
        &mut self,
        now: Duration,
        published: &PublishedTableState,
        page: &OutboxPage,
        server_group: impl Fn(&PendingRecord) -> Option<&str>,
    ) {
        self.sender.forget_before(page.first);
        for record in &page.records {
            self.closing.note_record(now, record);
            if published.owns(record.tunnel) {
                self.sender.enqueue(now, record, server_group(record));
                self.closing.request_counters(now, &self.sender, record.sequence);
            }
        }
        self.cursor = page.next;
        self.closing.seen(page.next);
    }

    /// Returns the frames that report this node's final counters of ended sessions to the other members.
    pub fn close_stops(
        &mut self,
        now: Duration,
        unix: Duration,
        published: &PublishedTableState,
        own_totals: impl Fn(SessionIds, &str) -> TrafficTotals,
    ) -> Vec<Frame> {
        let accounting = &published.accounting;
        accounting.stop_times.expire(now);
        let stops = self.closing.close_records(now);
        let closed_before = self.closing.closed_before();
        if closed_before == accounting.closed_before() {
            return Vec::new();
        }
        accounting.set_closed_before(closed_before);
        let totals = stops.iter().filter_map(|stop| {
            let id = stop.session.acct_session_id.as_str();
            let totals = own_totals((stop.tunnel, stop.session.id()?), id);
            (totals != TrafficTotals::default()).then_some((id, totals))
        });
        let counters = counter_store::encode_closing(unix, totals, closed_before).into_iter();
        let ids = stops.iter().map(|stop| stop.session.acct_session_id.as_str());
        let times = accounting.stop_times.reports(published.now(now), ids).into_iter();
        // The stop times go first, because the arrival of the counters lets the owner finalize these Stops.
        Vec::from_iter(times.map(Frame::Message).chain(counters.map(Frame::Counters)))
    }

    /// Takes the Stops that all nodes have closed. `members` has each connected member's "closed before". The
    /// caller queries the members' counters, and then calls [`Self::handle_gathered`].
    pub fn poll_gather(
        &mut self,
        now: Duration,
        is_outage: bool,
        members: &[u64],
    ) -> Option<Vec<Arc<PendingRecord>>> {
        if is_outage {
            self.closing.note_outage(now);
        }
        if self.finalizing >= FINALIZING_MAX {
            return None;
        }
        let closed = self.closing.take_final(now, members).into_iter();
        let stops =
            Vec::from_iter(closed.filter_map(|sequence| self.sender.pending_record(sequence).cloned()));
        self.finalizing += usize::from(!stops.is_empty());
        (!stops.is_empty()).then_some(stops)
    }

    /// Returns the command that stores the totals in the table, so that every copy of a Stop has the same
    /// values, and the sequence numbers for [`Self::handle_finalized`]. An incomplete query is repeated.
    pub fn handle_gathered(
        &mut self,
        now: Duration,
        published: &PublishedTableState,
        stops: &[Arc<PendingRecord>],
        is_complete: bool,
        all_totals: impl Fn(SessionIds, &str) -> TrafficTotals,
    ) -> Option<(Command, Vec<u64>)> {
        let (mut records, mut times, clocks) = (Vec::new(), Vec::new(), published.now(now));
        for stop in stops {
            let (sequence, id) = (stop.sequence, &stop.session.acct_session_id);
            if !is_complete {
                self.closing.request_counters(now, &self.sender, sequence);
            } else if let Some(session) = stop.session.id().filter(|_| self.sender.wants_traffic(sequence)) {
                let traffic = Some(all_totals((stop.tunnel, session), id).into());
                records.push(FinalTraffic { sequence, traffic });
                // A session that was cleared during an outage gets its real end time.
                let end_ms = published.accounting.stop_times.end_ms(clocks, id);
                times.extend(end_ms.map(|elapsed_ms| StopTime { sequence, elapsed_ms }));
            }
        }
        if records.is_empty() {
            self.finalizing -= 1;
            return None;
        }
        let sequences = records.iter().map(|last| last.sequence).collect();
        Some((Finalize { records }.with_stop_times(times), sequences))
    }

    /// Releases the Stops whose totals the table has. `stored` is `None` unless it has accepted the command.
    pub fn handle_finalized(&mut self, now: Duration, sequences: &[u64], stored: Option<StoredStops>) {
        self.finalizing -= 1;
        for sequence in sequences {
            match stored.as_ref().map(|stored| stored.get(sequence)) {
                Some(None) => self.sender.forget(*sequence),
                Some(Some(stop)) if stop.traffic.is_some() => self.sender.finalize_from(stop),
                Some(Some(_)) | None => self.closing.request_counters(now, &self.sender, *sequence),
            }
        }
    }

    /// Returns the time of the next deadline.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let has_capacity = self.finalizing < FINALIZING_MAX;
        let closing = self.closing.poll_timeout().filter(|_| has_capacity);
        closing.into_iter().chain(self.sender.poll_timeout()).min()
    }
}
