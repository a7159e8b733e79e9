//! Downstream packet processing: route lookup, MSS clamping, MTU check and encapsulation
//! (RFC 2661 §3.1, §5.4; RFC 1661 §2).
//!
//! The packet's buffer has [`HEADROOM`] free bytes at the front for the headers, so nothing is copied.
//! Regardless of what was negotiated, the PPP frame has a two-octet Protocol field, and in L2TPv2 also
//! `FF 03`. Every receiver accepts this format.

use holdfast_protocol::v3::iana::IP_PROTOCOL;

use super::counters::SharedSessionState;
use super::drop_reason::DropReason;
use super::encapsulation::HEADER_MAX;
use super::filter::Direction;
use super::header::{self, DATA_HEADER};
use super::icmp;
use super::ip::IpHeaderView;
use super::ipsec::PayloadKind;
use super::mppe;
use super::mss;
use super::sequence::NextSequence;
use super::table::{ForwardingTable, Session};
use super::uplink::{PPP_IPV4, PPP_IPV6, PPP_MPPE, ShardSettings};
use super::vrf::VrfId;

/// Length of the PPP Address, Control and Protocol fields.
const PPP_HEADER: usize = 4;

/// Bytes to reserve for headers in front of a packet.
pub const HEADROOM: usize = HEADER_MAX + PPP_HEADER + mppe::OVERHEAD as usize;

/// Length of the L2TP and PPP headers of an L2TPv2 data message without sequence numbers.
pub const V2_DATA_HEADERS_LEN: usize = DATA_HEADER + PPP_HEADER;

/// The action to take for a downstream packet.
#[derive(Debug, PartialEq, Eq)]
pub enum DownlinkAction {
    /// Send the packet in one piece.
    Send(IpHeaderView),
    /// Split the packet into IPv4 fragments of at most `mtu` bytes.
    Fragment {
        /// The packet's header.
        view: IpHeaderView,
        /// The session's MTU in bytes.
        mtu: u16,
    },
    /// Drop the packet, and report `mtu` to its sender in an ICMP error (S-101).
    TooBig {
        /// The packet's header.
        view: IpHeaderView,
        /// The session's MTU in bytes.
        mtu: u16,
    },
    /// Drop the packet.
    Drop(DropReason),
}

/// Returns whether another node must send the packets of `session`, because that node holds the sequence
/// numbers or MPPE keys.
pub fn is_anchored_elsewhere(table: &ForwardingTable, session: &Session) -> bool {
    (session.sequencing && !session.shared.sequence.is_here())
        || (session.encrypted && !table.is_anchor(session))
}

/// Returns whether this node lacks the IPsec SA or route for a session. The session's owner may have it.
pub fn lacks_ipsec(table: &ForwardingTable, session: &Session) -> bool {
    let ipsec = table.ipsec();
    ipsec.is_in_use() && ipsec.egress(table.tunnel_of(session), PayloadKind::Data).is_none()
}

/// Returns the shard (packet thread) of the session's tunnel if only that shard may send the session's
/// packets, as with sequence numbers or MPPE. Returns `None` if the current shard may send them.
pub fn anchor_shard(table: &ForwardingTable, session: &Session, policy: &ShardSettings) -> Option<usize> {
    if !session.is_anchored() {
        return None;
    }
    let shard = table.tunnel_of(session).id.shard(policy.shards);
    (shard != policy.shard).then_some(shard)
}

/// Looks up the destination session of a packet from the TUN device. Returns the session's index and the
/// parsed header.
///
/// # Errors
/// The reason to drop the packet.
pub fn route(table: &ForwardingTable, packet: &[u8]) -> Result<(u32, IpHeaderView), DropReason> {
    route_in(table, VrfId::DEFAULT, packet)
}

