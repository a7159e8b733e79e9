//! Decides when a packet thread releases queued packets.
//!
//! A packet costs much less CPU time in a large batch, so a thread pauses after each release, in proportion to the
//! number of packets. Under a light load the pause ends before the next packet is due. Under a heavy load each pause
//! makes the next release larger, until the pause reaches its maximum.

use std::time::Duration;

use super::rate_and_burst::RateLimit;

/// Pauses grow when a thread releases more than one packet in this time.
const PAUSE_PER_PACKET: Duration = Duration::from_micros(40);
/// Maximum time from one release to the next.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(2);
/// A pause is at most a session's burst divided by this. After half of the burst, the fast path would overtake the
/// queue.
const PAUSES_PER_BURST: u32 = 4;

/// The latest release of one packet thread, which determines the time of the next.
#[derive(Debug)]
pub struct ReleasePacer {
    started: Duration,
    packets: u32,
    pause_max: Duration,
}

impl Default for ReleasePacer {
    fn default() -> Self {
        Self { started: Duration::ZERO, packets: 0, pause_max: PAUSE_MAX }
    }
}

impl ReleasePacer {
    /// Starts a release.
    pub fn start(&mut self, now: Duration) {
        (self.started, self.packets) = (now, 0);
    }

    /// Notes that the release includes a session with this limit. That also bounds all later pauses, because
    /// the session can become due during any of them.
    pub fn note_limit(&mut self, limit: &RateLimit) {
        self.pause_max = self.pause_max.min(limit.burst_time() / PAUSES_PER_BURST);
    }

    /// Counts a released packet.
    pub fn count_packet(&mut self) {
        self.packets += 1;
    }

    /// The earliest time of the next release.
    pub fn paused_until(&self) -> Duration {
        self.started + self.pause_max.min(PAUSE_PER_PACKET * self.packets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_grows_with_the_load_up_to_a_quarter_of_the_shortest_burst() {
        let pause_us = |packets, bursts: &[u32]| {
            let mut pacer = ReleasePacer::default();
            for burst in bursts {
                pacer.note_limit(&RateLimit::new(8_000_000, *burst).expect("a rate"));
            }
            pacer.start(Duration::ZERO);
            (0..packets).for_each(|_| pacer.count_packet());
            pacer.paused_until().as_micros()
        };
        assert_eq!([0, 5, 500].map(|packets| pause_us(packets, &[0])), [0, 200, 2_000]);
        assert_eq!(pause_us(500, &[4_000, 100_000]), 1_000);
    }
}
