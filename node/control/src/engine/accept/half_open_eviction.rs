//! Closes unresponsive half-open tunnels to make room for queued SCCRQs.

use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_table::messages::TunnelCommand;
use holdfast_telemetry::metrics::Counter;

use super::{admission, exceeded_backlog_limit};
use crate::engine::ShardContext;

/// A LAC answers within one round trip. While other SCCRQs are queued, a half-open tunnel is evicted after this
/// timeout.
const HALF_OPEN_EVICTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Evicts this shard's half-open tunnels whose LACs have not answered in time, if queued SCCRQs need their slots. A
/// forged SCCRQ is never followed by an answer.
pub(crate) fn evict_half_open(shard: &ShardContext) {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let mut half_open = shard.half_open.borrow_mut();
    let source = |tunnel| {
        let facts = shared.directory.tunnel(tunnel)?;
        (facts.state == TunnelState::HalfOpen).then_some(facts.peer.ip())
    };
    while let Some((_, tunnel)) = half_open.front()
        && source(*tunnel).is_none()
    {
        half_open.pop_front();
    }
    // Do not evict on a busy node: the LAC's answer may still be queued here, and no new tunnel would be
    // admitted anyway.
    if admission(shared).waiting() == 0 || exceeded_backlog_limit(shard).is_some() {
        return;
    }
    half_open.retain(|(created, tunnel)| {
        if *created + HALF_OPEN_EVICTION_TIMEOUT > now {
            return true;
        }
        let Some(source) = source(*tunnel) else {
            return false;
        };
        let evict = admission(shared).needs_place_of(source);
        if evict {
            shared.metrics.count(Counter::HalfOpenGaveWay);
            let (tunnel, command) = (*tunnel, TunnelCommand::GiveWay);
            shared.command_tunnel(tunnel, command);
        }
        !evict
    });
}
