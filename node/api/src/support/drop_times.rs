//! Tracks when each session last dropped packets, so that an old drop is not reported as a current fault.
//!
//! The packet path records no times. Instead the counters are sampled, so a time is only as precise as the
//! sampling interval.

use std::time::Duration;

use dashmap::DashMap;
use holdfast_dataplane::{DropReason, SessionTotals};
use holdfast_protocol::SessionIds;

/// The packets of one session that were dropped for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DropSample {
    pub reason: DropReason,
    pub packets: u64,
    /// The time since boot of the first sample that had this count.
    pub last: Duration,
}

/// The last sample of each session that has drops.
#[derive(Debug, Default)]
pub struct SessionDropSamples(DashMap<SessionIds, Box<[DropSample]>>);

impl SessionDropSamples {
    /// Takes a sample at `now`, and returns the counters that are not zero.
    pub fn sample(&self, session: SessionIds, totals: &SessionTotals, now: Duration) -> Box<[DropSample]> {
        let before = self.0.get(&session).map(|known| known.clone()).unwrap_or_default();
        let counted = DropReason::ALL.iter().copied().zip(totals.drops);
        let dropped = counted.filter(|(_, packets)| *packets > 0).map(|(reason, packets)| {
            let is_same = |known: &&DropSample| known.reason == reason && known.packets == packets;
            let last = before.iter().find(is_same).map_or(now, |known| known.last);
            DropSample { reason, packets, last }
        });
        let dropped: Box<[DropSample]> = dropped.collect();
        if dropped != before {
            self.0.insert(session, dropped.clone());
        }
        dropped
    }

    /// Removes the sessions that have ended.
    pub fn retain(&self, exists: impl Fn(SessionIds) -> bool) {
        self.0.retain(|session, _| exists(*session));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn last_drop_time_is_updated_only_when_its_counter_increases() {
        let session = TunnelId::new(1).zip(SessionId::new(1)).expect("not zero");
        let (times, mut totals) = (SessionDropSamples::default(), SessionTotals::default());
        let sample = |totals: &SessionTotals, now| -> Vec<_> {
            let dropped = times.sample(session, totals, Duration::from_secs(now));
            dropped.iter().map(|one| (one.reason, one.packets, one.last.as_secs())).collect()
        };
        assert_eq!(sample(&totals, 1), []);
        totals.drops[DropReason::TooBig as usize] = 2;
        totals.drops[DropReason::Filter as usize] = 1;
        sample(&totals, 10);
        totals.drops[DropReason::Filter as usize] = 5;
        assert_eq!(sample(&totals, 20), [(DropReason::TooBig, 2, 10), (DropReason::Filter, 5, 20)]);
        times.retain(|_| false);
        assert_eq!(sample(&totals, 30)[0], (DropReason::TooBig, 2, 30));
    }
}