/// Like [`route`], for a packet from any VRF.
///
/// # Errors
/// The reason to drop the packet.
#[inline]
pub fn route_in(
    table: &ForwardingTable,
    vrf: VrfId,
    packet: &[u8],
) -> Result<(u32, IpHeaderView), DropReason> {
    let view = IpHeaderView::parse(packet)?;
    // If a LAC's address is routed into the TUN device, our own L2TP datagrams would loop forever (S-100).
    let is_l2tp = || {
        view.protocol == IP_PROTOCOL || view.udp_source(packet).is_some_and(|port| table.is_listening(port))
    };
    if table.is_endpoint(view.source) && is_l2tp() && vrf.is_default() {
        return Err(DropReason::Recursion);
    }
    // All subscribers share one interface, so the kernel wrongly assumes that they can reach each other
    // directly and sends ICMP Redirects.
    if icmp::is_redirect(packet, &view) {
        return Err(DropReason::Guard);
    }
    let session = table.route_in(vrf, view.destination).ok_or(DropReason::NoRoute)?;
    Ok((session, view))
}

/// Applies the session's filters to `packets` downstream packets that differ from `packet` only in their
/// payload.
///
/// # Errors
/// The reason to drop the packets.
pub fn apply_filters(
    table: &ForwardingTable,
    session: u32,
    view: &IpHeaderView,
    packet: &[u8],
    packets: usize,
) -> Result<(), DropReason> {
    let Some(filters) = table.filters(session) else {
        return Ok(());
    };
    let verdict = filters.judge(Direction::Out, view, packet, packets);
    verdict.map_err(|_| DropReason::Filter)
}

/// Decides whether to send, fragment or drop a packet for `session`, and clamps the MSS of a TCP SYN in
/// place. Counts drops for the session.
pub fn choose_action(
    session: &Session,
    policy: &ShardSettings,
    packet: &mut [u8],
    view: IpHeaderView,
) -> DownlinkAction {
    if !session.open {
        session.shared.count_drop(policy.shard, DropReason::NotOpen);
        return DownlinkAction::Drop(DropReason::NotOpen);
    }
    clamp_mss(session, packet, &view);
    let mtu = session.mtu;
    if view.length <= usize::from(mtu) {
        DownlinkAction::Send(view)
    } else if view.dont_fragment {
        session.shared.count_drop(policy.shard, DropReason::TooBig);
        DownlinkAction::TooBig { view, mtu }
    } else {
        DownlinkAction::Fragment { view, mtu }
    }
}

/// Returns whether packets of up to `length` bytes can be sent unfragmented, unsequenced and unencrypted. The
/// caller can then skip the per-packet checks.
pub fn can_send_unchanged(session: &Session, length: usize) -> bool {
    session.open && !session.is_anchored() && length <= usize::from(session.mtu)
}

/// Clamps the MSS of a TCP SYN in place.
pub fn clamp_mss(session: &Session, packet: &mut [u8], view: &IpHeaderView) {
    if session.mss_clamp {
        mss::clamp(packet, view, session.mtu);
    }
}

/// Builds the L2TP and PPP headers that precede every packet of an unsequenced session.
pub fn build_headers<'a>(
    table: &ForwardingTable,
    session: &Session,
    ipv4: bool,
    buffer: &'a mut [u8; HEADROOM],
) -> &'a [u8] {
    let start = write_headers(table, session, buffer, HEADROOM, ppp_protocol(ipv4), None);
    &buffer[start..]
}

/// Returns the IP packet in an L2TPv2 datagram that this module built, or `None` if it carries none.
pub fn inner_packet(datagram: &[u8]) -> Option<&[u8]> {
    let header::Header::Data { frame, .. } = header::parse(datagram).ok()? else {
        return None;
    };
    packet_in_frame(&datagram[frame])
}

/// Returns the IP packet in a PPP frame that this module built, or `None` if it carries none.
pub fn packet_in_frame(frame: &[u8]) -> Option<&[u8]> {
    let (head, packet) = frame.split_first_chunk::<PPP_HEADER>()?;
    let protocol = u16::from_be_bytes([head[2], head[3]]);
    matches!(protocol, PPP_IPV4 | PPP_IPV6).then_some(packet)
}

const fn ppp_protocol(ipv4: bool) -> u16 {
    if ipv4 { PPP_IPV4 } else { PPP_IPV6 }
}

/// Writes the PPP and L2TP headers directly before offset `at`, and returns their start offset.
fn write_headers(
    table: &ForwardingTable,
    session: &Session,
    buffer: &mut [u8],
    at: usize,
    protocol: u16,
    ns: Option<u32>,
) -> usize {
    let [high, low] = protocol.to_be_bytes();
    let frame_at = at - PPP_HEADER;
    buffer[frame_at..at].copy_from_slice(&[0xff, 0x03, high, low]);
    table.encapsulation(session).write(buffer, frame_at, ns)
}

