//! Answers pings (RFC 4443 §4.2) and Neighbour Solicitations (RFC 4861 §7.2.4) for the link-local gateway
//! address that Router Advertisements announce. Firewalls monitor their gateway with these, and consider IPv6
//! down if it does not reply.
//!
//! ```text
//!  | 135 | 0 | Checksum | 0            | target address |   solicitation
//!  | 136 | 0 | Checksum | R S 0 flags  | target address |   advertisement (PPP has no link-layer address)
//! ```
//!
//! Any node replies from the forwarding entry, even if it does not own the session. Requests behind extension
//! headers or in fragments get no reply, and neither do other protocols.

use std::net::Ipv6Addr;

use super::checksum;
use super::icmp::ICMP_HEADER;
use super::ip::{ICMPV6, IPV6_HEADER, IpHeaderView};

const ECHO_REQUEST: u8 = 128;
const ECHO_REPLY: u8 = 129;
const NEIGHBOUR_SOLICITATION: u8 = 135;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;

/// Length of a solicitation or advertisement without options.
const NEIGHBOUR_MESSAGE: usize = 24;
/// This hop limit proves that no router has forwarded the packet (RFC 4861 §7.1.1).
const LINK_HOP_LIMIT: u8 = 255;
const ROUTER: u8 = 0x80;
const SOLICITED: u8 = 0x40;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);

/// Returns whether a subscriber's packet is a ping or Neighbour Solicitation for the gateway address `own`.
pub(crate) fn should_answer(
    view: &IpHeaderView,
    source: Ipv6Addr,
    to: Ipv6Addr,
    packet: &[u8],
    own: Ipv6Addr,
) -> bool {
    let Some(message) = packet.get(view.header..view.length) else {
        return false;
    };
    let is = |kind: u8, least: usize| {
        view.protocol == ICMPV6 && message.len() >= least && message[..2] == [kind, 0]
    };
    if is(ECHO_REQUEST, ICMP_HEADER) {
        return [own, ALL_NODES, ALL_ROUTERS].contains(&to) && !source.is_unspecified();
    }
    is(NEIGHBOUR_SOLICITATION, NEIGHBOUR_MESSAGE)
        && packet[7] == LINK_HOP_LIMIT
        && message[ICMP_HEADER..NEIGHBOUR_MESSAGE] == own.octets()
        && (to == solicited_node(own) || (to == own && !source.is_unspecified()))
}

/// Returns the solicited-node multicast address for `address` (RFC 4291 §2.7.1).
fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    let [.., a, b, c] = address.octets();
    let group = u128::from_be_bytes([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c]);
    group.into()
}

/// Converts a request that [`should_answer`] accepted into its reply, in place, and returns the length. Returns
/// `None` if the checksum is wrong.
pub fn answer(packet: &mut [u8], view: &IpHeaderView, own: Ipv6Addr) -> Option<usize> {
    let (header, message) = packet[..view.length].split_at_mut(IPV6_HEADER);
    if checksum::add(pseudo_header_sum(header, message), checksum::sum(message)) != 0xffff {
        return None;
    }
    let sender = Ipv6Addr::from(u128::from_be_bytes(*header[8..].first_chunk()?));
    let (message, to) = if message[0] == ECHO_REQUEST {
        message[0] = ECHO_REPLY;
        (message, sender)
    } else {
        // An unspecified source means Duplicate Address Detection.
        let (flags, to) = match sender.is_unspecified() {
            true => (ROUTER, ALL_NODES),
            false => (ROUTER | SOLICITED, sender),
        };
        message[..ICMP_HEADER].copy_from_slice(&[NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0]);
        (&mut message[..NEIGHBOUR_MESSAGE], to)
    };
    header[4..6].copy_from_slice(&(message.len() as u16).to_be_bytes());
    header[7] = LINK_HOP_LIMIT;
    header[8..24].copy_from_slice(&own.octets());
    header[24..40].copy_from_slice(&to.octets());
    message[2..4].fill(0);
    let checksum = !(checksum::add(pseudo_header_sum(header, message), checksum::sum(message)) as u16);
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    Some(IPV6_HEADER + message.len())
}

