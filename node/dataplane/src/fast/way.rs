//! One session as the fast path has it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};

use holdfast_protocol::SessionIds;
use holdfast_protocol::v3::iana::IP_PROTOCOL;
use holdfast_protocol::v3::{Format, Transport};

use crate::ip::UDP;
use crate::ipsec::Protection;
use crate::rate::{Limit, Membership, Tariff};
use crate::table::{ForwardingTable, Session};
use crate::{Encapsulation, header, path};

/// IPv6 may pass. See `enum trait` of `node/bpf/fast.h`, as for the others.
const IPV6: u8 = 1;
const CLAMP: u8 = 2;
const ONWARD: u8 = 4;
/// Outside is IPv6.
pub const OUTER6: u8 = 8;
/// The session uses L2TPv3.
pub const VERSION_3: u8 = 16;
const OVER_IP: u8 = 32;
pub(super) const ETHERNET: u8 = 64;
pub(super) const CARRIES_TAG: u8 = 128;

/// Numbers of filters that have rules in the kernel; sessions with others go the slow way.
pub const FILTERS_MAX: u16 = 1024;

/// In [`FlowEntry::burst`]: the session has a [`Ways::membership`].
const IS_MEMBER: u32 = 1 << 31;
/// In the same word: see [`crate::rate::Limits::policing`].
const IS_POLICED: u32 = 1 << 30;

/// One direction of a session, upstream or downstream. Mirrors `struct way` of `node/bpf/fast.h`. Addresses, ports and
/// IDs are in network byte order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct FlowEntry {
    /// The subscriber's own address, zeros if he has none; or our ids of the session by which all leaves.
    pub inner: [u8; 4],
    /// The LAC's address, if it is of IPv4.
    pub lac: [u8; 4],
    /// Ours.
    pub lns: [u8; 4],
    /// The LAC's port.
    pub lac_port: [u8; 2],
    /// Of tunnel and session, as they stand in datagrams that go this way: ours from the subscriber, the LAC's to him.
    pub ids: [u8; 4],
    /// The largest packet that gets to the subscriber whole; or the largest frame for the peer.
    pub mtu: u16,
    /// Of what is the same in all outer headers.
    pub outer_sum: u16,
    /// The number of his filters.
    pub filters: u16,
    /// Which pair of slots this is.
    pub session: u32,
    /// See [`IPV6`] and those after it.
    pub traits: u8,
    /// The `shift` of the [`Tariff`] in the lower six bits. Above them, in L2TPv3, how many words of [`Extras`] follow the
    /// Session ID in this direction.
    pub shift_and_words: u8,
    /// See [`Tariff`].
    pub overhead: [u8; 2],
    /// Written by the fast path alone: packets and octets.
    pub counted: [u64; 2],
    /// See [`crate::counters::FastSlot::until`].
    pub until: u64,
    /// See [`Tariff`].
    pub price: u32,
    /// See [`Tariff`]. The highest bits are [`IS_MEMBER`] and [`IS_POLICED`].
    pub burst: u32,
}

/// Addresses outside that are of IPv6, and the sum of their words in this machine's order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct Ends6 {
    /// The LAC's.
    pub lac: [u8; 16],
    /// Ours.
    pub lns: [u8; 16],
    /// Of both.
    pub sum: u32,
}

/// The cookie and the sublayer of an L2TPv3 session, upstream and then downstream, as they are on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct Extras(pub [[u8; 12]; 2]);

/// The flow entries of a session: upstream, then downstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ways {
    /// In the order of their slots.
    pub both: [FlowEntry; 2],
    /// With [`OUTER6`] alone.
    pub ends: Option<Ends6>,
    /// Only if a direction has words.
    pub extras: Option<Extras>,
    /// The session's aggregates.
    pub membership: Membership,
    /// The local ID of the session's tunnel.
    pub tunnel: u16,
}

