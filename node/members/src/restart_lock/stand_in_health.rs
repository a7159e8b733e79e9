//! Decides whether a member is healthy enough to stand in for one that wants to restart.

use std::time::Duration;

use holdfast_cluster::NodeId;

use super::Voter;
use crate::Members;
use crate::fitness::MissingCapability;

/// How many log entries a member may lag and still be considered caught up. This allows for the entries
/// between two of its reports.
const BEHIND_MAX: u64 = 10_000;

impl Members {
    /// Grants a member the restart lock, which lets only one member restart at a time. Call this only on the
    /// leader, with its Raft `term`.
    ///
    /// # Errors
    /// The member must not restart yet. The text explains what it has to wait for.
    pub fn take_turn(&self, node: NodeId, term: u64, now: Duration) -> Result<(), String> {
        let group = self.group();
        let voters = group.voters.iter().map(|voter| self.voter(*voter, node));
        let voters: Vec<Voter> = voters.collect();
        let restart_lock = &self.peer_state.restart_lock;
        let mut restart_lock = restart_lock.lock();
        restart_lock.handle_wish(node, term, &voters, now)
    }

    /// Whether another member could do all the work of `node` now.
    pub fn has_healthy_stand_in(&self, node: NodeId) -> bool {
        let group = self.group();
        let others = group.voters.iter().filter(|voter| **voter != node);
        others
            .map(|voter| self.voter(*voter, node))
            .any(|voter| !voter.only_votes && !voter.is_stopping && voter.lacks.is_none())
    }

    /// Describes whether the voter `node` could stand in for `other`. A problem that both have, such as a
    /// missing route, is ignored, because `node` would be no worse.
    fn voter(&self, node: NodeId, other: NodeId) -> Voter {
        let other_reach = self.reachability(other);
        let applied = self.applied();
        let furthest = applied.values().copied().max().unwrap_or_default();
        let behind = furthest.saturating_sub(applied.get(&node).copied().unwrap_or_default());
        let is_in_maintenance =
            self.is_unfit(node) && self.lacks(node).contains(&MissingCapability::Maintenance);
        let (only_votes, reach) = (self.is_witness(node) || is_in_maintenance, self.reachability(node));
        let problem = match () {
            () if !self.is_alive(node) => Some("does not answer"),
            () if behind > BEHIND_MAX => Some("has not caught up yet"),
            () if self.health(node).is_sick() && !self.health(other).is_sick() => Some("is stalling"),
            () if only_votes => None,
            () if self.is_full(node) && !self.is_full(other) => Some("has a full disk"),
            () if self.is_unfit(node) && !self.is_unfit(other) => Some("lacks a filter or RADIUS"),
            () if other_reach.lacs.is_sure() && !reach.lacs.is_sure() => Some("has no route to the LACs"),
            () if other_reach.core.is_sure() && !reach.core.is_sure() => Some("has no route to the core"),
            () => None,
        };
        Voter {
            node,
            boot: self.peer_state.boot_id(node),
            only_votes,
            is_stopping: self.has_announced_stop(node),
            lacks: problem,
        }
    }
}
