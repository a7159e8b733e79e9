//! Builds ICMP and ICMPv6 errors, and ICMP echo replies (RFC 792, RFC 1191, RFC 4443).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::checksum;
use super::ip::{self, ICMP, ICMPV6, IPV4_HEADER, IPV6_HEADER, IpHeaderView};

const ECHO_REPLY: u8 = 0;
const UNREACHABLE: u8 = 3;
const HOST_UNREACHABLE: u8 = 1;
const FRAGMENTATION_NEEDED: u8 = 4;
/// Communication administratively prohibited (RFC 1812 §5.2.7.1).
const PROHIBITED: u8 = 13;
const REDIRECT: u8 = 5;
const ECHO_REQUEST: u8 = 8;

/// Length of the ICMP header, which precedes the echo data or the quoted packet.
pub(super) const ICMP_HEADER: usize = 8;
/// An ICMP error quotes as much of the packet as keeps it within 576 octets (RFC 1812 §4.3.2.3).
const MAX_ERROR_V4: usize = 576;
/// An ICMPv6 error quotes as much of the packet as fits into the minimum IPv6 MTU (RFC 4443 §2.4 (c)).
pub const MAX_ERROR: usize = 1280;

/// The minimum IPv6 MTU in bytes (RFC 8200 §5).
const IPV6_MIN_MTU: u16 = 1280;
const V6_UNREACHABLE: u8 = 1;
/// Communication with destination administratively prohibited.
const V6_PROHIBITED: u8 = 1;
const V6_ADDRESS_UNREACHABLE: u8 = 3;
const V6_SOURCE_POLICY: u8 = 5;
const V6_PACKET_TOO_BIG: u8 = 2;
/// ICMPv6 types from this value up are informational, not errors.
const V6_FIRST_INFORMATIONAL: u8 = 128;
const V6_REDIRECT: u8 = 137;
const TTL: u8 = 64;

/// The kind of ICMP error to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IcmpErrorKind {
    /// The packet exceeds the given next-hop MTU: "fragmentation needed and DF set" (RFC 1191 §4) or Packet
    /// Too Big (RFC 4443 §3.2).
    TooBig(u16),
    /// The packet is denied by policy: "communication administratively prohibited" (RFC 1812 §5.2.7.1,
    /// RFC 4443 §3.1).
    Prohibited,
    /// The destination address is unassigned: "host unreachable" (RFC 1812 §4.3.3.1) or "address unreachable"
    /// (RFC 4443 §3.1).
    Unreachable,
    /// The source address does not belong to the sender: "source address failed ingress policy"
    /// (RFC 4443 §3.1). IPv4 has no such message and drops the packet silently (RFC 1812 §5.3.8).
    ForeignSource,
}

impl IcmpErrorKind {
    fn message(self) -> Option<[u8; ICMP_HEADER]> {
        let (code, [high, low]) = match self {
            Self::TooBig(mtu) => (FRAGMENTATION_NEEDED, mtu.to_be_bytes()),
            Self::Prohibited => (PROHIBITED, [0; 2]),
            Self::Unreachable => (HOST_UNREACHABLE, [0; 2]),
            Self::ForeignSource => return None,
        };
        Some([UNREACHABLE, code, 0, 0, 0, 0, high, low])
    }

    fn message_v6(self) -> [u8; ICMP_HEADER] {
        let (kind, code, [high, low]) = match self {
            Self::TooBig(mtu) => (V6_PACKET_TOO_BIG, 0, mtu.max(IPV6_MIN_MTU).to_be_bytes()),
            Self::Prohibited => (V6_UNREACHABLE, V6_PROHIBITED, [0; 2]),
            Self::Unreachable => (V6_UNREACHABLE, V6_ADDRESS_UNREACHABLE, [0; 2]),
            Self::ForeignSource => (V6_UNREACHABLE, V6_SOURCE_POLICY, [0; 2]),
        };
        [kind, code, 0, 0, 0, 0, high, low]
    }
}

