//! The result of a chaos scenario as observed by subscribers and LACs, with its text and JSON output.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::excuses::{Excuse, Excused};
use crate::load_generator::OutageReport;

/// The outcome of one scenario.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ScenarioResult {
    pub scenario: String,
    pub seed: u64,
    pub nodes: usize,
    /// Sessions established before the last event (an injected fault or an operator action).
    pub sessions: u64,
    /// Established sessions of any age that ended although neither the subscriber nor the scenario asked for it.
    pub sessions_lost: u64,
    /// Established tunnels that timed out or that a node closed.
    pub tunnels_lost: u64,
    /// Established sessions on which a node renegotiated PPP.
    pub sessions_renegotiated: u64,
    /// Tunnels on which a message is or was not acknowledged within a full cycle of retransmissions.
    pub control_channels_stuck: u64,
    /// Sessions that were given an address that another open session had.
    pub addresses_duplicated: u64,
    /// Data messages with a duplicate or missing sequence number, on sequenced sessions.
    pub data_numbers_wrong: u64,
    /// Open sessions that got no reply to the final LCP echo or ping.
    pub sessions_silent: u64,
    /// Site-to-site tunnels that were lost or redialled.
    pub lines_lost: u64,
    /// Site-to-site tunnels that renegotiated PPP.
    pub lines_renegotiated: u64,
    /// Whether xl2tpd and pppd in the virtual machine were disturbed. `None` if they did not run.
    pub real_client: Option<ClientDisturbance>,
    /// Each fast-pinging session's longest time without a reply.
    pub data_gap_ms: MedianAndMax,
    /// Like `data_gap_ms`, but before the fault. It shows the machine's own jitter.
    pub quiet_gap_ms: MedianAndMax,
    /// Like `data_gap_ms`, for the sessions that ping every second.
    pub slow_gap_ms: MedianAndMax,
    /// Each gap tunnel's time from the event to the next answer to a HELLO.
    pub control_gap_ms: MedianAndMax,
    /// Tunnels that did not answer within the time of observation.
    pub tunnels_unanswered: u64,
    /// Each tunnel's time from the event until a call placed after it was open.
    pub new_calls_ms: MedianAndMax,
    /// Tunnels on which no new call came up after the event.
    pub tunnels_without_new_calls: u64,
    pub events: u64,
    /// Calls that did not come up, without those in `excused`.
    pub calls_failed: u64,
    pub excused: BTreeMap<Excuse, Excused>,
    pub losses: BTreeMap<String, u64>,
    pub failures: BTreeMap<String, u64>,
    /// Additional remarks.
    pub notes: Vec<String>,
    /// Violations that have no count of their own.
    pub broken: Vec<String>,
    /// Directory with the nodes' data and logs, if the scenario failed.
    pub evidence: Option<PathBuf>,
    pub seconds: f64,
}

/// Whether xl2tpd and pppd in the guest noticed a disturbance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientDisturbance {
    Nothing,
    Something,
}

/// Median and maximum of some durations, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct MedianAndMax {
    pub median: f64,
    pub longest: f64,
}

impl MedianAndMax {
    pub fn of(times: &[f64]) -> Self {
        let mut sorted = times.to_vec();
        sorted.sort_by(f64::total_cmp);
        let tenths = |time: f64| (time * 10.0).round() / 10.0;
        match sorted.last() {
            None => Self::default(),
            Some(longest) => {
                Self { median: tenths(sorted[(sorted.len() - 1) / 2]), longest: tenths(*longest) }
            }
        }
    }
}

/// The times of all events of a scenario.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScenarioTimings {
    pub data: Vec<f64>,
    pub quiet: Vec<f64>,
    pub slow: Vec<f64>,
    pub control: Vec<f64>,
    pub unanswered: u64,
    pub calls: Vec<f64>,
    pub without_calls: u64,
    pub events: u64,
}

