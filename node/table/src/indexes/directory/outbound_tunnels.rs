//! The index of the tunnels that this side has opened.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use holdfast_cluster::records::TunnelState;
use holdfast_protocol::TunnelId;

use super::{TunnelIndexEntry, TunnelSessionIndex};

pub(super) type OutboundTunnels = BTreeMap<(Arc<str>, SocketAddr), BTreeMap<TunnelId, usize>>;

impl TunnelSessionIndex {
    /// Finds a half-open or established outbound tunnel to this endpoint with fewer than `most` calls.
    pub fn dialled(
        &self,
        name: &str,
        endpoint: SocketAddr,
        is_ours: impl Fn(TunnelId) -> bool,
        most: usize,
    ) -> Option<TunnelId> {
        let known = self.outbound.lock();
        let tunnels = known.get(&(name.into(), endpoint))?;
        let mut free = tunnels.iter().filter(|(tunnel, calls)| **calls < most && is_ours(**tunnel));
        free.next().map(|(tunnel, _)| *tunnel)
    }

    /// Returns the half-open and established outbound tunnels of a `[[forward]]` or `[[site]]`, with their
    /// endpoints.
    pub fn dialled_for(&self, name: &str) -> Vec<(TunnelId, SocketAddr)> {
        let known = self.outbound.lock();
        let first = (Arc::from(name), SocketAddr::from(([0, 0, 0, 0], 0)));
        let of_name = known.range(first..).take_while(|((known, _), _)| **known == *name);
        let tunnels = of_name.flat_map(|((_, endpoint), tunnels)| tunnels.keys().map(|id| (*id, *endpoint)));
        tunnels.collect()
    }

    /// The tunnel that we are opening to this address, with our tie breaker.
    pub fn being_opened(&self, to: IpAddr) -> Option<(TunnelId, u64)> {
        let known = self.outbound.lock();
        let matching = known.iter().filter(|((_, endpoint), _)| endpoint.ip() == to);
        let mut tunnels = matching.flat_map(|(_, tunnels)| tunnels.keys());
        tunnels.find_map(|tunnel| {
            let facts = self.tunnel(*tunnel)?;
            let is_half_open = facts.state == TunnelState::HalfOpen;
            Some((*tunnel, facts.tie_breaker.filter(|_| is_half_open)?))
        })
    }

    pub(super) fn update_outbound_tunnel(&self, tunnel: TunnelId, facts: &TunnelIndexEntry, is_up: bool) {
        let key = (facts.profile.clone(), facts.dialled_address());
        let mut known = self.outbound.lock();
        if is_up {
            known.entry(key).or_default().entry(tunnel).or_default();
        } else if let Some(tunnels) = known.get_mut(&key) {
            tunnels.remove(&tunnel);
            if tunnels.is_empty() {
                known.remove(&key);
            }
        }
    }

    /// Increments or decrements the call count of an outbound tunnel.
    pub(super) fn update_outbound_call_count(&self, tunnel: TunnelId, more: bool) {
        let Some(facts) = self.tunnel(tunnel) else { return };
        let mut known = self.outbound.lock();
        let tunnels = known.get_mut(&(facts.profile.clone(), facts.dialled_address()));
        if let Some(calls) = tunnels.and_then(|tunnels| tunnels.get_mut(&tunnel)) {
            *calls = if more { *calls + 1 } else { calls.saturating_sub(1) };
        }
    }
}
