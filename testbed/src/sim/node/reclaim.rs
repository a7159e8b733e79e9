//! Drives the daemon's state machine that takes a node's tunnel groups back after a restart or a period of
//! poor health. Every restart counts as an orderly one.

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_members::failback_timing::{NodeState, RebalanceScope, TunnelGroupReclaimer};
use holdfast_members::placement::{GroupsByNewOwner, plan_moves, serving_voters};

use super::process::{Process, ProcessOutput};

/// An attempt has failed if its groups have not arrived after this long.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A state machine, and the deadline and groups of its attempt in progress.
#[derive(Debug)]
pub(super) struct GroupReclaimTask(TunnelGroupReclaimer, Option<(Duration, Vec<u32>)>);

impl Process {
    /// Tells this process that an operator has drained its node.
    pub(crate) fn note_drained(&mut self) {
        for GroupReclaimTask(reclaim, _) in self.reclaims.iter_mut().flatten() {
            reclaim.handle_drain(self.now, || true);
        }
    }

    pub(super) fn reclaim_groups(&mut self) {
        let incarnation = self.runtime.shared.table.published().incarnation();
        let Some(mut tasks) = self.reclaims.take_if(|_| incarnation != 0) else {
            return;
        };
        if tasks.is_empty() {
            tasks.push(GroupReclaimTask(TunnelGroupReclaimer::monitor(self.now, incarnation == 1), None));
            if incarnation > 1 {
                tasks.push(GroupReclaimTask(
                    TunnelGroupReclaimer::rejoin(self.now, RebalanceScope::FitMembers, true),
                    None,
                ));
            }
        }
        tasks.iter_mut().for_each(|task| self.poll_reclaim(task));
        self.reclaims = Some(tasks);
    }

    fn poll_reclaim(&mut self, GroupReclaimTask(reclaim, attempt): &mut GroupReclaimTask) {
        let (me, now) = (self.node(), self.now);
        if let Some((deadline, groups)) = attempt {
            let has_all = groups.iter().all(|group| self.groups[*group as usize].owner == me);
            if has_all || *deadline <= now {
                reclaim.handle_result(now, has_all.then_some(groups.len() as u32));
                *attempt = None;
            }
            return;
        }
        let is_owner = |node| self.groups.iter().any(|group| group.owner == node);
        let node = NodeState {
            health: self.health.health,
            owns_groups: is_owner(me),
            has_unowned_groups: is_owner(NodeId::NONE),
            ..NodeState::default()
        };
        match reclaim.handle_timeout(now, node).map(|among| self.plan_share(among)) {
            Some(Some(moves)) => {
                *attempt = Some((now + MOVE_TIMEOUT, moves.get(&me).cloned().unwrap_or_default()));
                self.out.extend((!moves.is_empty()).then_some(ProcessOutput::GroupsMove));
                self.propose_moves(moves);
            }
            Some(None) => _ = reclaim.handle_result(now, None),
            None => {}
        }
    }

    /// Plans the moves that give this node its fair share of the groups. Returns `None` if it cannot own
    /// groups now.
    fn plan_share(&self, among: RebalanceScope) -> Option<GroupsByNewOwner> {
        let mut owners = self.eligible_owners(None);
        let is_fit = owners.contains(&self.node());
        if among == RebalanceScope::AllMembers {
            owners = serving_voters(&self.replica().members(), &self.witnesses);
        }
        is_fit.then(|| plan_moves(&self.replica().table().shares(), &owners, None, Some(self.node())))
    }
}