impl ScenarioTimings {
    /// Adds the measurements of one event.
    pub(crate) fn add(&mut self, event: &OutageReport) {
        self.events += 1;
        self.data.extend(&event.fast_gaps_ms);
        self.slow.extend(&event.slow_gaps_ms);
        self.control.extend(event.control_gaps_ms.iter().flatten());
        self.calls.extend(event.new_calls_ms.iter().flatten());
    }
}

impl ScenarioResult {
    pub(crate) fn set_times(&mut self, times: &ScenarioTimings) {
        self.data_gap_ms = MedianAndMax::of(&times.data);
        self.quiet_gap_ms = MedianAndMax::of(&times.quiet);
        self.slow_gap_ms = MedianAndMax::of(&times.slow);
        self.control_gap_ms = MedianAndMax::of(&times.control);
        self.tunnels_unanswered = times.unanswered;
        self.new_calls_ms = MedianAndMax::of(&times.calls);
        self.tunnels_without_new_calls = times.without_calls;
        self.events = times.events;
    }

    /// Whether there were no violations.
    pub fn passed(&self) -> bool {
        self.violations().is_empty()
    }

    /// Describes each violation.
    pub fn violations(&self) -> Vec<String> {
        let disturbed = u64::from(self.real_client == Some(ClientDisturbance::Something));
        let counts = [
            (self.sessions_lost, "established sessions lost"),
            (self.tunnels_lost, "tunnels lost"),
            (self.calls_failed, "calls failed"),
            (self.tunnels_without_new_calls, "tunnels took no new call"),
            (self.tunnels_unanswered, "tunnels did not answer a HELLO"),
            (self.sessions_renegotiated, "sessions renegotiated"),
            (self.control_channels_stuck, "control channels stuck"),
            (self.addresses_duplicated, "addresses assigned twice"),
            (self.data_numbers_wrong, "data messages with a duplicate or missing sequence number"),
            (self.sessions_silent, "sessions unresponsive"),
            (self.lines_lost, "site-to-site tunnels lost"),
            (self.lines_renegotiated, "site-to-site tunnels renegotiated"),
            (disturbed, "real client disturbed"),
        ];
        let counted =
            counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
        counted.chain(self.broken.iter().cloned()).collect()
    }
}

impl fmt::Display for ScenarioResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = if self.passed() { "ok  " } else { "FAIL" };
        write!(
            f,
            "{word} {}: {} sessions, lost {}, renegotiated {}, stuck {}, duplicated {}",
            self.scenario,
            self.sessions,
            self.sessions_lost,
            self.sessions_renegotiated,
            self.control_channels_stuck,
            self.addresses_duplicated
        )?;
        write!(
            f,
            "; data gap {} / {} ms, control gap {} / {} ms, new calls {} / {} ms (median / longest)",
            self.data_gap_ms.median,
            self.data_gap_ms.longest,
            self.control_gap_ms.median,
            self.control_gap_ms.longest,
            self.new_calls_ms.median,
            self.new_calls_ms.longest
        )?;
        if self.real_client == Some(ClientDisturbance::Nothing) {
            write!(f, "; the real client noticed nothing")?;
        }
        write!(f, "; {:.0} s, seed {}", self.seconds, self.seed)?;
        for line in self.violations().iter().chain(&self.notes) {
            write!(f, "\n     {line}")?;
        }
        for (excuse, Excused { calls, tunnels }) in &self.excused {
            write!(
                f,
                "\n     excused in {}: {calls} failed calls and {tunnels} untested tunnels; {excuse}",
                self.scenario
            )?;
        }
        for (reason, count) in self.losses.iter().chain(&self.failures) {
            write!(f, "\n     {count} x {reason}")?;
        }
        if let Some(evidence) = &self.evidence {
            write!(f, "\n     data and logs are kept in {}", evidence.display())?;
        }
        Ok(())
    }
}

