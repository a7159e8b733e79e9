//! Sends HELLOs to the tunnels in turn, to measure how soon each control channel responds.

use std::time::Duration;

use super::LacFleet;

/// Schedules one HELLO per `interval`.
#[derive(Debug)]
pub struct HelloScheduler {
    interval: Duration,
    next: Duration,
    /// Index at which the search for the next tunnel resumes.
    cursor: u32,
}

impl HelloScheduler {
    pub fn poll_timeout(&self) -> Duration {
        self.next
    }
}

impl LacFleet {
    /// Sets the interval between HELLOs, and the retransmission interval (`repeat`) of all control messages.
    pub fn set_probe(&mut self, now: Duration, interval: Option<Duration>, repeat: Option<Duration>) {
        self.repeat = repeat;
        self.tunnels.iter_mut().for_each(|tunnel| tunnel.set_retransmit_interval(repeat));
        self.prober = interval.map(|interval| HelloScheduler { interval, next: now, cursor: 0 });
    }

    pub(super) fn continue_probing(&mut self, now: Duration) {
        let Some(mut prober) = self.prober.take() else {
            return;
        };
        if now >= prober.next {
            prober.next = (prober.next + prober.interval).max(now);
            if let Some(index) = self.next_to_probe(prober.cursor) {
                prober.cursor = index + 1;
                self.tunnels[index as usize].hello();
                self.flush_tunnel(now, index);
            }
        }
        self.prober = Some(prober);
    }

    /// Returns the next established tunnel without an unacknowledged HELLO, starting at index `from` and
    /// wrapping around. An unacknowledged HELLO is retransmitted anyway.
    fn next_to_probe(&self, from: u32) -> Option<u32> {
        let count = self.tunnels.len() as u32;
        (0..count)
            .map(|step| (from + step) % count)
            .find(|&index| self.is_tunnel_up(index) && !self.tunnels[index as usize].awaits_hello())
    }
}
