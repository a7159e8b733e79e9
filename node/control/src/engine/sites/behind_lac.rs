//! Remote sites (`[[site]]`) that are called through a tunnel which a LAC has opened.
//!
//! Only the node that owns a tunnel can place a call in it. The tunnels of the site's `[[lac]]` therefore
//! take turns by the replicated clock, on which all nodes agree, and the owner of the current tunnel calls.
//! If two owners call at the change of a turn, the spare session is cleared.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::Initiator;
use holdfast_config::SiteConfig;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_table::messages::TunnelCommand;
use holdfast_telemetry::metrics::Counter;

use super::{
    SiteDialBackoff, blocking_reason, close, is_called_by_peer, open_session, runs_on_shard, yields_to_peer,
};
use crate::engine::{ControlPlaneState, ShardContext};

/// The length of a tunnel's turn. It does not divide the maximum redial delay, so that every tunnel is
/// eventually tried.
const TURN_MS: u64 = 7_000;

/// The tunnels that can carry an outgoing call. They are listed at most once for all sites, and only if a site is down.
#[derive(Debug, Default)]
pub struct OutgoingCallTunnels(OnceCell<BTreeMap<Arc<str>, Vec<TunnelId>>>);

impl OutgoingCallTunnels {
    /// The tunnel of this `[[lac]]` whose turn it is.
    pub(super) fn current(&self, shared: &ControlPlaneState, lac: &str) -> Option<TunnelId> {
        let tunnels = self.0.get_or_init(|| shared.directory.callable_tunnels()).get(lac)?;
        let turn = shared.now().table_ms / TURN_MS;
        tunnels.get(turn as usize % tunnels.len()).copied()
    }
}

/// Calls a site that has no session, if this shard has the tunnel whose turn it is and an attempt is due.
pub(super) fn call(
    shard: &ShardContext,
    site: &SiteConfig,
    tunnel: TunnelId,
    attempts: &mut SiteDialBackoff,
) {
    let shared = &shard.shared;
    let may_call = runs_on_shard(shard, tunnel)
        && !shared.gate.departures.is_going(tunnel.group())
        && blocking_reason(shared).is_none()
        && !is_called_by_peer(shared, site);
    let random = || shard.entropy.borrow_mut().next_u16();
    if may_call && attempts.backoff.dials(shard.now().monotonic, random()) {
        shared.metrics.count(Counter::SitesDialled);
        shared.command_tunnel(tunnel, TunnelCommand::CallSite(site.name.clone()));
    }
}

/// Clears the site's sessions in the tunnels of LACs, except for the one that serves it.
pub(super) fn clear_surplus(
    shard: &ShardContext,
    site: &SiteConfig,
    sessions: impl Iterator<Item = SessionIds>,
) {
    let shared = &shard.shared;
    let of_lac = |ids: SessionIds| {
        let facts = shared.directory.tunnel(ids.0)?;
        let is_configured = site.lac.as_deref() == Some(&*facts.profile);
        let is_open = shared.directory.session(ids.0, ids.1).is_some_and(|facts| facts.row.is_open());
        (facts.initiator == Initiator::Peer).then_some((!is_configured, !is_open, ids))
    };
    let mut sessions: Vec<_> = sessions.filter_map(of_lac).collect();
    sessions.sort_unstable();
    for (position, (is_remote, _, ids)) in sessions.into_iter().enumerate() {
        let is_open = open_session(shared, &site.name).is_some();
        if position > 0 || is_remote || yields_to_peer(shared, site, is_open) {
            end(shard, ids);
        }
    }
}

/// Ends a site's session. In a LAC's tunnel only the call is cleared; an outbound tunnel is closed.
pub(super) fn end(shard: &ShardContext, (tunnel, session): SessionIds) {
    let shared = &shard.shared;
    match shared.directory.tunnel(tunnel).map(|facts| facts.initiator) {
        Some(Initiator::Local) => close(shard, tunnel),
        Some(Initiator::Peer) if runs_on_shard(shard, tunnel) => {
            shared.command_tunnel(tunnel, TunnelCommand::ClearSite(session))
        }
        Some(Initiator::Peer) | None => {}
    }
}
