//! Extracts the packet fields that filter rules match on.

use std::net::IpAddr;

use crate::ip::{self, ICMP, ICMPV6, IpHeaderView, TCP, UDP};

/// IPv6 extension headers that can precede the transport header (RFC 8200 §4.1).
const HOP_BY_HOP: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const AUTHENTICATION: u8 = 51;
const DESTINATION: u8 = 60;
/// Maximum number of extension headers to skip. With more, the transport header is treated as unreadable.
const EXTENSIONS_MAX: usize = 8;
/// Length of an IPv6 Fragment header.
const FRAGMENT_HEADER: usize = 8;
/// Offset of the flags in the TCP header.
const TCP_FLAGS: usize = 13;

/// A packet's addresses, protocol and transport header fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketFields {
    /// Source address.
    pub source: IpAddr,
    /// Destination address.
    pub destination: IpAddr,
    /// The transport protocol, after all extension headers.
    pub protocol: u8,
    /// Fields of the transport header.
    pub transport: TransportFields,
}

/// The transport header fields that rules can match on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportFields {
    /// The packet is a non-initial fragment, so it has no transport header.
    Elsewhere,
    /// TCP.
    Tcp {
        /// Source port.
        source: u16,
        /// Destination port.
        destination: u16,
        /// FIN is the lowest bit (RFC 9293 §3.1).
        flags: u8,
    },
    /// UDP.
    Udp {
        /// Source port.
        source: u16,
        /// Destination port.
        destination: u16,
    },
    /// ICMP or ICMPv6 of this type.
    Icmp(u8),
    /// Any other protocol.
    Other,
}

impl PacketFields {
    /// Extracts the fields of a packet whose IP header is `view`. Returns `None` if the transport header is
    /// unreadable: the extension headers are malformed or too many, the first fragment is too short, or a
    /// later fragment would overwrite the header (RFC 1858 §3).
    pub fn of(view: &IpHeaderView, packet: &[u8]) -> Option<Self> {
        let location = TransportLocation::of(view, packet)?;
        Some(Self {
            source: view.source,
            destination: view.destination,
            protocol: location.protocol,
            transport: transport(&location, packet.get(..view.length)?)?,
        })
    }

    /// Source and destination port.
    pub fn ports(&self) -> Option<(u16, u16)> {
        match self.transport {
            TransportFields::Tcp { source, destination, .. }
            | TransportFields::Udp { source, destination } => Some((source, destination)),
            TransportFields::Elsewhere | TransportFields::Icmp(_) | TransportFields::Other => None,
        }
    }
}

/// Where the transport header begins in an IP packet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransportLocation {
    /// The IP protocol number.
    pub protocol: u8,
    /// Offset of the transport data in this packet.
    pub at: usize,
    /// The fragment offset in bytes.
    pub offset: usize,
}

impl TransportLocation {
    /// Locates the transport header. Returns `None` if the extension headers are malformed or too many.
    pub(crate) fn of(view: &IpHeaderView, packet: &[u8]) -> Option<Self> {
        let (protocol, at) = (view.protocol, view.header);
        if view.source.is_ipv4() {
            let (_, offset) = ip::fragment_word(packet);
            let offset = usize::from(offset) * 8;
            return Some(Self { protocol, at, offset });
        }
        let mut location = Self { protocol, at, offset: 0 };
        for _ in 0..=EXTENSIONS_MAX {
            let header = packet.get(location.at..view.length)?;
            let length = match (location.protocol, header) {
                (HOP_BY_HOP | ROUTING | DESTINATION, [_, length, ..]) => (usize::from(*length) + 1) * 8,
                (AUTHENTICATION, [_, length, ..]) => (usize::from(*length) + 2) * 4,
                (FRAGMENT, [_, _, high, low, ..]) => {
                    location.offset = usize::from(u16::from_be_bytes([*high, *low]) & !7);
                    FRAGMENT_HEADER
                }
                (HOP_BY_HOP | ROUTING | DESTINATION | AUTHENTICATION | FRAGMENT, _) => return None,
                _ => return Some(location),
            };
            location.protocol = header[0];
            location.at += length;
            if location.offset > 0 {
                return Some(location);
            }
        }
        None
    }
}

/// Parses the transport header. Returns `None` if it is truncated, or if this fragment would overwrite it.
fn transport(location: &TransportLocation, packet: &[u8]) -> Option<TransportFields> {
    if location.offset > 0 {
        let overwrites = location.protocol == TCP && location.offset <= TCP_FLAGS;
        return (!overwrites).then_some(TransportFields::Elsewhere);
    }
    let header = packet.get(location.at..).unwrap_or_default();
    let port = |at: usize| Some(u16::from_be_bytes(*header.get(at..)?.first_chunk()?));
    Some(match location.protocol {
        TCP => {
            TransportFields::Tcp { source: port(0)?, destination: port(2)?, flags: *header.get(TCP_FLAGS)? }
        }
        UDP => TransportFields::Udp { source: port(0)?, destination: port(2)? },
        ICMP | ICMPV6 => TransportFields::Icmp(*header.first()?),
        _ => TransportFields::Other,
    })
}