impl Ways {
    /// `None`: the session goes the slow way. `port` is where we listen. A pseudowire's ways are completed by
    /// [`super::circuits::Circuits::complete`].
    pub(super) fn of(table: &ForwardingTable, session: &Session, port: u16) -> Option<Self> {
        let onward = session.shared.onward();
        let is_subscriber = !session.shared.is_line() || table.is_ethernet(session);
        let is_plain = session.open && is_subscriber && session.filters < FILTERS_MAX;
        if session.is_anchored() || !(is_plain || onward.is_some()) || !table.is_active(session) {
            return None;
        }
        let tunnel = table.tunnel_of(session);
        let local = tunnel.local.filter(|_| tunnel.protection == Protection::Plain)?;
        if ![port, 0].contains(&local.port()) || local.ip().is_unspecified() {
            return None;
        }
        let (outside, ends) = outside(tunnel.peer, local)?;
        let entry = FlowEntry {
            lac_port: tunnel.peer.port().to_be_bytes(),
            ..outside
        };
        let (theirs, words, extras, version) = match table.encapsulation(session) {
            Encapsulation::V2(tunnel, session) => (key((tunnel, session)), [0; 2], None, 0),
            Encapsulation::V3(wire) if onward.is_some() || wire.receive.sequencing => return None,
            Encapsulation::V3(wire) => {
                let [(up, from), (down, to)] = [wire.receive, wire.send].map(extra_words);
                (
                    wire.peer_id,
                    [up, down],
                    (up + down > 0).then_some(Extras([from, to])),
                    VERSION_3,
                )
            }
        };
        let membership = session.shared.buckets.membership();
        let flags = (u32::from(!membership.is_empty()) * IS_MEMBER)
            | (u32::from(session.shared.buckets.is_policed()) * IS_POLICED);
        let ways = |entry| {
            let (up, down) = (
                held_to(entry, session.up_limit())?,
                held_to(entry, session.down_limit())?,
            );
            let both = [
                (up, key((tunnel.id, session.id)), words[0]),
                (down, theirs, words[1]),
            ];
            let both = both.map(|(entry, ids, words): (FlowEntry, u32, u8)| FlowEntry {
                ids: ids.to_be_bytes(),
                shift_and_words: entry.shift_and_words | words << 6,
                traits: entry.traits | version,
                burst: entry.burst | flags,
                ..entry
            });
            Some(Self {
                both,
                ends,
                extras,
                membership,
                tunnel: tunnel.id.get(),
            })
        };
        if let Some(to) = onward {
            let room = path::room(tunnel.shared.path_mtu(), path::overhead(&tunnel.peer));
            let onward = FlowEntry {
                inner: key(to).to_be_bytes(),
                mtu: room.saturating_add(path::PPP_HEADER as u16),
                traits: entry.traits | ONWARD,
                ..entry
            };
            return ways(onward);
        }
        let special = [(session.ipv6, IPV6), (session.mss_clamp, CLAMP)];
        let special = special.iter().filter(|(is_so, _)| *is_so);
        let entry = FlowEntry {
            inner: session.address.map_or([0; 4], |address| address.octets()),
            mtu: session.mtu,
            filters: session.filters,
            traits: special.fold(entry.traits, |all, (_, one)| all | one),
            ..entry
        };
        ways(entry)
    }

    /// Tells whether a session's entries have changed, in a twentieth of the memory that a copy would take.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    /// The same in a pair of slots.
    pub(super) fn at(mut self, pair: u32) -> Self {
        for entry in &mut self.both {
            entry.session = pair;
        }
        self
    }

    /// In which pair of slots they are.
    pub fn pair(&self) -> u32 {
        self.both[0].session
    }
}

/// `None`: it is a rate that the fast path cannot reckon with.
fn held_to(entry: FlowEntry, limit: Option<Limit>) -> Option<FlowEntry> {
    let Some(limit) = limit else { return Some(entry) };
    let Tariff {
        price,
        shift,
        burst,
        overhead,
    } = limit.tariff()?;
    Some(FlowEntry {
        price,
        shift_and_words: shift,
        overhead,
        burst,
        ..entry
    })
}

/// The cookie, and a sublayer without a number. A packet whose sublayer has any bit set takes the slow path.
fn extra_words(format: Format) -> (u8, [u8; 12]) {
    let (cookie, mut bytes) = (format.cookie.as_bytes(), [0; 12]);
    bytes[..cookie.len()].copy_from_slice(cookie);
    (cookie.len() as u8 / 4 + u8::from(format.sublayer), bytes)
}

fn outside(lac: SocketAddr, lns: SocketAddr) -> Option<(FlowEntry, Option<Ends6>)> {
    let (protocol, traits) = match header::transport(&lac) {
        Transport::Udp => (UDP, 0),
        Transport::Ip => (IP_PROTOCOL, OVER_IP),
    };
    match (lac.ip(), lns.ip()) {
        (IpAddr::V4(lac), IpAddr::V4(lns)) => {
            let (lac, lns) = (lac.octets(), lns.octets());
            const TTL: u8 = 64;
            let fixed = [0x45, 0, TTL, protocol];
            let entry = FlowEntry {
                lac,
                lns,
                traits,
                outer_sum: fold(sum(&lac) + sum(&lns) + sum(&fixed)),
                ..FlowEntry::default()
            };
            Some((entry, None))
        }
        (IpAddr::V6(lac), IpAddr::V6(lns)) => {
            let (lac, lns) = (lac.octets(), lns.octets());
            let sum = fold(sum(&lac) + sum(&lns)).into();
            let entry = FlowEntry {
                traits: traits | OUTER6,
                ..FlowEntry::default()
            };
            Some((entry, Some(Ends6 { lac, lns, sum })))
        }
        _ => None,
    }
}

/// Of words in this machine's order.
fn sum(octets: &[u8]) -> u32 {
    let words = octets.chunks_exact(2);
    words
        .map(|word| u32::from(u16::from_ne_bytes([word[0], word[1]])))
        .sum()
}

fn fold(sum: u32) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    (sum + (sum >> 16)) as u16
}

/// As both ids stand in a header, one behind the other.
pub(super) fn key((tunnel, session): SessionIds) -> u32 {
    u32::from(tunnel.get()) << 16 | u32::from(session.get())
}
