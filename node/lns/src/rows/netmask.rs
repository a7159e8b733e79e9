//! Finds the route that a wide Framed-IP-Netmask (shorter than /28) has put into a session's row.
//!
//! Every release stores that route last, with metric 0. A Framed-Route that would look the same is stored
//! twice to tell them apart, which changes nothing in forwarding. A new stored field cannot mark the route,
//! because the previous release must understand the rows until an upgrade is finalized.

use std::net::IpAddr;

use holdfast_cluster::records::PppRow;
use ipnet::Ipv4Net;

/// The shortest prefix length that always means a subnet of one subscriber.
const NARROW_PREFIX_LEN_MIN: u8 = 28;

/// Whether the network is so large that it may be the range of many subscribers' addresses.
pub fn is_wide(network: Ipv4Net) -> bool {
    network.prefix_len() < NARROW_PREFIX_LEN_MIN
}

/// The last route of the row, if the session has it only because of a wide netmask.
pub fn wide_route(ppp: &PppRow) -> Option<Ipv4Net> {
    let (last, others) = ppp.routes.split_last()?;
    let (IpAddr::V4(first), IpAddr::V4(address)) = (last.ip()?, ppp.addresses.first()?.ip()?) else {
        return None;
    };
    let network = Ipv4Net::new(first, last.length.try_into().ok()?).ok()?.trunc();
    let is_from_radius = !ppp.identity.as_ref()?.server_group.is_empty();
    let is_framed = others.contains(last) || ppp.route_metrics.get(others.len()) != Some(&0);
    (is_from_radius && !is_framed && is_wide(network) && network.contains(&address)).then_some(network)
}

/// Stores the last Framed-Route twice if [`wide_route`] would otherwise take it for the route of a netmask.
pub(crate) fn protect_framed_route(ppp: &mut PppRow) {
    if wide_route(ppp).is_some() {
        ppp.routes.extend(ppp.routes.last().cloned());
        ppp.route_metrics.push(0);
    }
}
