//! The thread that measures the traffic of each aggregate (a rate limit on the sum of many sessions),
//! exchanges the measurements with the other members, and sets its level: the rate that a session gets per
//! unit of weight.
//!
//! This work has a dedicated thread because traffic exceeds the rate limit if a level is set late.

use std::collections::HashMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use holdfast_api::{AggregateStatus, AggregateUse};
use holdfast_config::AggregateConfig;
use holdfast_dataplane::rate::{AGGREGATES_MAX, AggregateBytes, Direction, XdpAggregates};
use holdfast_io::tasks::Task;
use holdfast_members::latest_by_member::Retention;
use holdfast_members::reports::Report;
use holdfast_members::topics::Topic;
use holdfast_table::RuntimeHandles;
use serde::{Deserialize, Serialize};

use super::level_controller::{FairShareController, MeasuredLoad, PeerLoad};

/// The time between two adjustments.
const STEP_INTERVAL: Duration = Duration::from_millis(25);
/// The time between two steps while no aggregate is configured.
const IDLE_STEP_INTERVAL: Duration = Duration::from_millis(100);

/// A member's traffic by the name of the aggregate, upstream and downstream. Idle aggregates are left out.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct LoadReport(HashMap<String, [MeasuredLoad; 2]>);

impl Report for LoadReport {
    const TOPIC: Topic = Topic::Aggregates;
    const RETENTION: Retention = Retention::WhileAlive(Duration::from_secs(1));
}

/// One direction of an aggregate.
#[derive(Debug)]
struct DirectionState {
    governor: FairShareController,
    bytes: u64,
}

struct AggregateController {
    common: RuntimeHandles,
    xdp: Option<XdpAggregates>,
    /// The state of both directions, keyed by the aggregate's name and number.
    directions: HashMap<(String, u8), [DirectionState; 2]>,
    /// The byte counters at the last step, indexed by aggregate number.
    last_bytes: Vec<[AggregateBytes; 2]>,
}

/// Handle of the control thread. Dropping the handle stops the thread.
#[derive(Debug)]
pub(crate) struct ControlThread {
    _keep: mpsc::Sender<()>,
}

/// Starts the thread. It must run before the node forwards packets, and until the node has stopped.
pub(crate) fn start(common: RuntimeHandles) -> ControlThread {
    let (keep, kept) = mpsc::channel();
    if let Some(members) = &common.members {
        LoadReport::listen(members.topics());
    }
    let mut control = AggregateController {
        common,
        xdp: None,
        directions: HashMap::new(),
        last_bytes: vec![Default::default(); AGGREGATES_MAX + 1],
    };
    let run = move || {
        let mut last = Instant::now();
        control.step(STEP_INTERVAL);
        loop {
            let pause = if control.directions.is_empty() { IDLE_STEP_INTERVAL } else { STEP_INTERVAL };
            if kept.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            control.step(std::mem::replace(&mut last, Instant::now()).elapsed());
        }
    };
    let spawned = Task::essential("aggregates").spawn_thread(run);
    spawned.expect("a starting node can create threads");
    ControlThread { _keep: keep }
}

impl AggregateController {
    fn step(&mut self, elapsed: Duration) {
        let config = self.common.config.load_full();
        if config.aggregates.is_empty() && self.directions.is_empty() {
            return;
        }
        self.xdp = self.xdp.or_else(|| self.common.dataplane.fast()?.aggregates());
        let (others, directory) = (self.peer_reports(), self.common.directory.clone());
        let number_of = |aggregate: &AggregateConfig| directory.aggregates().number(&config, &aggregate.name);
        let keys = Vec::from_iter(
            config.aggregates.iter().map(|aggregate| (aggregate.name.clone(), number_of(aggregate))),
        );
        let mut before = std::mem::take(&mut self.directions);
        let kept = Vec::from_iter(keys.iter().map(|key| before.remove(key)));
        // Lift the limits of removed aggregates, because sessions keep using their numbers until they are
        // reassigned.
        for ((_, number), _) in before {
            Direction::BOTH.into_iter().for_each(|direction| self.set_level(number, direction, 0, 0));
        }
        let (mut report, mut status) = (LoadReport::default(), Vec::new());
        for ((aggregate, (name, number)), sides) in config.aggregates.iter().zip(keys).zip(kept) {
            let mut sides = sides.unwrap_or_else(|| self.init_aggregate(number, config.members.len()));
            let loads = Direction::BOTH.map(|direction| {
                let others = others.as_ref().map_or(PeerLoad::CutOff, |(reports, nodes)| {
                    let loads = reports.iter().filter_map(|report| report.0.get(&aggregate.name));
                    PeerLoad::Heard(loads.map(|loads| loads[direction as usize]).sum(), *nodes)
                });
                self.adjust((number, aggregate), direction, &mut sides[direction as usize], elapsed, others)
            });
            if loads.iter().any(|load| load.used > 0.0) {
                report.0.insert(aggregate.name.clone(), loads);
            }
            status.push((number, status_of(aggregate, &sides, others.is_none())));
            self.directions.insert((name, number), sides);
        }
        directory.aggregates().publish(status);
        if let Some(members) = &self.common.members {
            report.send(members);
        }
    }

