//! IPv6 that does not leave the link: who answers what of it, and what a subscriber may not say (RFC 6105, RFC 7610).
//!
//! | from a subscriber | |
//! |---|---|
//! | Router Solicitation, also from no address yet, and DHCPv6 to a server, from a link-local address | to the control side |
//! | a ping or a Neighbour Solicitation for our address on the link | answered from the forwarding entry ([`gateway`]) |
//! | Router Advertisement, Redirect, DHCPv6 to a client | dropped: the subscriber is neither router nor server here, unless it is the far end of a line of our own |
//! | anything else from or to a link-local address, to a group, from no address | dropped: there is nobody on the link but us |
//!
//! The first next header alone is looked at: what hides behind extension headers falls under the last row, or leaves with a hop limit
//! below 255, which no host takes for Neighbour Discovery.

use std::net::Ipv6Addr;

use super::drop_reason::DropReason;
use super::gateway;
use super::ip::{ICMPV6, View};

const ROUTER_SOLICITATION: u8 = 133;
const ROUTER_ADVERTISEMENT: u8 = 134;
const REDIRECT: u8 = 137;
const DHCPV6_CLIENT_PORT: u16 = 546;
const DHCPV6_SERVER_PORT: u16 = 547;

/// For whom a packet of a subscriber is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Others: it may leave the link.
    Beyond,
    /// The control side.
    Control,
    /// Our address on the link. The source is not judged yet, if it is none of the link's.
    Gateway,
}

/// Judges a packet; `own` gives our address on its link.
///
/// # Errors
/// The reason to drop it.
pub fn judge(
    view: &View,
    source: Ipv6Addr,
    destination: Ipv6Addr,
    packet: &[u8],
    own: impl FnOnce() -> Ipv6Addr,
) -> Result<Scope, DropReason> {
    let icmp = packet.get(view.header).filter(|_| view.protocol == ICMPV6);
    let port = view.udp_destination(packet);
    if matches!(icmp, Some(&ROUTER_ADVERTISEMENT | &REDIRECT)) || port == Some(DHCPV6_CLIENT_PORT) {
        return Err(DropReason::Guard);
    }
    let solicits = icmp == Some(&ROUTER_SOLICITATION);
    let on_link = source.is_unicast_link_local();
    if (solicits && (on_link || source.is_unspecified())) || (port == Some(DHCPV6_SERVER_PORT) && on_link) {
        return Ok(Scope::Control);
    }
    let stays = |address: Ipv6Addr| {
        address.is_unicast_link_local() || address.is_multicast() || address.is_unspecified()
    };
    if stays(destination) && gateway::is_asked(view, source, destination, packet, own()) {
        return Ok(Scope::Gateway);
    }
    if stays(source) || stays(destination) {
        return Err(DropReason::LinkScope);
    }
    Ok(Scope::Beyond)
}
