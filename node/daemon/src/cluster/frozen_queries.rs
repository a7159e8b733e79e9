//! Answers operator queries while the session table has failed (the node is then "frozen") or its thread
//! hangs. The answers come from the in-memory index of tunnels and sessions, because a failed table may be
//! partly updated.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::watchers::frozen_member_poll::text;
use holdfast_api::{
    ApiError, Condition, ConditionCode, NodeStatus, TableFailure, TunnelInfo, TunnelOrSessionId,
};
use holdfast_cluster::liveness::Health;
use holdfast_cluster::{Initiator, NodeId};
use holdfast_control::actors::context::NodeHandles;
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_protocol::{Group, TunnelId};
use holdfast_table::RuntimeHandles;
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_telemetry::names;

use crate::ProcessState;
use crate::backend::tunnel_state;
use crate::queries::ipsec;

/// How often a waiting query checks whether a thread hangs.
const HANG_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Awaits work that needs the table thread or the disk, and gives up if a thread hangs.
pub(crate) async fn unless_hung<T>(process: &ProcessState, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    loop {
        let done = tokio::time::timeout(HANG_POLL_INTERVAL, &mut work).await.ok();
        if done.is_some() || process.pulses.condition().health == Health::Hung {
            return done;
        }
    }
}

/// Returns an error if the session table has failed. Commands that need the table call this first.
pub(crate) fn refuse_if_frozen(common: &RuntimeHandles) -> Result<(), ApiError> {
    match common.table.published().frozen() {
        Some(failure) => Err(ApiError::unavailable(text(failure))),
        None => Ok(()),
    }
}

/// The tunnels in the order of their IDs, each with its number of sessions.
pub(crate) fn tunnels(common: &RuntimeHandles) -> Vec<(TunnelId, TunnelIndexEntry, u64)> {
    let mut all = BTreeMap::new();
    common.directory.for_each_tunnel(|id, facts| _ = all.insert(id, (id, facts.clone(), 0)));
    for ((id, _), count) in common.directory.census().counts() {
        all.entry(id).and_modify(|(_, _, sessions)| *sessions += count);
    }
    all.into_values().collect()
}

/// One page of `holdfast tunnels`, without the peer's vendor name and receive window, which the index lacks.
pub(crate) fn tunnel_infos(
    shared: &NodeHandles,
    after: Option<TunnelOrSessionId>,
    limit: usize,
) -> Vec<TunnelInfo> {
    let published = shared.table.published();
    let info = |(id, facts, sessions): (TunnelId, TunnelIndexEntry, u64)| TunnelInfo {
        tunnel_id: id.get(),
        peer_tunnel_id: facts.peer_tunnel,
        version: if facts.is_v3 { 3 } else { 2 },
        transport: if facts.peer.port() == 0 { "ip" } else { "udp" }.into(),
        digest: facts.control.and_then(|control| Some(format!("{:?}", control.digest?).to_lowercase())),
        peer: facts.peer.to_string(),
        local: facts.local.map(|local| local.to_string()).unwrap_or_default(),
        profile: facts.profile.to_string(),
        dialled: facts.initiator == Initiator::Local,
        host_name: names::text(&facts.host_name),
        state: tunnel_state(facts.state).into(),
        owner: published.owner(id.group()),
        ipsec: ipsec::of_tunnel(shared, id),
        sessions: sessions as u32,
        shard: id.shard(shared.dataplane.shards()) as u32,
        ns: facts.progress.queued,
        nr: facts.progress.received,
        unacknowledged: facts.progress.queued.wrapping_sub(facts.progress.acknowledged).into(),
        age_seconds: published.table_ms().saturating_sub(facts.created_ms) / 1000,
        ..TunnelInfo::default()
    };
    let rest = tunnels(shared).into_iter().filter(|(id, ..)| Some(TunnelOrSessionId::Tunnel(*id)) > after);
    rest.take(limit).map(info).collect()
}

/// Returns the numbers of tunnel groups, tunnels and sessions that each node owns.
pub(crate) fn counts_by_owner(common: &RuntimeHandles) -> BTreeMap<NodeId, (u32, u64, u64)> {
    let published = common.table.published();
    let mut owned: BTreeMap<NodeId, (u32, u64, u64)> = BTreeMap::new();
    for (id, _, count) in tunnels(common) {
        let (_, tunnels, sessions) = owned.entry(published.owner(id.group())).or_default();
        *tunnels += 1;
        *sessions += count;
    }
    Group::all().for_each(|group| owned.entry(published.owner(group)).or_default().0 += 1);
    owned
}

/// Marks the frozen members in `nodes`, and returns a warning for each except this node.
pub(crate) fn mark_frozen_members(common: &RuntimeHandles, nodes: &mut [NodeStatus]) -> Vec<Condition> {
    let published = common.table.published();
    let others = common.members.as_ref().map(|members| members.frozen()).unwrap_or_default();
    for node in nodes {
        let own = published.frozen().filter(|_| node.id == published.me());
        node.table_failure = own.or(others.get(&node.id)).cloned();
        if node.table_failure.is_some() {
            node.state = "frozen".into();
            node.health.clear();
        }
        if published.frozen().is_some() {
            // These come from the failure detector, which has stopped.
            (node.applied, node.behind, node.round_trip_us) = (None, None, None);
        }
    }
    let condition = |(id, failure): (NodeId, TableFailure)| {
        let text = format!(
            "node {id} is frozen and does not vote, because its session table has failed: {}. \"holdfast status\" \
             on that node gives the remedy",
            failure.cause
        );
        ConditionCode::MemberFrozen.about(id, text)
    };
    others.into_iter().map(condition).collect()
}

/// Adds the metrics about a failure of the session table. They are 0 if `failure` is `None`.
pub fn metrics(out: &mut MetricsPageBuilder, failure: Option<&TableFailure>) {
    let help = "1 if the session table has stopped after a panic or a disk error.";
    out.gauge("table_failed", help, &[], u8::from(failure.is_some()));
    let help = "Index of the Raft log entry at which the session table panicked; 0 if there is none.";
    let index = failure.and_then(|failure| failure.log_index);
    out.gauge("table_failed_entry", help, &[], index.unwrap_or(0));
}
