//! Checks that every tunnel takes a new call, and that the calls placed during a fault come up.

use std::time::{Duration, Instant};

use super::error::Result;
use super::excuses::Excuse;
use super::fixture::{ChaosFixture, POLL_INTERVAL};
use crate::load_generator::{Command, HangUpMethod, SessionState};

/// How long the calls placed after a fault may take. Longer than the timeouts of a client and of RFC 2661.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(70);

impl ChaosFixture {
    /// Places one call on every tunnel, and hangs it up again. Unless an excuse applies, these calls and all pending
    /// ones must come up. Call this while the fault lasts.
    pub fn expect_new_calls(&mut self) -> Result<()> {
        if let Some(excuse) = self.excuses.current() {
            self.excuses.used.entry(excuse).or_default().tunnels += u64::from(self.params.tunnels);
            return Ok(());
        }
        let from = self.params.first_test_caller();
        // A scenario that has used up the spare subscribers has dialled these too.
        self.wait_for_calls()?;
        self.hang_up_from(from)?;
        self.simulator.request(&Command::DialFrom { from })?;
        self.wait_for_calls()?;
        let callers = self.simulator.sessions()?.split_off(from as usize);
        self.times.without_calls += callers.iter().filter(|it| it.state != SessionState::Open).count() as u64;
        self.hang_up_from(from)
    }

    /// Stops dialling, requires a new call on every tunnel, and hangs up the event's calls.
    pub fn finish_calls(&mut self) -> Result<()> {
        self.simulator.dial(0, None)?;
        self.expect_new_calls()?;
        self.hang_up_spare_calls()
    }

    /// Waits until all calls have come up or failed.
    pub fn wait_for_calls(&mut self) -> Result<()> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let report = self.simulator.report()?;
            let pending = report.sessions_pending + report.calls_to_place;
            if pending == 0 {
                return Ok(());
            }
            if Instant::now() > deadline {
                self.violation(format!(
                    "{pending} calls neither came up nor failed within {SETTLE_TIMEOUT:?}"
                ));
                // Otherwise each later step would wait for the same calls.
                return self.hang_up_spare_calls();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Stops dialling and hangs up the event's calls. A call that has not come up yet counts as failed.
    pub fn hang_up_spare_calls(&mut self) -> Result<()> {
        self.simulator.dial(0, None)?;
        self.hang_up_from(self.params.sessions)
    }

    /// Hangs up the calls of all subscribers from this number on.
    pub fn hang_up_from(&mut self, from: u32) -> Result<()> {
        self.simulator.request(&Command::HangUp { from, sessions: None, by: HangUpMethod::Disconnect })?;
        Ok(())
    }

    /// Allows new calls to fail until [`Self::end_excuse`]. The scenario's result counts them.
    pub fn begin_excuse(&mut self, excuse: Excuse) -> Result<()> {
        self.excuses.change(&self.simulator.report()?, Some(excuse));
        Ok(())
    }

    /// Requires calls to come up again. After [`Excuse::NoQuorum`], the pending calls are hung up first: a node that
    /// rides through acknowledges and discards them, and the simulated LACs have no call timeout.
    pub fn end_excuse(&mut self) -> Result<()> {
        if self.excuses.current() == Some(Excuse::NoQuorum) {
            self.simulator.dial(0, None)?;
            for call in self.simulator.sessions()?.iter().filter(|it| it.state == SessionState::Pending) {
                let (from, by) = (call.subscriber, HangUpMethod::Disconnect);
                self.simulator.request(&Command::HangUp { from, sessions: Some(1), by })?;
            }
        }
        self.excuses.change(&self.simulator.report()?, None);
        Ok(())
    }
}
