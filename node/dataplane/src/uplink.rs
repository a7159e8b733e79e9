//! Upstream packet processing: validates a datagram from a LAC and decides where it goes
//! (RFC 2661 §3.1, §5.4; RFC 1661 §2).
//!
//! This module never replies to a peer. Invalid datagrams are dropped and counted.

mod in_vrf;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;

use holdfast_protocol::v3::iana::IP_PROTOCOL;
use holdfast_protocol::v3::{DataError, Format};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::drop_reason::DropReason;
use super::header::{self, Header};
use super::ip::{IpHeaderView, UDP};
use super::lcp_echo::{self, PPP_LCP};
use super::ra_guard::{self, DestinationScope};
use super::table::ForwardingTable;
use super::{icmp, mppe, mss};

/// PPP protocol numbers of user data. All other protocols, except LCP echoes, go to the control plane.
pub const PPP_IPV4: u16 = 0x0021;
/// See [`PPP_IPV4`].
pub const PPP_IPV6: u16 = 0x0057;
/// PPP protocol number of MPPE-encrypted user data (RFC 3078 §3).
pub(crate) const PPP_MPPE: u16 = 0x00fd;

/// Protocol numbers from this value up are control protocols (RFC 1661 §2).
const PPP_FIRST_CONTROL: u16 = 0x8000;
/// The code that starts a negotiation: Configure-Request, or PAP's Authenticate-Request.
const PPP_REQUEST: u8 = 1;

/// Address and Control fields of a PPP frame, all stations and unnumbered information (RFC 1662 §3.1).
pub(crate) const ADDRESS_CONTROL: [u8; 2] = [0xff, 0x03];

/// Settings that stay constant while a shard runs.
#[derive(Clone, Copy, Debug)]
pub struct ShardSettings {
    /// The index of this shard.
    pub shard: usize,
    /// The number of shards.
    pub shards: usize,
    /// The node's own address in all sessions.
    pub own_address: Ipv4Addr,
    /// Whether there is a TUN device to forward user data to.
    pub has_tun: bool,
}

/// The action to take for a received datagram. Ranges refer to the datagram.
#[derive(Debug, PartialEq, Eq)]
pub enum UplinkAction {
    /// A control message for the control plane.
    Control {
        /// The local tunnel ID from the header, or 0 if none is assigned yet.
        tunnel: u16,
        /// Where the message ends. It begins at [`header::control_start`].
        end: usize,
    },
    /// A PPP frame for the control plane.
    Ppp {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The PPP frame, including the Address field if present.
        frame: Range<usize>,
    },
    /// Like `Ppp`, for a session that is not in this node's table, possibly because the node lags behind the
    /// one that accepted the call. Only frames that start a negotiation qualify. Other frames will be
    /// retransmitted, or belong to an ended session.
    Early {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The PPP frame, including the Address field if present.
        frame: Range<usize>,
    },
    /// An IP packet for the TUN device. The caller counts it for the session if it is forwarded.
    Packet {
        /// Index of the session it came from.
        session: u32,
        /// The packet without padding.
        packet: Range<usize>,
    },
    /// A ping or Neighbour Solicitation for a local address that the kernel will not answer, because there is
    /// no TUN device or the address exists only on the session's link.
    Echo {
        /// Index of the session it came from.
        session: u32,
        /// The packet without padding.
        packet: Range<usize>,
    },
    /// An IPv6 packet whose source address does not belong to the session. It is dropped and counted, and the
    /// sender gets an ICMPv6 error.
    ForeignSource {
        /// Index of the session it came from.
        session: u32,
        /// The packet without padding.
        packet: Range<usize>,
    },
    /// An LCP Echo-Request on an open link, to be answered from its forwarding entry.
    LcpEcho {
        /// Index of the session it came from.
        session: u32,
        /// The LCP packet without padding.
        packet: Range<usize>,
    },
    /// An MPPE frame whose keys another node holds.
    Anchored {
        /// Index of the session it came from.
        session: u32,
        /// The PPP frame, including the Address field if present.
        frame: Range<usize>,
    },
    /// A frame of an Ethernet pseudowire.
    Ethernet {
        /// Index of the session it came from.
        session: u32,
        /// The Ethernet frame, starting with the destination address.
        frame: Range<usize>,
    },
    /// Any frame of a tunnel-switched session.
    Switched {
        /// Index of the session it came from.
        session: u32,
        /// The session to relay the frame to.
        to: SessionIds,
        /// The PPP frame, including the Address field if present.
        frame: Range<usize>,
    },
    /// Another shard handles the datagram's tunnel.
    Foreign {
        /// The index of that shard.
        shard: usize,
    },
    /// Drop the datagram.
    Drop(DropReason),
}

