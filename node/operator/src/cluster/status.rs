//! `holdfast cluster status`: the members as this node sees them, and what is wrong with them.

mod health_warnings;

use std::collections::BTreeMap;

use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_cluster::table::Table;
use holdfast_cluster::{NodeId, replica};
use holdfast_config::{Config, MemberConfig};
use holdfast_control::actors::context::NodeHandles;
use holdfast_management::api::{
    ApiError, ClusterStatus, Condition, ConditionCode as Code, NodeStatus, RevokedCertificate,
};
use holdfast_monitoring::watchers::fitness;
use holdfast_monitoring::watchers::readiness::ServiceProblem;
use holdfast_monitoring::watchers::removed_members::removed_text;
use holdfast_protocol::Group;
use holdfast_runtime::members::Members;
use holdfast_runtime::peers::revocation::Revocation;
use holdfast_runtime::peers::{PeerStatus, credentials};

use super::frozen;
use crate::backend::ProcessState;
use crate::queries::conditions::{self, ProblemScope};

/// State of a member that answers.
const ALIVE: &str = "alive";

/// Builds the cluster status report.
pub async fn show(
    shared: &NodeHandles,
    members: &Members,
    process: &ProcessState,
) -> Result<ClusterStatus, ApiError> {
    let common = &shared.common;
    let result = common
        .table
        .ask_soon(|table| (table.version(), counts_by_owner(table)));
    let answer = frozen::unless_hung(process, result).await.flatten();
    let (table_version, owned) = answer.unwrap_or_else(|| {
        (
            common.table.published().version(),
            frozen::counts_by_owner(common),
        )
    });
    let config = common.config.load();
    let table = common.table.published().status();
    let group = members.group();
    let peers = members.peers().status();
    let mut nodes: Vec<NodeStatus> = config
        .members
        .iter()
        .map(|member| NodeStatus {
            address: member.address.to_string(),
            ..member_status(&config, members, member, &peers)
        })
        .collect();
    nodes.extend(unconfigured(&config, &group).map(|id| NodeStatus {
        id,
        ..NodeStatus::default()
    }));
    nodes.sort_unstable_by_key(|node| node.id);
    let applied = members.applied();
    let furthest = applied.values().copied().max().unwrap_or_default();
    let timing = members.timing();
    for node in &mut nodes {
        if members.is_alive(node.id) {
            node.health = health_warnings::name(members.health(node.id)).into();
        }
        node.round_trip_us = timing
            .round_trips
            .get(&node.id)
            .map(|time| time.as_micros() as u64);
        (node.groups, node.tunnels, node.sessions) = owned.get(&node.id).copied().unwrap_or_default();
        node.leader = node.id == table.leader_id;
        node.state = if members.is_alive(node.id) {
            ALIVE
        } else {
            "silent"
        }
        .into();
        node.applied = applied.get(&node.id).copied();
        node.behind = node.applied.map(|applied| furthest.saturating_sub(applied));
        node.membership = membership_name(&group, node.id).into();
        let reach = members.ways(node.id);
        node.no_way_to_lacs = !reach.lacs.is_sure();
        node.no_way_to_core = !reach.core.is_sure();
    }
    let mut conditions = frozen::mark_frozen_members(common, &mut nodes);
    conditions.extend(member_conditions(&config, members, &group, table_version, &nodes));
    conditions.extend(nodes.iter().flat_map(|node| fitness::conditions(common, node.id)));
    conditions.extend(local_conditions(shared, members, process));
    let warnings = conditions.iter().map(|cond| cond.text.clone()).collect();
    conditions.extend(nodes.iter().flat_map(|node| {
        let texts = node.disagreements.iter();
        texts.map(|text| Code::MemberDisagrees.about(node.id, text))
    }));
    process.onsets.stamp(ProblemScope::Cluster, &mut conditions);
    Ok(ClusterStatus {
        cluster_id: config
            .cluster
            .as_ref()
            .map_or_else(String::new, |cluster| cluster.id.clone()),
        node: config.node.id,
        leader: table.leader_id,
        term: table.term,
        table_version,
        finalization: process.finalization.pending(shared),
        failure_timeout_ms: timing.timers.timeout().as_millis() as u64,
        lease_ms: timing.timers.lease().as_millis() as u64,
        #[cfg(holdfast_next)]
        rows_of_next_version: common
            .table
            .ask_soon(rows_of_next_version)
            .await
            .unwrap_or_default(),
        revoked: members.peers().revoked().iter().map(revoked).collect(),
        groups_without_owner: owned.get(&NodeId::NONE).map_or(0, |(groups, _, _)| *groups),
        groups_moved: 0,
        warnings,
        conditions,
        nodes,
    })
}

