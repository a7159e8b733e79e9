//! Collects the LAC, router and pool addresses from the configuration. Their routes show which NICs need the
//! XDP program before the first call arrives.

use std::collections::BTreeSet;
use std::net::IpAddr;

use holdfast_config::{Config, LacIpsec};

/// Maximum number of LAC prefixes to use, which bounds the route lookups of each poll.
const PREFIXES_MAX: usize = 1024;

/// The configured addresses and trunks that determine NIC selection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredAddresses {
    /// The `[anycast]` neighbours. Their NICs are known even before BGP has installed any route.
    pub routers: Vec<IpAddr>,
    /// One address of each prefix in `[[lac]] addresses`, and the addresses in `[node] listen`. No host has
    /// to answer at them.
    pub lac_side: Vec<IpAddr>,
    /// One pool address of each family.
    pub subscribers: Vec<IpAddr>,
    /// The names of the local interfaces that Ethernet pseudowires attach to.
    pub trunks: Vec<String>,
    /// The names of the VRF devices.
    pub vrf_devices: Vec<String>,
}

impl ConfiguredAddresses {
    /// Extracts the addresses from the configuration.
    pub fn of(config: &Config) -> Self {
        let allowed = config.lacs.iter().filter(|lac| lac.allowed && lac.ipsec == LacIpsec::Off);
        let prefixes = allowed.flat_map(|lac| &lac.addresses).take(PREFIXES_MAX);
        let listen = config.node.listen.iter().map(|address| address.ip());
        let lac_side = prefixes.filter_map(|prefix| prefix.hosts().next()).chain(listen);
        let of_ipv4 = config.ipv4_pools().find_map(|pool| {
            let mut hosts = pool.prefixes.iter().flat_map(|prefix| prefix.hosts());
            hosts.find(|host| *host != pool.gateway)
        });
        let of_ipv6 = config.prefix_units().find_map(|(prefix, _)| prefix.hosts().nth(1).map(IpAddr::V6));
        let mut of_blocks = config.login.fixed_blocks.iter().filter_map(|block| block.hosts().nth(1));
        let routers = config.anycast.iter().flat_map(|anycast| &anycast.neighbours);
        let trunks: BTreeSet<_> = config.pseudowires.iter().map(|wire| &wire.trunk).collect();
        Self {
            trunks: trunks.into_iter().cloned().collect(),
            vrf_devices: config.vrfs.iter().map(|vrf| vrf.device.clone()).collect(),
            routers: routers.copied().collect(),
            lac_side: lac_side.filter(|address| !address.is_unspecified()).collect(),
            subscribers: of_ipv4
                .map(IpAddr::V4)
                .into_iter()
                .chain(of_ipv6.or_else(|| of_blocks.find(IpAddr::is_ipv6)))
                .collect(),
        }
    }
}