/// Whether `packet` is an unfragmented Echo-Request to `own`.
pub(crate) fn is_echo_request(packet: &[u8], view: &IpHeaderView, own: Ipv4Addr) -> bool {
    let whole = view.source.is_ipv4() && ip::fragment_word(packet) == (false, 0);
    whole
        && view.destination == IpAddr::V4(own)
        && view.protocol == ICMP
        && view.length >= view.header + ICMP_HEADER
        && packet[view.header] == ECHO_REQUEST
}

/// Converts an Echo-Request ([`is_echo_request`]) into its reply, in place. Clears DF and resets the TTL, as
/// for any locally generated packet.
pub fn answer_echo(packet: &mut [u8], view: &IpHeaderView) {
    let (header, message) = packet.split_at_mut(view.header);
    let (source, destination) = header[12..20].split_at_mut(4);
    source.swap_with_slice(destination);
    header[8] = TTL;
    ip::set_fragment_word(header, false, 0);
    ip::set_checksum(header);
    let before = u16::from_be_bytes([message[2], message[3]]);
    let after = checksum::update(before, u16::from(ECHO_REQUEST) << 8, u16::from(ECHO_REPLY) << 8, false);
    message[0] = ECHO_REPLY;
    message[2..4].copy_from_slice(&after.to_be_bytes());
}

