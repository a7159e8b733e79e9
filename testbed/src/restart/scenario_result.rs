//! Result of a restart scenario, as observed by the subscribers.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

/// The outcome of one scenario.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct RestartResult {
    pub scenario: String,
    pub seed: u64,
    pub kills: u32,
    /// Kills that were sent directly because their trigger never fired.
    pub moments_missed: u32,
    pub sessions_established: u64,
    pub sessions_open: u64,
    /// Established sessions that ended unexpectedly.
    pub sessions_lost: u64,
    pub losses: BTreeMap<String, u64>,
    /// Established sessions that the node renegotiated.
    pub sessions_renegotiated: u64,
    /// Open sessions whose LCP echo or whose ping is not answered in the end.
    pub sessions_silent: u64,
    /// Tunnels on which the node left a control message unacknowledged through all its retransmissions.
    pub control_channels_stuck: u64,
    /// Open sessions that share an address.
    pub addresses_duplicated: u64,
    /// Calls that neither came up nor failed.
    pub calls_pending: u64,
    /// Call setups that failed because of a kill. They are reported, but are not a violation.
    pub calls_failed: u64,
    pub failures: BTreeMap<String, u64>,
    /// Longest time without a ping reply in any session. Sessions ping once per second.
    pub longest_gap_ms: u64,
    /// Time from process start until the node listens, in milliseconds.
    pub start_p50_ms: f64,
    pub start_p99_ms: f64,
    /// Directory with the node's data and log, preserved after a failure.
    pub evidence: Option<PathBuf>,
}

impl RestartResult {
    /// Returns whether there were no violations.
    pub(crate) fn passed(&self) -> bool {
        self.violations().is_empty()
    }

    /// Describes each kind of violation that occurred.
    pub(crate) fn violations(&self) -> Vec<String> {
        [
            (self.sessions_lost, "established sessions lost"),
            (self.sessions_renegotiated, "sessions renegotiated"),
            (self.sessions_silent, "sessions unresponsive"),
            (self.control_channels_stuck, "control channels stuck"),
            (self.addresses_duplicated, "addresses assigned twice"),
            (self.calls_pending, "calls stuck in setup"),
        ]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect()
    }
}

impl fmt::Display for RestartResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = if self.passed() { "ok  " } else { "FAIL" };
        write!(
            f,
            "{word} {}: {} kills, {} sessions established, {} up at the end, {} calls failed, longest gap {:.1} s, \
             seed {}",
            self.scenario,
            self.kills,
            self.sessions_established,
            self.sessions_open,
            self.calls_failed,
            self.longest_gap_ms as f64 / 1000.0,
            self.seed
        )?;
        if self.moments_missed > 0 {
            write!(f, ", {} kills missed their trigger", self.moments_missed)?;
        }
        for violation in self.violations() {
            write!(f, "\n     {violation}")?;
        }
        for (reason, count) in self.losses.iter().chain(&self.failures) {
            write!(f, "\n     {count} x {reason}")?;
        }
        if let Some(evidence) = &self.evidence {
            write!(f, "\n     data and log are kept in {}", evidence.display())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_session_fails_the_scenario_but_failed_call_setups_do_not() {
        let mut verdict = RestartResult { calls_failed: 3, ..RestartResult::default() };
        assert!(verdict.passed());
        verdict.sessions_lost = 1;
        verdict.losses.insert("StopCCN 1".into(), 1);
        assert!(!verdict.passed());
        let text = verdict.to_string();
        assert!(text.contains("1 established sessions lost") && text.contains("1 x StopCCN 1"), "{text}");
    }
}
