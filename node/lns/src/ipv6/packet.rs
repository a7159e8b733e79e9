//! Parses and builds the IPv6 packets for router discovery (ICMPv6, RFC 4443) and DHCPv6 (UDP).

use std::net::Ipv6Addr;

use holdfast_dataplane::checksum;
use holdfast_dataplane::ip::{ICMPV6, IPV6_HEADER, UDP};

/// Neighbour Discovery requires this hop limit, which proves that no router forwarded the packet
/// (RFC 4861 §6.1.1).
const HOP_LIMIT: u8 = 255;

const ROUTER_SOLICITATION: u8 = 133;
/// Length of a Router Solicitation without options, in octets.
const SOLICITATION_LENGTH: usize = 8;

const UDP_HEADER: usize = 8;
const CLIENT_PORT: u16 = 546;
const SERVER_PORT: u16 = 547;

/// Offsets of the checksum in the ICMPv6 and UDP headers.
const ICMP_CHECKSUM: usize = 2;
const UDP_CHECKSUM: usize = 6;

/// A packet received from the PPP peer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReceivedPacket<'a> {
    RouterSolicitation,
    /// A DHCPv6 message from a subscriber to our server.
    Dhcp {
        from: Ipv6Addr,
        message: &'a [u8],
    },
    /// A DHCPv6 message from the remote server of a site-to-site tunnel.
    Answer(&'a [u8]),
}

