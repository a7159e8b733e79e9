//! Adds up the calls that wait on all shards and members, and tells whether a mass redial is in progress.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::Health;
use parking_lot::Mutex;

use holdfast_members::topics::{Topic, TopicHandler};

/// How often shards and members report. The other times are counted in these ticks.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The report of a dead or removed member counts for this long.
const REPORT_TICKS: u64 = 3;
/// A mass redial has this many waiting calls at two ticks in a row.
const WAITING_MIN: u32 = 50;
/// It lasts this much longer, because refused subscribers redial after a few seconds.
const HOLD_TICKS: u64 = 6;
/// The login rate is the average of this time.
const RATE_TICKS: usize = 5;
/// The failure timeout while heartbeats wait for the CPU or the disk, and how long a node keeps asking for it.
const STRAINED_TIMEOUT: Duration = Duration::from_millis(1_500);
const STRAINED_HOLD_TIME: Duration = Duration::from_secs(10);
/// The members that a mass redial has made stall need this long to recover from it.
const RECOVERY_TICKS: u64 = 20;
/// A shard's report of a CPU shortage counts until its next one is overdue.
const SHORTAGE_TICKS: u64 = 3;
/// This many logins within [`RATE_TICKS`] are a burst, also if the LACs pace them so that no call waits.
const BURST_LOGINS: u64 = 50;

/// Waiting calls, by what they wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub cpu: u32,
    pub commits: u32,
    pub radius: u32,
    pub lac_window: u32,
}

/// The state of the whole cluster during a mass redial. `Display` gives the text of the problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MassRedial {
    pub backlog: Backlog,
    pub logins_per_second: u32,
}

#[derive(Debug, Default)]
pub struct MassRedialMonitor(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    ticks: u64,
    shards: BTreeMap<usize, Backlog>,
    /// Each with the tick of its arrival.
    members: BTreeMap<NodeId, (u64, MassRedial)>,
    /// This node's total of logins at the last ticks.
    logins: VecDeque<(Duration, u64)>,
    was_busy: bool,
    strained_until: Duration,
    /// Until this tick, the node would not cope with the calls of a stalling member either.
    unsteady_until: u64,
    /// Until this tick, a shard of this node cannot keep up.
    short_of_cpu_until: u64,
    current: Option<(u64, MassRedial)>,
}

impl Backlog {
    pub fn total(self) -> u32 {
        self.by_bottleneck().into_iter().fold(0, |sum, (_, calls)| sum.saturating_add(calls))
    }

    /// The names are label values of a metric.
    pub fn by_bottleneck(self) -> [(&'static str, u32); 4] {
        [
            ("cpu", self.cpu),
            ("commits", self.commits),
            ("radius", self.radius),
            ("lac_window", self.lac_window),
        ]
    }
}

impl MassRedial {
    fn fields(self) -> [u32; 5] {
        let Backlog { cpu, commits, radius, lac_window } = self.backlog;
        [cpu, commits, radius, lac_window, self.logins_per_second]
    }

    fn plus(self, fields: impl IntoIterator<Item = u32>) -> Self {
        let mut sums = self.fields();
        sums.iter_mut().zip(fields).for_each(|(sum, more)| *sum = sum.saturating_add(more));
        let [cpu, commits, radius, lac_window, logins_per_second] = sums;
        Self { backlog: Backlog { cpu, commits, radius, lac_window }, logins_per_second }
    }
}

impl fmt::Display for MassRedial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Backlog { cpu, commits, radius, lac_window } = self.backlog;
        let (_, bottleneck) = (cpu, "the CPU of the nodes")
            .max((commits, "the disks of the nodes, or the network between them"))
            .max((radius, "RADIUS"))
            .max((lac_window, "the small receive window of a LAC's tunnels"));
        write!(
            f,
            "a mass redial is in progress: {} calls are waiting, and {} per second get online; the bottleneck is \
             {bottleneck}",
            self.backlog.total(),
            self.logins_per_second
        )
    }
}