/// Classifies a datagram received from `from` at `now_ms` (CLOCK_BOOTTIME in milliseconds). Clamps the MSS of
/// a TCP SYN in place. Counts drops that are attributable to a session; the caller updates all other
/// counters.
pub fn classify(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    from: SocketAddr,
    datagram: &mut [u8],
    now_ms: u64,
) -> UplinkAction {
    let header = match header::parse_from(&from, datagram) {
        Ok(header) => header,
        Err(reason) => return UplinkAction::Drop(reason),
    };
    let Some(id) = TunnelId::new(header.tunnel()) else {
        return match header {
            Header::Control { tunnel, end } => UplinkAction::Control { tunnel, end },
            Header::Data { .. } | Header::Pseudowire { .. } => UplinkAction::Drop(DropReason::UnknownTunnel),
        };
    };
    // The kernel may deliver to the wrong shard: a GSO super-packet with several tunnels goes whole to one socket.
    let shard = id.shard(policy.shards);
    if shard != policy.shard {
        return UplinkAction::Foreign { shard };
    }
    let Some(tunnel) = table.tunnel(id.get()) else {
        return UplinkAction::Drop(DropReason::UnknownTunnel);
    };
    let may_be_answer = || matches!(header, Header::Control { .. }) && tunnel.shared.awaits_answer();
    if !is_from_peer(&from, &tunnel.peer, may_be_answer) {
        tunnel.shared.stray_source.note(now_ms, from);
        return UplinkAction::Drop(DropReason::Spoof);
    }
    // In L2TPv3, only a message with the right cookie or digest shows that the peer is alive.
    if !tunnel.is_v3 {
        tunnel.shared.note_received(now_ms);
    }
    match header {
        Header::Data { .. } if tunnel.is_v3 => UplinkAction::Drop(DropReason::Version),
        Header::Pseudowire { .. } if !tunnel.is_v3 => UplinkAction::Drop(DropReason::Version),
        Header::Pseudowire { session, .. } => {
            let Some(index) = table.find_session_again(id.get(), session) else {
                return UplinkAction::Drop(DropReason::UnknownSession);
            };
            let verdict = classify_pseudowire(table, policy, (id, index), now_ms, datagram);
            verdict.unwrap_or_else(|reason| count_and_drop(table, policy, index, reason))
        }
        Header::Control { tunnel, end } => UplinkAction::Control { tunnel, end },
        Header::Data { session, ns, frame, .. } => {
            let Some(index) = table.find_session_again(id.get(), session) else {
                return classify_unknown(id, session, frame, datagram);
            };
            table.session(index).shared.note_received(now_ms);
            let verdict = classify_data(table, policy, (id, index), (ns, now_ms), frame, datagram);
            verdict.unwrap_or_else(|reason| count_and_drop(table, policy, index, reason))
        }
    }
}

/// Whether a datagram's source is its tunnel's peer. An LNS that we have dialled may answer from any port
/// (RFC 2661 §8.1).
#[inline]
pub fn is_from_peer(from: &SocketAddr, peer: &SocketAddr, may_be_answer: impl FnOnce() -> bool) -> bool {
    peer.ip() == from.ip()
        && (peer.port() == from.port()
            || (may_be_answer() && header::transport(from) == header::transport(peer)))
}

/// Returns the tunnel and the range of a control message that may belong to a tunnel too new for this node's table.
/// Such a message acknowledges only our SCCRQ or SCCRP, and is no ZLB.
pub fn early_control(from: &SocketAddr, datagram: &[u8]) -> Option<(TunnelId, Range<usize>)> {
    let Ok(Header::Control { tunnel, end }) = header::parse_from(from, datagram) else {
        return None;
    };
    let message = header::control_start(header::transport(from))..end;
    // Both versions have Nr in the last two bytes of a header of twelve.
    let is_early = matches!(datagram[message.clone()].get(10..), Some([0, 1, _, ..]));
    Some((TunnelId::new(tunnel).filter(|_| is_early)?, message))
}

