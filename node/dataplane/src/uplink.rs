//! From the LAC: what a received datagram is and where it goes (RFC 2661 §3.1, §5.4; RFC 1661 §2).
//!
//! A peer is never answered from here: what cannot be used is dropped and counted.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;

use holdfast_protocol::v3::iana::IP_PROTOCOL;
use holdfast_protocol::v3::{DataError, Format};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::drop_reason::DropReason;
use super::header::{self, Header};
use super::icmp;
use super::ip::{UDP, View};
use super::lcp_echo::{self, PPP_LCP};
use super::link_scope::{self, Scope};
use super::mppe;
use super::mss;
use super::table::ForwardingTable;

/// PPP protocol numbers of user data; everything else but an LCP echo goes to the control side.
pub const PPP_IPV4: u16 = 0x0021;
/// See [`PPP_IPV4`].
pub const PPP_IPV6: u16 = 0x0057;
/// The same, encrypted (RFC 3078 §3).
pub const PPP_MPPE: u16 = 0x00fd;

/// The protocols of control from here on (RFC 1661 §2).
const PPP_FIRST_CONTROL: u16 = 0x8000;
/// The code by which a peer begins each of them: Configure-Request, and PAP's Authenticate-Request.
const PPP_REQUEST: u8 = 1;

/// Address and Control fields of a PPP frame, all stations and unnumbered information (RFC 1662 §3.1).
pub(crate) const ADDRESS_CONTROL: [u8; 2] = [0xff, 0x03];

/// What does not change while a shard runs.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// This shard.
    pub shard: usize,
    /// Of how many.
    pub shards: usize,
    /// The node's own address in all sessions.
    pub own_address: Ipv4Addr,
    /// Whether user data can be passed on.
    pub has_tun: bool,
}

/// Where a datagram goes. Ranges are within the datagram.
#[derive(Debug, PartialEq, Eq)]
pub enum Uplink {
    /// To the control side, without octets behind its end.
    Control {
        /// Our id as the header carries it; 0 = not known yet.
        tunnel: u16,
        /// Where the message ends. It begins at [`header::control_start`].
        end: usize,
    },
    /// A PPP frame for the control side.
    Ppp {
        /// Our id.
        tunnel: TunnelId,
        /// Our id.
        session: SessionId,
        /// From the Address field, if there is one.
        frame: Range<usize>,
    },
    /// As `Ppp`, from a session that this node does not know, perhaps because the table's changes come here later than to the node
    /// that has answered the call. What begins a negotiation alone is this; the rest is repeated, or belongs to a session that is over.
    Early {
        /// Our id.
        tunnel: TunnelId,
        /// Our id.
        session: SessionId,
        /// From the Address field, if there is one.
        frame: Range<usize>,
    },
    /// An IP packet for the TUN, to be counted for its session if it may be forwarded.
    Packet {
        /// Index of the session it came from.
        session: u32,
        /// The packet without padding.
        packet: Range<usize>,
    },
    /// A ping of our own address that no kernel will answer, or a Neighbour Solicitation for it: there is no TUN, or it is asked on
    /// the session's IPv6 link.
    Echo {
        /// Index of the session it came from.
        session: u32,
        /// The packet without padding.
        packet: Range<usize>,
    },
    /// An IPv6 packet from an address that is not the session's: it is dropped and counted, and its sender told.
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
        /// From the Address field, if there is one.
        frame: Range<usize>,
    },
    /// A frame of an Ethernet pseudowire.
    Ethernet {
        /// Index of the session it came from.
        session: u32,
        /// From the destination address on.
        frame: Range<usize>,
    },
    /// Whatever comes from a session that is passed on.
    Onward {
        /// Index of the session it came from.
        session: u32,
        /// By which it leaves.
        to: SessionIds,
        /// From the Address field, if there is one.
        frame: Range<usize>,
    },
    /// The tunnel is another shard's.
    Foreign {
        /// Whose.
        shard: usize,
    },
    /// Nowhere.
    Drop(DropReason),
}