impl Reports {
    fn own(&self) -> MassRedial {
        let counts = self.shards.values().map(|backlog| backlog.by_bottleneck().map(|(_, calls)| calls));
        counts.fold(MassRedial::default(), MassRedial::plus)
    }

    /// Whether a burst of calls uses up this node's CPU time. Such a node need not stall, but would with more calls.
    fn is_saturated(&self) -> bool {
        let logins = self.logins.front().zip(self.logins.back()).map_or(0, |(last, first)| last.1 - first.1);
        self.ticks < self.short_of_cpu_until && (self.current.is_some() || logins >= BURST_LOGINS)
    }
}

impl MassRedialMonitor {
    pub fn note_shard(&self, shard: usize, backlog: Backlog) {
        self.0.lock().shards.insert(shard, backlog);
    }

    /// Takes this node's total of logins. Returns a message for the other members while any of them has waiting calls.
    pub fn tick(&self, now: Duration, logins: u64) -> Option<Vec<u8>> {
        let reports = &mut *self.0.lock();
        reports.ticks += 1;
        let (ticks, (since, before)) =
            (reports.ticks, reports.logins.back().copied().unwrap_or((now, logins)));
        reports.logins.push_front((now, logins));
        reports.logins.truncate(RATE_TICKS);
        let rate = (logins - before) as f64 / (now - since).max(REPORT_INTERVAL).as_secs_f64();
        let own = MassRedial { logins_per_second: rate.round() as u32, ..reports.own() };
        reports.members.retain(|_, (at, _)| ticks <= *at + REPORT_TICKS);
        let all = reports.members.values().map(|(_, report)| report.fields()).fold(own, MassRedial::plus);
        let is_busy = all.backlog.total() >= WAITING_MIN;
        if std::mem::replace(&mut reports.was_busy, is_busy) && is_busy {
            reports.current = Some((ticks, all));
        }
        reports.current.take_if(|(at, _)| ticks > *at + HOLD_TICKS);
        (all.backlog.total() > 0)
            .then(|| Topic::MassRedial.encode(own.fields().map(u32::to_be_bytes).as_flattened()))
    }

    /// Records that a burst of calls uses up the CPU or the disk. That matters once it has cost the lease.
    pub fn note_strain(&self, now: Duration, lacks_lease: bool) {
        let until = &mut self.0.lock().strained_until;
        if lacks_lease || now < *until {
            *until = now + STRAINED_HOLD_TIME;
        }
    }

    /// Records that a shard cannot keep up. It repeats this at every report while that lasts.
    pub fn note_cpu_shortage(&self) {
        let reports = &mut *self.0.lock();
        reports.short_of_cpu_until = reports.ticks + SHORTAGE_TICKS;
    }

    /// The failure timeout with which this node keeps its lease. Without one, its calls lose PPP frames.
    pub fn needed_timeout(&self, now: Duration) -> Duration {
        if now < self.0.lock().strained_until { STRAINED_TIMEOUT } else { Duration::ZERO }
    }

    /// Returns the health that the node reports. A well node gets the tunnels of all stalling ones, which only makes a
    /// mass redial worse if the node has stalled under its own share, has no CPU time to spare, or if several others
    /// are overloaded.
    pub fn health_under_load(&self, measured: Health) -> Health {
        let reports = &mut *self.0.lock();
        let overloaded =
            reports.members.values().filter(|(_, it)| it.backlog.cpu.max(it.backlog.commits) >= WAITING_MIN);
        let would_stall =
            measured != Health::Well || reports.ticks < reports.unsteady_until || overloaded.count() > 1;
        if would_stall && reports.current.is_some() {
            reports.unsteady_until = reports.ticks + RECOVERY_TICKS;
        }
        let is_unsteady = reports.ticks < reports.unsteady_until || reports.is_saturated();
        if is_unsteady { measured.max(Health::Unsteady) } else { measured }
    }

