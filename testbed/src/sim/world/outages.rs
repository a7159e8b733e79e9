//! Injects long losses of the quorum, one at a time, so that the invariants know which tunnels must survive
//! each. The surviving nodes "ride through": they keep tunnels alive by acknowledging and discarding control
//! messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_protocol::TunnelId;
use holdfast_telemetry::metrics::Counter;

use super::{ScheduledEvent, TimingFault, World};
use crate::sim::faults::Fault;
use crate::sim::network::NetworkHost;
use crate::sim::node::CrashKind;

/// Between two outages, every LAC has either got an answer or given up.
const PAUSE: Duration = Duration::from_secs(45);
/// By this time of an outage, the survivors are riding through.
const RIDING_FROM: Duration = Duration::from_secs(15);

/// A scheduled step of an outage.
#[derive(Debug)]
pub(super) enum OutageStep {
    Draw,
    Kill {
        nodes: Vec<u64>,
        until: Duration,
    },
    /// The tunnels that these nodes know must survive.
    Protect(Vec<u64>),
    /// Each LAC advances its Ns towards the wraparound, as if thousands of its messages had been
    /// acknowledged.
    Wrap,
    /// An operator promotes the survivor of a pair.
    Promote(u64),
    /// The router sends everything to this node, or follows the announcements again.
    Route(Option<u64>),
}

/// The state of the present outage.
#[derive(Debug, Default)]
pub(super) struct OutageState {
    pub(super) forced_route: Option<u64>,
    protected: BTreeSet<TunnelId>,
    /// The count of shard restarts when the disks began to stall. `None` in other kinds of outage.
    shard_restarts: Option<u64>,
    /// The tunnels of which a node has ever discarded a message, each with the last such node and its boot number.
    pub(super) discarded: BTreeMap<TunnelId, Option<(u64, u64)>>,
}

impl World {
    /// Whether ride-through must keep this tunnel alive in the present outage.
    pub(crate) fn protects(&self, tunnel: TunnelId) -> bool {
        // A shard that panics cannot restart while a stalled disk blocks the session table's thread, so no
        // tunnel is guaranteed then.
        let restarts = self.metrics.get(Counter::ArbiterRestarts);
        self.outages.protected.contains(&tunnel)
            && self.outages.shard_restarts.is_none_or(|before| before == restarts)
    }

    /// The tunnels of which a node has ever discarded a message.
    pub fn discarded(&self) -> &BTreeMap<TunnelId, Option<(u64, u64)>> {
        &self.outages.discarded
    }

    pub(super) fn continue_outage(&mut self, step: OutageStep) {
        match step {
            OutageStep::Draw => self.draw_outage(),
            OutageStep::Kill { nodes, until } => {
                self.note(&format!("nodes {nodes:?} are dead until {until:?}"));
                for node in nodes {
                    let death = if self.rng.happens(500) { CrashKind::Killed } else { CrashKind::PowerLoss };
                    let back = until - self.now - self.rng.millis(0, 3_000);
                    self.die(node, death, back);
                }
            }
            OutageStep::Protect(survivors) => {
                let known = survivors.iter().map(|node| self.tunnels_in_use(*node));
                self.outages.protected = known.reduce(|all, next| &all & &next).unwrap_or_default();
            }
            OutageStep::Wrap => {
                for lac in 0..self.lacs.len() {
                    let tunnel = self.lacs[lac].approach_wrap(self.now);
                    self.outages.discarded.extend(tunnel.map(|tunnel| (tunnel, None)));
                    self.flush_lac(lac);
                }
            }
            OutageStep::Promote(node) => self.promote(node),
            OutageStep::Route(node) => self.outages.forced_route = node,
        }
    }

    fn draw_outage(&mut self) {
        let duration = self.rng.millis(40_000, 90_000);
        let until = self.now + duration;
        if until > self.setup.fault_phase {
            return;
        }
        self.outages.protected.clear();
        self.outages.shard_restarts = None;
        self.record_disturbance(duration);
        self.after(duration + PAUSE, OutageStep::Draw);
        let mut majority: Vec<u64> = self.members().voters.iter().map(|id| id.get()).collect();
        // The witness (a member that only votes) has the last ID and serves no LACs, so keep it out of the
        // survivors.
        let serving = majority.len() - self.setup.witness.iter().len();
        majority[..serving].rotate_left(self.rng.index(serving));
        let mut survivors: Vec<u64> = majority.drain(..majority.len() / 2).collect();
        match self.rng.below(6) {
            _ if majority.len() == 1 && self.rng.happens(400) => {
                self.retire(majority[0]);
                self.after(duration, OutageStep::Promote(survivors[0]));
            }
            0 => return self.flap(&survivors, &majority, duration),
            1 => {
                self.inject_timing_fault(TimingFault::StalledDisks, duration);
                self.outages.shard_restarts = Some(self.metrics.get(Counter::ArbiterRestarts));
                survivors.extend(majority);
            }
            2 => {
                self.after(Duration::ZERO, OutageStep::Kill { nodes: majority, until });
                let nodes = survivors.pop().into_iter().collect();
                self.after(RIDING_FROM + duration / 4, OutageStep::Kill { nodes, until });
            }
            _ => {
                // The survivors miss the majority's last changes.
                let lag = self.rng.millis(0, 4_000);
                self.partition(&survivors, &majority, duration / 2);
                self.after(lag, OutageStep::Kill { nodes: majority, until });
                self.after(RIDING_FROM, OutageStep::Wrap);
            }
        }
        if duration < self.setup.isolation_limit {
            self.after(RIDING_FROM, OutageStep::Protect(survivors));
        }
    }

    fn flap(&mut self, minority: &[u64], majority: &[u64], duration: Duration) {
        self.partition(minority, majority, duration);
        let mut at = Duration::ZERO;
        while at < duration {
            let node = self.rng.pick(minority).filter(|_| self.rng.happens(500));
            self.after(at, OutageStep::Route(node));
            at += self.rng.millis(100, 8_000);
        }
        self.after(duration, OutageStep::Route(None));
    }

    fn partition(&mut self, one: &[u64], other: &[u64], duration: Duration) {
        let pairs =
            one.iter().flat_map(|a| other.iter().map(|b| (NetworkHost::Node(*a), NetworkHost::Node(*b))));
        let paths = pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect();
        self.inject_fault(Fault::Partition { paths, duration });
    }

    fn tunnels_in_use(&self, node: u64) -> BTreeSet<TunnelId> {
        let tunnels = self.process(node).into_iter().flat_map(|process| process.replica().table().tunnels());
        tunnels
            .filter(|(_, tunnel)| tunnel.row().state() == TunnelState::Established)
            .filter(|(_, tunnel)| tunnel.sessions().any(|(_, row)| row.is_open()))
            .map(|(id, _)| id)
            .collect()
    }

    fn after(&mut self, delay: Duration, step: OutageStep) {
        self.queue.schedule(self.now + delay, ScheduledEvent::Outage(step));
    }
}
