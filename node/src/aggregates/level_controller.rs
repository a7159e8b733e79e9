//! Feedback controller that keeps the total traffic of an aggregate (a set of sessions with a common rate
//! limit) within that limit, in one direction. Its output is the level: the rate that a session gets per unit
//! of weight. This module does no I/O.
//!
//! A session's share is `level * weight`. Sessions that send less do not react to the level, and the others
//! are throttled to their share. Every node knows two sums for the whole cluster, the unthrottled traffic and
//! the throttled sessions' weights, and solves for the level. Neither sum depends on a node's previous level,
//! so late reports do not cause oscillation.

use std::iter::Sum;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The lowest level, in bit/s. A packet that is charged at this level delays the next one by up to 1.5 s.
const LEVEL_MIN: f64 = 8_000.0;
/// Each step moves the level only by this fraction towards the calculated value, because the measurements are
/// noisy.
const DAMPING: f64 = 0.4;
/// Excess traffic is compensated within about this many seconds, so that the average meets the limit even if
/// the level is biased.
const REPAYMENT_S: f64 = 0.5;
/// Excess that cannot be compensated decays within about this many seconds.
const DEBT_DECAY_S: f64 = 5.0;
/// The nodes' values for the excess converge to their mean within about this many seconds. The values differ
/// after traffic has moved between nodes, because a node then counts that traffic twice or not at all until
/// the next reports arrive.
const DEBT_CONVERGENCE_S: f64 = 0.25;
/// The largest excess and the largest credit, in seconds of traffic at the rate limit.
const DEBT_MAX_S: f64 = 1.0;
const CREDIT_MAX_S: f64 = 0.025;
/// Reported rates are averages over about this many seconds.
const AVERAGE_S: f64 = 1.0;
/// The aggregate is the bottleneck if it throttles sessions while it carries at least this fraction of its
/// rate limit.
const SATURATION_THRESHOLD: f64 = 0.8;

/// The traffic measured in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MeasuredLoad {
    /// The rate of all sessions, in bit/s.
    pub used: f64,
    /// The rate of the sessions that are below their share, in bit/s.
    pub free: f64,
    /// The sum of the weights of the throttled sessions.
    pub weight: f64,
    /// The bits that the aggregate has forwarded above its rate limit and not yet made up for. Each node has
    /// its own estimate; this is their sum, so `debt / nodes` is the average.
    pub debt: f64,
    /// The number of nodes included in this sum.
    pub nodes: f64,
}

impl Sum for MeasuredLoad {
    fn sum<I: Iterator<Item = Self>>(loads: I) -> Self {
        loads.fold(Self::default(), |sum, load| Self {
            used: sum.used + load.used,
            free: sum.free + load.free,
            weight: sum.weight + load.weight,
            debt: sum.debt + load.debt,
            nodes: sum.nodes + load.nodes,
        })
    }
}

/// The load that the other members have reported.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PeerLoad {
    /// The total traffic of the other members, and the number of nodes including this one.
    Heard(MeasuredLoad, usize),
    /// The node cannot reach a majority.
    CutOff,
}

/// Computes the level for one direction of one aggregate.
#[derive(Debug)]
pub(crate) struct FairShareController {
    /// In bit/s per unit of weight.
    level: f64,
    /// The bits forwarded in excess of the rate limit.
    debt: f64,
    /// The fraction of the rate limit that this node keeps if it is isolated: its own traffic plus an equal
    /// part of the unused capacity.
    last_share: f64,
    own_average: f64,
    average: f64,
    throttled_average: f64,
    limit: f64,
}

