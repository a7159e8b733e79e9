//! Reads the state of the LACs, pools and limits for the detector.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{TunnelState, Why};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_lns::reason;
use holdfast_lns::tunnel::CallRefusal;
use holdfast_protocol::TunnelId;

use super::classify::is_listed;
use super::rules::{Census, Key, Kind, lac_name};
use crate::history::CallRecord;

/// A tunnel that is half open for this long counts as a failed attempt.
const STALLED_SETUP_MS: u64 = 5_000;

/// Also returns a record of each tunnel whose setup has stalled. The call history has none of those.
pub(super) fn take(shared: &NodeHandles) -> (Census, BTreeMap<TunnelId, CallRecord>) {
    let (config, table) = (shared.config.load(), shared.table.published());
    let mut census = Census {
        is_mass_redial: shared.table.published().mass_redial.current().is_some(),
        is_current: table.caught_up()
            && !table.stopped()
            && shared.members.as_ref().is_none_or(|it| it.has_lease()),
        table_ms: table.table_ms(),
        lacs: BTreeMap::new(),
        exhausted: exhausted(shared),
    };
    let counts = BTreeMap::from_iter(shared.directory.census().counts());
    let (mut tunnels, mut stalled) = (Vec::new(), BTreeMap::new());
    shared.directory.for_each_tunnel(|id, tunnel| tunnels.push((id, tunnel.clone())));
    for (id, tunnel) in tunnels.into_iter().filter(|(_, it)| it.initiator == Initiator::Peer) {
        if tunnel.state == TunnelState::Established {
            let lac = census.lacs.entry(lac_name(&tunnel.host_name, tunnel.peer.ip())).or_default();
            lac.profile = tunnel.profile.to_string();
            lac.is_listed = config.lac_named(&lac.profile).is_some_and(|it| is_listed(it, tunnel.peer.ip()));
            lac.online +=
                ["open", "forwarded"].iter().filter_map(|state| counts.get(&(id, *state))).sum::<u64>();
            lac.newest_tunnel_ms = lac.newest_tunnel_ms.max(tunnel.created_ms);
        } else if tunnel.state == TunnelState::HalfOpen
            && census.table_ms >= tunnel.created_ms + STALLED_SETUP_MS
        {
            let reason = reason::of_refused_tunnel(Why::LacSilent, "the LAC does not answer the SCCRP");
            let record = CallRecord { over_ms: clock::unix().as_millis() as u64, ..CallRecord::default() };
            stalled.insert(id, record.by(tunnel.peer, &tunnel.host_name).because(Some(&reason)));
        }
    }
    (census, stalled)
}

fn exhausted(shared: &NodeHandles) -> BTreeSet<Key> {
    let config = shared.config.load();
    let is_full = shared.engine.all_calls_refused().any(|why| why == CallRefusal::NodeSessions);
    let has_full_pool = shared.engine.subscribers.has_full_pool();
    let mut keys = BTreeSet::new();
    for lac in &config.lacs {
        let is_at_limit =
            is_full || lac.max_sessions.is_some_and(|most| shared.engine.is_profile_full(&lac.name, most));
        keys.extend(is_at_limit.then(|| Kind::CallsRefused.of(&lac.name)));
        keys.extend(has_full_pool.then(|| Kind::PoolExhausted.of(&lac.name)));
    }
    keys
}