/// Builds a member's status from the configuration and the peer connections.
fn member_status(
    config: &Config,
    members: &Members,
    member: &MemberConfig,
    peers: &[PeerStatus],
) -> NodeStatus {
    let is_self = member.id == config.node.id;
    let peer = peers.iter().find(|peer| peer.member.id == member.id);
    let hello = peer.and_then(|peer| peer.hello.as_ref());
    let mut disagreements: Vec<String> = members
        .agreements()
        .differences(member.id)
        .iter()
        .map(|difference| difference.text(member.id))
        .collect();
    disagreements.extend(peer.and_then(|peer| peer.doubled.clone()));
    NodeStatus {
        id: member.id,
        witness: member.witness,
        program: match is_self {
            true => env!("CARGO_PKG_VERSION").into(),
            false => hello.map_or_else(String::new, |hello| hello.program.clone()),
        },
        newest_table_version: match is_self {
            true => COMMAND_VERSION,
            false => hello.map_or(0, |hello| hello.newest_version),
        },
        certificate: match is_self {
            true => Some(members.peers().own_certificate()),
            false => peer.and_then(|peer| peer.certificate),
        }
        .map_or_else(String::new, |certificate| certificate.to_string()),
        connected: is_self || peer.is_some_and(|peer| peer.connected.is_some()),
        last_error: peer.and_then(|peer| peer.last_error.clone()).unwrap_or_default(),
        disagreements,
        ..NodeStatus::default()
    }
}

fn revoked(revocation: &Revocation) -> RevokedCertificate {
    RevokedCertificate {
        certificate: revocation.certificate.to_string(),
        node: revocation.node,
        since: revocation.since,
    }
}

/// Returns a warning if this node's own certificate has been revoked.
fn own_revocation_warning(members: &Members, node: NodeId) -> Option<String> {
    let own = members.peers().own_certificate();
    let revoked = members.peers().revoked();
    revoked
        .iter()
        .any(|revocation| revocation.certificate == own)
        .then(|| {
            format!(
                "the certificate of node {node} was revoked, so the other members reject it: {}",
                credentials::how_to_replace(node)
            )
        })
}

/// Members of the Raft group that the configuration does not name.
fn unconfigured(config: &Config, group: &replica::Members) -> impl Iterator<Item = NodeId> {
    group.all().into_iter().filter(|node| !config.has_member(*node))
}

fn membership_name(group: &replica::Members, node: NodeId) -> &'static str {
    match () {
        () if group.voters.contains(&node) || group.outgoing.contains(&node) => "voter",
        () if group.learners.contains(&node) => "learner",
        () => "none",
    }
}

/// Returns the warnings about the members and their membership.
fn member_conditions(
    config: &Config,
    members: &Members,
    group: &replica::Members,
    table_version: u32,
    nodes: &[NodeStatus],
) -> Vec<Condition> {
    if members.is_removed(config.node.id) {
        return Vec::new();
    }
    let is_frozen = nodes
        .iter()
        .any(|node| node.id == config.node.id && node.table_failure.is_some());
    let each = |code: Code, text: &dyn Fn(&NodeStatus) -> Option<String>| {
        Vec::from_iter(
            nodes
                .iter()
                .filter_map(|node| Some(code.about(node.id, text(node)?))),
        )
    };
    membership_mismatches(config, group)
        .chain(table_version_warning(table_version, nodes).map(|text| Code::TableVersionHeld.with(text)))
        .chain(each(Code::MemberNoRoute, &no_route_warning))
        .chain(unresponsive_warnings(nodes, members.is_lonely() || is_frozen))
        .chain(each(Code::MemberDiskFull, &|node| {
            members.is_full(node.id).then(|| disk_full_warning(node))
        }))
        .chain(each(Code::MemberUnhealthy, &|node| {
            health_warnings::stall_warning(node, members.health(node.id))
        }))
        .chain(
            health_warnings::failure_timeout_warning(&members.timing(), table_version)
                .map(|text| Code::FailureTimeout.with(text)),
        )
        .chain(members.way_warnings())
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
    ending
        .into_iter()
        .chain(revoked.map(|text| Code::CertificateRevoked.with(text)))
}