#[cfg(test)]
mod tests {
    use etherparse::Ipv6FragmentHeader;

    use super::*;
    use crate::samples::builder::ip_packet;

    fn flow(packet: &[u8]) -> Option<PacketFields> {
        PacketFields::of(&IpHeaderView::parse(packet).expect("well formed"), packet)
    }

    fn tcp_v4() -> Vec<u8> {
        ip_packet([10, 0, 0, 1], [192, 0, 2, 9], 64).syn(80)
    }

    /// Builds a UDP packet from port 5 to port 53 with these extension headers. Each is given as its type and
    /// its bytes without the Next Header field.
    fn udp_with_extension_headers(extensions: &[(u8, &[u8])]) -> Vec<u8> {
        let mut packet = ip_packet([0x20; 16], [0x2a; 16], 64).udp(5, 53, &[1, 2, 3]);
        let mut headers = Vec::new();
        for (at, (_, octets)) in extensions.iter().enumerate() {
            headers.push(extensions.get(at + 1).map_or(UDP, |next| next.0));
            headers.extend_from_slice(octets);
        }
        if let Some((first, _)) = extensions.first() {
            packet[6] = *first;
        }
        packet.splice(40..40, headers);
        let length = (packet.len() - 40) as u16;
        packet[4..6].copy_from_slice(&length.to_be_bytes());
        packet
    }

    #[test]
    fn extracts_ports_tcp_flags_and_icmp_types() {
        let syn = flow(&tcp_v4()).expect("headers are complete");
        let tcp = TransportFields::Tcp { source: 4000, destination: 80, flags: 2 };
        assert_eq!((syn.protocol, syn.transport, syn.ports()), (TCP, tcp, Some((4000, 80))));
        let echo = ip_packet([10, 0, 0, 1], [192, 0, 2, 9], 64).echo_request(1, 1, &[]);
        assert_eq!(flow(&echo).map(|flow| flow.transport), Some(TransportFields::Icmp(8)));
        let mut other = tcp_v4();
        other[9] = 50;
        assert_eq!(flow(&other).map(|flow| (flow.protocol, flow.ports())), Some((50, None)));
    }

    #[test]
    fn finds_the_transport_header_after_extension_headers() {
        let (hop, routing): (&[u8], &[u8]) = (&[0, 0, 0, 0, 0, 0, 0], &[1; 15]);
        let authentication: &[u8] = &[1; 11];
        for extensions in [
            &[][..],
            &[(HOP_BY_HOP, hop)],
            &[(HOP_BY_HOP, hop), (ROUTING, routing), (AUTHENTICATION, authentication)],
            &[(DESTINATION, hop); EXTENSIONS_MAX],
        ] {
            let found = flow(&udp_with_extension_headers(extensions)).expect("headers are complete");
            assert_eq!((found.protocol, found.ports()), (UDP, Some((5, 53))), "{extensions:?}");
        }
        assert_eq!(flow(&udp_with_extension_headers(&[(DESTINATION, hop); EXTENSIONS_MAX + 1])), None);
        let mut cut = udp_with_extension_headers(&[(HOP_BY_HOP, hop)]);
        cut[41] = 200;
        assert_eq!(flow(&cut), None, "longer than the packet");
    }

    #[test]
    fn later_fragments_parse_but_tiny_and_overlapping_ones_do_not() {
        let transport = |packet: &[u8]| flow(packet).map(|flow| flow.transport);
        let mut later = tcp_v4();
        later[7] = 2;
        assert_eq!(transport(&later), Some(TransportFields::Elsewhere));
        later[7] = 1;
        assert_eq!(transport(&later), None, "it would overwrite the flags");
        later[9] = UDP;
        assert_eq!(transport(&later), Some(TransportFields::Elsewhere));
        let mut tiny = tcp_v4();
        (tiny[3], tiny[6]) = (20 + 12, 0x20);
        assert_eq!(transport(&tiny), None, "no flags");
        tiny[3] = 20;
        assert_eq!(transport(&tiny), None, "nothing at all");

        for (offset, expected) in [(0, None), (185, Some(TransportFields::Elsewhere))] {
            let header =
                Ipv6FragmentHeader::new(UDP.into(), offset.try_into().expect("thirteen bits"), true, 7);
            let found = transport(&udp_with_extension_headers(&[(FRAGMENT, &header.to_bytes()[1..])]));
            let first = TransportFields::Udp { source: 5, destination: 53 };
            assert_eq!(found, expected.or(Some(first)));
        }
    }
}
