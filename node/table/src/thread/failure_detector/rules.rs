//! Connects the failure detector to the Raft replica, without I/O.

use std::time::Duration;

use holdfast_cluster::commands::Assign;
use holdfast_cluster::limits::WITNESS_LEAD_TICKS;
use holdfast_cluster::liveness::{self, Liveness, Reassign, View};
use holdfast_cluster::{NodeId, Replica, Timers, replica};

use super::LocalStatus;

/// Counts the ticks for which a witness has been the leader.
#[derive(Debug, Default)]
pub(crate) struct WitnessAsLeaderTicks(u32);

impl WitnessAsLeaderTicks {
    /// Returns whether to transfer the leadership at this tick.
    pub(crate) fn tick(&mut self, leads_as_witness: bool) -> bool {
        self.0 = if leads_as_witness { (self.0 + 1) % WITNESS_LEAD_TICKS } else { 0 };
        leads_as_witness && self.0 == 0
    }
}

/// Passes the replica's leader, log position and timers to the failure detector.
pub(crate) fn update_view(liveness: &mut Liveness, now: Duration, replica: &Replica, own: LocalStatus) {
    let leadership = replica.leadership();
    let view = View {
        leader: leadership.leader.unwrap_or(NodeId::NONE),
        term: leadership.term,
        applied: own.applied,
        last: replica.last_index(),
        incarnation: own.incarnation,
    };
    liveness.set_view(now, view);
    liveness.set_timers(now, replica.table().timers());
}

/// Adapts Raft's timers to the failure timeout that the members need. Returns the timers that the leader must propose.
pub(crate) fn adapt_timers(liveness: &mut Liveness, now: Duration, replica: &mut Replica) -> Option<Timers> {
    replica.set_needed_timeout(liveness.needed_timeout(now));
    liveness.next_timers(now)
}

/// The command that carries out a failover.
pub(crate) fn assign_command(reassign: Reassign, term: u64) -> Assign {
    Assign {
        from: reassign.from.get(),
        incarnation: reassign.incarnation,
        alive: reassign.alive.into_iter().map(NodeId::get).collect(),
        term,
    }
}

/// Converts the Raft membership for the failure detector.
pub(crate) fn to_liveness_members(group: &replica::Members) -> liveness::Members {
    let set = |ids: &[NodeId]| ids.iter().copied().collect();
    liveness::Members {
        voters: set(&group.voters),
        outgoing: set(&group.outgoing),
        learners: set(&group.learners),
    }
}