/// Judges a datagram that came from `from`, `now_ms` milliseconds of CLOCK_BOOTTIME. The MSS of a TCP SYN is changed in
/// place; a drop that a session is to blame for is counted there, other counters are the caller's.
pub fn classify(
    table: &mut ForwardingTable,
    policy: &Policy,
    from: SocketAddr,
    datagram: &mut [u8],
    now_ms: u64,
) -> Uplink {
    let header = match header::parse_from(&from, datagram) {
        Ok(header) => header,
        Err(reason) => return Uplink::Drop(reason),
    };
    let Some(id) = TunnelId::new(header.tunnel()) else {
        return match header {
            Header::Control { tunnel, end } => Uplink::Control { tunnel, end },
            Header::Data { .. } | Header::Pseudowire { .. } => Uplink::Drop(DropReason::UnknownTunnel),
        };
    };
    // The kernel may deliver to the wrong shard: a GSO super-packet with several tunnels goes whole to one socket.
    let shard = id.shard(policy.shards);
    if shard != policy.shard {
        return Uplink::Foreign { shard };
    }
    let Some(tunnel) = table.tunnel(id.get()) else {
        return Uplink::Drop(DropReason::UnknownTunnel);
    };
    // An LNS that we have dialled may answer from any port (RFC 2661 §8.1).
    let may_be_answer = || {
        matches!(header, Header::Control { .. })
            && tunnel.shared.awaits_answer()
            && header::transport(&from) == header::transport(&tunnel.peer)
    };
    if tunnel.peer.ip() != from.ip() || (tunnel.peer.port() != from.port() && !may_be_answer()) {
        return Uplink::Drop(DropReason::Spoof);
    }
    // In L2TPv3, only a message with the right cookie or digest shows that the peer is alive.
    if !tunnel.is_v3 {
        tunnel.shared.note_received(now_ms);
    }
    match header {
        Header::Data { .. } if tunnel.is_v3 => Uplink::Drop(DropReason::Version),
        Header::Pseudowire { .. } if !tunnel.is_v3 => Uplink::Drop(DropReason::Version),
        Header::Pseudowire { session, .. } => {
            let Some(index) = table.find_session_again(id.get(), session) else {
                return Uplink::Drop(DropReason::UnknownSession);
            };
            let verdict = classify_pseudowire(table, policy, (id, index), now_ms, datagram);
            verdict.unwrap_or_else(|reason| dropped(table, policy, index, reason))
        }
        Header::Control { tunnel, end } => Uplink::Control { tunnel, end },
        Header::Data {
            session, ns, frame, ..
        } => {
            let Some(index) = table.find_session_again(id.get(), session) else {
                return classify_unknown(id, session, frame, datagram);
            };
            table.session(index).shared.note_received(now_ms);
            let verdict = classify_data(table, policy, (id, index), (ns, now_ms), frame, datagram);
            verdict.unwrap_or_else(|reason| dropped(table, policy, index, reason))
        }
    }
}

/// As [`classify`], if the datagram belongs to a static pseudowire. Any shard may handle it.
pub fn classify_static(
    table: &mut ForwardingTable,
    policy: &Policy,
    (from, to): (SocketAddr, IpAddr),
    datagram: &mut [u8],
    now_ms: u64,
) -> Option<Uplink> {
    let (tunnel, session) = table.circuits().find_static(from, to, datagram)?;
    let index = table.find_session_again(tunnel.get(), session.get())?;
    let verdict = classify_pseudowire(table, policy, (tunnel, index), now_ms, datagram);
    Some(verdict.unwrap_or_else(|reason| dropped(table, policy, index, reason)))
}

/// As [`classify`], for the frame of an [`Uplink::Anchored`] that another node has passed here. `ids` are the local IDs of
/// its tunnel and session.
pub fn classify_passed(
    table: &mut ForwardingTable,
    policy: &Policy,
    ids: (u16, u16),
    frame: &mut [u8],
    now_ms: u64,
) -> Uplink {
    let Some(index) = table.find_session_again(ids.0, ids.1) else {
        return Uplink::Drop(DropReason::UnknownSession);
    };
    let session = table.session(index);
    let tunnel = table.tunnel_of(session).id;
    if !session.encrypted || !table.is_anchor(session) || tunnel.shard(policy.shards) != policy.shard {
        return Uplink::Drop(DropReason::PassAstray);
    }
    session.shared.note_received(now_ms);
    let verdict = classify_frame(table, policy, (tunnel, index), now_ms, 0..frame.len(), frame);
    verdict.unwrap_or_else(|reason| dropped(table, policy, index, reason))
}

fn dropped(table: &ForwardingTable, policy: &Policy, index: u32, reason: DropReason) -> Uplink {
    table.session(index).shared.count_drop(policy.shard, reason);
    Uplink::Drop(reason)
}

/// A frame of a session that the table does not have.
fn classify_unknown(tunnel: TunnelId, session: u16, frame: Range<usize>, datagram: &[u8]) -> Uplink {
    let begins = ppp_protocol(&datagram[frame.clone()]).is_ok_and(|(protocol, at)| {
        protocol >= PPP_FIRST_CONTROL && datagram[frame.start + at] == PPP_REQUEST
    });
    match SessionId::new(session).filter(|_| begins) {
        Some(session) => Uplink::Early {
            tunnel,
            session,
            frame,
        },
        None => Uplink::Drop(DropReason::UnknownSession),
    }
}

