//! Decides when a tunnel's owner skips the messages that a node without a quorum has acknowledged and
//! discarded ("ride-through").
//!
//! That node reports the messages afterwards. This module serves when it cannot, because it is dead or cut off.
//!
//! A peer retransmits its oldest unacknowledged message. If it keeps retransmitting one with a higher Ns than
//! expected, and none before it, the earlier ones were almost certainly acknowledged. Heavy loss can look the
//! same, so the owner skips only while the tunnel is *in doubt*: after it was restored from the session
//! table, and after a time in which some member may have been riding through.

use std::ops::Range;
use std::time::Duration;

use holdfast_cluster::records::GapCopies;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::Progress;

use super::responder::{DISCARDED_MAX, is_plausible};
use crate::Now;

/// Gaps are no longer skipped once a message arrives in order this long after the tunnel's restore and the
/// last possible ride-through.
pub const DOUBT_TIMEOUT: Duration = Duration::from_secs(60);

/// A skip needs this many copies of a message, over at least this time.
const COPIES_MIN: u8 = 3;
const COPIES_PERIOD_MIN: Duration = Duration::from_secs(2);

/// Messages that arrive closer together than this belong to one burst.
const BURST: Duration = Duration::from_millis(100);

/// How many earlier messages are watched. That covers the bursts between the first copy of a message and its third.
const CANDIDATES_MAX: usize = 256;

/// Watches the sequence numbers of one tunnel's peer.
#[derive(Debug)]
pub(crate) struct SequenceGapDetector {
    restored_at: Duration,
    in_order_at: Duration,
    /// The latest period in which a member may have been riding through, or `None` if ride-through is not
    /// possible.
    gap_window: Option<Range<Duration>>,
    /// The arrival time of the last message with a higher Ns than expected, and the difference in Ns.
    previous: Option<(Duration, u16)>,
    /// Sorted by ascending Ns. Tracking only the lowest is not enough: if routes flap, another node may have
    /// acknowledged it since.
    candidates: Vec<MessageAfterGap>,
}

/// A message with a higher Ns than expected. Its count of copies restarts whenever an earlier message
/// arrives.
#[derive(Debug)]
struct MessageAfterGap {
    ahead: u16,
    /// The Nr of the first copy. xl2tpd repeats it in retransmissions, however many messages it has received
    /// since.
    nr: u16,
    copies: u8,
    first_at: Duration,
}

impl SequenceGapDetector {
    /// Creates the detector for a tunnel that has just been restored from its row.
    pub(crate) const fn new(now: Duration) -> Self {
        Self { restored_at: now, in_order_at: now, gap_window: None, previous: None, candidates: Vec::new() }
    }

    /// Sets the latest period in which a member may have been riding through; `None` if no member can.
    pub(crate) fn set_doubt(&mut self, gap_window: Option<Range<Duration>>) {
        self.gap_window = gap_window;
    }

    /// The earliest time at which messages may have been discarded; `None` unless the tunnel is in doubt.
    pub(crate) fn in_doubt_since(&self) -> Option<Duration> {
        let gap_window = self.gap_window.as_ref()?;
        (self.in_order_at < gap_window.end.max(self.restored_at) + DOUBT_TIMEOUT)
            .then(|| self.in_order_at.max(gap_window.start))
    }

    /// Records that the expected message has arrived.
    pub(crate) fn note_in_order(&mut self, now: Duration) {
        (self.in_order_at, self.candidates) = (now, Vec::new());
    }

    /// Records a skip. It does not end the doubt, because another node may have discarded more.
    pub(crate) fn note_skip(&mut self) {
        self.candidates = Vec::new();
    }

    /// The count of the message that is closest to its skip, for the tunnel's row.
    pub(crate) fn count(&self, now: Now, own: Progress) -> Option<GapCopies> {
        self.candidates.iter().max_by_key(|it| it.copies.min(COPIES_MIN - 1)).map(|last| {
            let (ns, copies) = (own.received.wrapping_add(last.ahead), last.copies.min(COPIES_MIN - 1));
            GapCopies {
                ns: ns.into(),
                nr: last.nr.into(),
                copies: copies.into(),
                first_ms: now.elapsed_ms_at(last.first_at),
            }
        })
    }

    /// Continues the count of an earlier actor, unless this one has its own.
    pub(crate) fn resume(&mut self, now: Now, own: Progress, stored: GapCopies) {
        let ahead = (stored.ns as u16).wrapping_sub(own.received);
        if self.candidates.is_empty() && (1..=DISCARDED_MAX).contains(&ahead) {
            let age = Duration::from_millis(now.elapsed_ms.saturating_sub(stored.first_ms));
            let (nr, copies, first_at) =
                (stored.nr as u16, stored.copies as u8, now.monotonic.saturating_sub(age));
            self.candidates.push(MessageAfterGap { ahead, nr, copies, first_at });
        }
    }

