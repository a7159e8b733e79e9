//! The health monitor, as the daemon's `watchers/thread_health.rs` runs it.

use std::time::Duration;

use holdfast_cluster::liveness::{Health, Monitor};
use holdfast_cluster::reachability::Extent;
use holdfast_lns::ride_through::decision::{
    ForwardedPacketCounts, RideThroughDecider, RideThroughInputs, RideThroughMode,
};
use holdfast_members::{ClusterView, FailoverCandidates, ride_through_inputs};
use holdfast_table::thread::HANG_TIMEOUT;

use super::process::Process;

/// Ticks between two decisions on ride-through, in which a node without a quorum acknowledges and discards
/// control messages.
pub(super) const DECISION_TICKS: u64 = 5;

/// Health monitoring state of one process.
#[derive(Debug, Default)]
pub(super) struct HealthState {
    monitor: Monitor,
    /// The last tick, and the last one at which the table's thread did not wait for its disk.
    ticked: Option<(Duration, Duration)>,
    pub(super) health: Health,
    pub(super) candidates: FailoverCandidates,
    decider: RideThroughDecider,
}

impl Process {
    /// Updates the node's health at each tick. Returns `false` if the table's thread is hung.
    pub(super) fn check_health(&mut self) -> bool {
        let (now, state) = (self.now, &mut self.health);
        let (ticked, table_ran) = state.ticked.unwrap_or((now, now));
        state.monitor.handle_pause(if self.busy { ticked..now } else { table_ran..now });
        state.ticked = Some((now, if self.busy { table_ran } else { now }));
        let is_hung = self.busy && ticked > table_ran + HANG_TIMEOUT;
        state.health = self
            .runtime
            .shared
            .table
            .published()
            .mass_redial
            .health_under_load(state.monitor.check(now, is_hung));
        !is_hung
    }

    /// Decides whether this node is in ride-through. The daemon also ends that mode when traffic flows in
    /// only one direction, but the simulation carries no subscriber packets.
    pub(super) fn decide_ride_through(&mut self) {
        if !self.ticks.is_multiple_of(DECISION_TICKS) {
            return;
        }
        let published = self.runtime.shared.table.published();
        let (group, is_alive) = (self.replica().members(), |node| self.members.alive.contains(&node));
        let seen = RideThroughInputs {
            is_configured: true,
            lease_until: self.cluster.fresh_until(),
            failure_timeout: self.replica().table().timers().timeout(),
            forward_until: self.members.forward_until.unwrap_or(Duration::MAX),
            routes: self.watch.reach.unwrap_or_default(),
            health: self.health.health,
            best_other: self.best_of_healthy(),
            ..ride_through_inputs::of_members(self.node(), &group, &self.witnesses, &self.others(), is_alive)
        };
        published.ride_through.decide(self.health.decider.decide(
            self.now,
            &seen,
            ForwardedPacketCounts::default,
        ));
    }

    pub fn end_ride_through(&mut self) {
        self.runtime.shared.table.published().ride_through.decide(Default::default());
    }

    /// Whether this process acknowledges and discards control messages.
    pub(crate) fn is_riding(&self) -> bool {
        matches!(
            self.runtime.shared.table.published().ride_through.decision().mode,
            RideThroughMode::Riding { .. }
        )
    }

    /// Returns the best confirmed reachability of the LACs and the core among the other serving nodes whose
    /// threads neither stall nor hang.
    pub(super) fn best_of_healthy(&self) -> Option<Extent> {
        let serves = |node| !self.witnesses.contains(&node);
        self.health.candidates.best(self.now, serves)
    }
}
