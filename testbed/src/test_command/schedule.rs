//! Decides which suite starts next, without I/O.
//!
//! CPU-bound suites run one at a time, because each can use all cores and because cargo locks its target
//! directory. They run beside the suites that mostly wait for timers, and get the CPU time that those leave
//! unused. Once those have ended, a second CPU-bound one starts, because several use only one core.

use crate::suites::{MachineUsage, Suite};

/// The queued and the running suites.
#[derive(Debug)]
pub(crate) struct Schedule {
    queued: Vec<&'static Suite>,
    running: Vec<&'static Suite>,
    /// How many of the suites that mostly wait for timers may run at once. With 1, all suites run serially.
    jobs: usize,
}

impl Schedule {
    pub(super) fn new(queued: Vec<&'static Suite>, jobs: usize) -> Self {
        Self { queued, running: Vec::new(), jobs }
    }

    /// Returns a suite that may start now, and marks it as running.
    pub(crate) fn start_next(&mut self) -> Option<&'static Suite> {
        let next = self.queued.iter().position(|suite| self.may_start(suite))?;
        let suite = self.queued.remove(next);
        self.running.push(suite);
        Some(suite)
    }

    pub(crate) fn handle_end(&mut self, name: &str) {
        self.running.retain(|suite| suite.name != name);
    }

    fn may_start(&self, suite: &Suite) -> bool {
        let running = |load| self.running.iter().filter(|other| other.load == load).count();
        let mut unfinished = self.queued.iter().chain(&self.running);
        if unfinished.any(|other| Some(other.name) == suite.after) {
            return false;
        }
        match suite.load {
            _ if self.jobs == 1 => self.running.is_empty(),
            MachineUsage::Computes => match running(MachineUsage::Computes) {
                0 => true,
                1 => self.running.len() == 1 && self.queued.iter().all(|other| other.load == suite.load),
                _ => false,
            },
            MachineUsage::Waits => {
                running(MachineUsage::Waits) < self.jobs && running(MachineUsage::Measures) == 0
            }
            MachineUsage::Measures => running(MachineUsage::Waits) + running(MachineUsage::Measures) == 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suites::ALL;

    fn schedule(names: &[&str], jobs: usize) -> Schedule {
        let find = |name: &&str| ALL.iter().find(|suite| suite.name == *name).expect("a known suite");
        Schedule::new(names.iter().map(find).collect(), jobs)
    }

    fn started_after(schedule: &mut Schedule, ended: &str) -> Vec<&'static str> {
        schedule.handle_end(ended);
        std::iter::from_fn(|| schedule.start_next()).map(|suite| suite.name).collect()
    }

    #[test]
    fn mostly_idle_suites_run_beside_cpu_bound_ones_but_not_benchmarks() {
        let mut schedule = schedule(&["build", "clippy", "unit", "radius", "chaos", "demo", "bench"], 2);
        let mut after = |ended| started_after(&mut schedule, ended);
        assert_eq!(after(""), ["build", "radius", "chaos"]);
        assert_eq!(after("radius"), ["demo"], "unit needs the build");
        assert_eq!(after("chaos"), [""; 0]);
        assert_eq!(after("demo"), ["bench"]);
        assert_eq!(after("build"), ["clippy"]);
        assert_eq!(after("bench"), ["unit"]);
    }

    #[test]
    fn two_cpu_bound_suites_run_when_no_others_are_left() {
        let mut schedule = schedule(&["clippy", "kernel", "chart", "demo"], 2);
        assert_eq!(started_after(&mut schedule, ""), ["clippy", "demo"]);
        assert_eq!(started_after(&mut schedule, "demo"), ["kernel"]);
    }

    #[test]
    fn every_suite_runs_once_with_any_number_of_jobs() {
        for jobs in 1..=4 {
            let mut schedule = Schedule::new(ALL.iter().collect(), jobs);
            let (mut running, mut ended) = (started_after(&mut schedule, ""), 0);
            while let Some(name) = running.pop() {
                assert!(jobs > 1 || running.is_empty());
                running.extend(started_after(&mut schedule, name));
                ended += 1;
            }
            assert_eq!(ended, ALL.len());
        }
    }

    #[test]
    fn a_suite_does_not_wait_for_one_that_was_not_selected() {
        assert_eq!(started_after(&mut schedule(&["unit"], 2), ""), ["unit"]);
    }
}
