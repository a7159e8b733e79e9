//! Tests of L2TPv3 on the fast path, in every data format and over both transports and both IP versions.

use holdfast_dataplane::ip::{self, IpHeaderView};
use holdfast_dataplane::{Encapsulation, checksum, header};
use holdfast_protocol::v3::iana::IP_PROTOCOL;
use holdfast_protocol::v3::{Format, Transport};

use super::slow_path_parity::decrement_ttl;
use super::*;
use crate::samples::entries::{PEER_ID, format, pseudowire};

const OWN_ID: u32 = 0x0004_000b;
const UDP_HEADER: usize = 8;

/// As [`from_lac`], over the tunnel's transport.
pub(super) fn from_peer(entry: &TunnelEntry, message: &[u8]) -> Vec<u8> {
    let mut frame = from_lac(entry, 0, message);
    if header::transport(&entry.peer) == Transport::Udp {
        return frame;
    }
    let (length, length_at, protocol_at) = if entry.peer.is_ipv4() { (20, 2, 9) } else { (40, 4, 6) };
    frame.drain(ETHERNET + length..ETHERNET + length + UDP_HEADER);
    let outer = &mut frame[ETHERNET..ETHERNET + length];
    let counted = message.len() + if entry.peer.is_ipv4() { length } else { 0 };
    outer[length_at..][..2].copy_from_slice(&(counted as u16).to_be_bytes());
    outer[protocol_at] = IP_PROTOCOL;
    if entry.peer.is_ipv4() {
        ip::set_checksum(outer);
    }
    frame
}

fn in_ppp(packet: &[u8]) -> Vec<u8> {
    [&[0, 0x21], packet].concat()
}

fn routed(mut packet: Vec<u8>) -> Vec<u8> {
    decrement_ttl(&mut packet);
    packet
}

fn check_up(bed: &mut XdpFixture, entry: &TunnelEntry, receive: Format) {
    let (transport, packet) = (header::transport(&entry.peer), udp(false, 4000, 7, 50));
    let right = receive.message(transport, OWN_ID, None, &in_ppp(&packet));
    let (verdict, out) = bed.kernel.test_run("access", &from_peer(entry, &right));
    assert_eq!((verdict, &out[ETHERNET..]), (REDIRECT, &routed(packet.clone())[..]), "{receive:?} {entry:?}");
    // Any other Session ID, cookie or sublayer is left to the slow path.
    for at in transport.lead() - 4..receive.header_len(transport) {
        let mut wrong = right.clone();
        wrong[at] ^= 0x40;
        assert_eq!(bed.kernel.test_run("access", &from_peer(entry, &wrong)).0, PASS, "byte {at}");
    }
    let mut other = entry.clone();
    let (port, other_transport) =
        if transport == Transport::Ip { (1701, Transport::Udp) } else { (0, Transport::Ip) };
    other.local.iter_mut().chain([&mut other.peer]).for_each(|end| end.set_port(port));
    let misrouted = from_peer(&other, &receive.message(other_transport, OWN_ID, None, &in_ppp(&packet)));
    let as_v2 = from_lac(&tunnel_over(entry.peer.is_ipv6()), 0, &message(&packet));
    assert_eq!([misrouted, as_v2].map(|frame| bed.kernel.test_run("access", &frame).0), [PASS; 2]);
}

fn check_down(bed: &mut XdpFixture, entry: &TunnelEntry, send: Format) {
    let (transport, packet) = (header::transport(&entry.peer), swap_addresses(&udp(false, 4000, 7, 51)));
    let (verdict, out) = bed.kernel.test_run("core", &ethernet(&packet));
    assert_eq!(verdict, REDIRECT, "{send:?} {entry:?}");
    assert_eq!(message_to(entry, &out), send.message(transport, PEER_ID, None, &in_ppp(&routed(packet))));
}

/// Checks the outer headers of a frame for the peer, and returns the L2TP message in it.
pub(super) fn message_to<'a>(entry: &TunnelEntry, out: &'a [u8]) -> &'a [u8] {
    let transport = header::transport(&entry.peer);
    let (out, outer) = (&out[ETHERNET..], IpHeaderView::parse(&out[ETHERNET..]).expect("well formed"));
    assert_eq!((outer.destination, outer.length), (entry.peer.ip(), out.len()));
    assert!(entry.peer.is_ipv6() || checksum::add(0, checksum::sum(&out[..outer.header])) == 0xffff);
    let mut message = &out[outer.header..];
    assert_eq!(outer.protocol, if transport == Transport::Ip { IP_PROTOCOL } else { ip::UDP });
    if transport == Transport::Udp {
        assert_eq!(message[..6], [1701, 1701, message.len() as u16].map(u16::to_be_bytes).concat());
        if entry.peer.is_ipv6() {
            let pseudo = checksum::pseudo_header(&out[8..40], ip::UDP, message.len());
            assert_eq!(checksum::add(pseudo, checksum::sum(message)), 0xffff);
        }
        message = &message[UDP_HEADER..];
    }
    message
}

#[test]
#[ignore = "needs root: run by the test command"]
fn all_formats_are_forwarded() {
    let mut bed = XdpFixture::new(&[], &[]);
    let kinds = [(0, false), (4, false), (8, false), (0, true), (4, true), (8, true)];
    let cases = [false, true].map(|is_ipv6| [(is_ipv6, Transport::Udp), (is_ipv6, Transport::Ip)]);
    for (is_ipv6, transport) in cases.concat() {
        for (up, down) in kinds.into_iter().zip(kinds.into_iter().rev()).chain([(kinds[0], kinds[0])]) {
            let (mut entry, mut owner) = (tunnel_over(is_ipv6), ipv4_session());
            let (receive, send) = (format(up.0, 0xa5, up.1), format(down.0, 0xfe, down.1));
            pseudowire(&mut entry, &mut owner, transport, receive, send);
            bed.apply(TableUpdate::Tunnel(entry.clone()));
            bed.apply(TableUpdate::Session(owner));
            check_up(&mut bed, &entry, receive);
            check_down(&mut bed, &entry, send);
            bed.apply(TableUpdate::RemoveTunnel(entry.tunnel));
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn subscribers_own_l2tpv3_packets_are_forwarded_like_other_traffic() {
    let mut bed = XdpFixture::new(&[tunnel(4)], &[ipv4_session()]);
    let mut packet = swap_addresses(&udp(false, 4000, 7, 50));
    packet[9] = IP_PROTOCOL;
    ip::set_checksum(&mut packet[..20]);
    assert_eq!(bed.kernel.test_run("core", &ethernet(&packet)).0, REDIRECT);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn v_40_pseudowire_that_is_down_is_removed_from_the_fast_path() {
    let (mut entry, mut owner) = (tunnel(4), ipv4_session());
    pseudowire(&mut entry, &mut owner, Transport::Udp, Format::default(), Format::default());
    let mut bed = XdpFixture::new(&[entry], &[owner.clone()]);
    for (is_active, verdict) in [(false, PASS), (true, REDIRECT)] {
        if let Encapsulation::V3(wire) = &mut owner.encapsulation {
            wire.is_active = is_active;
        }
        bed.apply(TableUpdate::Session(owner.clone()));
        assert_eq!(
            bed.kernel.test_run("core", &ethernet(&swap_addresses(&udp(false, 4000, 7, 50)))).0,
            verdict
        );
    }
}
