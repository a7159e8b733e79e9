//! Builds the XDP flow entries of a session.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};

use holdfast_protocol::SessionIds;
use holdfast_protocol::v3::iana::IP_PROTOCOL;
use holdfast_protocol::v3::{Format, Transport};

use crate::bond::BondMode;
use crate::ip::UDP;
use crate::ipsec::Protection;
use crate::rate::{AggregateMembership, RateLimit, XdpRateLimit};
use crate::table::{ForwardingTable, Session};
use crate::{Encapsulation, header, inner_mtu};

/// IPv6 traffic is allowed. This flag and the following ones mirror `enum trait` of `node/bpf/fast.h`.
const IPV6: u8 = 1;
const CLAMP: u8 = 2;
const ONWARD: u8 = 4;
/// The outer header is IPv6.
pub const OUTER6: u8 = 8;
/// The session uses L2TPv3.
pub const VERSION_3: u8 = 16;
const OVER_IP: u8 = 32;
pub(super) const ETHERNET: u8 = 64;
pub(super) const CARRIES_TAG: u8 = 128;
/// The meaning of that bit without [`ETHERNET`].
const BONDED: u8 = 128;

/// Only filter set IDs below this limit have rules in the kernel. Sessions with higher IDs use the slow path.
pub(super) const FILTERS_MAX: u16 = 1024;

/// Flag in [`FlowEntry::burst`]: the session belongs to an aggregate, a rate limit on the sum of many
/// sessions ([`FlowEntryPair::membership`]).
const IS_MEMBER: u32 = 1 << 31;
/// Flag in [`FlowEntry::burst`]: the session is policed, not shaped. See [`crate::rate::RateLimits::policing`].
const IS_POLICED: u32 = 1 << 30;

/// Flag in [`FlowEntry::filters`]: see [`crate::SessionEntry::is_mirrored`].
const IS_MIRRORED: u16 = 1 << 15;

const PAIR_BITS: u32 = 22;

/// One direction of a session, upstream or downstream. Mirrors `struct flow_entry` of `node/bpf/fast.h`.
/// Addresses, ports and IDs are in network byte order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct FlowEntry {
    /// The subscriber's IPv4 address, or zeros if there is none. With tunnel switching: the local IDs of the
    /// session that the frames are relayed to.
    pub inner: [u8; 4],
    /// The LAC's address, if the tunnel uses IPv4.
    pub lac: [u8; 4],
    /// The local address, if the tunnel uses IPv4.
    pub lns: [u8; 4],
    /// The LAC's port.
    pub lac_port: [u8; 2],
    /// Tunnel and session IDs as they appear on the wire: the local IDs upstream, the LAC's IDs downstream.
    pub ids: [u8; 4],
    /// The largest packet that reaches the subscriber unfragmented, or the largest frame for the peer.
    pub mtu: u16,
    /// Partial checksum of the constant fields of the outer IPv4 header.
    pub outer_sum: u16,
    /// The ID of the session's filter set, and [`IS_MIRRORED`].
    pub filters: u16,
    /// Index of the session's pair of slots, the two array elements that hold its flow entries. The VRF's
    /// ID is above the lower [`PAIR_BITS`].
    pub session: u32,
    /// Flags such as [`IPV6`].
    pub traits: u8,
    /// The `shift` of the [`XdpRateLimit`] in the lower six bits. Above them, in L2TPv3, how many words of
    /// [`V3HeaderFields`] follow the Session ID in this direction.
    pub shift_and_words: u8,
    /// See [`XdpRateLimit`].
    pub overhead: [u8; 2],
    /// Packet and byte counters. Only the XDP program writes them.
    pub counted: [u64; 2],
    /// See [`crate::counters::XdpFlowSlot::until`].
    pub until: u64,
    /// See [`XdpRateLimit`]. In a slot, [`crate::rate::SessionBuckets::part`] replaces the lowest byte.
    pub price: u32,
    /// See [`XdpRateLimit`]. The highest bits are [`IS_MEMBER`] and [`IS_POLICED`].
    pub burst: u32,
}

/// The outer IPv6 addresses of a tunnel, with their partial checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct Ipv6Endpoints {
    /// The LAC's address.
    pub lac: [u8; 16],
    /// The local address.
    pub lns: [u8; 16],
    /// One's-complement sum of both addresses, in native byte order.
    pub sum: u32,
}

/// The cookie and the sublayer of an L2TPv3 session, upstream and then downstream, as they are on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct V3HeaderFields(pub [[u8; 12]; 2]);

/// The flow entries of a session: upstream, then downstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FlowEntryPair {
    /// The upstream and the downstream entry, in slot order.
    pub both: [FlowEntry; 2],
    /// Present only with [`OUTER6`].
    pub ends: Option<Ipv6Endpoints>,
    /// Present only if either direction has a cookie or a sublayer.
    pub extras: Option<V3HeaderFields>,
    /// The session's aggregates.
    pub membership: AggregateMembership,
    /// The local ID of the session's tunnel.
    pub tunnel: u16,
}