fn pseudo_header_sum(header: &[u8], message: &[u8]) -> u32 {
    checksum::pseudo_header(&header[8..IPV6_HEADER], ICMPV6, message.len())
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use etherparse::{SlicedPacket, TransportSlice};

    use super::*;
    use crate::samples::builder::ip_packet;

    const OWN: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
    const OWN_GROUP: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 1);
    const LINK_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 9);
    const GLOBAL: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 9);

    /// The fields of a reply: source, destination, hop limit, type, header bytes 4 to 8, and payload.
    type Icmpv6ReplyFields = (Ipv6Addr, Ipv6Addr, u8, u8, [u8; 4], Vec<u8>);

    fn reply_to(packet: &[u8]) -> Option<Icmpv6ReplyFields> {
        let view = IpHeaderView::parse(packet).expect("well formed");
        let (IpAddr::V6(source), IpAddr::V6(to)) = (view.source, view.destination) else {
            panic!("not IPv6")
        };
        if !should_answer(&view, source, to, packet, OWN) {
            return None;
        }
        let mut packet = packet.to_vec();
        let length = answer(&mut packet, &view, OWN)?;
        let sliced = SlicedPacket::from_ip(&packet[..length]).expect("well formed");
        let Some(TransportSlice::Icmpv6(icmp)) = sliced.transport else { panic!("not ICMPv6") };
        let view = IpHeaderView::parse(&packet[..length]).expect("well formed");
        let (IpAddr::V6(from), IpAddr::V6(to)) = (view.source, view.destination) else { panic!("not IPv6") };
        assert!(icmp.is_checksum_valid(from.octets(), to.octets()));
        let rest = icmp.payload().to_vec();
        Some((from, to, packet[7], icmp.type_u8(), icmp.bytes5to8(), rest))
    }

    fn ping(source: Ipv6Addr, to: Ipv6Addr) -> Vec<u8> {
        ip_packet(source, to, 64).echo_request(7, 9, b"data")
    }

    fn solicitation(source: Ipv6Addr, to: Ipv6Addr, target: Ipv6Addr, hops: u8) -> Vec<u8> {
        // Add a Source Link-Layer Address option, which the reply must not echo.
        let rest = [&target.octets()[..], &[1, 1, 2, 0, 0, 0, 0, 9]].concat();
        ip_packet(source, to, hops).icmp(135, 0, &rest)
    }

    #[test]
    fn pings_are_answered_from_the_gateway_address() {
        let answer = |to| Some((OWN, to, 255, 129, [0, 7, 0, 9], b"data".to_vec()));
        for source in [LINK_LOCAL, GLOBAL] {
            for to in [OWN, ALL_NODES, ALL_ROUTERS] {
                assert_eq!(reply_to(&ping(source, to)), answer(source), "{source} {to}");
            }
        }
    }

    #[test]
    fn neighbour_solicitation_gets_a_unicast_reply_except_for_dad() {
        let answer = |to, flags| Some((OWN, to, 255, 136, [flags, 0, 0, 0], OWN.octets().to_vec()));
        for (source, to, expected) in [
            (LINK_LOCAL, OWN, answer(LINK_LOCAL, 0xc0)),
            (GLOBAL, OWN, answer(GLOBAL, 0xc0)),
            (LINK_LOCAL, OWN_GROUP, answer(LINK_LOCAL, 0xc0)),
            (Ipv6Addr::UNSPECIFIED, OWN_GROUP, answer(ALL_NODES, 0x80)),
        ] {
            let reply = reply_to(&solicitation(source, to, OWN, 255));
            assert_eq!(reply, expected, "{source} {to}");
        }
    }

    #[test]
    fn invalid_requests_and_other_targets_get_no_reply() {
        let other = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 2);
        let mut damaged = ping(LINK_LOCAL, OWN);
        damaged[50] ^= 1;
        let mut short = solicitation(LINK_LOCAL, OWN, OWN, 255);
        short[5] = 23;
        let mut code = ping(LINK_LOCAL, OWN);
        code[41] = 1;
        for (what, packet) in [
            ("another's address", ping(LINK_LOCAL, other)),
            ("a ping from nowhere", ping(Ipv6Addr::UNSPECIFIED, OWN)),
            ("damaged", damaged),
            ("another target", solicitation(LINK_LOCAL, OWN, other, 255)),
            ("forwarded", solicitation(LINK_LOCAL, OWN, OWN, 254)),
            ("from nowhere to us alone", solicitation(Ipv6Addr::UNSPECIFIED, OWN, OWN, 255)),
            ("to another group", solicitation(LINK_LOCAL, ALL_NODES, OWN, 255)),
            ("too short", short),
            ("another code", code),
        ] {
            assert_eq!(reply_to(&packet), None, "{what}");
        }
    }
}