impl FairShareController {
    /// Creates the controller for one node of a cluster with `nodes` members.
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            level: f64::MAX,
            debt: 0.0,
            last_share: 1.0 / nodes.max(1) as f64,
            own_average: 0.0,
            average: 0.0,
            throttled_average: 0.0,
            limit: 0.0,
        }
    }

    /// Computes this node's load. `bytes` were forwarded at the current level, and `held` of them were
    /// throttled.
    pub(super) fn load(&self, elapsed: Duration, bytes: u64, held: u64) -> MeasuredLoad {
        let [used, held] =
            [bytes, held.min(bytes)].map(|bytes| bytes as f64 * 8.0 / elapsed.as_secs_f64().max(1e-6));
        MeasuredLoad { used, free: used - held, weight: held / self.level, debt: self.debt, nodes: 1.0 }
    }

    /// Returns the new level for an aggregate that is limited to `rate` bit/s. Rate and level are 0 if the
    /// aggregate only counts traffic.
    pub(super) fn step(&mut self, elapsed: Duration, rate: u64, own: MeasuredLoad, others: PeerLoad) -> u64 {
        let (seconds, rate) = (elapsed.as_secs_f64(), rate as f64);
        let all = match others {
            PeerLoad::Heard(load, _) => [own, load].into_iter().sum(),
            PeerLoad::CutOff => own,
        };
        let newest = (seconds / AVERAGE_S).min(1.0);
        self.own_average += newest * (own.used - self.own_average);
        self.average += newest * (all.used - self.average);
        self.throttled_average += newest * (all.used - all.free - self.throttled_average);
        self.limit = rate;
        match others {
            _ if rate == 0.0 => {
                (self.level, self.debt) = (f64::MAX, 0.0);
                return 0;
            }
            PeerLoad::Heard(_, nodes) => {
                let unused = (rate - self.average).max(0.0);
                self.last_share = (self.own_average + unused / nodes as f64) / rate.max(self.average);
            }
            PeerLoad::CutOff => self.limit = (rate * self.last_share).max(LEVEL_MIN).min(rate),
        }
        self.adjust(seconds, all);
        self.level as u64
    }

    /// Returns the rate limit that this node enforces, in bit/s.
    pub(super) fn limit(&self) -> u64 {
        self.limit as u64
    }

    /// The average traffic in bit/s.
    pub(super) fn used(&self) -> u64 {
        self.average as u64
    }

    /// The level, if the aggregate is the bottleneck.
    pub(super) fn share(&self) -> Option<u64> {
        let is_full =
            self.average >= SATURATION_THRESHOLD * self.limit && self.throttled_average >= self.limit / 100.0;
        (self.limit > 0.0 && is_full).then_some(self.level as u64)
    }

    fn adjust(&mut self, seconds: f64, all: MeasuredLoad) {
        let (limit, level) = (self.limit, self.level.min(self.limit));
        let debt = self.debt + (all.debt / all.nodes - self.debt) * (seconds / DEBT_CONVERGENCE_S).min(1.0);
        let debt = debt + (all.used - limit - debt / DEBT_DECAY_S) * seconds;
        self.debt = debt.clamp(-limit * CREDIT_MAX_S, limit * DEBT_MAX_S);
        let target = (limit - self.debt / REPAYMENT_S).max(limit / 2.0);
        // While no session is throttled, the level cannot be calculated; it is only known whether it must
        // rise or fall. The step then grows with the error.
        let ratio = target / all.used.max(1.0);
        let (lowest, highest) = (level * ratio.clamp(0.5, 0.9), level * ratio.clamp(1.02, 1.25));
        let next = match all.weight > 0.0 {
            true => level + DAMPING * ((target - all.free) / all.weight - level),
            false if ratio < 1.0 => lowest,
            false => highest,
        };
        self.level = next.clamp(lowest, highest).max(LEVEL_MIN).min(limit);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const STEP: Duration = Duration::from_millis(25);
    const STEPS_A_SECOND: usize = 40;
    const RATE: u64 = 10_000_000_000;

    /// A number of identical sessions on one node.
    #[derive(Clone, Copy)]
    struct SimulatedSessions {
        node: usize,
        sessions: f64,
        weight: f64,
        demand: f64,
    }

    /// Three nodes, whose reports take `delay` steps.
    struct SimulatedCluster {
        governors: [FairShareController; 3],
        levels: [f64; 3],
        reports: VecDeque<[MeasuredLoad; 3]>,
        cut_off: Option<usize>,
        rate: u64,
    }

    impl SimulatedCluster {
        fn new(delay: usize) -> Self {
            Self {
                governors: [3; 3].map(FairShareController::new),
                levels: [f64::MAX; 3],
                reports: vec![Default::default(); delay].into(),
                cut_off: None,
                rate: RATE,
            }
        }

        /// Simulates `seconds` of traffic, and returns each group's average rate as a fraction of the
        /// aggregate's limit.
        fn run(&mut self, seconds: usize, groups: &[SimulatedSessions]) -> Vec<f64> {
            let steps = seconds * STEPS_A_SECOND;
            let mut parts = vec![0.0; groups.len()];
            for _ in 0..steps {
                let mut bytes = [[0; 2]; 3];
                for (group, part) in groups.iter().zip(&mut parts) {
                    let share = self.levels[group.node] * group.weight;
                    let rate = group.sessions * share.min(group.demand);
                    *part += rate / self.rate as f64 / steps as f64;
                    let sent = (rate * STEP.as_secs_f64() / 8.0) as u64;
                    bytes[group.node][0] += sent;
                    bytes[group.node][1] += if share < group.demand { sent } else { 0 };
                }
                self.step(bytes);
            }
            parts
        }

        fn step(&mut self, bytes: [[u64; 2]; 3]) {
            let loads = [0, 1, 2].map(|node| self.governors[node].load(STEP, bytes[node][0], bytes[node][1]));
            self.reports.push_back(loads);
            let received = self.reports.pop_front().expect("one was just added");
            for (node, governor) in self.governors.iter_mut().enumerate() {
                let reached = (0..3).filter(|other| *other != node && Some(*other) != self.cut_off);
                let others = match self.cut_off == Some(node) {
                    true => PeerLoad::CutOff,
                    false => PeerLoad::Heard(reached.map(|other| received[other]).sum(), 3),
                };
                self.levels[node] = governor.step(STEP, self.rate, loads[node], others) as f64;
            }
        }
    }

    fn groups(nodes: [usize; 3]) -> Vec<SimulatedSessions> {
        let group = |node, sessions, weight, demand| SimulatedSessions { node, sessions, weight, demand };
        vec![
            group(nodes[0], 100.0, 1.0, 8e7),
            group(nodes[1], 50.0, 3.0, 1.6e8),
            group(nodes[2], 5_000.0, 1.0, 1e6),
        ]
    }

    #[track_caller]
    fn assert_near(found: f64, expected: f64, tolerance: f64) {
        assert!((found / expected - 1.0).abs() <= tolerance, "{found} instead of {expected}");
    }

    #[test]
    fn total_meets_limit_and_is_shared_by_weight_across_nodes() {
        for delay in [1, 6] {
            let mut cluster = SimulatedCluster::new(delay);
            cluster.run(5, &[]);
            assert_eq!(cluster.governors[0].share(), None);
            // The first ten seconds include the step from an idle aggregate to twice its rate.
            assert_near(cluster.run(10, &groups([0, 0, 0])).iter().sum(), 1.0, 0.03);
            for nodes in [[0, 1, 2], [2, 2, 1], [1, 0, 0]] {
                let parts = cluster.run(10, &groups(nodes));
                (parts.iter().zip([0.2, 0.3, 0.5]))
                    .for_each(|(part, expected)| assert_near(*part, expected, 0.05));
                assert_near(parts.iter().sum(), 1.0, 0.01);
            }
            assert_near(cluster.governors[2].share().expect("the aggregate is saturated") as f64, 2e7, 0.03);
        }
    }

    #[test]
    fn burst_of_five_times_the_limit_is_compensated() {
        let mut cluster = SimulatedCluster::new(1);
        cluster.run(5, &[]);
        let burst = SimulatedSessions { node: 0, sessions: 500.0, weight: 1.0, demand: 1e8 };
        assert_near(cluster.run(10, &[burst])[0], 1.0, 0.03);
    }

    #[test]
    fn changed_limit_applies_within_a_second_and_throttles_no_session_if_above_demand() {
        let mut cluster = SimulatedCluster::new(1);
        let groups = groups([0, 1, 2]);
        cluster.run(5, &groups);
        for rate in [RATE / 4, RATE] {
            cluster.rate = rate;
            cluster.run(1, &groups);
            assert_near(cluster.run(5, &groups).iter().sum(), 1.0, 0.03);
        }
        cluster.rate = 3 * RATE;
        cluster.run(1, &groups);
        assert_near(cluster.run(3, &groups).iter().sum(), 0.7, 0.001);
        assert_eq!(cluster.governors[0].share(), None);
    }

    #[test]
    fn isolated_node_keeps_its_last_rate_and_others_use_the_full_limit() {
        let mut cluster = SimulatedCluster::new(1);
        cluster.run(10, &groups([0, 1, 2]));
        cluster.cut_off = Some(0);
        assert_near(cluster.run(10, &groups([0, 1, 2]))[0], 0.2, 0.03);
        assert_near(cluster.run(10, &groups([1, 1, 2])).iter().sum(), 1.0, 0.03);

        let mut idle = SimulatedCluster::new(1);
        idle.run(1, &[]);
        idle.cut_off = Some(0);
        idle.run(2, &groups([0, 0, 0]));
        assert_near(idle.run(10, &groups([0, 0, 0])).iter().sum(), 1.0 / 3.0, 0.03);
    }
}
