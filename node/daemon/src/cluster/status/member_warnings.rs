//! The warnings of `holdfast cluster status` about membership, certificates, versions, routes and disks.

use crate::watchers::readiness::ServiceProblem;
use crate::watchers::removed_members::removed_text;
use holdfast_api::{Condition, ConditionCode as Code, NodeStatus};
use holdfast_cluster::{NodeId, replica};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use holdfast_members::peers::credentials;

use super::{ALIVE, health_warnings, unconfigured};
use crate::backend::ProcessState;
use crate::queries::status_warnings;

/// Returns a warning if this node's own certificate has been revoked.
fn own_revocation_warning(members: &Members, node: NodeId) -> Option<String> {
    let own = members.peers().own_certificate();
    let revoked = members.peers().revoked();
    revoked.iter().any(|revocation| revocation.certificate == own).then(|| {
        format!(
            "the certificate of node {node} was revoked, so the other members reject it: {}",
            credentials::how_to_replace(node)
        )
    })
}

/// Returns the warnings about the members and their membership.
pub(super) fn member_conditions(
    config: &Config,
    members: &Members,
    group: &replica::Members,
    table_version: u32,
    nodes: &[NodeStatus],
) -> Vec<Condition> {
    if members.is_removed(config.node.id) {
        return Vec::new();
    }
    let is_frozen = nodes.iter().any(|node| node.id == config.node.id && node.table_failure.is_some());
    let each = |code: Code, text: &dyn Fn(&NodeStatus) -> Option<String>| {
        Vec::from_iter(nodes.iter().filter_map(|node| Some(code.about(node.id, text(node)?))))
    };
    membership_mismatches(config, group)
        .chain(table_version_warning(table_version, nodes).map(|text| Code::TableVersionHeld.with(text)))
        .chain(each(Code::MemberNoRoute, &no_route_warning))
        .chain(unresponsive_warnings(nodes, members.lacks_quorum() || is_frozen, |node| {
            members.has_announced_stop(node)
        }))
        .chain(each(Code::MemberDiskFull, &|node| members.is_full(node.id).then(|| disk_full_warning(node))))
        .chain(each(Code::MemberUnhealthy, &|node| {
            health_warnings::stall_warning(node, members.health(node.id))
        }))
        .chain(
            health_warnings::failure_timeout_warning(&members.timing())
                .map(|text| Code::FailureTimeout.with(text)),
        )
        .chain(members.route_warnings())
        .collect()
}

/// Returns the warnings about this node's own certificate.
pub(crate) fn certificate_conditions(
    config: &Config,
    members: &Members,
) -> impl Iterator<Item = Condition> + use<> {
    let (node, cluster) = (config.node.id, config.cluster.as_ref());
    let ending = cluster.and_then(|cluster| credentials::expiry_warning(cluster, node));
    let revoked = own_revocation_warning(members, node).filter(|_| !members.is_removed(node));
    let ending = ending.map(|text| Code::CertificateExpires.with(text));
    ending.into_iter().chain(revoked.map(|text| Code::CertificateRevoked.with(text)))
}

/// Returns the warnings about differences between the Raft membership and the configuration.
fn membership_mismatches(config: &Config, group: &replica::Members) -> impl Iterator<Item = Condition> {
    let is_automatic = config.is_automatic();
    let missing = config.members.iter().filter(|member| !group.contains(member.id)).map(move |member| {
        let id = member.id;
        let text = match is_automatic {
            true => format!(
                "node {id} is configured but is not a member yet: it is added automatically once it is \
                     running and the configuration files of all members list it"
            ),
            false => format!(
                "node {id} is configured but is not a member: start it with [cluster] join = true and \
                     run \"holdfast cluster add {id}\", or remove it from the configuration"
            ),
        };
        Code::MemberNotAdded.about(id, text)
    });
    let learning = group.learners.iter().map(|id| {
        let text = format!(
            "node {id} is not a voter yet: run \"holdfast cluster add {id}\" to finish adding it, or \
             \"holdfast cluster remove {id}\" to cancel"
        );
        Code::MemberNotVoter.about(id, text)
    });
    let unknown = unconfigured(config, group).map(move |id| {
        let text = match is_automatic {
            true => format!(
                "node {id} is a member but is missing from this node's configuration: it is removed \
             automatically once no other member's configuration file lists it"
            ),
            false => format!(
                "node {id} is a member but is missing from this node's configuration: add its [[member]] \
             section and run \"holdfast reload\", or run \"holdfast cluster remove {id}\""
            ),
        };
        Code::MemberNotConfigured.about(id, text)
    });
    missing.chain(learning).chain(unknown)
}

