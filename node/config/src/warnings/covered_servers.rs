//! Warns about pools that contain the address of a server or a LAC, because the pool's route may hide it.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::Config;
use crate::values::reserved_networks::NetIndex;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut routed = NetIndex::default();
    config.whole_networks().into_iter().for_each(|net| _ = routed.add(net, ()));
    let warning = |(peer, what): (IpNet, &str)| {
        let (net, _) = routed.containing(peer).next()?;
        let peer = if peer.prefix_len() == peer.max_prefix_len() {
            peer.addr().to_string()
        } else {
            peer.to_string()
        };
        Some(format!(
            "the subscriber network {net} contains {what} {peer}, which is unreachable without a more specific route; \
             change the [[pool]] or [login] fixed_blocks"
        ))
    };
    peers(config).filter_map(warning).collect()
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
    (config.radius.iter().map(|server| (server.address.into(), "the RADIUS server")))
        .chain(dns.map(|address| (address.into(), "the DNS server")))
        .chain(endpoints.map(|address| (address.into(), "the tunnel endpoint")))
        .chain(lacs.map(|net| (*net, "the LAC")))
        .chain(config.coa.policy.clients.iter().map(|client| (client.net, "the CoA client")))
}