    pub fn current(&self) -> Option<MassRedial> {
        self.0.lock().current.map(|(_, all)| all)
    }

    /// The calls that wait on this node.
    pub fn own_backlog(&self) -> Backlog {
        self.0.lock().own().backlog
    }
}

impl TopicHandler for MassRedialMonitor {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let report =
            MassRedial::default().plus(message.as_chunks().0.iter().copied().map(u32::from_be_bytes));
        let reports = &mut *self.0.lock();
        reports.members.insert(from, (reports.ticks, report));
        message.len().is_multiple_of(size_of::<u32>()).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use holdfast_members::topics::TopicListeners;

    #[test]
    fn idle_node_stands_in_for_one_overloaded_member_unless_it_has_stalled_too() {
        let after = |monitor: &MassRedialMonitor, ticks: u64, overloaded: u64, measured| {
            let step = |_| {
                (0..overloaded)
                    .for_each(|node| _ = monitor.handle(NodeId::new(node), &900_u32.to_be_bytes()));
                monitor.tick(Duration::ZERO, 0);
                monitor.health_under_load(measured)
            };
            Vec::from_iter((0..ticks).map(step)).pop().unwrap()
        };
        let monitor = MassRedialMonitor::default();
        assert_eq!(after(&monitor, 5, 1, Health::Well), Health::Well);
        assert_eq!(after(&monitor, 5, 1, Health::Stalling), Health::Stalling);
        assert_eq!(after(&monitor, 100, 1, Health::Well), Health::Unsteady);
        assert_eq!(after(&monitor, 40, 0, Health::Well), Health::Well);
        assert_eq!(after(&monitor, 5, 2, Health::Well), Health::Unsteady);
    }

    #[test]
    fn node_does_not_stand_in_while_a_burst_of_calls_uses_up_its_cpu() {
        // The health after five ticks with a CPU shortage, and after five more without one.
        let health = |logins_per_tick: u64, waiting_elsewhere: u32| {
            let monitor = MassRedialMonitor::default();
            let step = |tick: u64| {
                (tick < 5).then(|| monitor.note_cpu_shortage());
                monitor.handle(NodeId::new(2), &waiting_elsewhere.to_be_bytes());
                monitor.tick(Duration::from_secs(tick), tick * logins_per_tick);
                monitor.health_under_load(Health::Well)
            };
            let health = Vec::from_iter((0..10).map(step));
            [health[4], health[9]]
        };
        assert_eq!(health(0, 900), [Health::Unsteady, Health::Well], "a mass redial");
        assert_eq!(health(30, 0), [Health::Unsteady, Health::Well], "paced calls");
        assert_eq!(health(2, 0), [Health::Well, Health::Well], "an ordinary day");
    }

    #[test]
    fn members_add_up_their_reports_and_forget_a_silent_one() {
        let (one, other) = (MassRedialMonitor::default(), Arc::new(MassRedialMonitor::default()));
        let listeners = TopicListeners::default();
        listeners.listen(Topic::MassRedial, other.clone());
        one.note_shard(0, Backlog { radius: 30, ..Backlog::default() });
        one.note_shard(1, Backlog { radius: 30, ..Backlog::default() });
        other.note_shard(0, Backlog { cpu: 5, ..Backlog::default() });
        for tick in 0..2 {
            assert_eq!(other.current(), None);
            let message = one.tick(Duration::from_secs(tick), 30 * tick).expect("calls wait");
            assert!(listeners.take(NodeId::new(1), &message));
            other.tick(Duration::from_secs(tick), 10 * tick);
        }
        assert_eq!(
            other.current().expect("it is in progress").to_string(),
            "a mass redial is in progress: 65 calls are waiting, and 40 per second get online; the bottleneck is RADIUS"
        );
        (2..2 + REPORT_TICKS + HOLD_TICKS).for_each(|tick| _ = other.tick(Duration::from_secs(tick), 10));
        assert_eq!(other.current(), None);
    }
}
