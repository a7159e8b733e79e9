//! Measures persistent faults that the cluster must work around automatically. At the end, every session must
//! reach the core, and every tunnel must take a new call.

use std::collections::BTreeMap;
use std::time::Duration;

use super::error::Result;
use super::fixture::{ChaosFixture, SPARE_SUBSCRIBERS};
use super::scenario_result::MedianAndMax;
use super::topology::ChaosLab;
use crate::load_generator::{Command, SessionState};

/// Calls placed during the outage. The remaining spare subscribers are left for later steps.
const CALLS: u32 = SPARE_SUBSCRIBERS / 2;
/// Length of the final check, in ping intervals.
const PINGS: u32 = 5;

/// Pings sent and answered so far, by subscriber.
type PingCountsBySubscriber = BTreeMap<u32, (u32, u32)>;

impl ChaosFixture {
    /// Injects a fault with `action`, and measures its effect for `time` while new calls arrive. A session
    /// that gets no ping replies from the core at the end is a violation. `what` describes the fault in the
    /// report.
    pub fn outage(
        &mut self,
        what: &str,
        time: Duration,
        action: impl FnOnce(&mut ChaosLab) -> Result<()>,
    ) -> Result<()> {
        self.measure_baseline()?;
        self.simulator.request(&Command::Mark)?;
        action(&mut self.bed)?;
        let window = self.params.slow_interval() * PINGS;
        let rate = f64::from(CALLS) / time.as_secs_f64();
        self.simulator.dial_paced(CALLS, rate)?;
        std::thread::sleep(time.saturating_sub(window));
        let before = self.pings()?;
        let since = self.observe(window, window)?;
        let gap = MedianAndMax::of(&since.fast_gaps_ms);
        self.note(format!("{what}: data gap {} / {} ms", gap.median, gap.longest));
        let after = self.pings()?;
        let blackholed = count_blackholed(&before, &after);
        if blackholed > 0 {
            self.violation(format!(
                "{what}: {blackholed} of {} sessions had no answer from the core in the last {} s of {}",
                before.len(),
                window.as_secs(),
                time.as_secs()
            ));
        }
        self.expect_new_calls()
    }

    /// Returns the ping counts of the open sessions.
    fn pings(&mut self) -> Result<PingCountsBySubscriber> {
        let sessions = self.simulator.sessions()?.into_iter();
        let open = sessions.filter(|session| session.state == SessionState::Open);
        Ok(open.map(|session| (session.subscriber, (session.pings_sent, session.pings_answered))).collect())
    }
}

/// Counts the sessions that sent at least two pings since `before` and got no reply.
fn count_blackholed(before: &PingCountsBySubscriber, after: &PingCountsBySubscriber) -> usize {
    let is_blackholed = |subscriber: &u32, (sent, answered): &(u32, u32)| {
        after
            .get(subscriber)
            .is_some_and(|(sent_since, answered_since)| sent_since - sent > 1 && answered_since == answered)
    };
    before.iter().filter(|(subscriber, pings)| is_blackholed(subscriber, pings)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_with_unanswered_pings_counts_as_blackholed() {
        let before = PingCountsBySubscriber::from([(1, (5, 5)), (2, (5, 5)), (3, (5, 5)), (4, (5, 5))]);
        // In order: answered; blackholed; only one ping sent; hung up.
        let after = PingCountsBySubscriber::from([(1, (9, 8)), (2, (9, 5)), (3, (6, 5))]);
        assert_eq!(count_blackholed(&before, &after), 1);
    }
}
