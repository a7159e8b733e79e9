//! Detects sick nodes, whose threads stall or hang although the node still answers probes.
//!
//! Probes prove only that one thread runs occasionally. A [`Monitor`] adds up the stalls of all threads that
//! a tunnel needs, and the node reports the result in its probes. The leader moves the groups of a hung node
//! to any working node, and those of a stalling node only to a healthy one. If all nodes are slow, each
//! becomes unsteady before the first one is classified as stalling, so no groups move.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use prost::Message;

use crate::datagrams::{Datagram, ReportedHealth, datagram::Body};
use crate::ids::NodeId;
use crate::limits::{RECOVERY_MS, THREAD_STALL_MS};
use crate::reachability::{Extent, Reachability};

/// A single long pause, such as the migration of a virtual machine, adds only this much to the stall score
/// (the decaying sum of recent stalls). A second one within [`REPEATED_STALL_WINDOW`] is added in full.
const LONG_STALL: Duration = Duration::from_millis(500);
const REPEATED_STALL_WINDOW: Duration = Duration::from_secs(60);
/// Checks are at most 50 ms apart, so any gap beyond this threshold means that the process did not run. This
/// is the only sign of a CPU quota, which stops the process for most of every 100 ms.
const LATE_CHECK_THRESHOLD: Duration = Duration::from_millis(75);
/// The stall score decreases by the elapsed time divided by this value.
const SCORE_DECAY_DIVISOR: u32 = 10;
/// The stall score at which a node becomes unsteady.
const UNSTEADY_SCORE: Duration = Duration::from_millis(600);
const STALLING_SCORE: Duration = Duration::from_millis(1_500);
const SCORE_MAX: Duration = Duration::from_millis(2_000);

// When nodes recover from a common fault, the last one must stop stalling before the first one is healthy.
const _: () = assert!(SCORE_MAX.as_millis() * (SCORE_DECAY_DIVISOR as u128) < RECOVERY_MS as u128);

/// The state of a node's threads, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// All threads make progress.
    #[default]
    Well,
    /// The node has begun to stall, or is recovering. It keeps its groups, but takes none from a stalling
    /// node.
    Unsteady,
    /// The node's threads stall repeatedly.
    Stalling,
    /// One thread has stopped, while the rest of the process runs.
    Hung,
}

impl Health {
    /// Whether the node should give up its groups.
    pub fn is_sick(self) -> bool {
        self >= Self::Stalling
    }
}

impl From<ReportedHealth> for Health {
    fn from(reported: ReportedHealth) -> Self {
        match reported {
            ReportedHealth::Well => Self::Well,
            ReportedHealth::Unsteady => Self::Unsteady,
            ReportedHealth::Stalling => Self::Stalling,
            ReportedHealth::Hung => Self::Hung,
        }
    }
}

impl From<Health> for ReportedHealth {
    fn from(health: Health) -> Self {
        match health {
            Health::Well => Self::Well,
            Health::Unsteady => Self::Unsteady,
            Health::Stalling => Self::Stalling,
            Health::Hung => Self::Hung,
        }
    }
}

/// Removes the sick nodes from `nodes`, unless all of them are sick.
pub fn without_sick(mut nodes: Vec<NodeId>, health: &BTreeMap<NodeId, Health>) -> Vec<NodeId> {
    let works = |node: &NodeId| health.get(node).is_none_or(|health| !health.is_sick());
    if nodes.iter().any(works) {
        nodes.retain(works);
    }
    nodes
}

/// Derives a node's [`Health`] from the pauses of its threads.
#[derive(Debug, Default)]
pub struct Monitor {
    /// The stall score: the sum of recent stalls, which decays over time.
    score: Duration,
    checked_at: Duration,
    /// The end of the last stall.
    stalled_at: Duration,
    /// The end of the last long stall.
    stalled_long: Option<Duration>,
    is_stalling: bool,
    /// When the node was last sick.
    sick_at: Option<Duration>,
}

impl Monitor {
    /// Records a period in which a thread made no progress. Overlap with an earlier stall is counted only
    /// once, because a stopped process stalls all its threads. Returns whether the pause is a new stall.
    pub fn handle_pause(&mut self, pause: Range<Duration>) -> bool {
        let mut new = pause.end.saturating_sub(pause.start.max(self.stalled_at));
        if new < Duration::from_millis(THREAD_STALL_MS) {
            return false;
        }
        if new > LONG_STALL {
            let last = self.stalled_long.replace(pause.end);
            if last.is_none_or(|last| last + REPEATED_STALL_WINDOW < pause.start) {
                new = LONG_STALL;
            }
        }
        self.score = (self.score + new).min(SCORE_MAX);
        self.stalled_at = pause.end;
        true
    }