/// The start of an encapsulated packet in its buffer, and whether the caller must request the next block of
/// Ns values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncapsulatedPacket {
    /// Offset of the L2TP header.
    pub start: usize,
    /// Set if the caller must request the next block; see [`NextSequence::ask`].
    pub ask: Option<u64>,
}

/// Writes the PPP and L2TP headers in front of the IP packet of `length` bytes at `buffer[at..]`, and counts
/// the packet. The packet needs [`HEADROOM`] free bytes before it, or at least
/// [`crate::Encapsulation::lead`].
///
/// # Errors
/// The reserved sequence numbers are used up. The error holds the request for the next block, unless it was
/// already made.
pub fn encapsulate(
    table: &ForwardingTable,
    session: &Session,
    policy: &ShardSettings,
    buffer: &mut [u8],
    at: usize,
    length: usize,
) -> Result<EncapsulatedPacket, Option<u64>> {
    encapsulate_uncounted(table, session, policy, buffer, at)
        .inspect(|_| session.shared.count_sent(policy.shard, length))
}

/// Like [`encapsulate`], but leaves the counting to the caller.
///
/// # Errors
/// See [`encapsulate`].
pub fn encapsulate_uncounted(
    table: &ForwardingTable,
    session: &Session,
    policy: &ShardSettings,
    buffer: &mut [u8],
    at: usize,
) -> Result<EncapsulatedPacket, Option<u64>> {
    let ipv4 = buffer[at] >> 4 == 4;
    let (ns, refill) =
        if session.sequencing { next_sequence_number(&session.shared, policy.shard)? } else { (None, None) };
    let start = write_headers(table, session, buffer, at, ppp_protocol(ipv4), ns);
    Ok(EncapsulatedPacket { start, ask: refill })
}

/// Encrypts the IP packet of `length` bytes that follows the [`HEADROOM`] in `buffer`, prepends all headers,
/// and counts the packet. Returns the datagram's start offset, or `None` if this thread has no key.
pub fn encapsulate_encrypted(
    table: &mut ForwardingTable,
    index: u32,
    policy: &ShardSettings,
    buffer: &mut [u8],
    length: usize,
    ns: Option<u32>,
) -> Option<usize> {
    // Only the tunnel's shard may encrypt, or an MPPE key would be used twice.
    // Another shard can get here with packets that it queued before MPPE was negotiated.
    if anchor_shard(table, table.session(index), policy).is_some() {
        return None;
    }
    let cipher = table.cipher(index).filter(|cipher| cipher.has_key())?;
    let ipv4 = buffer[HEADROOM] >> 4 == 4;
    // Router Advertisements and DHCPv6 come from a link-local address. They must not keep an idle session alive.
    let is_traffic = ipv4 || !buffer[HEADROOM + 8..].starts_with(&[0xfe, 0x80]);
    let at = HEADROOM - usize::from(mppe::OVERHEAD);
    buffer[at + mppe::HEADER..HEADROOM].copy_from_slice(&ppp_protocol(ipv4).to_be_bytes());
    cipher.encrypt(&mut buffer[at..HEADROOM + length]);
    let session = table.session(index);
    if is_traffic {
        session.shared.count_sent(policy.shard, length);
    }
    Some(write_headers(table, session, buffer, at, PPP_MPPE, ns))
}