/// As [`classify`], if the datagram belongs to a static pseudowire. Any shard may handle it.
pub fn classify_static(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    (from, to): (SocketAddr, IpAddr),
    datagram: &mut [u8],
    now_ms: u64,
) -> Option<UplinkAction> {
    let (tunnel, session) = table.circuits().find_static(from, to, datagram)?;
    let index = table.find_session_again(tunnel.get(), session.get())?;
    let verdict = classify_pseudowire(table, policy, (tunnel, index), now_ms, datagram);
    Some(verdict.unwrap_or_else(|reason| count_and_drop(table, policy, index, reason)))
}

/// Like [`classify`], for an [`UplinkAction::Anchored`] frame that another node has forwarded here. `ids` are the
/// local IDs of its tunnel and session.
pub fn classify_forwarded(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    ids: (u16, u16),
    frame: &mut [u8],
    now_ms: u64,
) -> UplinkAction {
    let Some(index) = table.find_session_again(ids.0, ids.1) else {
        return UplinkAction::Drop(DropReason::UnknownSession);
    };
    let session = table.session(index);
    let tunnel = table.tunnel_of(session).id;
    if !session.encrypted || !table.is_anchor(session) || tunnel.shard(policy.shards) != policy.shard {
        return UplinkAction::Drop(DropReason::PassAstray);
    }
    session.shared.note_received(now_ms);
    let verdict = classify_frame(table, policy, (tunnel, index), now_ms, 0..frame.len(), frame);
    verdict.unwrap_or_else(|reason| count_and_drop(table, policy, index, reason))
}

fn count_and_drop(
    table: &ForwardingTable,
    policy: &ShardSettings,
    index: u32,
    reason: DropReason,
) -> UplinkAction {
    table.session(index).shared.count_drop(policy.shard, reason);
    UplinkAction::Drop(reason)
}

/// Classifies a frame of a session that is not in the table.
fn classify_unknown(tunnel: TunnelId, session: u16, frame: Range<usize>, datagram: &[u8]) -> UplinkAction {
    let begins = ppp_protocol(&datagram[frame.clone()]).is_ok_and(|(protocol, at)| {
        protocol >= PPP_FIRST_CONTROL && datagram[frame.start + at] == PPP_REQUEST
    });
    match SessionId::new(session).filter(|_| begins) {
        Some(session) => UplinkAction::Early { tunnel, session, frame },
        None => UplinkAction::Drop(DropReason::UnknownSession),
    }
}

/// Classifies a data message of a known L2TPv2 session.
fn classify_data(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    (tunnel, index): (TunnelId, u32),
    (ns, now_ms): (Option<u16>, u64),
    frame: Range<usize>,
    datagram: &mut [u8],
) -> Result<UplinkAction, DropReason> {
    let session = table.session(index);
    match ns {
        Some(ns) if !session.shared.sequence.receive.accept(ns) => return Err(DropReason::SequenceOld),
        None if session.sequencing => return Err(DropReason::SequenceMissing),
        Some(_) | None => {}
    }
    if let Some(to) = session.shared.other_leg() {
        return Ok(UplinkAction::Switched { session: index, to, frame });
    }
    classify_frame(table, policy, (tunnel, index), now_ms, frame, datagram)
}