/// If only some members support a newer table version, returns a warning that lists the others. During an
/// upgrade, this shows which nodes remain.
fn table_version_warning(version: u32, nodes: &[NodeStatus]) -> Option<String> {
    let of_group = || nodes.iter().filter(|node| node.membership != "none");
    let newest = of_group().map(|node| node.newest_table_version).max()?;
    let outdated: Vec<String> = of_group()
        .filter(|node| node.newest_table_version < newest)
        .map(|node| node.id.to_string())
        .collect();
    (newest > version && !outdated.is_empty()).then(|| {
        format!(
            "the session table stays at version {version} until all members run a Holdfast release that \
             supports version {newest} and the upgrade is finalized; these members do not support it or have not connected yet: {}",
            outdated.join(", ")
        )
    })
}

/// Returns this node's own problems, except those that are already reported for every member.
pub(super) fn local_conditions(
    shared: &NodeHandles,
    members: &Members,
    process: &ProcessState,
) -> Vec<Condition> {
    let config = shared.config.load();
    let node = config.node.id;
    let problems = process.hindrances(shared).into_iter();
    let others = problems.filter(|one| {
        !matches!(
            one,
            ServiceProblem::NoRouteToLacs
                | ServiceProblem::NoRouteToCore
                | ServiceProblem::Stalling
                | ServiceProblem::Hung
                | ServiceProblem::Unfit(_)
        )
    });
    let removed = members.is_removed(node).then(|| Code::Removed.with(removed_text(node)));
    let all = removed
        .into_iter()
        .chain(crate::watchers::ride_through_status::condition(shared))
        .chain(certificate_conditions(&config, members))
        .chain(process.space.warning().map(|text| Code::DiskLow.with(text)))
        .chain(others.map(|one| one.condition()))
        .chain(status_warnings::supervision_conditions(process));
    all.map(|cond| Condition { node: node.get(), ..cond }).collect()
}

/// Returns the warning for a node that has no route to the LACs or to the core.
fn no_route_warning(node: &NodeStatus) -> Option<String> {
    let (id, groups) = (node.id, node.groups);
    let (lost, cost, hint) = match (node.no_way_to_lacs, node.no_way_to_core) {
        (false, false) => return None,
        (true, false) => ("the LACs", "it cannot reply to them", "ip route get LAC from ADDRESS"),
        (false, true) => ("the core", "it drops the upstream packets that reach it", "ip route"),
        (true, true) => ("the LACs and the core", "it cannot serve subscribers", "ip route"),
    };
    let groups = match groups {
        0 => "other nodes own its tunnel groups",
        _ => "it keeps its tunnel groups because no other node has better connectivity",
    };
    Some(format!(
        "node {id} has no route to {lost}, so {cost}; {groups}. On that node, check the routes ({hint}), \
         the interface state and the BGP sessions (birdc show protocols). A few seconds after the routes \
         return, run \"holdfast cluster undrain {id}\" to restore its share of the groups"
    ))
}