/// The JSON output for several scenarios: the totals at the top level, then each result.
#[derive(Debug, Serialize)]
pub struct Summary<'a> {
    pub passed: bool,
    pub sessions_lost: u64,
    pub sessions_renegotiated: u64,
    pub control_channels_stuck: u64,
    pub addresses_duplicated: u64,
    /// The longest of all scenarios.
    pub longest_data_gap_ms: f64,
    pub longest_control_gap_ms: f64,
    pub scenarios: &'a [ScenarioResult],
}

impl<'a> Summary<'a> {
    pub fn of(scenarios: &'a [ScenarioResult]) -> Self {
        let sum = |count: fn(&ScenarioResult) -> u64| scenarios.iter().map(count).sum();
        let longest = |gap: fn(&ScenarioResult) -> MedianAndMax| {
            let gaps = scenarios.iter().map(gap).map(|gap| gap.longest);
            gaps.fold(0.0, f64::max)
        };
        Self {
            passed: scenarios.iter().all(ScenarioResult::passed),
            sessions_lost: sum(|verdict| verdict.sessions_lost),
            sessions_renegotiated: sum(|verdict| verdict.sessions_renegotiated),
            control_channels_stuck: sum(|verdict| verdict.control_channels_stuck),
            addresses_duplicated: sum(|verdict| verdict.addresses_duplicated),
            longest_data_gap_ms: longest(|verdict| verdict.data_gap_ms),
            longest_control_gap_ms: longest(|verdict| verdict.control_gap_ms),
            scenarios,
        }
    }
}

/// Formats a table with one line per scenario.
pub fn table(scenarios: &[ScenarioResult]) -> String {
    let mut text = format!(
        "{:<18} {:>5} {:>6} {:>5} {:>5}  {:>15}  {:>15}  {:>15}\n",
        "", "lost", "reneg.", "stuck", "dupl.", "data gap ms", "control gap ms", "new calls ms"
    );
    let pair = |spread: MedianAndMax| format!("{:.0} / {:.0}", spread.median, spread.longest);
    for verdict in scenarios {
        text += &format!(
            "{:<18} {:>5} {:>6} {:>5} {:>5}  {:>15}  {:>15}  {:>15}\n",
            verdict.scenario,
            verdict.sessions_lost,
            verdict.sessions_renegotiated,
            verdict.control_channels_stuck,
            verdict.addresses_duplicated,
            pair(verdict.data_gap_ms),
            pair(verdict.control_gap_ms),
            pair(verdict.new_calls_ms),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_call_fails_the_scenario_unless_it_is_excused() {
        assert!(!ScenarioResult { calls_failed: 1, ..Default::default() }.passed());
        assert!(!ScenarioResult { tunnels_without_new_calls: 1, ..Default::default() }.passed());
        let excused = [(Excuse::NoQuorum, Excused { calls: 3, tunnels: 0 })].into();
        let verdict = ScenarioResult { excused, ..Default::default() };
        assert!(verdict.passed() && verdict.to_string().contains("3 failed calls"));
        assert_eq!(serde_json::to_value(verdict).unwrap()["excused"]["no_quorum"]["calls"], 3);
    }

    #[test]
    fn lost_session_fails_the_scenario() {
        let mut verdict = ScenarioResult::default();
        assert!(verdict.passed());
        verdict.sessions_lost = 1;
        verdict.data_gap_ms = MedianAndMax::of(&[7.0]);
        assert!(!verdict.passed());
        assert!(verdict.to_string().contains("1 established sessions lost"));
        let summary = serde_json::to_value(Summary::of(&[verdict.clone(), verdict])).unwrap();
        assert_eq!(summary["sessions_lost"], 2);
        assert_eq!(summary["longest_data_gap_ms"], 7.0);
        assert_eq!(summary["passed"], false);
    }

    #[test]
    fn median_of_an_even_count_is_the_lower_middle_value() {
        let spread = MedianAndMax::of(&[4.0, 1.0, 3.0, 2.04]);
        assert_eq!((spread.median, spread.longest), (2.0, 4.0));
        assert_eq!(MedianAndMax::of(&[]), MedianAndMax::default());
    }
}
