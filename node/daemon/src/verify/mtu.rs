//! Tests whether a subscriber's full-size packet fits the links towards the LACs.

use std::net::{IpAddr, SocketAddr};

use holdfast_api::VerifiedItem;
use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_config::{Config, LacConfig};
use holdfast_dataplane::inner_mtu;
use holdfast_io::netlink::Netlink;
use holdfast_io::path_mtu_query::PathMtuQuery;
use holdfast_io::size_probe::{self, Confirmed, PROBE_PORT};

/// The most addresses that are probed, each from a thread.
const TARGETS_MAX: usize = 16;

pub(super) fn check(config: &Config) -> Vec<VerifiedItem> {
    let allowed = config.lacs.iter().filter(|lac| lac.allowed);
    let path_mtu = |lac: &LacConfig| lac.path_mtu.unwrap_or(u16::MAX);
    let widest = allowed.clone().map(path_mtu).max().unwrap_or(u16::MAX);
    let routers = config.anycast.iter().flat_map(|anycast| {
        let leads_to_lacs = |it: &&IpAddr| match anycast.lac_neighbours.is_empty() {
            true => !anycast.core_neighbours.contains(it),
            false => anycast.lac_neighbours.contains(it),
        };
        let has_tunnels = |it: &&IpAddr| anycast.addresses.iter().any(|own| own.is_ipv4() == it.is_ipv4());
        anycast
            .neighbours
            .iter()
            .filter(leads_to_lacs)
            .filter(has_tunnels)
            .map(move |router| (*router, widest, true))
    });
    let lacs = allowed.flat_map(|lac| {
        let networks = lac.addresses.iter().filter(|it| it.prefix_len() > 0);
        networks.map(move |net| (net.hosts().next().unwrap_or(net.addr()), path_mtu(lac), false))
    });
    let mut targets = routers.chain(lacs);
    let mut items = std::thread::scope(|scope| {
        let probe = |target| scope.spawn(move || probe(config.ppp.mtu, target));
        let probes = Vec::from_iter(targets.by_ref().take(TARGETS_MAX).map(probe));
        Vec::from_iter(probes.into_iter().map(|probe| probe.join().expect("a probe does not panic")))
    });
    items.extend(
        targets
            .next()
            .map(|_| Untested.of("mtu", format!("all but the first {TARGETS_MAX} routers and LACs"))),
    );
    items.extend(items.is_empty().then(|| Untested.of("mtu", "no [[lac]] has addresses")));
    items
}

fn probe(inner: u16, (to, path_mtu, is_router): (IpAddr, u16, bool)) -> VerifiedItem {
    let peer = SocketAddr::new(to, PROBE_PORT);
    let (overhead, name) =
        (inner_mtu::overhead(&peer), format!("{} {to}", if is_router { "the router" } else { "the LAC" }));
    let size = path_mtu.min(inner + overhead);
    let of_core = if is_router { ". A router without tunnels belongs into core_neighbours" } else { "" };
    // The probe comes first, because the kernel learns from a router's complaint about it.
    let confirmed = size_probe::probe(to, size);
    let route = Netlink::open().and_then(|mut netlink| netlink.find_route(None, to));
    let is_default_route = matches!(route, Ok(Some(route)) if route.prefix == 0);
    match PathMtuQuery::default().mtu(None, peer) {
        Err(error) => Failed.of("mtu", format!("no route to {name}: {error}; let the router announce it")),
        Ok(mtu) if mtu < size && is_default_route => Failed.of(
            "mtu",
            format!(
                "no route to {name} except the default route; let the router announce it. If the default route is the \
                 right one, raise its MTU from {mtu} to {size}"
            ),
        ),
        Ok(mtu) if mtu < size && inner_mtu::inner_mtu(mtu, overhead) < holdfast_config::PPP_MTU_MIN => Failed
            .of("mtu", format!("the path to {name} carries {mtu} bytes; raise its MTU to {size}{of_core}")),
        Ok(mtu) if mtu < size => Failed.of(
            "mtu",
            format!(
                "the path to {name} carries {mtu} bytes; raise its MTU to {size}, or set [ppp] mtu = {}{of_core}",
                inner_mtu::inner_mtu(mtu, overhead)
            ),
        ),
        Ok(_) if confirmed == Confirmed::FullSize => Passed.of("mtu", format!("{size} bytes reach {name}")),
        Ok(_) if confirmed == Confirmed::OnlySmall => Failed.of(
            "mtu",
            format!("only small packets reach {name}; raise the MTU of its port and of the switches to {size}, or lower [ppp] mtu"),
        ),
        Ok(_) if !is_router => Untested.of("mtu", format!("the route to {name} allows {size} bytes, but that address does not answer")),
        Ok(_) => Untested.of("mtu", format!("{name} answers no probe; try \"ping -M do\" with {size} bytes")),
    }
}