/// Returns a warning for each unresponsive member, with the number of further failures that the cluster
/// tolerates. A node without a quorum (`is_isolated`) cannot know that number, nor who owns the tunnels.
fn unresponsive_warnings(
    nodes: &[NodeStatus],
    is_isolated: bool,
    was_stopped: impl Fn(NodeId) -> bool,
) -> Vec<Condition> {
    let voters = || nodes.iter().filter(|node| node.membership == "voter");
    let alive = voters().filter(|node| node.state == ALIVE).count();
    let spare = alive.saturating_sub(voters().count() / 2 + 1);
    let more = match spare {
        0 => "the cluster cannot tolerate another failure".to_owned(),
        _ => format!("the cluster can tolerate the failure of {spare} more of its members"),
    };
    // The loss of the quorum is noticed later than the silence that causes it.
    let effect = |node: &NodeStatus| match node.groups {
        _ if is_isolated || 2 * alive <= voters().count() => {
            "as seen from this node, which is not part of a quorum".to_owned()
        }
        0 => format!("so other nodes own its tunnels; until it returns, {more}"),
        _ => format!("and no other node has taken over its tunnels yet; until it returns, {more}"),
    };
    let silent = nodes.iter().filter(|node| node.membership != "none" && node.state == "silent");
    silent
        .map(|node| {
            let id = node.id;
            let (cause, remedy) = match was_stopped(id) {
                true => (Condition::ORDERLY_STOP, "Start it again, unless it is restarting"),
                false => (
                    "",
                    "Check that its host and process are running and not frozen, and that TCP and UDP \
                     traffic passes between the members",
                ),
            };
            Code::MemberUnresponsive
                .about(id, format!("node {id} is unresponsive{cause}, {}. {remedy}", effect(node)))
        })
        .collect()
}

fn disk_full_warning(node: &NodeStatus) -> String {
    let id = node.id;
    format!(
        "the disk of the data directory of node {id} is full: other nodes take over its tunnel groups and \
         new calls, and it uses reserved space to stay in sync. Free some space on that node, then run \
         \"holdfast cluster undrain {id}\""
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_member_warning_states_the_remaining_fault_tolerance() {
        let node = |id, state: &str| NodeStatus {
            id: NodeId::new(id),
            state: state.into(),
            membership: "voter".into(),
            ..NodeStatus::default()
        };
        let mut nodes: Vec<NodeStatus> = (1..=3).map(|id| node(id, ALIVE)).collect();
        assert!(unresponsive_warnings(&nodes, false, |_| false).is_empty());
        nodes[1].state = "silent".into();
        let texts = unresponsive_warnings(&nodes, false, |_| false);
        assert!(
            texts[0].text.starts_with("node 2 is unresponsive")
                && texts[0].text.contains("cannot tolerate another failure")
        );
        let without_quorum = unresponsive_warnings(&nodes, true, |_| false);
        assert_eq!(without_quorum[0].identity(), texts[0].identity());
        assert!(!without_quorum[0].text.contains("other nodes own"));
        let stopped = unresponsive_warnings(&nodes, false, |node| node == NodeId::new(2));
        assert!(stopped[0].text.contains("orderly stop") && !texts[0].text.contains("orderly stop"));
        let owning = [nodes[0].clone(), NodeStatus { groups: 85, ..nodes[1].clone() }, nodes[2].clone()];
        assert!(
            unresponsive_warnings(&owning, false, |_| false)[0].text.contains("no other node has taken over")
        );
        let alone = [node(1, ALIVE), node(2, "silent"), node(3, "silent")];
        assert!(unresponsive_warnings(&alone, false, |_| false)[0].text.contains("not part of a quorum"));
        nodes.extend((4..=5).map(|id| node(id, ALIVE)));
        assert!(unresponsive_warnings(&nodes, false, |_| false)[0].text.contains("1 more of its members"));
    }

    #[test]
    fn no_route_warning_names_the_lost_route_and_its_effect() {
        let node = |no_lac_route, no_core_route, groups| NodeStatus {
            id: NodeId::new(2),
            no_way_to_lacs: no_lac_route,
            no_way_to_core: no_core_route,
            groups,
            ..NodeStatus::default()
        };
        assert_eq!(no_route_warning(&node(false, false, 9)), None);
        let cases = [
            (node(true, false, 0), "no route to the LACs", "other nodes own"),
            (node(false, true, 9), "no route to the core", "better connectivity"),
            (node(true, true, 0), "no route to the LACs and the core", "other nodes own"),
        ];
        for (node, what, groups) in cases {
            let text = no_route_warning(&node).expect("said");
            assert!(text.contains(what) && text.contains(groups), "{text}");
        }
    }
}
