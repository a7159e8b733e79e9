//! Decides which tunnel groups a member hands over because it cannot use the Ethernet interface (trunk) on
//! which their pseudowires end.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::NodeId;
use holdfast_cluster::table::preferred_owner;
use holdfast_dataplane::ethernet::TrunkAttachment;
use holdfast_lns::rows::ethernet;
use holdfast_protocol::Group;

use crate::indexes::directory::TunnelSessionIndex;
use crate::indexes::pseudowires::{ClusterTrunkFaults, TrunkFaults};
use crate::published::PublishedTableState;

/// Returns the groups to hand over, keyed by the `fit` member that can serve them better.
pub fn groups_to_move(
    directory: &TunnelSessionIndex,
    published: &PublishedTableState,
    view: &ClusterTrunkFaults,
    fit: &[NodeId],
) -> BTreeMap<NodeId, Vec<u32>> {
    let mut moves = BTreeMap::<_, Vec<u32>>::new();
    for (group, needs) in own_attachments(directory, published) {
        if let Some(to) = better_owner(group, &needs, view, fit) {
            moves.entry(to).or_default().push(group.get().into());
        }
    }
    moves
}

fn own_attachments(
    directory: &TunnelSessionIndex,
    published: &PublishedTableState,
) -> BTreeMap<Group, Vec<TrunkAttachment>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let sessions = directory.circuits().all().into_iter().flat_map(|(_, status)| status.sessions);
    for (_, (tunnel, session)) in sessions.filter(|(_, ids)| published.owns(ids.0)) {
        let row = directory.session(tunnel, session).and_then(|facts| facts.row.ethernet.clone());
        groups.entry(tunnel.group()).or_default().extend(row.as_deref().map(ethernet::attachment));
    }
    groups
}

/// Finds a member that can use a strict superset of the needed VLANs and ports that this node can use. A
/// group therefore never moves back automatically.
fn better_owner(
    group: Group,
    needs: &[TrunkAttachment],
    view: &ClusterTrunkFaults,
    fit: &[NodeId],
) -> Option<NodeId> {
    let usable = |faults: &TrunkFaults| {
        needs.iter().filter(|attachment| faults.of(attachment).is_none()).collect::<BTreeSet<_>>()
    };
    let own = usable(&view.own);
    let is_better = |node: &NodeId| {
        view.others
            .get(node)
            .map(usable)
            .is_some_and(|theirs| theirs.len() > own.len() && theirs.is_superset(&own))
    };
    preferred_owner(group, fit.iter().copied().filter(is_better))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacking(trunks: &[&str]) -> TrunkFaults {
        let faults = |name: &str| {
            trunks.contains(&name).then(|| (TrunkFaults::ALL, "is down".to_owned())).into_iter().collect()
        };
        TrunkFaults(["a", "b"].map(|name| (name.into(), faults(name))).into())
    }

    #[test]
    fn tunnel_group_moves_only_if_no_pseudowire_would_lose_its_trunk() {
        let needs = ["a", "b"].map(|trunk| TrunkAttachment { trunk: trunk.into(), vlan: None });
        let node = NodeId::new(2);
        let moves = |own: &[&str], theirs: &[&str], fit: &[NodeId]| {
            let view = ClusterTrunkFaults { own: lacking(own), others: [(node, lacking(theirs))].into() };
            better_owner(Group::new(1), &needs, &view, fit) == Some(node)
        };
        assert!(moves(&["a"], &[], &[node]) && moves(&["a", "b"], &["a"], &[node]));
        assert!(
            !moves(&["a"], &["b"], &[node]) && !moves(&["a"], &["a"], &[node]) && !moves(&[], &[], &[node])
        );
        assert!(!moves(&["a"], &[], &[]));
    }
}
