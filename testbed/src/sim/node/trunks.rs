//! Simulates failures of the trunk (the local VLAN interface on which Ethernet pseudowires end), and the
//! daemon's reaction (`watchers/trunks.rs` and `daemon/cluster/pseudowire_failover.rs`).

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::commands::Move;
use holdfast_dataplane::ethernet::Vlan;
use holdfast_members::ClusterView;
use holdfast_table::indexes::pseudowires::{ClusterTrunkFaults, TrunkFaults};
use holdfast_table::thread::trunk_moves;
use holdfast_telemetry::metrics::Counter;

use super::process::Process;
use crate::sim::rng::SimRng;
use crate::sim::setup::SimulationParams;

pub(crate) const TRUNK: &str = "trunk";

/// Duration of one trunk failure.
const PERIOD: Duration = Duration::from_secs(15);

/// Ticks between two checks of the trunk.
const POLL_TICKS: u64 = 10;

/// Schedule of trunk failures. At most one node's trunk is unplugged at a time, and only during the fault
/// phase.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrunkFailureSchedule {
    seed: u64,
    nodes: u64,
    until: Duration,
    pub pseudowires: u16,
}

impl TrunkFailureSchedule {
    pub(crate) fn of(setup: &SimulationParams) -> Self {
        Self {
            seed: setup.seed,
            nodes: setup.nodes,
            until: setup.fault_phase,
            pseudowires: setup.pseudowires,
        }
    }

    pub(crate) fn is_unplugged(self, node: u64, at: Duration) -> bool {
        let period = at.as_secs() / PERIOD.as_secs();
        at < self.until && SimRng::new(self.seed, 13 | period << 32).below(2 * self.nodes) + 1 == node
    }

    fn faults(self, node: NodeId, at: Duration) -> TrunkFaults {
        let fault =
            self.is_unplugged(node.get(), at).then(|| (TrunkFaults::ALL, "has no carrier".to_owned()));
        TrunkFaults([(TRUNK.into(), fault.into_iter().collect())].into())
    }
}

impl Process {
    /// Whether a packet thread would use this VLAN when the node's clock shows `now`.
    pub(super) fn uses_vlan(&self, vlan: Vlan, now: Duration) -> bool {
        now < self.cluster.fresh_until() && self.runtime.is_attached(TRUNK, vlan)
    }

    /// Checks the trunks, and moves the affected tunnel groups to a node whose trunk works. Called at each
    /// tick.
    pub(super) fn check_trunk(&mut self) {
        if self.trunk_faults.pseudowires == 0 || !self.ticks.is_multiple_of(POLL_TICKS) {
            return;
        }
        let fit = self.eligible_owners(None);
        let view = ClusterTrunkFaults {
            own: self.trunk_faults.faults(self.node(), self.sim_time),
            others: self
                .others()
                .iter()
                .map(|node| (*node, self.trunk_faults.faults(*node, self.sim_time)))
                .collect(),
        };
        let shared = self.runtime.shared.clone();
        for (to, groups) in
            trunk_moves::groups_to_move(&shared.directory, shared.table.published(), &view, &fit)
        {
            shared.metrics.count(Counter::TrunkHandovers);
            self.propose(Move { groups, to: to.get() });
        }
        shared.directory.circuits().set_trunks(view);
    }
}
