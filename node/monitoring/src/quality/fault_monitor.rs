//! Detects faults inside the cluster that could look like loss on a line. Once per second, it collects the
//! inputs for [`super::loss_attribution`] and passes the result to the packet threads.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::DropReason;
use holdfast_members::Members;
use holdfast_protocol::TunnelId;
use holdfast_table::indexes::directory::TunnelIndexEntry;

use super::LineQualityHandle;
use super::loss_attribution::{ClusterFaults, MemberFault, ProbeLossClassifier, is_receiving};
use super::messages::Message;
use super::prober_election::ProberCandidate;

/// How long the packet threads may count unanswered probes (LCP echoes) as loss after an update. The
/// permission expires because this thread may stall while they keep probing.
const LOSS_COUNTING_VALIDITY: Duration = Duration::from_secs(3);

/// Holds the cluster's state from the previous second, in order to detect changes.
#[derive(Debug, Default)]
pub(crate) struct FaultMonitor {
    tunnels: BTreeMap<TunnelId, ProbeLossClassifier>,
    /// The conditions that determine how this node announces its routes.
    state: Option<[bool; 5]>,
    /// The members that are unreachable, but may still be running.
    cut_off: Vec<NodeId>,
    drops: u64,
    send_errors: u64,
}

impl FaultMonitor {
    pub(super) fn update(
        &mut self,
        quality: &LineQualityHandle,
        now: Duration,
        tunnels: &BTreeMap<TunnelId, TunnelIndexEntry>,
        candidates: &[ProberCandidate],
    ) {
        let me = quality.common.table.published().me();
        let (view, mut before) = (self.view(quality, me, now), take(&mut self.tunnels));
        for (id, facts) in tunnels {
            let is_here = is_receiving(now, facts.shared.last_received());
            let receives = |peer: &&ProberCandidate| {
                peer.node != me && peer.claims.get(id).is_some_and(|claim| claim.hears)
            };
            let receivers =
                candidates.iter().filter(receives).map(|peer| peer.node).chain(is_here.then_some(me));
            let mut trust = before.remove(id).unwrap_or_default();
            let until = trust.update(now, &view, receivers.collect()).then_some(now + LOSS_COUNTING_VALIDITY);
            facts.shared.count_loss_until(until.unwrap_or_default());
            self.tunnels.insert(*id, trust);
        }
    }

    fn view(&mut self, quality: &LineQualityHandle, me: NodeId, now: Duration) -> ClusterFaults {
        let shards = quality.common.dataplane.totals();
        let dropped = |reason| shards.iter().map(|shard| shard.dropped(reason)).sum::<u64>();
        let drops =
            [DropReason::Backlog, DropReason::SocketFull, DropReason::PassFull].map(dropped).iter().sum();
        if replace(&mut self.drops, drops) < drops {
            quality.send_to_all(&Message::Dropped(()));
        }
        let send_errors = dropped(DropReason::SendFailed);
        let mut view = ClusterFaults {
            has_send_errors: replace(&mut self.send_errors, send_errors) < send_errors,
            ..ClusterFaults::default()
        };
        if let Some(members) = &quality.common.members {
            let has_lease = members.has_lease();
            let reach = members.reachability(me);
            let state = [
                has_lease,
                members.lacks_quorum(),
                members.health(me).is_sick(),
                reach.lacs.is_sure(),
                reach.core.is_sure(),
            ];
            view.faults = faults(quality, members, now, has_lease);
            let is_cut_off =
                |node: &NodeId| view.faults[node] == MemberFault::Unreliable && !members.is_alive(*node);
            let before = replace(&mut self.cut_off, view.faults.keys().copied().filter(is_cut_off).collect());
            // A member that has just been partitioned remains a preferred route for some seconds, and any
            // route change may send more tunnels to it.
            view.is_unsettled = self.state.replace(state).is_some_and(|before| before != state)
                || reach.lacs.is_absent()
                || self.cut_off.iter().any(|node| !before.contains(node));
        }
        view
    }
}

/// Returns the faults of the other serving members. If this node has no lease from the leader, all of them
/// are unreliable: they may consider this node dead and forward nothing to it.
fn faults(
    quality: &LineQualityHandle,
    members: &Members,
    now: Duration,
    has_lease: bool,
) -> BTreeMap<NodeId, MemberFault> {
    let (me, group) = (quality.common.table.published().me(), members.group());
    let (peers, claims) = (members.peers().status(), quality.claims.lock());
    let fault = |node| {
        let is_down = peers.iter().any(|peer| peer.member.id == node && peer.refuses_connections());
        let works = members.is_alive(node) && claims.is_reliable(now, node);
        match (has_lease, is_down, works) {
            (true, true, _) => Some((node, MemberFault::Down)),
            (true, false, true) => None,
            _ => Some((node, MemberFault::Unreliable)),
        }
    };
    let serving = group.all().into_iter().filter(|node| *node != me && !members.is_witness(*node));
    serving.filter_map(fault).collect()
}
