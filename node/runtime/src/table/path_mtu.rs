//! Asks the kernel for the largest packet on the way to each LAC. Nodes have different routes, so the answer never enters the session table.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::directory::TunnelFacts;
use crate::config::Config;
use crate::io::path::PathProbe;

/// See the module.
#[derive(Debug)]
pub struct Paths {
    config: Arc<ArcSwap<Config>>,
    probe: PathProbe,
}

/// Tunnels of one way are alike.
pub type Way = (Option<IpAddr>, IpAddr, Arc<str>);

impl Paths {
    /// By the configuration in force.
    pub fn new(config: Arc<ArcSwap<Config>>) -> Self {
        Self {
            config,
            probe: PathProbe::default(),
        }
    }

    /// The way of a tunnel.
    pub fn way(tunnel: &TunnelFacts) -> Way {
        let local = tunnel.local.map(|local| local.ip());
        (local, tunnel.peer.ip(), tunnel.profile.clone())
    }

    /// The largest IP packet, octets, that gets to the tunnel's LAC: as the kernel's route has it, or as its profile says of the
    /// carrier's network behind it. `None` without either.
    pub fn mtu(&mut self, tunnel: &TunnelFacts) -> Option<u16> {
        let (local, ..) = Self::way(tunnel);
        let routed = self.probe.mtu(local, tunnel.peer).ok();
        let config = self.config.load();
        let profile = config.lacs.iter().find(|lac| *lac.name == *tunnel.profile);
        let known = profile.and_then(|profile| profile.path_mtu);
        routed.into_iter().chain(known).min()
    }
}
