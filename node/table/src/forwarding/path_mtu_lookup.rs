//! Asks the kernel for the path MTU to each LAC. Nodes have different routes, so the result is never stored in the
//! session table.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_config::Config;
use holdfast_dataplane::ipsec::{ESP_OVERHEAD, Mode};
use holdfast_io::path_mtu_query::PathMtuQuery;

use crate::indexes::directory::TunnelIndexEntry;

/// Determines the path MTU of tunnels.
#[derive(Debug)]
pub struct PathMtuLookup {
    config: Arc<ArcSwap<Config>>,
    probe: PathMtuQuery,
}

/// The local address, the peer's address and the LAC profile. Tunnels with the same key have the same path MTU.
pub type PathKey = (Option<IpAddr>, IpAddr, Arc<str>);

impl PathMtuLookup {
    pub fn new(config: Arc<ArcSwap<Config>>) -> Self {
        Self { config, probe: PathMtuQuery::default() }
    }

    /// The key of a tunnel's path.
    pub fn key(tunnel: &TunnelIndexEntry) -> PathKey {
        let local = tunnel.local.map(|local| local.ip());
        (local, tunnel.peer.ip(), tunnel.profile.clone())
    }

    /// Returns the path MTU to the tunnel's LAC in bytes: the lower of the kernel route's MTU and the
    /// profile's `path_mtu` for the carrier's network, minus the IPsec overhead. Returns `None` if neither is
    /// known.
    pub fn mtu(&mut self, tunnel: &TunnelIndexEntry) -> Option<u16> {
        let (local, ..) = Self::key(tunnel);
        let routed = self.probe.mtu(local, tunnel.peer).ok();
        let config = self.config.load();
        let profile = config.lac_named(
            tunnel.profile.strip_prefix(holdfast_lns::rows::ethernet::PREFIX).unwrap_or(&tunnel.profile),
        );
        let known = profile.and_then(|profile| profile.path_mtu);
        let outer = routed.into_iter().chain(known).min()?;
        Some(outer.saturating_sub(Self::esp_overhead(tunnel)))
    }

    /// The bytes that IPsec adds without the route's MTU showing it.
    pub fn esp_overhead(tunnel: &TunnelIndexEntry) -> u16 {
        match tunnel.ipsec {
            Some(Mode::Transport) => ESP_OVERHEAD,
            Some(Mode::Routed) | None => 0,
        }
    }
}
