//! The physical causes for which a new call may fail in a chaos scenario, and the count of what each has excused.
//! Nothing excuses the loss of an established session or tunnel.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::load_generator::SimulatorReport;

/// A fault with which no implementation could connect a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Excuse {
    NoPathToLacs,
    NoPathToRadius,
    NoQuorum,
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPathToLacs => "no node had a path to the LACs",
            Self::NoPathToRadius => "no node had a path to a RADIUS server that answers",
            Self::NoQuorum => {
                "no node could answer, because the LACs reached no majority that can store a call"
            }
        })
    }
}

/// What one cause has excused in a scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Excused {
    /// Calls that failed, or that were hung up before they came up.
    pub calls: u64,
    /// Tunnels on which no new call was required, summed over the faults.
    pub tunnels: u64,
}

/// Assigns each failed call of a scenario to the excuse that applied at the time, if any.
#[derive(Debug, Default)]
pub(crate) struct ExcuseLedger {
    pub used: BTreeMap<Excuse, Excused>,
    pub unexcused_calls: u64,
    current: Option<Excuse>,
    /// The failed calls at the last change of the excuse.
    assigned_calls: u64,
}

impl ExcuseLedger {
    /// Ignores the calls that have failed before `report`.
    pub(crate) fn new(report: &SimulatorReport) -> Self {
        Self { assigned_calls: failed_calls(report), ..Self::default() }
    }

    pub(crate) fn current(&self) -> Option<Excuse> {
        self.current
    }

    /// Assigns the calls that have failed until `report`, and applies `next` to later ones.
    pub(crate) fn change(&mut self, report: &SimulatorReport, next: Option<Excuse>) {
        let calls = failed_calls(report) - self.assigned_calls;
        self.assigned_calls += calls;
        match std::mem::replace(&mut self.current, next) {
            Some(excuse) => self.used.entry(excuse).or_default().calls += calls,
            None => self.unexcused_calls += calls,
        }
    }
}

fn failed_calls(report: &SimulatorReport) -> u64 {
    report.sessions_failed + report.calls_abandoned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excuse_covers_only_the_calls_that_fail_while_it_applies() {
        let after = |sessions_failed, calls_abandoned| SimulatorReport {
            sessions_failed,
            calls_abandoned,
            ..Default::default()
        };
        let mut ledger = ExcuseLedger::new(&after(100, 100));
        ledger.change(&after(101, 100), Some(Excuse::NoQuorum));
        ledger.change(&after(111, 120), None);
        ledger.change(&after(111, 122), None);
        assert_eq!(ledger.unexcused_calls, 3);
        assert_eq!(ledger.used, [(Excuse::NoQuorum, Excused { calls: 30, tunnels: 0 })].into());
    }
}
