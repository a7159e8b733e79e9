//! Sends HELLOs to the tunnels in turn, to measure how soon each control channel responds.
//!
//! That measurement needs far more retransmissions than a real LAC sends, and these would save a tunnel that a real
//! LAC loses. It can therefore be confined to separate tunnels, the gap tunnels.

use std::ops::Range;
use std::time::Duration;

use super::LacFleet;

/// Limits the HELLOs of the tunnels that measure nothing. They only need a message in flight during a fault.
const UNMEASURED_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Schedules one HELLO per `interval`.
#[derive(Debug)]
pub(crate) struct HelloScheduler {
    tunnels: Range<u32>,
    interval: Duration,
    next: Duration,
    /// Index at which the search for the next tunnel resumes.
    cursor: u32,
}

impl HelloScheduler {
    pub(super) fn poll_timeout(&self) -> Duration {
        self.next
    }
}

impl LacFleet {
    /// Sets the interval between HELLOs, and the retransmission interval (`repeat`) of the measuring tunnels.
    pub(crate) fn set_probe(&mut self, now: Duration, interval: Option<Duration>, repeat: Option<Duration>) {
        let measuring = self.measuring_tunnels();
        self.repeat = repeat;
        measuring.clone().for_each(|index| self.tunnels[index as usize].set_retransmit_interval(repeat));
        self.probers.clear();
        let Some(interval) = interval else { return };
        let others = (0..measuring.start, interval.max(UNMEASURED_INTERVAL_MIN));
        for (tunnels, interval) in [others, (measuring, interval)] {
            self.probers.push(HelloScheduler { cursor: tunnels.start, tunnels, interval, next: now });
        }
    }

    /// The tunnels that measure control gaps: the gap tunnels, or all tunnels if there are none.
    pub(super) fn measuring_tunnels(&self) -> Range<u32> {
        let first = if self.plan.gap_tunnels > 0 { self.plan.tunnels } else { 0 };
        first..self.tunnels.len() as u32
    }

    pub(super) fn continue_probing(&mut self, now: Duration) {
        let mut probers = std::mem::take(&mut self.probers);
        for prober in probers.iter_mut().filter(|prober| now >= prober.next) {
            prober.next = (prober.next + prober.interval).max(now);
            if let Some(index) = self.next_to_probe(prober) {
                prober.cursor = index + 1;
                self.tunnels[index as usize].hello();
                self.flush_tunnel(now, index);
            }
        }
        self.probers = probers;
    }

    /// Returns the next established tunnel without an unacknowledged HELLO, which is retransmitted anyway.
    fn next_to_probe(&self, prober: &HelloScheduler) -> Option<u32> {
        (prober.cursor..prober.tunnels.end)
            .chain(prober.tunnels.start..prober.cursor)
            .find(|&index| self.is_tunnel_up(index) && !self.tunnels[index as usize].awaits_hello())
    }
}