/// Returns whether an ICMP error may be sent about `packet`. That is forbidden for ICMP errors, non-initial
/// fragments, and packets with a non-unicast source or destination (RFC 1812 §4.3.2.7, RFC 4443 §2.4 (e)).
pub fn may_send_error(packet: &[u8], view: &IpHeaderView, error: IcmpErrorKind) -> bool {
    match (view.source, view.destination) {
        (IpAddr::V4(source), IpAddr::V4(destination)) => {
            let one_host = |address: Ipv4Addr| {
                let first = address.octets()[0];
                (1..224).contains(&first) && !address.is_loopback()
            };
            let is_query = matches!(packet.get(view.header), Some(&ECHO_REPLY | &ECHO_REQUEST));
            let is_error = view.protocol == ICMP && !is_query;
            one_host(source) && one_host(destination) && !view.later_fragment && !is_error
        }
        (IpAddr::V6(source), IpAddr::V6(destination)) => {
            let no_host = source.is_unspecified()
                || source.is_multicast()
                || source.is_unicast_link_local()
                || source.is_loopback();
            // Packet Too Big is the only error allowed for a multicast destination.
            let to_group = destination.is_multicast() && !matches!(error, IcmpErrorKind::TooBig(_));
            !no_host && !to_group && !is_error_v6(packet, view)
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => false,
    }
}

/// Returns whether a packet is an ICMP or ICMPv6 Redirect (RFC 792, RFC 4861 §4.5).
pub(crate) fn is_redirect(packet: &[u8], view: &IpHeaderView) -> bool {
    let kind = match view.protocol {
        ICMP => REDIRECT,
        ICMPV6 => V6_REDIRECT,
        _ => return false,
    };
    !view.later_fragment && packet.get(view.header) == Some(&kind)
}

/// Returns whether the packet is an ICMPv6 error or Redirect, skipping extension headers. A message truncated
/// before its type is treated as an error.
fn is_error_v6(packet: &[u8], view: &IpHeaderView) -> bool {
    ip::upper_layer(packet, view).is_some_and(|(protocol, at)| {
        let kind = packet.get(at).copied().unwrap_or_default();
        protocol == ICMPV6 && (kind < V6_FIRST_INFORMATIONAL || kind == V6_REDIRECT)
    })
}

/// Writes an ICMP error to the source of `packet` and returns its length, or `None` if no error may be sent.
///
/// The error's source is the local address `from` (RFC 1812 §4.3.2.4, RFC 4443 §2.2). If `from` is absent or
/// of the other family, the packet's destination is used. This option exists because the kernel may reject
/// incoming packets that have one of its own addresses as source.
pub fn error(
    packet: &[u8],
    view: &IpHeaderView,
    error: IcmpErrorKind,
    from: Option<IpAddr>,
    out: &mut [u8; MAX_ERROR],
) -> Option<usize> {
    if !may_send_error(packet, view, error) {
        return None;
    }
    if let (IpAddr::V6(source), IpAddr::V6(destination)) = (view.source, view.destination) {
        let from = match from {
            Some(IpAddr::V6(from)) => from,
            Some(IpAddr::V4(_)) | None => destination,
        };
        return Some(error_v6(packet, view, (from, source), error, out));
    }
    let problem = error.message()?;
    let quoted = view.length.min(MAX_ERROR_V4 - IPV4_HEADER - ICMP_HEADER);
    let length = IPV4_HEADER + ICMP_HEADER + quoted;
    let (header, message) = out[..length].split_at_mut(IPV4_HEADER);
    header.fill(0);
    header[0] = 0x45;
    header[2..4].copy_from_slice(&(length as u16).to_be_bytes());
    header[8] = TTL;
    header[9] = ICMP;
    header[12..16].copy_from_slice(&packet[16..20]);
    if let Some(IpAddr::V4(from)) = from {
        header[12..16].copy_from_slice(&from.octets());
    }
    header[16..20].copy_from_slice(&packet[12..16]);
    ip::set_checksum(header);
    message[..ICMP_HEADER].copy_from_slice(&problem);
    message[ICMP_HEADER..].copy_from_slice(&packet[..quoted]);
    let checksum = checksum::of(message);
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    Some(length)
}

fn error_v6(
    packet: &[u8],
    view: &IpHeaderView,
    (from, to): (Ipv6Addr, Ipv6Addr),
    error: IcmpErrorKind,
    out: &mut [u8; MAX_ERROR],
) -> usize {
    let quoted = view.length.min(MAX_ERROR - IPV6_HEADER - ICMP_HEADER);
    let length = IPV6_HEADER + ICMP_HEADER + quoted;
    let (header, message) = out[..length].split_at_mut(IPV6_HEADER);
    header.fill(0);
    header[0] = 0x60;
    header[4..6].copy_from_slice(&(message.len() as u16).to_be_bytes());
    (header[6], header[7]) = (ICMPV6, TTL);
    header[8..24].copy_from_slice(&from.octets());
    header[24..40].copy_from_slice(&to.octets());
    message[..ICMP_HEADER].copy_from_slice(&error.message_v6());
    message[ICMP_HEADER..].copy_from_slice(&packet[..quoted]);
    let pseudo = checksum::pseudo_header(&header[8..], ICMPV6, message.len());
    let checksum = !(checksum::add(pseudo, checksum::sum(message)) as u16);
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    length
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::builder::ip_packet;
    use etherparse::{Icmpv4Slice, Icmpv4Type, SlicedPacket, TransportSlice, icmpv4::DestUnreachableHeader};

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 9, 9, 9);

    fn icmp_of(packet: &[u8]) -> (Icmpv4Slice<'_>, [u8; 4], [u8; 4]) {
        let sliced = SlicedPacket::from_ip(packet).expect("well formed");
        let Some(etherparse::NetSlice::Ipv4(ip)) = &sliced.net else { panic!("not IPv4") };
        let header = ip.header();
        assert_eq!(header.header_checksum(), header.to_header().calc_header_checksum());
        let Some(TransportSlice::Icmpv4(icmp)) = sliced.transport else { panic!("not ICMP") };
        assert_eq!(icmp.checksum(), icmp.icmp_type().calc_checksum(icmp.payload()));
        (icmp, header.source(), header.destination())
    }

    fn error_about(packet: &[u8], kind: IcmpErrorKind, from: Option<IpAddr>) -> Option<Vec<u8>> {
        let (view, mut out) = (IpHeaderView::parse(packet).expect("well formed"), [0; MAX_ERROR]);
        error(packet, &view, kind, from, &mut out).map(|length| out[..length].to_vec())
    }

    #[test]
    fn echo_request_is_turned_into_an_echo_reply() {
        for payload in [0usize, 1, 56, 57] {
            let mut packet = ip_packet([10, 0, 0, 1], OWN, 3).echo_request(7, 9, &vec![0x5a; payload]);
            let view = IpHeaderView::parse(&packet).expect("well formed");
            assert!(is_echo_request(&packet, &view, OWN));
            answer_echo(&mut packet, &view);
            let (icmp, source, destination) = icmp_of(&packet);
            assert_eq!((source, destination), (OWN.octets(), [10, 0, 0, 1]));
            let Icmpv4Type::EchoReply(echo) = icmp.icmp_type() else { panic!("not a reply") };
            assert_eq!((echo.id, echo.seq, icmp.payload().len()), (7, 9, payload));
        }
    }

    #[test]
    fn other_packets_are_not_treated_as_echo_requests() {
        let packet = ip_packet([10, 0, 0, 1], OWN, 3).echo_request(7, 9, &[1]);
        let is =
            |packet: &[u8]| is_echo_request(packet, &IpHeaderView::parse(packet).expect("well formed"), OWN);
        assert!(is(&packet));
        for (at, value) in [(20, 0), (9, 17), (19, 8), (6, 0x20)] {
            let mut other = packet.clone();
            other[at] = value;
            assert!(!is(&other), "octet {at} = {value}");
        }
    }

    #[test]
    fn s_101_too_big_carries_the_mtu_and_the_packet() {
        let packet = ip_packet([192, 0, 2, 1], [10, 0, 0, 1], 60).udp(5, 6, &[0x11; 1472]);
        let out = error_about(&packet, IcmpErrorKind::TooBig(1400), None).expect("it may be answered");
        let (icmp, source, destination) = icmp_of(&out);
        assert_eq!((out.len(), source, destination), (576, [10, 0, 0, 1], [192, 0, 2, 1]));
        let expected = DestUnreachableHeader::FragmentationNeeded { next_hop_mtu: 1400 };
        assert_eq!(icmp.icmp_type(), Icmpv4Type::DestinationUnreachable(expected));
        assert_eq!(icmp.payload(), &packet[..548]);
    }

    #[test]
    fn s_101_ipv6_packet_too_big_reports_an_mtu_of_at_least_1280() {
        let (far, near) = ([0x20; 16], [0x2a; 16]);
        for (mtu, reported) in [(1400, 1400), (1000, 1280)] {
            let packet = ip_packet(far, near, 60).udp(5, 6, &[0x11; 1450]);
            let out = error_about(&packet, IcmpErrorKind::TooBig(mtu), None).expect("it may be answered");
            let sliced = SlicedPacket::from_ip(&out).expect("well formed");
            let Some(etherparse::NetSlice::Ipv6(ip)) = &sliced.net else { panic!("not IPv6") };
            assert_eq!((ip.header().source(), ip.header().destination()), (near, far));
            let Some(TransportSlice::Icmpv6(icmp)) = sliced.transport else { panic!("not ICMPv6") };
            assert!(icmp.is_checksum_valid(near, far));
            assert_eq!(icmp.icmp_type(), etherparse::Icmpv6Type::PacketTooBig { mtu: reported });
            assert_eq!((out.len(), icmp.payload()), (1280, &packet[..1232]));
        }
    }

    #[test]
    fn error_source_is_the_local_address_if_its_family_matches() {
        let (near, far) = ([10, 0, 0, 1], [192, 0, 2, 1]);
        let (near6, far6) = ([0x2a; 16], [0x20; 16]);
        let packet = ip_packet(far, near, 60).udp(5, 6, &[1]);
        let packet6 = ip_packet(far6, near6, 60).udp(5, 6, &[1]);
        let reported = |packet: &[u8], kind: IcmpErrorKind, from: Option<IpAddr>| {
            let view = IpHeaderView::parse(packet).expect("well formed");
            let out = error_about(packet, kind, from)?;
            let reported = IpHeaderView::parse(&out).expect("well formed");
            assert_eq!(reported.destination, view.source);
            Some((reported.source, out[reported.header], out[reported.header + 1]))
        };
        let (own, own6) = (IpAddr::from([10, 9, 9, 9]), IpAddr::from([0x2b; 16]));
        let (near, near6) = (IpAddr::from(near), IpAddr::from(near6));
        for (packet, kind, from, expected) in [
            (&packet, IcmpErrorKind::Unreachable, Some(own), Some((own, 3, 1))),
            (&packet, IcmpErrorKind::Unreachable, None, Some((near, 3, 1))),
            (&packet, IcmpErrorKind::Unreachable, Some(own6), Some((near, 3, 1))),
            (&packet, IcmpErrorKind::Prohibited, Some(own), Some((own, 3, 13))),
            (&packet, IcmpErrorKind::ForeignSource, Some(own), None),
            (&packet6, IcmpErrorKind::Unreachable, Some(own6), Some((own6, 1, 3))),
            (&packet6, IcmpErrorKind::Unreachable, Some(own), Some((near6, 1, 3))),
            (&packet6, IcmpErrorKind::ForeignSource, Some(own6), Some((own6, 1, 5))),
        ] {
            assert_eq!(reported(packet, kind, from), expected, "{kind:?} from {from:?}");
        }
    }

    #[test]
    fn icmpv6_error_rules_cover_extension_headers_and_multicast() {
        let to = |group: bool, next: u8, rest: &[u8]| {
            let mut packet = vec![0x60, 0, 0, 0, 0, rest.len() as u8, next, 64];
            packet.extend_from_slice(&[0x20; 16]);
            packet.extend_from_slice(&if group { [0xff; 16] } else { [0x2a; 16] });
            packet.extend_from_slice(rest);
            let view = IpHeaderView::parse(&packet).expect("well formed");
            [IcmpErrorKind::Unreachable, IcmpErrorKind::TooBig(1400)]
                .map(|error| may_send_error(&packet, &view, error))
        };
        let (options, error, ping) = ([58, 0, 1, 4, 0, 0, 0, 0], [1, 4, 0, 0], [128, 0, 0, 0]);
        let fragment = |offset: u8| [58, 0, 0, offset, 0, 0, 0, 1];
        for (what, group, next, rest, expected) in [
            ("a ping", false, 58, ping.to_vec(), [true; 2]),
            ("to a group", true, 58, ping.to_vec(), [false, true]),
            ("hop by hop, an error", false, 0, [&options[..], &error].concat(), [false; 2]),
            ("hop by hop, a ping", false, 0, [&options[..], &ping].concat(), [true; 2]),
            ("a first fragment", false, 44, [&fragment(1)[..], &error].concat(), [false; 2]),
            ("a later fragment", false, 44, [&fragment(9)[..], &error].concat(), [true; 2]),
            ("cut off", false, 58, vec![], [false; 2]),
        ] {
            assert_eq!(to(group, next, &rest), expected, "{what}");
        }
    }

    fn answered(packet: &[u8]) -> bool {
        let view = IpHeaderView::parse(packet).expect("well formed");
        may_send_error(packet, &view, IcmpErrorKind::TooBig(1400))
    }

    #[test]
    fn no_error_about_an_icmpv6_error_or_an_unroutable_source() {
        let packet = |source: [u8; 16], kind: u8| ip_packet(source, [0x2a; 16], 60).icmp(kind, 0, &[0; 1450]);
        assert!(answered(&packet([0x20; 16], 128)));
        let link_local = *[&[0xfe, 0x80][..], &[0; 13], &[1]].concat().first_chunk().expect("sixteen");
        for (source, kind) in [
            ([0x20; 16], 1),
            ([0x20; 16], 2),
            ([0x20; 16], 137),
            ([0; 16], 128),
            ([0xff; 16], 128),
            (link_local, 128),
        ] {
            assert!(!answered(&packet(source, kind)), "{source:?} {kind}");
        }
    }

    #[test]
    fn icmp_errors_later_fragments_and_multicast_trigger_no_icmp_error() {
        let packet = ip_packet([192, 0, 2, 1], [10, 0, 0, 1], 60).echo_request(1, 1, &[0; 1472]);
        assert!(answered(&packet));
        for (at, value) in [(20, 3), (7, 1), (16, 224), (12, 0), (12, 127), (12, 255)] {
            let mut other = packet.clone();
            other[at] = value;
            assert!(!answered(&other), "octet {at} = {value}");
        }
    }
}