    /// Returns the initial state of a new aggregate in a cluster with `nodes` members.
    fn init_aggregate(&mut self, number: u8, nodes: usize) -> [DirectionState; 2] {
        Direction::BOTH.map(|direction| {
            // Discard the bytes that an earlier aggregate with this number has counted.
            self.take_forwarded_bytes(number, direction);
            DirectionState { governor: FairShareController::new(nodes), bytes: 0 }
        })
    }

    /// Sets the new level for one direction of an aggregate, and returns this node's load.
    fn adjust(
        &mut self,
        (number, aggregate): (u8, &AggregateConfig),
        direction: Direction,
        side: &mut DirectionState,
        elapsed: Duration,
        others: PeerLoad,
    ) -> MeasuredLoad {
        let AggregateBytes { all, held } = self.take_forwarded_bytes(number, direction);
        side.bytes += all;
        let (own, rate) = (
            side.governor.load(elapsed, all, held),
            [aggregate.rate_up, aggregate.rate_down][direction as usize],
        );
        self.set_level(number, direction, side.governor.step(elapsed, rate, own, others), aggregate.overhead);
        own
    }

    /// Returns the bytes that the slow path and the fast path have forwarded since the last call.
    fn take_forwarded_bytes(&mut self, number: u8, direction: Direction) -> AggregateBytes {
        let mut now = self.common.directory.aggregates().packets.carried(number, direction);
        now.all = now.all.wrapping_add(self.xdp.map_or(0, |fast| fast.carried(number, direction)));
        let before = std::mem::replace(&mut self.last_bytes[usize::from(number)][direction as usize], now);
        AggregateBytes { all: now.all.wrapping_sub(before.all), held: now.held.wrapping_sub(before.held) }
    }

    fn set_level(&self, number: u8, direction: Direction, level: u64, overhead: u8) {
        self.common.directory.aggregates().packets.set(number, direction, level, overhead);
        if let Some(fast) = self.xdp {
            fast.set(number, direction, level, overhead);
        }
    }

    /// Returns the reports of the other live members and the number of live nodes, or `None` if this node cannot reach
    /// a majority. With a long failure timeout, a silent member's report expires before it counts as down.
    fn peer_reports(&self) -> Option<(Vec<LoadReport>, usize)> {
        let Some(members) = &self.common.members else {
            return Some((Vec::new(), 1));
        };
        let voters = &members.group().voters;
        let live = voters.iter().filter(|node| members.is_alive(**node)).count();
        let reports = Vec::from_iter(LoadReport::of_others(members).into_values());
        let nodes = live.max(reports.len() + 1);
        (2 * live > voters.len()).then_some((reports, nodes))
    }
}

fn status_of(aggregate: &AggregateConfig, sides: &[DirectionState; 2], is_cut_off: bool) -> AggregateStatus {
    let [up, down] = sides.each_ref().map(|side| AggregateUse {
        limit_bits_per_second: side.governor.limit(),
        used_bits_per_second: side.governor.used(),
        share_bits_per_second: side.governor.share(),
        node_bytes: side.bytes,
    });
    AggregateStatus { name: aggregate.name.clone(), down, up, is_cut_off }
}