    /// Updates and returns the node's health. Call this at least every 50 ms. `is_hung` means that a thread
    /// has reported no progress for longer than its limit.
    pub fn check(&mut self, now: Duration, is_hung: bool) -> Health {
        let elapsed = now.saturating_sub(self.checked_at).min(LONG_STALL);
        self.score = self.score.saturating_sub(elapsed / SCORE_DECAY_DIVISOR);
        if elapsed < Duration::from_millis(THREAD_STALL_MS) {
            self.score = (self.score + elapsed.saturating_sub(LATE_CHECK_THRESHOLD)).min(SCORE_MAX);
        }
        self.checked_at = now;
        // Hysteresis: a node near the limit must not change its routes with every stall.
        self.is_stalling = self.score >= if self.is_stalling { UNSTEADY_SCORE } else { STALLING_SCORE };
        let is_recovering =
            (self.sick_at).is_some_and(|sick_at| now < sick_at + Duration::from_millis(RECOVERY_MS));
        let health = match () {
            () if is_hung => Health::Hung,
            () if self.is_stalling => Health::Stalling,
            () if self.score >= UNSTEADY_SCORE || is_recovering => Health::Unsteady,
            () => Health::Well,
        };
        if health.is_sick() {
            self.sick_at = Some(now);
        }
        health
    }
}

/// The fields of a member's probe that show whether the member can take over from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The health of the member's threads.
    pub health: Health,
    /// The service level that the member's routes guarantee.
    pub extent: Extent,
}

impl Report {
    /// Decodes a probe without using the failure detector, which may hang together with the table's thread.
    /// Returns `None` unless the datagram is a probe from a member that has finished starting and has a
    /// leader.
    pub fn of_probe(octets: &[u8]) -> Option<Self> {
        let Body::Probe(probe) = Datagram::decode(octets).ok()?.body? else {
            return None;
        };
        let status = probe.standing.filter(|status| status.leader != 0 && status.incarnation != 0)?;
        Some(Self { health: status.health().into(), extent: Reachability::from_status(&status).surely() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// A simulated process with three threads that is alternately stopped and resumed.
    #[derive(Default)]
    struct ThrottledProcess {
        monitor: Monitor,
        now: u64,
        health: Health,
        /// When the health changed, and to what.
        changes: Vec<(u64, Health)>,
    }

    impl ThrottledProcess {
        fn run(&mut self, time: u64, is_hung: bool) {
            for _ in 0..time / 10 {
                self.now += 10;
                let health = self.monitor.check(ms(self.now), is_hung);
                if std::mem::replace(&mut self.health, health) != health {
                    self.changes.push((self.now, health));
                }
            }
        }

        fn throttle(&mut self, stopped: u64, running: u64, times: u32) {
            for _ in 0..times {
                for thread in 0..3 {
                    let pause = ms(self.now)..ms(self.now + stopped + thread);
                    self.monitor.handle_pause(pause);
                }
                self.now += stopped;
                self.run(running, false);
            }
        }

        fn states(&self) -> Vec<Health> {
            self.changes.iter().map(|(_, health)| *health).collect()
        }
    }

    #[test]
    fn throttled_node_is_flagged_within_seconds_and_recovers_slowly() {
        let mut process = ThrottledProcess::default();
        process.throttle(250, 30, 200);
        process.run(60_000, false);
        let expected = [
            (820, Health::Unsteady),
            (1_940, Health::Stalling),
            (69_730, Health::Unsteady),
            (99_720, Health::Well),
        ];
        assert_eq!(process.changes, expected);
    }

    #[test]
    fn short_rare_or_single_stalls_are_tolerated() {
        for (stopped, running, times) in
            [(60, 10, 1_000), (130, 1_000, 1_000), (250, 3_000, 100), (30_000, 1_000, 1)]
        {
            let mut process = ThrottledProcess::default();
            process.throttle(stopped, running, times);
            assert_eq!(process.changes, [], "{stopped} ms of every {running} ms");
        }
    }

    #[test]
    fn periodic_pauses_cause_stalling_state_without_flapping() {
        for (stopped, running) in [(90, 10), (400, 2_600), (2_000, 5_000), (5_000, 5_000)] {
            let mut process = ThrottledProcess::default();
            process.throttle(stopped, running, 200);
            let stalling = process.states().into_iter().skip_while(|health| !health.is_sick());
            assert_eq!(stalling.collect::<Vec<_>>(), [Health::Stalling], "{stopped} ms");
        }
    }

    #[test]
    fn hung_node_is_rated_unsteady_before_it_is_healthy_again() {
        let mut process = ThrottledProcess::default();
        process.run(15_000, true);
        process.monitor.handle_pause(ms(0)..ms(15_000));
        process.run(60_000, false);
        assert_eq!(process.states(), [Health::Hung, Health::Unsteady, Health::Well]);
    }

    #[test]
    fn unhealthy_nodes_get_groups_only_if_no_node_is_healthy() {
        let nodes = || NodeId::each::<Vec<_>>([1, 2, 3]);
        let of = |health: [Health; 3]| without_sick(nodes(), &nodes().into_iter().zip(health).collect());
        let some = of([Health::Unsteady, Health::Stalling, Health::Well]);
        assert_eq!(some, NodeId::each::<Vec<_>>([1, 3]));
        assert_eq!(of([Health::Stalling; 3]), nodes());
    }
}
