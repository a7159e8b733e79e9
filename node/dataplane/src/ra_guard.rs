//! Classifies link-scope IPv6 packets from subscribers, and implements RA Guard (RFC 6105) and DHCPv6 Shield
//! (RFC 7610).
//!
//! | Packet from a subscriber | Action |
//! |---|---|
//! | Router Solicitation from a link-local or unspecified address | to the control plane |
//! | DHCPv6 to a server, from a link-local address | to the control plane |
//! | Ping or Neighbour Solicitation for the gateway address | answered directly ([`ipv6_gateway`]) |
//! | Router Advertisement, Redirect, DHCPv6 to a client | dropped, except on a site-to-site tunnel |
//! | Anything else with a link-local, multicast or unspecified address | dropped: no other host is on the link |
//!
//! Only the first Next Header is examined. A message behind extension headers either matches the last row, or
//! is forwarded with a hop limit below 255, which hosts reject for Neighbour Discovery.

use std::net::Ipv6Addr;

use super::drop_reason::DropReason;
use super::ip::{ICMPV6, IpHeaderView};
use super::ipv6_gateway;

const ROUTER_SOLICITATION: u8 = 133;
const ROUTER_ADVERTISEMENT: u8 = 134;
const REDIRECT: u8 = 137;
const DHCPV6_CLIENT_PORT: u16 = 546;
const DHCPV6_SERVER_PORT: u16 = 547;

/// Where an IPv6 packet from a subscriber is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DestinationScope {
    /// The packet may be forwarded beyond the link.
    Beyond,
    /// The packet goes to the control plane.
    Control,
    /// The packet is for the gateway's link-local address. A source that is not link-local still has to be
    /// validated.
    Gateway,
}

/// Classifies a packet. `own` returns the gateway's address on the link.
///
/// # Errors
/// The reason to drop the packet.
pub(crate) fn classify(
    view: &IpHeaderView,
    source: Ipv6Addr,
    destination: Ipv6Addr,
    packet: &[u8],
    own: impl FnOnce() -> Ipv6Addr,
) -> Result<DestinationScope, DropReason> {
    let icmp = packet.get(view.header).filter(|_| view.protocol == ICMPV6);
    let port = view.udp_destination(packet);
    if matches!(icmp, Some(&ROUTER_ADVERTISEMENT | &REDIRECT)) || port == Some(DHCPV6_CLIENT_PORT) {
        return Err(DropReason::Guard);
    }
    let solicits = icmp == Some(&ROUTER_SOLICITATION);
    let on_link = source.is_unicast_link_local();
    if (solicits && (on_link || source.is_unspecified())) || (port == Some(DHCPV6_SERVER_PORT) && on_link) {
        return Ok(DestinationScope::Control);
    }
    let is_local = |address: Ipv6Addr| {
        address.is_unicast_link_local() || address.is_multicast() || address.is_unspecified()
    };
    if is_local(destination) && ipv6_gateway::should_answer(view, source, destination, packet, own()) {
        return Ok(DestinationScope::Gateway);
    }
    if is_local(source) || is_local(destination) {
        return Err(DropReason::LinkScope);
    }
    Ok(DestinationScope::Beyond)
}
