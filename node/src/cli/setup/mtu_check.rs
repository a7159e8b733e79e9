//! Checks whether the path MTU to the LACs is large enough for `[ppp] mtu`, as far as that is known before
//! any LAC has connected.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use holdfast_config::{Config, PppConfig};
use holdfast_dataplane::inner_mtu;
use holdfast_io::path_mtu_query::{PathMtuQuery, interface_mtu};

/// Documentation addresses (RFC 5737, RFC 3849), used to look up the default route in the kernel. No packet
/// is sent to them.
const DEFAULT_ROUTE_TARGETS: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(192, 0, 2, 1), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1));

/// A path to the LACs: its description, the LAC's address (or a placeholder), and the path MTU.
type EgressPath = (String, SocketAddr, u16);

/// Returns a warning if the smallest path MTU is too small for a `[ppp] mtu` that the operator has chosen. The default
/// only asks for what the path carries.
pub(crate) fn small_mtu_warning(config: &Config) -> Option<String> {
    let inner_mtu = |(_, peer, mtu): &EgressPath| inner_mtu::inner_mtu(*mtu, inner_mtu::overhead(peer));
    let egress = egress_paths(config).into_iter().min_by_key(inner_mtu)?;
    let (inner_mtu, wanted) = (inner_mtu(&egress), config.ppp.mtu);
    let (name, peer, mtu) = egress;
    (inner_mtu < wanted && wanted != PppConfig::default().mtu).then(|| {
        format!(
            "{name} has an MTU of {mtu} bytes, which leaves {inner_mtu} bytes for subscriber packets, less than \
             [ppp] mtu = {wanted}; larger packets are fragmented, or their sender gets an ICMP error. To \
             avoid this, raise the path MTU to the LACs to {}",
            u32::from(wanted) + u32::from(inner_mtu::overhead(&peer))
        )
    })
}

fn egress_paths(config: &Config) -> Vec<EgressPath> {
    let mut probe = PathMtuQuery::default();
    let mut egress_paths = Vec::new();
    for lac in &config.lacs {
        for net in lac.addresses.iter().filter(|net| net.prefix_len() > 0) {
            let peer = SocketAddr::new(net.hosts().next().unwrap_or(net.addr()), 1701);
            let routed = probe.mtu(None, peer).ok();
            let known = routed.into_iter().chain(lac.path_mtu).min();
            egress_paths.extend(
                known.map(|mtu| (format!("the path to {net} of [[lac]] \"{}\"", lac.name), peer, mtu)),
            );
        }
    }
    if config.lacs.iter().all(|lac| !lac.addresses.is_empty()) {
        return egress_paths;
    }
    for listen in &config.node.listen {
        let far = match listen {
            SocketAddr::V4(_) => IpAddr::V4(DEFAULT_ROUTE_TARGETS.0),
            SocketAddr::V6(_) => IpAddr::V6(DEFAULT_ROUTE_TARGETS.1),
        };
        let peer = SocketAddr::new(far, 1701);
        egress_paths.extend(match listen.ip().is_unspecified() {
            true => (probe.mtu(None, peer).ok()).map(|mtu| ("the default route".to_owned(), peer, mtu)),
            false => interface_mtu(listen.ip())
                .map(|mtu| (format!("the interface with the address {}", listen.ip()), peer, mtu)),
        });
    }
    egress_paths
}
