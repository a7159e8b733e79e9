//! Finds the pools that contain the address of a server or a LAC, because the pool's route may hide it.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::Config;
use crate::values::reserved_networks::NetIndex;

pub(super) fn warnings(config: &Config) -> impl Iterator<Item = String> {
    covered(config).map(|(.., text)| text)
}

impl Config {
    /// Returns an error for each peer that the networks added since `running` would cut off. `route` returns the
    /// prefix length of the host's route to an address.
    pub fn peers_cut_off(&self, running: &Self, mut route: impl FnMut(IpAddr) -> Option<u8>) -> Vec<String> {
        let known = std::collections::HashSet::<IpNet>::from_iter(running.whole_networks());
        let added = covered(self).filter(|(net, ..)| !known.contains(net));
        let hidden =
            added.filter(|(net, peer, _)| route(*peer).is_some_and(|length| length < net.prefix_len()));
        hidden.map(|(.., text)| text).collect()
    }
}

/// The subscriber network, an address of the peer, and the message.
fn covered(config: &Config) -> impl Iterator<Item = (IpNet, IpAddr, String)> {
    let mut routed = NetIndex::default();
    config.whole_networks().into_iter().for_each(|net| _ = routed.add(net, ()));
    peers(config).filter_map(move |(peer, what)| {
        let (net, _) = routed.containing(peer).next()?;
        let is_single = peer.prefix_len() == peer.max_prefix_len();
        let shown = if is_single { peer.addr().to_string() } else { peer.to_string() };
        let text = format!(
            "the subscriber network {net} contains {what} {shown}, which is unreachable without a more specific route; \
             add that route, or change the [[pool]] or [login] fixed_blocks"
        );
        Some((net, peer.hosts().next()?, text))
    })
}

fn peers(config: &Config) -> impl Iterator<Item = (IpNet, &'static str)> {
    // A resolver on the node itself listens on a gateway's address.
    let dns = config.ppp.dns.iter().filter(|dns| config.pools.iter().all(|pool| pool.gateway != **dns));
    let dns = dns.map(|it| IpAddr::from(*it)).chain(config.ppp.dns6.iter().map(|it| IpAddr::from(*it)));
    let of_sites = config.sites.iter().flat_map(|site| &site.endpoints);
    let endpoints = config.forwards.iter().flat_map(|forward| &forward.endpoints).chain(of_sites);
    let endpoints = endpoints.filter_map(|endpoint| Some(endpoint.address()?.ip()));
    let endpoints = endpoints.chain(config.pseudowires.iter().filter_map(|wire| wire.peer));
    let lacs = config.lacs.iter().filter(|lac| lac.allowed).flat_map(|lac| &lac.addresses);
    (config.radius_addresses().map(|address| (address.into(), "the RADIUS server")))
        .chain(dns.map(|address| (address.into(), "the DNS server")))
        .chain(endpoints.map(|address| (address.into(), "the tunnel endpoint")))
        .chain(lacs.map(|net| (*net, "the LAC")))
        .chain(config.coa.policy.clients.iter().map(|client| (client.net, "the CoA client")))
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    #[test]
    fn new_pool_cuts_off_a_server_unless_its_route_is_as_specific() {
        let server = "[[radius]]\naddress = '10.5.0.5'\nsecret = 's'\n";
        let running = test_config::with(server);
        let new =
            test_config::with(&format!("{server}[[pool]]\nname = 'more'\nprefixes = ['10.5.0.0/24']\n"));
        for (route, errors) in [(Some(0), 1), (Some(16), 1), (Some(24), 0), (Some(32), 0), (None, 0)] {
            assert_eq!(new.peers_cut_off(&running, |_| route).len(), errors, "{route:?}");
        }
        assert_eq!(new.peers_cut_off(&new, |_| Some(0)), [""; 0], "an old pool blocks no reload");
    }
}