/// Parses an IPv6 packet. Returns `None` if it is corrupt, or is neither a Router Solicitation nor DHCPv6.
pub(super) fn parse(octets: &[u8]) -> Option<ReceivedPacket<'_>> {
    let (header, rest) = octets.split_first_chunk::<IPV6_HEADER>()?;
    let payload = rest.get(..usize::from(u16::from_be_bytes([header[4], header[5]])))?;
    let (addresses, next) = (&header[8..IPV6_HEADER], header[6]);
    let pseudo = checksum::pseudo_header(addresses, next, payload.len());
    if header[0] >> 4 != 6 || checksum::add(pseudo, checksum::sum(payload)) != 0xffff {
        return None;
    }
    match next {
        ICMPV6 => {
            let right = header[7] == HOP_LIMIT && payload.len() >= SOLICITATION_LENGTH;
            let solicits = right && payload[..2] == [ROUTER_SOLICITATION, 0];
            solicits.then_some(ReceivedPacket::RouterSolicitation)
        }
        UDP => {
            let (udp, message) = payload.split_first_chunk::<UDP_HEADER>()?;
            let word = |at: usize| u16::from_be_bytes([udp[at], udp[at + 1]]);
            let whole = usize::from(word(4)) == payload.len() && word(UDP_CHECKSUM) != 0;
            let source = <[u8; 16]>::try_from(&addresses[..16]).ok()?;
            match (word(0), word(2)) {
                (_, SERVER_PORT) if whole => Some(ReceivedPacket::Dhcp { from: source.into(), message }),
                (SERVER_PORT, CLIENT_PORT) if whole => Some(ReceivedPacket::Answer(message)),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Wraps an ICMPv6 message in an IPv6 packet.
pub(super) fn icmp(from: Ipv6Addr, to: Ipv6Addr, message: Vec<u8>) -> Vec<u8> {
    packet(from, to, ICMPV6, ICMP_CHECKSUM, message)
}

/// Wraps a DHCPv6 server message in UDP and IPv6.
pub(super) fn dhcp_to_client(from: Ipv6Addr, to: Ipv6Addr, message: &[u8]) -> Vec<u8> {
    datagram([SERVER_PORT, CLIENT_PORT], from, to, message)
}

/// Wraps a DHCPv6 client message in UDP and IPv6, addressed to all servers (RFC 8415 §7.1).
pub(super) fn dhcp_to_servers(from: Ipv6Addr, message: &[u8]) -> Vec<u8> {
    let servers = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
    datagram([CLIENT_PORT, SERVER_PORT], from, servers, message)
}

fn datagram([source, destination]: [u16; 2], from: Ipv6Addr, to: Ipv6Addr, message: &[u8]) -> Vec<u8> {
    let length = (UDP_HEADER + message.len()) as u16;
    let mut datagram = Vec::with_capacity(usize::from(length));
    for word in [source, destination, length, 0] {
        datagram.extend_from_slice(&word.to_be_bytes());
    }
    datagram.extend_from_slice(message);
    packet(from, to, UDP, UDP_CHECKSUM, datagram)
}

fn packet(from: Ipv6Addr, to: Ipv6Addr, next: u8, checksum_at: usize, mut payload: Vec<u8>) -> Vec<u8> {
    let addresses = [from.octets(), to.octets()].concat();
    let pseudo = checksum::pseudo_header(&addresses, next, payload.len());
    let sum = !(checksum::add(pseudo, checksum::sum(&payload)) as u16);
    // In UDP, zero means "no checksum", so send the equivalent 0xffff.
    let sum = if sum == 0 { 0xffff } else { sum };
    payload[checksum_at..checksum_at + 2].copy_from_slice(&sum.to_be_bytes());
    let mut packet = vec![0x60, 0, 0, 0];
    packet.extend_from_slice(&(payload.len() as u16).to_be_bytes());
    packet.extend_from_slice(&[next, HOP_LIMIT]);
    packet.extend_from_slice(&addresses);
    packet.append(&mut payload);
    packet
}

#[cfg(test)]
mod tests {
    use etherparse::{Icmpv6Type, PacketBuilder, SlicedPacket, TransportSlice};
    use proptest::prelude::*;

    use super::*;

    const SUBSCRIBER: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 9);
    const LNS: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
    const SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);

    fn solicitation(hop_limit: u8) -> Vec<u8> {
        let mut packet = Vec::new();
        PacketBuilder::ipv6(SUBSCRIBER.octets(), SERVERS.octets(), hop_limit)
            .icmpv6(Icmpv6Type::RouterSolicitation)
            .write(&mut packet, &[])
            .expect("write to a Vec");
        packet
    }

    fn datagram(source: u16, destination: u16) -> Vec<u8> {
        let mut packet = Vec::new();
        PacketBuilder::ipv6(SUBSCRIBER.octets(), SERVERS.octets(), 1)
            .udp(source, destination)
            .write(&mut packet, b"message")
            .expect("write to a Vec");
        packet
    }

    #[test]
    fn router_solicitation_requires_hop_limit_255() {
        assert_eq!(parse(&solicitation(255)), Some(ReceivedPacket::RouterSolicitation));
        assert_eq!(parse(&solicitation(254)), None, "the hop limit is below 255");
    }

    #[test]
    fn datagram_to_the_server_port_is_parsed_as_dhcpv6() {
        let expected = ReceivedPacket::Dhcp { from: SUBSCRIBER, message: b"message" };
        assert_eq!(parse(&datagram(546, 547)), Some(expected));
        assert_eq!(parse(&datagram(546, 546)), None);
    }

    #[test]
    fn corrupt_packet_is_rejected() {
        for packet in [solicitation(255), datagram(546, 547)] {
            for at in [0, 5, 20, packet.len() - 1] {
                let mut damaged = packet.clone();
                damaged[at] ^= 0x11;
                assert_eq!(parse(&damaged), None, "octet {at}");
            }
            assert_eq!(parse(&packet[..packet.len() - 1]), None);
        }
    }

    #[test]
    fn sent_packets_have_valid_checksums() {
        let packet = dhcp_to_client(LNS, SUBSCRIBER, b"reply");
        let sliced = SlicedPacket::from_ip(&packet).expect("well formed");
        let Some(TransportSlice::Udp(udp)) = sliced.transport else { panic!("not UDP") };
        let checksum = udp.to_header().calc_checksum_ipv6_raw(LNS.octets(), SUBSCRIBER.octets(), b"reply");
        assert_eq!(Ok(udp.checksum()), checksum);
        assert_eq!((udp.source_port(), udp.destination_port()), (547, 546));
        let packet = icmp(LNS, SUBSCRIBER, vec![134, 0, 0, 0, 1, 2, 3, 4, 5]);
        let sliced = SlicedPacket::from_ip(&packet).expect("well formed");
        let Some(TransportSlice::Icmpv6(icmp)) = sliced.transport else { panic!("not ICMPv6") };
        assert!(icmp.is_checksum_valid(LNS.octets(), SUBSCRIBER.octets()));
    }

    proptest! {
        #[test]
        fn arbitrary_octets_never_panic(octets in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&octets);
        }
    }
}