/// Classifies a data message of a known L2TPv3 session.
fn classify_pseudowire(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    (tunnel, index): (TunnelId, u32),
    now_ms: u64,
    datagram: &mut [u8],
) -> Result<UplinkAction, DropReason> {
    let id = table.session(index).id;
    let circuit = table.circuits().get((tunnel, id));
    let (is_ethernet, previous_cookie) =
        (circuit.is_some(), circuit.and_then(|circuit| circuit.entry.previous_cookie));
    let wire = table.pseudowire((tunnel, id)).ok_or(DropReason::Version)?;
    let (format, transport) = (wire.receive, wire.transport);
    let number = match (format.read(transport, datagram), previous_cookie) {
        (Err(DataError::Cookie), Some(cookie)) => Format { cookie, ..format }.read(transport, datagram),
        (read, _) => read,
    };
    let number = number.map_err(|error| match error {
        DataError::Cookie => DropReason::Cookie,
        DataError::Sublayer => DropReason::Sublayer,
        _ => DropReason::Runt,
    })?;
    let session = table.session(index);
    let is_old = number.is_some_and(|number| !session.shared.sequence.receive.accept(number));
    session.shared.note_received(now_ms);
    table.tunnel_of(session).shared.note_received(now_ms);
    let mut frame = format.header_len(transport)..datagram.len();
    match session.shared.other_leg() {
        _ if is_old => Err(DropReason::SequenceOld),
        _ if is_ethernet && !session.open => Err(DropReason::NotOpen),
        _ if is_ethernet => Ok(UplinkAction::Ethernet { session: index, frame }),
        Some(to) => {
            // The next LNS uses L2TPv2, where LCP needs the Address and Control fields. They overwrite the
            // end of the header.
            if !datagram[frame.clone()].starts_with(&ADDRESS_CONTROL) {
                frame.start -= ADDRESS_CONTROL.len();
                datagram[frame.start..][..ADDRESS_CONTROL.len()].copy_from_slice(&ADDRESS_CONTROL);
            }
            Ok(UplinkAction::Switched { session: index, to, frame })
        }
        None => classify_frame(table, policy, (tunnel, index), now_ms, frame, datagram),
    }
}

/// Decrypts the MPPE packet of an encrypted session in place. Returns `false` if another node holds the keys.
fn decrypt(
    table: &mut ForwardingTable,
    index: u32,
    now_ms: u64,
    packet: &mut [u8],
) -> Result<bool, DropReason> {
    let Some((session, cipher, budget)) = table.with_cipher(index) else {
        return Ok(false);
    };
    let is_own = |source| session.owns(source) || session.shared.ends()[1] == Some(source);
    cipher.receiver().decrypt(now_ms, budget, packet, is_own)?;
    Ok(true)
}

/// Classifies a PPP frame of a locally terminated session. This is one function because the order of the
/// checks matters: each relies on the previous ones, and cheap checks and common cases come first.
#[inline]
fn classify_frame(
    table: &mut ForwardingTable,
    policy: &ShardSettings,
    (tunnel, index): (TunnelId, u32),
    now_ms: u64,
    mut frame: Range<usize>,
    datagram: &mut [u8],
) -> Result<UplinkAction, DropReason> {
    let (mut protocol, mut at) = ppp_protocol(&datagram[frame.clone()])?;
    let session = table.session(index);
    match protocol {
        PPP_MPPE if !session.open => return Err(DropReason::NotOpen),
        PPP_IPV4 | PPP_IPV6 if session.encrypted && session.open => return Err(DropReason::Unencrypted),
        PPP_MPPE if session.encrypted => {
            if !decrypt(table, index, now_ms, &mut datagram[frame.start + at..frame.end])? {
                return Ok(UplinkAction::Anchored { session: index, frame });
            }
            frame.start += at + mppe::HEADER;
            (protocol, at) = ppp_protocol(&datagram[frame.clone()])?;
        }
        _ => {}
    }
    let session = table.session(index);
    if protocol == PPP_LCP && session.open && !session.sequencing {
        let start = frame.start + at;
        let request = lcp_echo::parse_request(&datagram[start..frame.end], session.magics, session.mtu);
        if let Some(length) = request {
            return Ok(UplinkAction::LcpEcho { session: index, packet: start..start + length });
        }
    }
    if !matches!(protocol, PPP_IPV4 | PPP_IPV6) {
        return Ok(UplinkAction::Ppp { tunnel, session: session.id, frame });
    }
    if !session.open {
        return Err(DropReason::NotOpen);
    }
    let start = frame.start + at;
    let view = IpHeaderView::parse(&datagram[start..frame.end])?;
    if view.source.is_ipv4() != (protocol == PPP_IPV4) {
        return Err(DropReason::MalformedIp);
    }
    let packet = start..start + view.length;
    let octets = &mut datagram[packet.clone()];
    if let (IpAddr::V6(source), IpAddr::V6(destination)) = (view.source, view.destination) {
        if !session.ipv6 {
            return Err(DropReason::NotOpen);
        }
        let scope = ra_guard::classify(&view, source, destination, octets, || session.gateway());
        let scope = match scope {
            // On a site-to-site tunnel, the remote LNS is the router and the DHCPv6 server.
            Err(DropReason::Guard) if session.shared.is_line() && source.is_unicast_link_local() => {
                DestinationScope::Control
            }
            scope => scope?,
        };
        match scope {
            DestinationScope::Beyond => {}
            DestinationScope::Control => {
                return Ok(UplinkAction::Ppp { tunnel, session: session.id, frame });
            }
            DestinationScope::Gateway => {
                let on_link = source.is_unicast_link_local() || source.is_unspecified();
                return (on_link || table.may_send_from(session, view.source))
                    .then_some(UplinkAction::Echo { session: index, packet })
                    .ok_or(DropReason::SourceAddress);
            }
        }
        if session.owns(view.destination) && !in_vrf::is_summarized(table, index, view.destination) {
            return Err(DropReason::LinkScope);
        }
    }
    let [own, far] = session.shared.ends();
    if far != Some(view.source) && !table.may_send_from(session, view.source) {
        if view.source.is_ipv4() {
            return Err(unless_broadcast(&view, DropReason::SourceAddress));
        }
        let shared = &session.shared;
        shared.count_drop(policy.shard, DropReason::SourceAddress);
        return Ok(UplinkAction::ForeignSource { session: index, packet });
    }
    if let Some(IpAddr::V4(own)) = own.filter(|own| *own == view.destination) {
        // No interface has this address, but link monitors ping it.
        let echo = icmp::is_echo_request(octets, &view, own);
        return echo.then_some(UplinkAction::Echo { session: index, packet }).ok_or(DropReason::LinkScope);
    }
    if !session.vrf.is_default() {
        return in_vrf::classify(table, index, packet, &view, octets);
    }
    if is_recursion(table, policy, &view, octets) {
        return Err(DropReason::Recursion);
    }
    let protected = table.protected();
    if protected.may_cover(view.destination) && protected.stops(table.routes(), session, &view, octets) {
        return Err(unless_broadcast(&view, DropReason::Protected));
    }
    if !policy.has_tun {
        let echo = icmp::is_echo_request(octets, &view, policy.own_address);
        return echo.then_some(UplinkAction::Echo { session: index, packet }).ok_or(DropReason::NoTun);
    }
    if session.mss_clamp {
        mss::clamp(octets, &view, session.mtu);
    }
    Ok(UplinkAction::Packet { session: index, packet })
}