impl FlowEntryPair {
    /// Builds the flow entries of a session, or returns `None` if it must use the slow path. `port` is the
    /// listen port. [`super::pseudowires::XdpPseudowireIndex::complete`] adds the fields of an Ethernet pseudowire.
    pub(super) fn for_session(table: &ForwardingTable, session: &Session, port: u16) -> Option<Self> {
        let switched = session.shared.other_leg();
        let is_subscriber = !session.shared.is_line() || table.is_ethernet(session);
        // The XDP program would send every flow of a bond on the first line.
        let is_plain = session.open
            && is_subscriber
            && session.bond != Some(BondMode::Flows)
            && session.filters < FILTERS_MAX;
        if session.is_anchored() || !(is_plain || switched.is_some()) || !table.is_active(session) {
            return None;
        }
        let tunnel = table.tunnel_of(session);
        let local = tunnel.local.filter(|_| tunnel.protection == Protection::Plain)?;
        if ![port, 0].contains(&local.port()) || local.ip().is_unspecified() {
            return None;
        }
        let (outside, ends) = outer_header_fields(tunnel.peer, local)?;
        let entry = FlowEntry { lac_port: tunnel.peer.port().to_be_bytes(), ..outside };
        let (theirs, words, extras, version) = match table.encapsulation(session) {
            Encapsulation::V2(tunnel, session) => (key((tunnel, session)), [0; 2], None, 0),
            Encapsulation::V3(wire) if switched.is_some() || wire.receive.sequencing => return None,
            Encapsulation::V3(wire) => {
                let [(up, from), (down, to)] = [wire.receive, wire.send].map(extra_words);
                (wire.peer_id, [up, down], (up + down > 0).then_some(V3HeaderFields([from, to])), VERSION_3)
            }
        };
        let membership = session.shared.buckets.membership();
        let flags = (u32::from(!membership.is_empty()) * IS_MEMBER)
            | (u32::from(session.shared.buckets.is_policed()) * IS_POLICED);
        let flows = |entry| {
            let (up, down) =
                (with_rate_limit(entry, session.up_limit())?, with_rate_limit(entry, session.down_limit())?);
            let both = [(up, key((tunnel.id, session.id)), words[0]), (down, theirs, words[1])];
            let both = both.map(|(entry, ids, words): (FlowEntry, u32, u8)| FlowEntry {
                ids: ids.to_be_bytes(),
                shift_and_words: entry.shift_and_words | words << 6,
                traits: entry.traits | version,
                burst: entry.burst | flags,
                filters: entry.filters | (u16::from(session.is_mirrored) * IS_MIRRORED),
                ..entry
            });
            Some(Self { both, ends, extras, membership, tunnel: tunnel.id.get() })
        };
        if let Some(to) = switched {
            let max_mtu = inner_mtu::inner_mtu(tunnel.shared.path_mtu(), inner_mtu::overhead(&tunnel.peer));
            let switched = FlowEntry {
                inner: key(to).to_be_bytes(),
                mtu: max_mtu.saturating_add(inner_mtu::PPP_HEADER as u16),
                traits: entry.traits | ONWARD,
                ..entry
            };
            return flows(switched);
        }
        let special = [(session.ipv6, IPV6), (session.mss_clamp, CLAMP), (session.bond.is_some(), BONDED)];
        let special = special.iter().filter(|(applies, _)| *applies);
        let entry = FlowEntry {
            inner: session.address.map_or([0; 4], |address| address.octets()),
            mtu: session.mtu,
            filters: session.filters,
            session: u32::from(session.vrf.0) << PAIR_BITS,
            traits: special.fold(entry.traits, |all, (_, one)| all | one),
            ..entry
        };
        flows(entry)
    }

    /// Returns a hash for detecting changed entries. It takes a twentieth of the memory of a copy.
    pub(super) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    /// Assigns the entries to the slot pair `pair`.
    pub(super) fn with_pair(mut self, pair: u32) -> Self {
        for entry in &mut self.both {
            entry.session |= pair;
        }
        self
    }

    /// Returns the index of the entries' slot pair.
    pub fn pair(&self) -> u32 {
        self.both[0].session % (1 << PAIR_BITS)
    }
}

/// Adds a rate limit to `entry`. Returns `None` if the XDP program cannot represent the limit.
fn with_rate_limit(entry: FlowEntry, limit: Option<RateLimit>) -> Option<FlowEntry> {
    let Some(limit) = limit else { return Some(entry) };
    let XdpRateLimit { price, shift, burst, overhead } = limit.tariff()?;
    Some(FlowEntry { price, shift_and_words: shift, overhead, burst, ..entry })
}

/// Returns the length in words and the bytes of the cookie and an all-zero sublayer. A packet whose sublayer
/// has any bit set takes the slow path.
fn extra_words(format: Format) -> (u8, [u8; 12]) {
    let (cookie, mut bytes) = (format.cookie.as_bytes(), [0; 12]);
    bytes[..cookie.len()].copy_from_slice(cookie);
    (cookie.len() as u8 / 4 + u8::from(format.sublayer), bytes)
}

fn outer_header_fields(lac: SocketAddr, lns: SocketAddr) -> Option<(FlowEntry, Option<Ipv6Endpoints>)> {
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
            let entry = FlowEntry { traits: traits | OUTER6, ..FlowEntry::default() };
            Some((entry, Some(Ipv6Endpoints { lac, lns, sum })))
        }
        _ => None,
    }
}

/// Sums 16-bit words in native byte order.
fn sum(octets: &[u8]) -> u32 {
    octets.as_chunks().0.iter().map(|word| u32::from(u16::from_ne_bytes(*word))).sum()
}

fn fold(sum: u32) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    (sum + (sum >> 16)) as u16
}

/// Packs the tunnel ID and the session ID in the order of the L2TP header.
pub(super) fn key((tunnel, session): SessionIds) -> u32 {
    u32::from(tunnel.get()) << 16 | u32::from(session.get())
}