/// A data message of a known session.
fn classify_data(
    table: &mut ForwardingTable,
    policy: &Policy,
    (tunnel, index): (TunnelId, u32),
    (ns, now_ms): (Option<u16>, u64),
    frame: Range<usize>,
    datagram: &mut [u8],
) -> Result<Uplink, DropReason> {
    let session = table.session_mut(index);
    match ns {
        Some(ns) if !session.receive.accept(ns) => return Err(DropReason::SequenceOld),
        None if session.sequencing => return Err(DropReason::SequenceMissing),
        Some(_) | None => {}
    }
    if let Some(to) = session.shared.onward() {
        return Ok(Uplink::Onward {
            session: index,
            to,
            frame,
        });
    }
    classify_frame(table, policy, (tunnel, index), now_ms, frame, datagram)
}

/// A data message of a known L2TPv3 session.
fn classify_pseudowire(
    table: &mut ForwardingTable,
    policy: &Policy,
    (tunnel, index): (TunnelId, u32),
    now_ms: u64,
    datagram: &mut [u8],
) -> Result<Uplink, DropReason> {
    let id = table.session(index).id;
    let circuit = table.circuits().get((tunnel, id));
    let (is_ethernet, previous_cookie) = (
        circuit.is_some(),
        circuit.and_then(|circuit| circuit.entry.previous_cookie),
    );
    let wire = table
        .wire_mut(tunnel.get(), id.get())
        .ok_or(DropReason::Version)?;
    let (format, transport) = (wire.pseudowire.receive, wire.pseudowire.transport);
    let number = match (format.read(transport, datagram), previous_cookie) {
        (Err(DataError::Cookie), Some(cookie)) => Format { cookie, ..format }.read(transport, datagram),
        (read, _) => read,
    };
    let number = number.map_err(|error| match error {
        DataError::Cookie => DropReason::Cookie,
        DataError::Sublayer => DropReason::Sublayer,
        _ => DropReason::Runt,
    })?;
    let is_old = number.is_some_and(|number| !wire.receive.accept(number));
    let session = table.session(index);
    session.shared.note_received(now_ms);
    table.tunnel_of(session).shared.note_received(now_ms);
    let mut frame = format.header_len(transport)..datagram.len();
    match session.shared.onward() {
        _ if is_old => Err(DropReason::SequenceOld),
        _ if is_ethernet && !session.open => Err(DropReason::NotOpen),
        _ if is_ethernet => Ok(Uplink::Ethernet {
            session: index,
            frame,
        }),
        Some(to) => {
            // The next LNS speaks version 2, where LCP needs the fields. They replace the end of the header.
            if !datagram[frame.clone()].starts_with(&ADDRESS_CONTROL) {
                frame.start -= ADDRESS_CONTROL.len();
                datagram[frame.start..][..ADDRESS_CONTROL.len()].copy_from_slice(&ADDRESS_CONTROL);
            }
            Ok(Uplink::Onward {
                session: index,
                to,
                frame,
            })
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
    let Some((session, cipher, debt)) = table.with_cipher(index) else {
        return Ok(false);
    };
    let is_own = |source| session.owns(source) || session.shared.ends()[1] == Some(source);
    cipher.receiver().decrypt(now_ms, debt, packet, is_own)?;
    Ok(true)
}

/// A PPP frame of a session that ends here. One function, since the order of the checks is what matters: each relies on those
/// before it, and the cheap ones and the common way come first.
#[inline]
fn classify_frame(
    table: &mut ForwardingTable,
    policy: &Policy,
    (tunnel, index): (TunnelId, u32),
    now_ms: u64,
    mut frame: Range<usize>,
    datagram: &mut [u8],
) -> Result<Uplink, DropReason> {
    let (mut protocol, mut at) = ppp_protocol(&datagram[frame.clone()])?;
    let session = table.session(index);
    match protocol {
        PPP_MPPE if !session.open => return Err(DropReason::NotOpen),
        PPP_IPV4 | PPP_IPV6 if session.encrypted && session.open => return Err(DropReason::Unencrypted),
        PPP_MPPE if session.encrypted => {
            if !decrypt(table, index, now_ms, &mut datagram[frame.start + at..frame.end])? {
                return Ok(Uplink::Anchored {
                    session: index,
                    frame,
                });
            }
            frame.start += at + mppe::HEADER;
            (protocol, at) = ppp_protocol(&datagram[frame.clone()])?;
        }
        _ => {}
    }
    let session = table.session(index);
    if protocol == PPP_LCP && session.open && !session.sequencing {
        let start = frame.start + at;
        let request = lcp_echo::request(&datagram[start..frame.end], session.magics, session.mtu);
        if let Some(length) = request {
            return Ok(Uplink::LcpEcho {
                session: index,
                packet: start..start + length,
            });
        }
    }
    if !matches!(protocol, PPP_IPV4 | PPP_IPV6) {
        return Ok(Uplink::Ppp {
            tunnel,
            session: session.id,
            frame,
        });
    }
    if !session.open {
        return Err(DropReason::NotOpen);
    }
    let start = frame.start + at;
    let view = View::parse(&datagram[start..frame.end])?;
    if view.source.is_ipv4() != (protocol == PPP_IPV4) {
        return Err(DropReason::MalformedIp);
    }
    let packet = start..start + view.length;
    let octets = &mut datagram[packet.clone()];
    if let (IpAddr::V6(source), IpAddr::V6(destination)) = (view.source, view.destination) {
        if !session.ipv6 {
            return Err(DropReason::NotOpen);
        }
        let scope = link_scope::judge(&view, source, destination, octets, || session.gateway());
        let scope = match scope {
            // On a line of our own the far end is the router and the server.
            Err(DropReason::Guard) if session.shared.is_line() && source.is_unicast_link_local() => {
                Scope::Control
            }
            scope => scope?,
        };
        match scope {
            Scope::Beyond => {}
            Scope::Control => {
                return Ok(Uplink::Ppp {
                    tunnel,
                    session: session.id,
                    frame,
                });
            }
            Scope::Gateway => {
                let on_link = source.is_unicast_link_local() || source.is_unspecified();
                return (on_link || table.may_send_from(session, view.source))
                    .then_some(Uplink::Echo {
                        session: index,
                        packet,
                    })
                    .ok_or(DropReason::SourceAddress);
            }
        }
        if session.owns(view.destination) {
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
        return Ok(Uplink::ForeignSource {
            session: index,
            packet,
        });
    }
    if let Some(IpAddr::V4(own)) = own.filter(|own| *own == view.destination) {
        // No interface has it. Whoever watches the line pings it.
        let echo = icmp::is_echo_request(octets, &view, own);
        return echo
            .then_some(Uplink::Echo {
                session: index,
                packet,
            })
            .ok_or(DropReason::LinkScope);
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
        return echo
            .then_some(Uplink::Echo {
                session: index,
                packet,
            })
            .ok_or(DropReason::NoTun);
    }
    if session.mss_clamp {
        mss::clamp(octets, &view, session.mtu);
    }
    Ok(Uplink::Packet {
        session: index,
        packet,
    })
}

/// Clients send DHCP, name lookups and service discovery to everyone on the link, also from 0.0.0.0 or from the address of
/// another interface. Dropping that indicates no fault.
fn unless_broadcast(view: &View, reason: DropReason) -> DropReason {
    match view.destination {
        IpAddr::V4(to) if to.is_broadcast() || to.is_multicast() => DropReason::LinkScope,
        _ => reason,
    }
}

/// The PPP protocol number of a frame and where the information field begins. `FF 03` and the first octet of the
/// protocol may both be missing whatever was negotiated (S-93). A number with an even last octet (S-94) comes out as it
/// is and goes to the control side like any unknown one.
fn ppp_protocol(frame: &[u8]) -> Result<(u16, usize), DropReason> {
    let at = if frame.starts_with(&ADDRESS_CONTROL) {
        ADDRESS_CONTROL.len()
    } else {
        0
    };
    match frame[at..] {
        [first, _, ..] if first & 1 == 1 => Ok((u16::from(first), at + 1)),
        [first, second, _, ..] => Ok((u16::from_be_bytes([first, second]), at + 2)),
        [] | [_] | [_, _] => Err(DropReason::EmptyPpp),
    }
}

/// Whether the packet goes to a tunnel endpoint of ours (S-100). Where the endpoint's address is also the node's address
/// in the sessions only L2TP is meant.
fn is_recursion(table: &ForwardingTable, policy: &Policy, view: &View, packet: &[u8]) -> bool {
    if !table.is_endpoint(view.destination) {
        return false;
    }
    if view.destination != IpAddr::V4(policy.own_address) || view.protocol == IP_PROTOCOL {
        return true;
    }
    let later_fragment = view.protocol == UDP && view.later_fragment;
    later_fragment
        || view
            .udp_destination(packet)
            .is_some_and(|port| table.is_listening(port))
}

#[cfg(test)]
mod tests;
