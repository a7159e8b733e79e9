//! Collects the parts of the status report: pools, limits, RADIUS servers, and counts by state and shard.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use holdfast_aaa::radius::client::ServerState;
use holdfast_api::{PoolStatus, PrefixPoolStatus, RadiusStatus, ShardStatus, StateCount};
use holdfast_cluster::records::TunnelState;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_protocol::TunnelId;
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_telemetry::metrics::Limit;

use super::{NodeBackend, tunnel_state};

impl NodeBackend {
    pub(super) fn shards(&self, tunnels: &[TunnelId], sessions: &[(TunnelId, u64)]) -> Vec<ShardStatus> {
        let count = self.shared.dataplane.shards();
        let totals = self.shared.dataplane.totals();
        totals
            .iter()
            .enumerate()
            .map(|(index, totals)| ShardStatus {
                index: index as u32,
                tunnels: tunnels.iter().filter(|id| id.shard(count) == index).count() as u64,
                sessions: sessions
                    .iter()
                    .filter(|(id, _)| id.shard(count) == index)
                    .map(|(_, sessions)| sessions)
                    .sum(),
                rx_packets: totals.received,
                tx_packets: totals.sent,
                drops: totals.drops.iter().sum(),
            })
            .collect()
    }
}

/// The IPv4 pools, the addresses in use outside them, and the IPv6 pools.
pub(crate) fn pools(shared: &NodeHandles) -> (Vec<PoolStatus>, u64, Vec<PrefixPoolStatus>) {
    let (subscribers, now) = (&shared.engine.subscribers, clock::since_boot());
    let outside = subscribers.lock_pools().values().map(|pools| pools.outside()).sum();
    (subscribers.pool_status(now), outside, subscribers.prefix_status(now))
}

/// Updates the current usage of each limit in the metrics.
pub(crate) fn update_limit_usage(shared: &NodeHandles) {
    shared.engine.publish_limits();
    let (metrics, directory) = (&shared.metrics, &shared.directory);
    let (half_open, waiting) = {
        let admission = shared.engine.gate.admission.lock();
        let admission = admission.unwrap_or_else(PoisonError::into_inner);
        (admission.half_open(), admission.waiting())
    };
    let used = [
        (Limit::Sessions, directory.sessions().saturating_sub(directory.unverified().counts().iter().sum())),
        (Limit::TableEntries, directory.entries()),
        (Limit::Tunnels, directory.tunnels()),
        (Limit::TunnelIds, directory.ids().used(shared.table.published().table_ms())),
        (Limit::OutsideNetworks, directory.outside()),
        (Limit::HalfOpen, half_open as usize),
        (Limit::SccrqWaiting, waiting),
        (Limit::TableWaiting, shared.table.waiting()),
    ];
    for (limit, current) in used {
        metrics.set_current(limit, current as u64);
    }
    if let Some(fast) = shared.dataplane.fast() {
        metrics.set_limit(Limit::FastPathSessions, fast.capacity().sessions() as u64);
        metrics.set_current(Limit::FastPathSessions, fast.sessions() as u64);
        metrics.set_hits(Limit::FastPathSessions, fast.overflows());
    }
}

/// The numbers of tunnels and sessions in each state.
#[derive(Default)]
pub(super) struct StateCounts {
    pub(super) tunnels: BTreeMap<&'static str, u64>,
    pub(super) sessions: BTreeMap<&'static str, u64>,
    pub(super) tunnel_ids: Vec<TunnelId>,
    pub(super) session_tunnels: Vec<(TunnelId, u64)>,
}

impl StateCounts {
    pub(super) fn from_directory(directory: &TunnelSessionIndex) -> Self {
        let mut census = Self::default();
        directory.for_each_tunnel(|id, facts| {
            *census.tunnels.entry(tunnel_state(facts.state)).or_default() += 1;
            if facts.state != TunnelState::Closed {
                census.tunnel_ids.push(id);
            }
        });
        for ((id, state), count) in directory.census().counts() {
            *census.sessions.entry(state).or_default() += count;
            census.session_tunnels.push((id, count));
        }
        census
    }
}

pub(super) fn counts(states: BTreeMap<&'static str, u64>) -> Vec<StateCount> {
    states.into_iter().map(|(state, count)| StateCount { state: state.into(), count }).collect()
}

pub(crate) fn radius_status(server: ServerState) -> RadiusStatus {
    let counts = server.counts;
    RadiusStatus {
        group: server.group,
        address: server.address,
        purpose: server.purpose.name().to_owned(),
        state: if server.is_untested { "untested" } else { server.health.name() }.to_owned(),
        outstanding: server.outstanding as u64,
        sent: counts.sent,
        retransmitted: counts.retransmitted,
        accepted: counts.accepted,
        rejected: counts.rejected,
        timeouts: counts.timeouts,
        dropped: counts.unverified + counts.unknown,
        probes: counts.probes,
        last_wait_us: u64::try_from(counts.last_wait.as_micros()).unwrap_or(u64::MAX),
    }
}
