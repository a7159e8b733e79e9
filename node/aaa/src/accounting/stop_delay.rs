//! Decides when the traffic counters of an ended session are final, so that its Stop record can be sent.
//!
//! Any node may have forwarded packets for the session, and a packet thread may still be handling the last ones when
//! the session table removes it. Each node therefore waits briefly, and then reports its final counters and the Stop
//! record up to which it has done so ("closed before"). The owner takes the sum once every connected member has closed
//! that Stop. If a member does not report in time, because it hangs or runs an older version, its last reported
//! counters are used.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::PendingRecord;

use super::Sender;

/// Time allowed for the packet threads to apply the removal of a session. A thread that takes longer has
/// stalled, and discards its backlog.
pub(crate) const PACKET_DRAIN_TIME: Duration = Duration::from_millis(500);

/// How long the owner waits for members that have not reported their final counters for a Stop.
pub(crate) const MEMBER_REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long Stops wait after an outage. When a partition heals, a quorum forms before the last members have
/// reconnected, and only those members know what they forwarded during the outage.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// Maximum Stops whose counters are stored with one table command, which must fit into a Raft log entry.
const MAX_STOPS_PER_COMMAND: usize = 1_024;

/// Tracks which Stop records are still waiting for final traffic counters.
#[derive(Debug, Default)]
pub struct FinalCounterTracker {
    /// Stops whose counters this node's packet threads may still change, with the time when each was first
    /// seen.
    open: VecDeque<(u64, Duration)>,
    /// The records of those Stops, by sequence number.
    records: BTreeMap<u64, Arc<PendingRecord>>,
    /// Sequence number of the first record that this node has not seen.
    seen_before: u64,
    /// Stops that this node must send and that need final counters, with the time when each began to wait.
    wanted: BTreeMap<u64, Duration>,
    /// See [`RECONNECT_DELAY`].
    paused_until: Duration,
}

impl FinalCounterTracker {
    /// Registers a pending accounting record of the session table. A Stop without final counters stays open
    /// (its counters may still change) until [`Self::close_records`] returns it.
    pub fn note_record(&mut self, now: Duration, record: &Arc<PendingRecord>) {
        let is_open = record.kind == AccountingKind::Stop && record.traffic.is_none();
        if is_open && record.sequence >= self.seen_before {
            self.records.insert(record.sequence, record.clone());
        }
        self.note(now, record.sequence, is_open);
    }

    /// Like [`Self::close`], but returns the records.
    pub fn close_records(&mut self, now: Duration) -> Vec<Arc<PendingRecord>> {
        let closed = self.close(now).into_iter();
        closed.filter_map(|sequence| self.records.remove(&sequence)).collect()
    }

    /// Requests the final counters of a record if `sender` is waiting for them.
    pub fn request_counters(&mut self, now: Duration, sender: &Sender, sequence: u64) {
        if sender.wants_traffic(sequence) {
            self.want(now, sequence);
        }
    }

    /// Registers the record `sequence`, and marks all earlier records as seen.
    pub fn note(&mut self, now: Duration, sequence: u64, is_stop: bool) {
        if sequence < self.seen_before {
            return;
        }
        self.seen_before = sequence + 1;
        if is_stop {
            self.open.push_back((sequence, now));
        }
    }

    /// Marks all records before `next` as seen.
    pub fn seen(&mut self, next: u64) {
        self.seen_before = self.seen_before.max(next);
    }

    /// Returns the sequence number of the first record that has not been seen.
    pub fn seen_before(&self) -> u64 {
        self.seen_before
    }

    /// Closes and returns the Stops whose drain time has passed. This node's counters for their sessions are
    /// now final.
    pub fn close(&mut self, now: Duration) -> Vec<u64> {
        let over = self.open.iter().take_while(|(_, since)| *since + PACKET_DRAIN_TIME <= now).count();
        self.open.drain(..over).map(|(sequence, _)| sequence).collect()
    }

    /// Returns the sequence number below which this node has closed all Stops.
    pub fn closed_before(&self) -> u64 {
        self.open.front().map_or(self.seen_before, |(sequence, _)| *sequence)
    }

    /// Starts waiting for the final counters of a Stop.
    pub fn want(&mut self, now: Duration, sequence: u64) {
        self.wanted.entry(sequence).or_insert(now);
    }

    /// Records that this node currently has no quorum.
    pub fn note_outage(&mut self, now: Duration) {
        self.paused_until = now + RECONNECT_DELAY;
    }

    /// Stops waiting for the Stops that match `is_forgotten`.
    pub fn forget(&mut self, is_forgotten: impl Fn(u64) -> bool) {
        self.wanted.retain(|sequence, _| !is_forgotten(*sequence));
    }