/// Returns `reason`, or the harmless `LinkScope` for IPv4 broadcast and multicast. Clients routinely
/// broadcast DHCP, name lookups and service discovery, even from 0.0.0.0 or another interface's address, so
/// these drops indicate no fault.
fn unless_broadcast(view: &IpHeaderView, reason: DropReason) -> DropReason {
    match view.destination {
        IpAddr::V4(to) if to.is_broadcast() || to.is_multicast() => DropReason::LinkScope,
        _ => reason,
    }
}

/// Returns a frame's PPP protocol number and the offset of its Information field. `FF 03` and the first
/// protocol octet may be omitted regardless of what was negotiated (S-93). An invalid number with an even
/// last octet (S-94) is returned unchanged, and goes to the control plane like any unknown protocol.
fn ppp_protocol(frame: &[u8]) -> Result<(u16, usize), DropReason> {
    let at = if frame.starts_with(&ADDRESS_CONTROL) { ADDRESS_CONTROL.len() } else { 0 };
    match frame[at..] {
        [first, _, ..] if first & 1 == 1 => Ok((u16::from(first), at + 1)),
        [first, second, _, ..] => Ok((u16::from_be_bytes([first, second]), at + 2)),
        [] | [_] | [_, _] => Err(DropReason::EmptyPpp),
    }
}

/// Returns whether the packet is addressed to a local tunnel endpoint (S-100). If that address is also the
/// node's address inside the sessions, only L2TP traffic matches.
fn is_recursion(table: &ForwardingTable, policy: &ShardSettings, view: &IpHeaderView, packet: &[u8]) -> bool {
    if !table.is_endpoint(view.destination) {
        return false;
    }
    if view.destination != IpAddr::V4(policy.own_address) || view.protocol == IP_PROTOCOL {
        return true;
    }
    let later_fragment = view.protocol == UDP && view.later_fragment;
    later_fragment || view.udp_destination(packet).is_some_and(|port| table.is_listening(port))
}

#[cfg(test)]
mod tests;