/// Returns the warnings about differences between the Raft membership and the configuration.
fn membership_mismatches(config: &Config, group: &replica::Members) -> impl Iterator<Item = Condition> {
    let is_automatic = config.is_automatic();
    let missing = config
        .members
        .iter()
        .filter(|member| !group.contains(member.id))
        .map(move |member| {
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

#[cfg(holdfast_next)]
fn rows_of_next_version(table: &Table) -> u64 {
    let tunnels = Group::all().flat_map(|group| table.tunnels_of(group));
    tunnels
        .map(|(_, tunnel)| {
            let sessions = tunnel.sessions().filter(|(_, row)| row.written_in > 0);
            u64::from(tunnel.row().written_in > 0) + sessions.count() as u64
        })
        .sum()
}

/// Returns this node's own problems, except those that are already reported for every member.
fn local_conditions(shared: &NodeHandles, members: &Members, process: &ProcessState) -> Vec<Condition> {
    let config = shared.config.load();
    let node = config.node.id;
    let problems = process.hindrances(shared).into_iter();
    let others = problems.filter(|one| {
        !matches!(
            one,
            ServiceProblem::NoWayToLacs
                | ServiceProblem::NoWayToCore
                | ServiceProblem::Stalling
                | ServiceProblem::Hung
                | ServiceProblem::Unfit(_)
        )
    });
    let removed = members
        .is_removed(node)
        .then(|| Code::Removed.with(removed_text(node)));
    let all = removed
        .into_iter()
        .chain(holdfast_monitoring::watchers::ride_through::condition(shared))
        .chain(certificate_conditions(&config, members))
        .chain(process.space.warning().map(|text| Code::DiskLow.with(text)))
        .chain(others.map(|one| one.condition()))
        .chain(conditions::supervision_conditions(process));
    all.map(|cond| Condition {
        node: node.get(),
        ..cond
    })
    .collect()
}

/// Returns the warning for a node that has no route to the LACs or to the core.
fn no_route_warning(node: &NodeStatus) -> Option<String> {
    let (id, groups) = (node.id, node.groups);
    let (lost, cost, hint) = match (node.no_way_to_lacs, node.no_way_to_core) {
        (false, false) => return None,
        (true, false) => (
            "the LACs",
            "it cannot reply to them",
            "ip route get LAC from ADDRESS",
        ),
        (false, true) => (
            "the core",
            "it drops the upstream packets that reach it",
            "ip route",
        ),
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
/// tolerates. A node without a quorum (`is_isolated`) reports that problem instead.
fn unresponsive_warnings(nodes: &[NodeStatus], is_isolated: bool) -> Vec<Condition> {
    let voters = || nodes.iter().filter(|node| node.membership == "voter");
    let alive = voters().filter(|node| node.state == ALIVE).count();
    let spare = alive.saturating_sub(voters().count() / 2 + 1);
    let more = match spare {
        0 => "the cluster cannot tolerate another failure".to_owned(),
        _ => format!("the cluster can tolerate the failure of {spare} more of its members"),
    };
    let silent = nodes
        .iter()
        .filter(|node| node.membership != "none" && node.state == "silent" && !is_isolated);
    silent
        .map(|node| {
            let id = node.id;
            let text = format!(
                "node {id} is unresponsive, so other nodes own its tunnels; until it returns, {more}. Check \
                 that its host and process are running and not frozen, and that TCP and UDP traffic passes \
                 between the members"
            );
            Code::MemberUnresponsive.about(id, text)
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

/// Returns the numbers of tunnel groups, tunnels and sessions that each node owns.
fn counts_by_owner(table: &Table) -> BTreeMap<NodeId, (u32, u64, u64)> {
    let mut owned: BTreeMap<NodeId, (u32, u64, u64)> = BTreeMap::new();
    for group in Group::all() {
        let (groups, tunnels, sessions) = owned.entry(table.ownership(group).owner).or_default();
        *groups += 1;
        for (_, tunnel) in table.tunnels_of(group) {
            *tunnels += 1;
            *sessions += tunnel.session_count() as u64;
        }
    }
    owned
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
        assert!(unresponsive_warnings(&nodes, false).is_empty());
        nodes[1].state = "silent".into();
        let texts = unresponsive_warnings(&nodes, false);
        assert!(
            texts[0].text.starts_with("node 2 is unresponsive")
                && texts[0].text.contains("cannot tolerate another failure")
        );
        assert!(unresponsive_warnings(&nodes, true).is_empty());
        nodes.extend((4..=5).map(|id| node(id, ALIVE)));
        assert!(
            unresponsive_warnings(&nodes, false)[0]
                .text
                .contains("1 more of its members")
        );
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
            (
                node(false, true, 9),
                "no route to the core",
                "better connectivity",
            ),
            (
                node(true, true, 0),
                "no route to the LACs and the core",
                "other nodes own",
            ),
        ];
        for (node, what, groups) in cases {
            let text = no_route_warning(&node).expect("said");
            assert!(text.contains(what) && text.contains(groups), "{text}");
        }
    }
}