    /// Takes the oldest Stops whose counters are final, as many as fit into one command. `members` holds each
    /// connected member's [`Self::closed_before`].
    pub fn take_final(&mut self, now: Duration, members: &[u64]) -> Vec<u64> {
        if now < self.paused_until {
            return Vec::new();
        }
        let own = self.closed_before();
        let lowest = members.iter().copied().min().unwrap_or(u64::MAX);
        let is_final = |sequence: u64, since: Duration| {
            sequence < own && (sequence < lowest || self.deadline(since) <= now)
        };
        let found: Vec<u64> = self
            .wanted
            .iter()
            .take(MAX_STOPS_PER_COMMAND)
            .take_while(|(sequence, since)| is_final(**sequence, **since))
            .map(|(sequence, _)| *sequence)
            .collect();
        for sequence in &found {
            self.wanted.remove(sequence);
        }
        found
    }

    /// Returns the time of the next deadline.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let own = self.open.front().map(|(_, since)| *since + PACKET_DRAIN_TIME);
        let others = self.wanted.values().next().map(|since| self.deadline(*since));
        own.into_iter().chain(others).min()
    }

    /// Returns the time until which a Stop waits for connected members.
    fn deadline(&self, wanted_since: Duration) -> Duration {
        wanted_since.max(self.paused_until) + PACKET_DRAIN_TIME + MEMBER_REPORT_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn stop_record_waits_for_members_that_reconnect_late_after_an_outage() {
        let mut closing = FinalCounterTracker::default();
        closing.note(ms(0), 4, true);
        closing.want(ms(0), 4);
        closing.close(ms(500));
        closing.note_outage(ms(60_000));
        assert!(closing.take_final(ms(61_000), &[5]).is_empty());
        assert!(closing.take_final(ms(62_000), &[5, 0]).is_empty());
        assert_eq!(closing.take_final(ms(62_500), &[5, 5]), [4]);
    }

    #[test]
    fn stop_counters_are_final_after_the_packet_drain_time() {
        let mut closing = FinalCounterTracker::default();
        assert_eq!(closing.closed_before(), 0);
        closing.note(ms(0), 3, false);
        closing.note(ms(0), 4, true);
        closing.note(ms(100), 6, true);
        assert_eq!((closing.close(ms(499)), closing.closed_before()), (vec![], 4));
        assert_eq!(closing.poll_timeout(), Some(ms(500)));
        assert_eq!((closing.close(ms(500)), closing.closed_before()), (vec![4], 6));
        assert_eq!((closing.close(ms(600)), closing.closed_before()), (vec![6], 7));
        closing.note(ms(700), 4, true);
        assert_eq!(closing.closed_before(), 7, "seen before");
        closing.seen(9);
        assert_eq!((closing.closed_before(), closing.seen_before()), (9, 9), "all others are gone");
    }

    #[test]
    fn owner_waits_for_all_members_until_the_timeout() {
        let mut closing = FinalCounterTracker::default();
        closing.note(ms(0), 4, true);
        closing.want(ms(0), 4);
        assert!(closing.take_final(ms(100), &[9, 9]).is_empty(), "this node is not done");
        closing.close(ms(500));
        assert!(closing.take_final(ms(500), &[9, 4]).is_empty(), "the second is not done");
        assert_eq!(closing.take_final(ms(600), &[9, 5]), [4]);
        assert!(closing.take_final(ms(600), &[9, 5]).is_empty(), "once");

        closing.note(ms(1_000), 5, true);
        closing.want(ms(1_000), 5);
        closing.close(ms(1_500));
        assert!(closing.take_final(ms(4_499), &[0]).is_empty());
        assert_eq!(closing.poll_timeout(), Some(ms(4_500)));
        assert_eq!(closing.take_final(ms(4_500), &[0]), [5]);
    }

    #[test]
    fn standalone_node_waits_for_no_members() {
        let mut closing = FinalCounterTracker::default();
        closing.note(ms(0), 0, true);
        closing.want(ms(0), 0);
        closing.close(ms(500));
        assert_eq!(closing.take_final(ms(500), &[]), [0]);
    }

    #[test]
    fn discarded_stop_record_is_not_finalized() {
        let mut closing = FinalCounterTracker::default();
        closing.note(ms(0), 0, true);
        closing.want(ms(0), 0);
        closing.close(ms(500));
        closing.forget(|sequence| sequence == 0);
        assert!(closing.take_final(ms(500), &[]).is_empty());
    }

    #[test]
    fn mass_disconnect_is_finalized_in_batches() {
        let (mut closing, stops) = (FinalCounterTracker::default(), 0..=2 * MAX_STOPS_PER_COMMAND as u64);
        for sequence in stops.clone() {
            closing.note(ms(0), sequence, true);
            closing.want(ms(0), sequence);
        }
        closing.close(PACKET_DRAIN_TIME);
        let portions = [(); 3].map(|()| closing.take_final(PACKET_DRAIN_TIME, &[]));
        assert_eq!(portions.each_ref().map(Vec::len), [MAX_STOPS_PER_COMMAND, MAX_STOPS_PER_COMMAND, 1]);
        assert!(stops.eq(portions.concat()));
    }
}
