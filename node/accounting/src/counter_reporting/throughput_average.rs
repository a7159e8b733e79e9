//! Derives a session's current traffic rate from two snapshots of the totals.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use compact_str::CompactString;
use holdfast_io::clock;

use super::{CounterCheckpoint, TotalsSnapshot};
use holdfast_members::traffic::{TotalsBySession, TrafficTotals};

/// The target and the minimum period over which a traffic rate is averaged.
const RATE_PERIOD: Duration = Duration::from_secs(10);
const RATE_PERIOD_MIN: Duration = Duration::from_secs(4);

/// The snapshots between which rates are averaged.
#[derive(Clone, Debug, Default)]
pub(super) struct RateWindow {
    first: TotalsSnapshot,
    /// The next `first`. Queries can trigger rounds in quick succession, and a rate between two of them would be
    /// meaningless.
    next: TotalsSnapshot,
    last: TotalsSnapshot,
}

impl RateWindow {
    fn advance(&mut self, last: TotalsSnapshot) {
        if last.at >= self.next.at + RATE_PERIOD_MIN {
            let first = std::mem::replace(&mut self.next, last.clone());
            if last.at >= self.first.at + RATE_PERIOD {
                self.first = first;
            }
        }
        self.last = last;
    }

    /// The upstream and downstream rates in bit/s of a session with these totals at the window's ends.
    fn rate(&self, first: TrafficTotals, last: TrafficTotals) -> Option<[u64; 2]> {
        let time = self.last.at.checked_sub(self.first.at).filter(|_| !self.first.at.is_zero())?;
        let rate = |last: u64, first: u64| {
            let bits = last.saturating_sub(first).saturating_mul(8_000);
            bits / (time.as_millis() as u64).max(1)
        };
        Some([rate(last.rx_octets, first.rx_octets), rate(last.tx_octets, first.tx_octets)])
    }
}

impl CounterCheckpoint {
    /// Returns a session's upstream and downstream rates in bit/s, averaged over the last 4 to 20 seconds.
    /// Returns `None` until there are two snapshots.
    pub fn rate(&self, id: &str) -> Option<[u64; 2]> {
        let window = self.rates.lock();
        window.rate(window.first.of(id), window.last.of(id))
    }

    /// The sum of both rates of all sessions, by accounting ID.
    pub fn all_rates(&self) -> HashMap<CompactString, u64> {
        let window = self.rates.lock().clone();
        let sum = |first, last| window.rate(first, last).into_iter().flatten().sum();
        let sessions = window.last.sums.paired_with(&window.first.sums);
        sessions.map(|(id, last, first)| (id.into(), sum(first.shown, last.shown))).collect()
    }

    pub(super) fn publish(&self, sums: Arc<TotalsBySession>) {
        let at = clock::since_boot();
        *self.shown.lock() = TotalsSnapshot { at, sums };
        *self.updated.lock() = HashMap::new();
        // Other members report once per interval, so a member samples only its periodic rounds. A query in between
        // would divide the traffic of two intervals by the time of one and a half.
        if self.common.members.is_none() {
            self.sample_rates();
        }
    }

    /// Moves the end of the window to the published totals.
    pub(super) fn sample_rates(&self) {
        let shown = self.shown.lock().clone();
        self.rates.lock().advance(shown);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_4_to_20_seconds_however_often_the_totals_are_published() {
        for pause in 1..=10 {
            let (mut window, start) = (RateWindow::default(), 100);
            for now in (start..200).step_by(pause) {
                window.advance(TotalsSnapshot { at: Duration::from_secs(now), ..TotalsSnapshot::default() });
                let covered = (window.last.at - window.first.at).as_secs();
                assert!(now < start + 4 || (4..=20).contains(&covered), "{covered} s, every {pause} s");
            }
        }
    }
}
