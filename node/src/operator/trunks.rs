//! What a member does so that its Ethernet pseudowires outlive it or its trunk: it tells the others which hosts are behind
//! them, and hands them over to a member that can use the trunk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::L2TPV3_FROM;
use holdfast_cluster::table::preferred_owner;
use holdfast_protocol::Group;
use tokio::time::sleep;

use super::handover;
use crate::actors::context::Shared;
use crate::dataplane::ethernet::Attachment;
use crate::io::clock;
use crate::lns::ethernet;
use crate::members::{Members, trunks};
use crate::metrics::Counter;
use crate::table::circuits::{CircuitStatus, TrunkFaults, TrunkView};

const LOOK: Duration = Duration::from_millis(50);

/// Everything is reported again after this long, for a member that has missed a report.
const REPEAT: Duration = Duration::from_secs(10);

/// Reports this node's trunks and hosts, and takes the hosts that others report. To be spawned.
pub async fn report(shared: Arc<Shared>) {
    let (mut reported, mut repeat_at) = (Default::default(), Duration::ZERO);
    loop {
        sleep(LOOK).await;
        let (circuits, now) = (shared.directory.circuits(), clock::since_boot());
        let Some(view) = circuits.trunks().filter(|view| !view.own.0.is_empty()) else {
            continue;
        };
        let members = shared
            .members
            .as_deref()
            .filter(|_| shared.table.published().version() >= L2TPV3_FROM);
        let state = (view.own.clone(), members.map(Members::alive));
        let is_full = now >= repeat_at || state != reported;
        let is_here = |status: &CircuitStatus| {
            status
                .sessions
                .last()
                .is_some_and(|(_, ids)| shared.table.published().owns(ids.0))
        };
        let (mut heard, mut hosts) = (
            members
                .map(|members| members.trunks().take_hosts())
                .unwrap_or_default(),
            Vec::new(),
        );
        for (name, status) in circuits.all() {
            let Some(stations) = &status.stations else {
                continue;
            };
            match heard.remove(&name) {
                // The former owner's last report can arrive after the handover.
                Some(macs) if is_here(&status) => {
                    macs.into_iter().for_each(|mac| _ = stations.learn(mac, now))
                }
                Some(macs) => stations.replace(macs.into_iter(), now),
                None if is_full => stations.expire(now),
                None => {}
            }
            if is_here(&status) && (stations.take_changed() || is_full) {
                hosts.push((name, stations.from(0).map(|(_, mac)| mac).collect()));
            }
        }
        if let Some(members) = members.filter(|_| is_full || !hosts.is_empty()) {
            trunks::encode(&view.own, hosts)
                .iter()
                .for_each(|order| members.peers().order_all(order));
        }
        if is_full {
            (reported, repeat_at) = (state, now + REPEAT);
        }
    }
}

/// Hands over the groups whose pseudowires another member can serve better. To be spawned.
pub async fn hand_over(shared: Arc<Shared>) {
    let Some(members) = &shared.members else { return };
    loop {
        sleep(LOOK).await;
        let view = shared.directory.circuits().trunks();
        let Some(view) = view.filter(|view| view.own.0.values().any(|faults| !faults.is_empty())) else {
            continue;
        };
        let fit = members.fit(view.others.keys().copied().collect());
        let mut moves = BTreeMap::<_, Vec<u32>>::new();
        for (group, needs) in own_attachments(&shared) {
            if let Some(to) = better_owner(group, &needs, &view, &fit) {
                moves.entry(to).or_default().push(group.get().into());
            }
        }
        if !moves.is_empty() {
            tracing::warn!("this node cannot use a trunk; handing its pseudowires over to members that can");
            shared.metrics.count(Counter::TrunkHandovers);
            if let Err(error) = handover::give(&shared, members, moves, None, None).await {
                tracing::warn!(%error, "cannot hand over the pseudowires");
            }
        }
    }
}

fn own_attachments(shared: &Shared) -> BTreeMap<Group, Vec<Attachment>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let sessions = shared
        .directory
        .circuits()
        .all()
        .into_iter()
        .flat_map(|(_, status)| status.sessions);
    for (_, (tunnel, session)) in sessions.filter(|(_, ids)| shared.table.published().owns(ids.0)) {
        let row = shared
            .directory
            .session(tunnel, session)
            .and_then(|facts| facts.row.ethernet());
        groups
            .entry(tunnel.group())
            .or_default()
            .extend(row.as_ref().map(ethernet::attachment));
    }
    groups
}

/// A member that can use more of these attachments, and all that this node can. A group therefore never comes back by itself.
fn better_owner(group: Group, needs: &[Attachment], view: &TrunkView, fit: &[NodeId]) -> Option<NodeId> {
    let usable = |faults: &TrunkFaults| {
        needs
            .iter()
            .filter(|attachment| faults.of(attachment).is_none())
            .collect::<BTreeSet<_>>()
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
            trunks
                .contains(&name)
                .then(|| (TrunkFaults::ALL, "is down".to_owned()))
                .into_iter()
                .collect()
        };
        TrunkFaults(["a", "b"].map(|name| (name.into(), faults(name))).into())
    }

    #[test]
    fn a_group_moves_only_to_a_member_that_loses_none_of_its_pseudowires() {
        let needs = ["a", "b"].map(|trunk| Attachment {
            trunk: trunk.into(),
            vlan: None,
        });
        let node = NodeId::new(2);
        let moves = |own: &[&str], theirs: &[&str], fit: &[NodeId]| {
            let view = TrunkView {
                own: lacking(own),
                others: [(node, lacking(theirs))].into(),
            };
            better_owner(Group::new(1), &needs, &view, fit) == Some(node)
        };
        assert!(moves(&["a"], &[], &[node]) && moves(&["a", "b"], &["a"], &[node]));
        assert!(
            !moves(&["a"], &["b"], &[node]) && !moves(&["a"], &["a"], &[node]) && !moves(&[], &[], &[node])
        );
        assert!(!moves(&["a"], &[], &[]));
    }
}