    /// An authentic message has arrived out of order. Returns whether to skip to it.
    pub(crate) fn handle_input(&mut self, now: Duration, own: Progress, ns: u16, nr: u16) -> bool {
        let ahead = ns.wrapping_sub(own.received);
        if ahead >= 0x8000 {
            // The peer is retransmitting a message from before the gap, so it has had no acknowledgement for
            // later ones.
            self.candidates.clear();
        }
        let is_authentic = is_plausible(own, nr)
            || self.candidates.iter().any(|known| (known.ahead, known.nr) == (ahead, nr));
        if !(1..=DISCARDED_MAX).contains(&ahead) || !is_authentic || self.in_doubt_since().is_none() {
            return false;
        }
        self.candidates.retain(|candidate| candidate.ahead <= ahead);
        let previous = self.previous.replace((now, ahead));
        match self.candidates.last_mut().filter(|last| last.ahead == ahead) {
            Some(candidate) => {
                candidate.copies = candidate.copies.saturating_add(1);
                candidate.copies >= COPIES_MIN && now >= candidate.first_at + COPIES_PERIOD_MIN
            }
            None => {
                // A message that follows its predecessor in a burst is not the oldest.
                let is_in_burst = previous.is_some_and(|(at, before)| before < ahead && now < at + BURST);
                if !is_in_burst {
                    self.candidates.drain(..self.candidates.len().saturating_sub(CANDIDATES_MAX));
                    self.candidates.push(MessageAfterGap { ahead, nr, copies: 1, first_at: now });
                }
                is_planted(Bug::SkipOnFirstCopy)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Progress = Progress { received: 65_530, queued: 5, acknowledged: 5 };

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn restored() -> SequenceGapDetector {
        let mut detector = SequenceGapDetector::new(at(0));
        detector.set_doubt(Some(at(0)..at(0)));
        detector
    }

    /// The first of these arrivals, as second and Ns, that causes a skip.
    fn skip(detector: &mut SequenceGapDetector, arrivals: &[(u64, u16)]) -> Option<(u64, u16)> {
        let mut arrivals = arrivals.iter().copied();
        arrivals.find(|(second, ns)| detector.handle_input(at(*second), OWN, *ns, 5))
    }

    #[test]
    fn ns_gap_is_skipped_when_the_message_after_it_arrives_three_times() {
        let arrivals = [(0, 21), (0, 20), (1, 21), (1, 20), (3, 21), (3, 20)];
        assert_eq!(skip(&mut restored(), &arrivals), Some((3, 20)));
    }

    #[test]
    fn a_peer_that_ignores_the_window_is_resynchronized_too() {
        let arrivals: Vec<_> =
            [0, 1, 3].into_iter().flat_map(|second| (20..400).map(move |ns| (second, ns))).collect();
        assert_eq!(skip(&mut restored(), &arrivals), Some((3, 20)));
    }

    #[test]
    fn network_duplicates_and_older_retransmissions_do_not_skip_an_ns_gap() {
        assert_eq!(skip(&mut restored(), &[(0, 20), (0, 20), (1, 20), (1, 20)]), None);
        assert_eq!(skip(&mut restored(), &[(0, 20), (1, 20), (2, 65_529), (3, 20)]), None);
    }

    #[test]
    fn ns_gap_is_skipped_even_if_another_node_acknowledged_more_meanwhile() {
        let arrivals = [(0, 20), (1, 20), (5, 21), (9, 22), (10, 22), (12, 22)];
        assert_eq!(skip(&mut restored(), &arrivals), Some((12, 22)));
    }

    #[test]
    fn retransmissions_with_a_stale_nr_count_towards_skipping_an_ns_gap() {
        let mut detector = restored();
        let skips = [(0, 5), (1, 200), (3, 400)].map(|(second, sent)| {
            let own = Progress { queued: sent, acknowledged: sent, ..OWN };
            detector.handle_input(at(second), own, 20, 5)
        });
        assert_eq!(skips, [false, false, true]);
    }

    #[test]
    fn ns_gap_is_skipped_only_after_an_outage_and_with_a_plausible_nr() {
        let copies = [(100, 20), (101, 20), (103, 20)];
        assert_eq!(skip(&mut SequenceGapDetector::new(at(0)), &copies), None);
        let mut detector = restored();
        assert!((0..9).all(|second| !detector.handle_input(at(second), OWN, 20, 500)));
        detector.note_in_order(at(60));
        assert_eq!(skip(&mut detector, &copies), None);
        detector.set_doubt(Some(at(70)..at(80)));
        assert_eq!(skip(&mut detector, &copies), Some((103, 20)));
        assert_eq!(detector.in_doubt_since(), Some(at(70)));
    }
}
