//! `holdfast cluster status`: the members as this node sees them, and what is wrong with them.

mod health_warnings;
mod member_warnings;

use std::collections::BTreeMap;

use crate::watchers::fitness_poll;
use holdfast_api::{ApiError, ClusterStatus, ConditionCode as Code, NodeStatus, RevokedCertificate};
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_cluster::table::Table;
use holdfast_cluster::{NodeId, replica};
use holdfast_config::{Config, MemberConfig};
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use holdfast_members::peers::PeerStatus;
use holdfast_members::peers::revocation::Revocation;
use holdfast_protocol::Group;

use super::frozen_queries;
use crate::backend::ProcessState;
use crate::queries::status_warnings::ProblemScope;
pub(crate) use member_warnings::certificate_conditions;
use member_warnings::{local_conditions, member_conditions};

/// State of a member that answers.
const ALIVE: &str = "alive";

/// Builds the cluster status report.
pub(crate) async fn show(
    shared: &NodeHandles,
    members: &Members,
    process: &ProcessState,
) -> Result<ClusterStatus, ApiError> {
    let common = &shared.common;
    let result = common.table.ask_soon(|table| (table.version(), counts_by_owner(table)));
    let answer = frozen_queries::unless_hung(process, result).await.flatten();
    let (table_version, owned) = answer
        .unwrap_or_else(|| (common.table.published().version(), frozen_queries::counts_by_owner(common)));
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
    nodes.extend(unconfigured(&config, &group).map(|id| NodeStatus { id, ..NodeStatus::default() }));
    nodes.sort_unstable_by_key(|node| node.id);
    let applied = members.applied();
    let furthest = applied.values().copied().max().unwrap_or_default();
    let timing = members.timing();
    for node in &mut nodes {
        if members.is_alive(node.id) {
            node.health = health_warnings::name(members.health(node.id)).into();
        }
        node.round_trip_us = timing.round_trips.get(&node.id).map(|time| time.as_micros() as u64);
        (node.groups, node.tunnels, node.sessions) = owned.get(&node.id).copied().unwrap_or_default();
        node.maintenance = common.table.published().is_in_maintenance(node.id);
        node.leader = node.id == table.leader_id;
        node.state = if members.is_alive(node.id) { ALIVE } else { "silent" }.into();
        node.applied = applied.get(&node.id).copied();
        node.behind = node.applied.map(|applied| furthest.saturating_sub(applied));
        node.membership = membership_name(&group, node.id).into();
        let reach = members.reachability(node.id);
        node.no_way_to_lacs = !reach.lacs.is_sure();
        node.no_way_to_core = !reach.core.is_sure();
    }
    let mut conditions = frozen_queries::mark_frozen_members(common, &mut nodes);
    conditions.extend(member_conditions(&config, members, &group, table_version, &nodes));
    conditions.extend(nodes.iter().flat_map(|node| fitness_poll::conditions(common, node.id)));
    conditions.extend(local_conditions(shared, members, process));
    super::maintenance::mark(&nodes, !members.lacks_quorum(), &mut conditions);
    let warnings = conditions.iter().map(|cond| cond.text.clone()).collect();
    conditions.extend(nodes.iter().flat_map(|node| {
        let texts = node.disagreements.iter();
        texts.map(|text| Code::MemberDisagrees.about(node.id, text))
    }));
    process.onsets.stamp(ProblemScope::Cluster, &mut conditions);
    Ok(ClusterStatus {
        cluster_id: config.cluster.as_ref().map_or_else(String::new, |cluster| cluster.id.clone()),
        node: config.node.id,
        leader: table.leader_id,
        service: process.service(shared),
        term: table.term,
        table_version,
        finalization: process.finalization.pending(shared),
        failure_timeout_ms: timing.timers.timeout().as_millis() as u64,
        lease_ms: timing.timers.lease().as_millis() as u64,
        #[cfg(holdfast_next)]
        rows_of_next_version: common.table.ask_soon(rows_of_next_version).await.unwrap_or_default(),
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
        name: member
            .name
            .clone()
            .unwrap_or_else(|| if is_self { config.node.name.clone() } else { String::new() }),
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