/// Takes the Ns for the next data message of a sequenced session. Also returns the request for the next
/// block, if one is due.
///
/// # Errors
/// See [`encapsulate`].
pub fn next_sequence_number(
    shared: &SharedSessionState,
    shard: usize,
) -> Result<(Option<u32>, Option<u64>), Option<u64>> {
    let NextSequence { ns, ask } = shared.sequence.draw();
    if ns.is_none() {
        shared.count_drop(shard, DropReason::SequenceExhausted);
        return Err(ask);
    }
    Ok((ns, ask))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::fragment::Fragments;
    use crate::samples::builder::ip_packet;
    use crate::samples::entries::{SHARDS, session, tunnel};
    use crate::sequence::{BLOCK, SendSequence};
    use crate::table::MIN_MTU;
    use crate::{SessionEntry, TableUpdate};
    use proptest::prelude::*;
    use std::sync::Arc;

    const POLICY: ShardSettings = ShardSettings {
        shard: 2,
        shards: SHARDS,
        own_address: std::net::Ipv4Addr::new(10, 9, 9, 9),
        has_tun: true,
    };

    fn table(entry: SessionEntry) -> ForwardingTable {
        let mut table = ForwardingTable::new(&["0.0.0.0:1701".parse().expect("valid address")]);
        table.apply(TableUpdate::Tunnel(tunnel(4)));
        table.apply(TableUpdate::Session(entry));
        table
    }

    fn entry() -> SessionEntry {
        session(4, 10, [10, 0, 0, 1])
    }

    #[test]
    fn icmp_redirects_to_subscribers_are_dropped() {
        let routes = vec!["2001:db8::/56".parse().expect("a prefix")];
        let table = table(SessionEntry { routes, ..entry() });
        let inside = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1];
        for (kind, kind6, passes) in [(5, 137, false), (11, 3, true)] {
            let packet = ip_packet([192, 0, 2, 1], [10, 0, 0, 1], 64).icmp(kind, 0, &[0; 28]);
            let packet6 = ip_packet([0x2a; 16], inside, 255).icmp(kind6, 0, &[0; 48]);
            for packet in [packet, packet6] {
                let routed = route(&table, &packet);
                assert_eq!(routed.is_ok(), passes, "{routed:?}");
            }
        }
    }

    /// Builds a packet of `length` bytes to 10.0.0.1.
    fn packet(source: [u8; 4], source_port: u16, length: usize) -> Vec<u8> {
        ip_packet(source, [10, 0, 0, 1], 64).udp(source_port, 6, &vec![0x5a; length - 28])
    }

    fn action_for(table: &ForwardingTable, packet: &[u8]) -> DownlinkAction {
        let (index, view) = route(table, packet).expect("a session has the address");
        choose_action(table.session(index), &POLICY, &mut packet.to_vec(), view)
    }

    fn encapsulated(table: &ForwardingTable, packet: &[u8]) -> Result<(Vec<u8>, Option<u64>), Option<u64>> {
        let (index, view) = route(table, packet).expect("a session has the address");
        let mut buffer = [&[0xee; HEADROOM], packet].concat();
        let done = encapsulate(table, table.session(index), &POLICY, &mut buffer, HEADROOM, view.length)?;
        Ok((buffer.split_off(done.start), done.ask))
    }

    #[test]
    fn encapsulation_produces_the_expected_wire_format() {
        let table = table(entry());
        let packet = packet([192, 0, 2, 9], 53, 40);
        let (datagram, refill) = encapsulated(&table, &packet).expect("not sequenced");
        assert_eq!(datagram[..10], [0, 2, 0x70, 0x04, 0x70, 0x0a, 0xff, 3, 0, 0x21]);
        assert_eq!((&datagram[10..], refill), (&packet[..], None));
        let totals = table.session(0).shared.totals();
        assert_eq!((totals.sent_packets, totals.sent_octets), (1, 40));
    }

    #[test]
    fn ipv6_has_its_own_ppp_protocol_and_is_never_fragmented() {
        let routes = vec!["2001:db8::/56".parse().expect("a prefix")];
        let table = table(SessionEntry { routes, ..entry() });
        let destination = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1];
        let to = |length: usize| ip_packet([0x20; 16], destination, 64).udp(5, 6, &vec![0; length - 48]);
        let (datagram, _) = encapsulated(&table, &to(60)).expect("not sequenced");
        assert_eq!(datagram[6..10], [0xff, 3, 0, 0x57]);
        assert_matches!(action_for(&table, &to(1401)), DownlinkAction::TooBig { mtu: 1400, .. });
    }

    #[test]
    fn sequenced_session_uses_only_committed_sequence_numbers() {
        let shared = Arc::new(SharedSessionState::new(SHARDS, SendSequence::new(BLOCK, BLOCK + 2)));
        let table = table(SessionEntry { sequencing: true, shared, ..entry() });
        let packet = packet([192, 0, 2, 9], 53, 40);
        let (datagram, refill) = encapsulated(&table, &packet).expect("two are left");
        assert_eq!((&datagram[..2], &datagram[6..10]), (&[0x08, 0x02][..], &[0x10, 0, 0, 0][..]));
        assert_eq!(refill, Some(BLOCK + 2));
        let (datagram, refill) = encapsulated(&table, &packet).expect("one is left");
        assert_eq!((&datagram[6..8], refill), (&[0x10, 1][..], None));
        assert_eq!(encapsulated(&table, &packet), Err(None));
        assert_eq!(table.session(0).shared.totals().dropped(DropReason::SequenceExhausted), 1);
        table.session(0).shared.sequence.grant(2 * BLOCK);
        let (datagram, _) = encapsulated(&table, &packet).expect("a block was granted");
        assert_eq!(datagram[6..8], [0x10, 2]);
    }

    #[test]
    fn s_101_packet_above_the_mtu_is_fragmented_or_rejected() {
        let table = table(entry());
        let mut packet = packet([192, 0, 2, 9], 53, 1401);
        packet[6] = 0;
        assert_matches!(action_for(&table, &packet), DownlinkAction::Fragment { mtu: 1400, .. });
        packet[6] = 0x40; // DF
        assert_matches!(action_for(&table, &packet), DownlinkAction::TooBig { mtu: 1400, .. });
        assert_eq!(table.session(0).shared.totals().dropped(DropReason::TooBig), 1);
        let fits = self::packet([192, 0, 2, 9], 53, 1400);
        assert_matches!(action_for(&table, &fits), DownlinkAction::Send(view) if view.length == 1400);
    }

    #[test]
    fn packets_for_a_session_that_is_not_open_are_dropped() {
        let table = table(SessionEntry { open: false, ..entry() });
        let verdict = action_for(&table, &packet([192, 0, 2, 9], 53, 40));
        assert_eq!(verdict, DownlinkAction::Drop(DropReason::NotOpen));
        assert_eq!(table.session(0).shared.totals().dropped(DropReason::NotOpen), 1);
    }

    #[test]
    fn addresses_without_a_session_have_no_route() {
        let table = table(entry());
        let mut packet = packet([192, 0, 2, 9], 53, 40);
        packet[19] = 2;
        assert_eq!(route(&table, &packet), Err(DropReason::NoRoute));
    }

    #[test]
    fn s_100_own_l2tp_datagrams_do_not_loop_through_the_tun() {
        let table = table(entry());
        assert_eq!(route(&table, &packet([198, 51, 100, 1], 1701, 40)), Err(DropReason::Recursion));
        assert!(route(&table, &packet([198, 51, 100, 1], 53, 40)).is_ok());
        assert!(route(&table, &packet([192, 0, 2, 9], 1701, 40)).is_ok());
    }

    proptest! {
        #[test]
        fn arbitrary_packets_from_the_tun_cause_no_panic(mut packet in prop::collection::vec(any::<u8>(), 20..200), mtu in 0u16..200) {
            packet[0] = 0x40 | packet[0] & 0x0f;
            packet[2] = 0;
            packet[16..20].copy_from_slice(&[10, 0, 0, 1]);
            let table = table(SessionEntry { mtu, ..entry() });
            let Ok((index, view)) = route(&table, &packet) else { return Ok(()) };
            match choose_action(table.session(index), &POLICY, &mut packet, view) {
                DownlinkAction::Send(view) => prop_assert!(view.length <= usize::from(mtu.max(MIN_MTU))),
                DownlinkAction::Fragment { view, mtu } => {
                    let mut out = [0; 200];
                    let fragments = Fragments::new(&packet[..view.length], view.header, mtu);
                    let lengths = fragments.map(|mut fragments| {
                        std::iter::from_fn(|| fragments.next_into(&mut out)).collect::<Vec<_>>()
                    });
                    prop_assert!(lengths.is_some_and(|all| all.iter().all(|length| *length <= usize::from(mtu))));
                }
                DownlinkAction::TooBig { view, mtu } => {
                    icmp::error(&packet, &view, icmp::IcmpErrorKind::TooBig(mtu), None, &mut [0; icmp::MAX_ERROR]);
                }
                DownlinkAction::Drop(reason) => prop_assert!(false, "{reason:?}"),
            }
        }
    }
}
