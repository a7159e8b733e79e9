//! Blocks subscriber traffic to the infrastructure: this host, the other members, their adjacent routers, the
//! LACs and any networks that the operator adds.
//!
//! | Packet from a subscriber to a protected address | Action |
//! |---|---|
//! | To port 53 of a DNS server assigned to the session | forwarded |
//! | Matches an exception ([`ProtectedAddresses::new`]), such as a gateway ping or the portal | forwarded |
//! | A reply: echo reply, TCP with ACK or RST, ICMP error about a packet to the subscriber | forwarded |
//! | Anything else | dropped |
//!
//! Of RADIUS servers, only the [`ClosedPort`]s are protected, because such a host often serves DNS or a portal too.
//!
//! Subscribers therefore cannot open connections to these hosts, but an operator on one of them can reach a
//! subscriber's router, and path MTU discovery works. A session's address or prefix overrides a protected
//! prefix that is not more specific.
//!
//! Most packets have other destinations, and one bitmap lookup rules them out. The bitmap is indexed by
//! *region*: the upper 16 bits of an IPv4 address, or a hash of the upper 32 bits of an IPv6 address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::filter::packet_fields::{TransportFields, TransportLocation};
use super::filter::rule::{ACK, RST};
use super::filter::{Direction, FilterSet, PacketFields, Rule};
use super::icmp::ICMP_HEADER;
use super::ip::{ICMP, ICMPV6, IpHeaderView, TCP, UDP};
use super::routes::{Routes, TrustedKeyMap};
use super::table::Session;

/// The DNS port (RFC 1035 §4.2).
const DNS_PORT: u16 = 53;

/// Size of the bitmap of regions that may contain protected addresses.
const REGIONS: usize = 1 << 16;
/// Number of leading address bits that determine the region.
const REGION_BITS_V4: u8 = 16;
const REGION_BITS_V6: u8 = 32;

/// The addresses that subscribers must not reach. The set is immutable; an update replaces it.
#[derive(Debug)]
pub struct ProtectedAddresses {
    regions: Box<[u64]>,
    /// Set if an IPv6 prefix spans several regions, so that every IPv6 address needs the full check.
    all_of_ipv6: bool,
    /// Protected host addresses, each with the prefix length that a session's route needs to override the
    /// protection. That length is 0 for LACs, which may be inside a subscriber's network.
    singles: TrustedKeyMap<u128, u8>,
    /// The IPv4 and the IPv6 prefixes, longest first.
    networks: [Vec<MaskedPrefix>; 2],
    /// All protected prefixes except the LAC addresses.
    nets: BTreeSet<IpNet>,
    closed: BTreeSet<ClosedPort>,
    open: Vec<Rule>,
    portals: PortalRules,
}

/// A port that subscribers must not reach on a host that is not protected as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClosedPort {
    pub host: IpAddr,
    /// The IP protocol number.
    pub protocol: u8,
    pub port: u16,
}

/// The exceptions that only the sessions with a certain filter get, by the name of that filter.
pub type PortalRules = BTreeMap<String, Vec<Rule>>;

/// A prefix in the form used for matching.
#[derive(Clone, Copy, Debug)]
struct MaskedPrefix {
    bits: u128,
    mask: u128,
    length: u8,
}

impl Default for ProtectedAddresses {
    fn default() -> Self {
        Self::new([], [], Vec::new())
    }
}

impl ProtectedAddresses {
    /// Protects `nets` and `lacs`, except for packets that match one of the permit rules in `open`.
    pub fn new(
        nets: impl IntoIterator<Item = IpNet>,
        lacs: impl IntoIterator<Item = IpAddr>,
        open: Vec<Rule>,
    ) -> Self {
        let mut all = Self {
            regions: vec![0; REGIONS / 64].into_boxed_slice(),
            all_of_ipv6: false,
            singles: TrustedKeyMap::default(),
            networks: Default::default(),
            nets: BTreeSet::new(),
            closed: BTreeSet::new(),
            open,
            portals: PortalRules::new(),
        };
        for lac in lacs {
            all.mark_regions(&lac.into());
            all.singles.insert(bits(lac), 0);
        }
        for net in nets {
            all.mark_regions(&net);
            all.nets.insert(net.trunc());
            if net.prefix_len() == net.max_prefix_len() {
                all.singles.insert(bits(net.addr()), net.prefix_len());
            } else {
                all.networks[usize::from(net.addr().is_ipv6())].push(MaskedPrefix::of(&net));
            }
        }
        for networks in &mut all.networks {
            networks.sort_by_key(|net| std::cmp::Reverse(net.length));
        }
        all
    }

    /// Also protects these ports.
    pub fn with_closed_ports(mut self, closed: BTreeSet<ClosedPort>) -> Self {
        closed.iter().for_each(|port| self.mark_regions(&port.host.into()));
        Self { closed, ..self }
    }

    /// Adds the exceptions for [`Self::is_own_portal`].
    pub fn with_portals(self, portals: PortalRules) -> Self {
        Self { portals, ..self }
    }

    /// Whether a packet goes to the portal of one of its session's `filters`. In a VRF, no other session gets this
    /// exception, because the address of another VRF's portal may belong to any host there.
    pub fn is_own_portal(&self, filters: Option<&FilterSet>, view: &IpHeaderView, packet: &[u8]) -> bool {
        let (Some(FilterSet::Filters(filters)), Some(flow)) = (filters, PacketFields::of(view, packet))
        else {
            return false;
        };
        let mut rules = filters.iter().filter_map(|filter| self.portals.get(filter.name())).flatten();
        rules.any(|rule| rule.fits(Direction::In, &flow))
    }

    fn mark_regions(&mut self, net: &IpNet) {
        if matches!(net, IpNet::V6(net) if net.prefix_len() < REGION_BITS_V6) {
            self.all_of_ipv6 = true;
            return;
        }
        for region in regions_of(net) {
            self.regions[region / 64] |= 1 << (region % 64);
        }
    }

    /// Quickly checks whether the address may be protected. There are no false negatives.
    #[inline]
    pub(crate) fn may_cover(&self, address: IpAddr) -> bool {
        let region = region(address);
        self.regions[region / 64] >> (region % 64) & 1 == 1 || self.all_of_ipv6 && address.is_ipv6()
    }

    /// Returns the region bitmap of [`Self::may_cover`] for the XDP program, in 64-bit words. One more word
    /// follows, which is non-zero if every routable IPv6 address needs the full check.
    pub fn regions(&self) -> impl Iterator<Item = u64> {
        const FIRST_OF_LINKS: u128 = 0xfe << 120;
        let is_wide = |net: &&MaskedPrefix| net.length < REGION_BITS_V6 && net.bits < FIRST_OF_LINKS;
        let all_of_ipv6 = self.networks[1].iter().find(is_wide).is_some();
        self.regions.iter().copied().chain([u64::from(all_of_ipv6)])
    }

    /// Returns the bits and length of every protected prefix for the XDP program, with IPv4 mapped into IPv6.
    pub fn prefixes(&self) -> BTreeSet<(u128, u8)> {
        const MAPPED_BITS: u8 = 96;
        let [v4, v6] = &self.networks;
        let v4 = v4.iter().map(|net| (net.bits, MAPPED_BITS + net.length));
        let hosts = self.singles.keys().copied().chain(self.closed.iter().map(|port| bits(port.host)));
        let singles = hosts.map(|bits| (bits, u128::BITS as u8));
        v4.chain(v6.iter().map(|net| (net.bits, net.length))).chain(singles).collect()
    }

    /// Returns all protected prefixes except the LAC addresses, which may be inside a subscriber's network.
    pub fn nets(&self) -> &BTreeSet<IpNet> {
        &self.nets
    }

    /// Returns the length of the longest protected prefix that covers `address`.
    fn covering(&self, address: IpAddr) -> Option<u8> {
        let bits = bits(address);
        let single = self.singles.get(&bits).copied();
        if let Some(1..) = single {
            return single;
        }
        let mut networks = self.networks[usize::from(address.is_ipv6())].iter();
        let net = networks.find(|net| bits & net.mask == net.bits);
        net.map(|net| net.length).or(single)
    }

    /// Returns whether a subscriber's packet must be dropped. `routes` holds the addresses and prefixes of
    /// all sessions.
    pub fn stops(&self, routes: &Routes, session: &Session, view: &IpHeaderView, packet: &[u8]) -> bool {
        if self.is_closed(view, packet) {
            return true;
        }
        let Some(length) = self.covering(view.destination) else {
            return false;
        };
        // The more specific prefix wins. On a tie, the subscriber's route wins.
        if routes.has_longer(view.destination, length.saturating_sub(1)) {
            return false;
        }
        let Some(flow) = PacketFields::of(view, packet) else {
            return true;
        };
        !(is_dns_query(session, &flow) || is_answer(session, &flow, view, packet) || self.is_open(&flow))
    }

    fn is_closed(&self, view: &IpHeaderView, packet: &[u8]) -> bool {
        let host = view.destination;
        let mut from_host = self.closed.range(ClosedPort { host, protocol: 0, port: 0 }..);
        if from_host.next().is_none_or(|it| it.host != host) {
            return false;
        }
        // A truncated header could hide the port. A later fragment is useless without the first.
        PacketFields::of(view, packet).is_none_or(|flow| {
            let port = flow.ports().map(|(_, port)| ClosedPort { host, protocol: flow.protocol, port });
            port.is_some_and(|port| self.closed.contains(&port)) && !self.is_open(&flow)
        })
    }

    fn is_open(&self, flow: &PacketFields) -> bool {
        self.open.iter().any(|rule| rule.fits(Direction::In, flow))
    }
}

impl MaskedPrefix {
    fn of(net: &IpNet) -> Self {
        let unused = u32::from(net.max_prefix_len() - net.prefix_len());
        let mask = u128::MAX.checked_shl(unused).unwrap_or(0);
        Self { bits: bits(net.network()) & mask, mask, length: net.prefix_len() }
    }
}

/// Returns the address as 128 bits. IPv4 is mapped into IPv6, so that the families do not collide.
fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => 0xffff << 32 | u128::from(address.to_bits()),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Returns the region of an address. It depends only on the first [`REGION_BITS_V4`] or [`REGION_BITS_V6`]
/// bits.
fn region(address: IpAddr) -> usize {
    match address {
        IpAddr::V4(address) => (address.to_bits() >> 16) as usize,
        // Fibonacci hashing (2^32 divided by the golden ratio) spreads adjacent prefixes.
        IpAddr::V6(address) => (((address.to_bits() >> 96) as u32).wrapping_mul(0x9e37_79b9) >> 16) as usize,
    }
}

fn regions_of(net: &IpNet) -> std::ops::Range<usize> {
    let first = region(net.network());
    match net {
        IpNet::V4(net) => first..first + (1 << REGION_BITS_V4.saturating_sub(net.prefix_len())),
        IpNet::V6(_) => first..first + 1,
    }
}

/// Returns whether the packet is a query, or any later TCP or UDP fragment, for one of the session's DNS
/// servers.
fn is_dns_query(session: &Session, flow: &PacketFields) -> bool {
    let is_dns = match flow.transport {
        TransportFields::Elsewhere => matches!(flow.protocol, TCP | UDP),
        _ => flow.ports().is_some_and(|(_, port)| port == DNS_PORT),
    };
    is_dns && session.shared.has_name_server(flow.destination)
}

/// Returns whether the packet is a reply to traffic from the protected host. Non-initial fragments never
/// qualify: they could fill the kernel's reassembly memory, which datagrams from LACs need.
fn is_answer(session: &Session, flow: &PacketFields, view: &IpHeaderView, packet: &[u8]) -> bool {
    match (flow.transport, flow.protocol) {
        (TransportFields::Tcp { flags, .. }, _) => flags & (ACK | RST) != 0,
        (TransportFields::Icmp(0), ICMP) | (TransportFields::Icmp(129), ICMPV6) => true,
        (TransportFields::Icmp(3 | 11 | 12), ICMP) | (TransportFields::Icmp(1..=4), ICMPV6) => {
            let location = TransportLocation::of(view, packet);
            let quoted = location.and_then(|location| packet.get(location.at + ICMP_HEADER..view.length));
            quoted
                .and_then(quoted_addresses)
                .is_some_and(|(from, to)| from == view.destination && session.owns(to))
        }
        _ => false,
    }
}

/// Returns the source and destination of the truncated packet that an ICMP error quotes.
fn quoted_addresses(packet: &[u8]) -> Option<(IpAddr, IpAddr)> {
    match packet.first()? >> 4 {
        4 => {
            let address = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
            Some((address(12)?, address(16)?))
        }
        6 => {
            let address = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
            Some((address(8)?, address(24)?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::samples::builder::ip_packet;
    use crate::samples::entries::{session, tunnel};
    use crate::{ForwardingTable, TableUpdate};

    const SUBSCRIBER: [u8; 4] = [100, 64, 0, 9];
    const HOST: [u8; 4] = [192, 0, 2, 7];
    const SERVER: [u8; 4] = [192, 0, 2, 53];
    const LAC: [u8; 4] = [198, 51, 100, 1];
    const SUBSCRIBER6: [u8; 16] = [0x20, 1, 0xd, 0xb8, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
    const HOST6: [u8; 16] = [0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];

    fn net(text: &str) -> IpNet {
        text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).unwrap_or_else(|_| panic!("{text}"))
    }

    /// Builds a table with two subscribers. The first has a protected DNS server, IPv6 and a routed network.
    /// The second has an address that a test also lists as protected.
    fn table() -> ForwardingTable {
        let mut table = ForwardingTable::new(&[]);
        table.apply(TableUpdate::Tunnel(tunnel(4)));
        let mut first = session(4, 10, SUBSCRIBER);
        first.ipv6 = true;
        first.routes = vec![net("2001:db8:900::/40").into(), net("10.8.0.0/16").into()];
        first.name_servers = Arc::new(vec![SERVER.into()]);
        table.apply(TableUpdate::Session(first));
        table.apply(TableUpdate::Session(session(4, 11, [100, 64, 0, 10])));
        table
    }

    fn protected(nets: &[&str]) -> ProtectedAddresses {
        let open = ["permit in tcp from any to 192.0.2.80 80,443"];
        let open = open.map(|rule| rule.parse().expect("a rule"));
        let lacs = [LAC, [10, 8, 7, 8]].map(IpAddr::from);
        ProtectedAddresses::new(nets.iter().map(|text| net(text)), lacs, open.into())
    }

    fn is_blocked(protected: &ProtectedAddresses, id: u16, packet: &[u8]) -> bool {
        let table = table();
        let view = IpHeaderView::parse(packet).expect("well formed");
        let session = table.session(table.find_session(4, id).expect("session exists"));
        let stops = protected.stops(table.routes(), session, &view, packet);
        assert!(!stops || protected.may_cover(view.destination));
        stops
    }

    fn udp(to: [u8; 4], port: u16) -> Vec<u8> {
        ip_packet(SUBSCRIBER, to, 64).udp(4000, port, b"?")
    }

    fn tcp(to: [u8; 4], port: u16) -> Vec<u8> {
        ip_packet(SUBSCRIBER, to, 64).syn(port)
    }

    fn icmp(to: [u8; 4], kind: u8, code: u8, rest: &[u8]) -> Vec<u8> {
        ip_packet(SUBSCRIBER, to, 64).icmp(kind, code, rest)
    }

    fn icmp6(to: [u8; 16], kind: u8, rest: &[u8]) -> Vec<u8> {
        ip_packet(SUBSCRIBER6, to, 64).icmp(kind, 0, rest)
    }

    #[test]
    fn new_connections_to_protected_addresses_are_blocked() {
        let protected = protected(&["192.0.2.0/24", "224.0.0.0/4"]);
        for (packet, expected) in [
            (tcp(HOST, 22), true),
            (tcp(SERVER, 22), true),
            (udp(HOST, 53), true),
            (udp(LAC, 1701), true),
            (udp([239, 1, 2, 3], 5353), true),
            (icmp(HOST, 8, 0, b"ping"), true),
            (udp(SERVER, 53), false),
            (tcp(SERVER, 53), false),
            (tcp([192, 0, 2, 80], 443), false),
            (tcp([192, 0, 2, 80], 22), true),
            (tcp([198, 51, 100, 2], 22), false),
            (tcp([203, 0, 113, 9], 443), false),
        ] {
            assert_eq!(is_blocked(&protected, 10, &packet), expected, "{packet:?}");
        }
        let other = udp(SERVER, 53);
        assert!(is_blocked(&protected, 11, &other), "the session has no DNS server");
    }

    #[test]
    fn replies_and_icmp_errors_about_the_subscribers_packets_pass() {
        let protected = protected(&["192.0.2.7", "2001:db8::7"]);
        let mut answer = tcp(HOST, 40_000);
        answer[33] = 0x12;
        assert!(!is_blocked(&protected, 10, &answer));
        assert!(!is_blocked(&protected, 10, &icmp(HOST, 0, 0, b"pong")));
        let quote = |from: [u8; 4], to: [u8; 4]| {
            let mut quote = vec![0x45, 0, 5, 220, 0, 0, 0x40, 0, 64, 17, 0, 0];
            quote.extend([from, to].concat());
            quote.extend([0; 8]);
            quote
        };
        for (from, to, expected) in [
            (HOST, SUBSCRIBER, false),
            (HOST, [10, 8, 0, 1], false),
            // An error about a datagram to a LAC could falsely lower the path MTU.
            (HOST, [198, 51, 100, 1], true),
            (SERVER, SUBSCRIBER, true),
        ] {
            let error = icmp(HOST, 3, 4, &quote(from, to));
            assert_eq!(is_blocked(&protected, 10, &error), expected, "{from:?} {to:?}");
        }
        assert!(is_blocked(&protected, 10, &icmp(HOST, 3, 4, &[0x45; 12])));
        let quote = |to: [u8; 16]| [&[0x60, 0, 0, 0, 5, 0, 17, 64][..], &HOST6, &to].concat();
        for (packet, expected) in [
            (icmp6(HOST6, 129, b"pong"), false),
            (icmp6(HOST6, 128, b"ping"), true),
            (icmp6(HOST6, 2, &quote(SUBSCRIBER6)), false),
            (icmp6(HOST6, 2, &quote(HOST6)), true),
        ] {
            assert_eq!(is_blocked(&protected, 10, &packet), expected, "{packet:?}");
        }
    }

    #[test]
    fn session_routes_override_less_specific_protected_prefixes() {
        let held = protected(&["100.64.0.10", "10.8.1.0/24", "10.0.0.0/8", "10.8.9.9"]);
        let lacs = protected(&[]);
        assert!(!is_blocked(&lacs, 11, &tcp([10, 8, 7, 8], 80)), "a LAC behind the first");
        for (address, expected) in [
            ([100, 64, 0, 10], false),
            // Inside the subscriber's /16, which overrides the protected /8 but not the longer prefixes.
            ([10, 8, 7, 7], false),
            ([10, 8, 1, 1], true),
            ([10, 8, 9, 9], true),
            ([10, 9, 0, 1], true),
        ] {
            assert_eq!(is_blocked(&held, 10, &tcp(address, 80)), expected, "{address:?}");
        }
    }

    #[test]
    fn later_fragments_pass_only_to_the_sessions_dns_server() {
        let protected = protected(&["192.0.2.0/24"]);
        let later = |mut packet: Vec<u8>| {
            packet[7] = 100;
            packet
        };
        assert!(!is_blocked(&protected, 10, &later(udp(SERVER, 7))));
        assert!(is_blocked(&protected, 10, &later(udp(HOST, 7))));
        assert!(is_blocked(&protected, 10, &later(icmp(HOST, 0, 0, b""))));
    }

    proptest! {
        #[test]
        fn prefilter_never_misses_a_protected_address(
            bits in any::<u128>(), length in 0..=128_u8, inside in any::<u128>(), is_ipv4 in any::<bool>(),
        ) {
            let net = match is_ipv4 {
                true => IpNet::new(((bits as u32).to_be_bytes()).into(), length / 4),
                false => IpNet::new(bits.to_be_bytes().into(), length),
            };
            let net = net.expect("the length fits").trunc();
            let address: IpAddr = match (net.network(), net.hostmask()) {
                (IpAddr::V4(net), IpAddr::V4(mask)) => {
                    std::net::Ipv4Addr::from(net.to_bits() | mask.to_bits() & inside as u32).into()
                }
                (IpAddr::V6(net), IpAddr::V6(mask)) => {
                    std::net::Ipv6Addr::from(net.to_bits() | mask.to_bits() & inside).into()
                }
                _ => unreachable!("one family"),
            };
            let protected = ProtectedAddresses::new([net], [], Vec::new());
            prop_assert!(protected.may_cover(address));
            prop_assert_eq!(protected.covering(address), Some(net.prefix_len()));
        }
    }

    #[test]
    fn closed_port_leaves_the_other_ports_of_its_host_open() {
        const RADIUS: [u8; 4] = [203, 0, 113, 5];
        let closed = BTreeSet::from([ClosedPort { host: RADIUS.into(), protocol: UDP, port: 1812 }]);
        let protected = protected(&[]).with_closed_ports(closed.clone());
        let packets = [udp(RADIUS, 1812), udp(RADIUS, 53), udp([203, 0, 113, 4], 1812)];
        assert_eq!(packets.map(|packet| is_blocked(&protected, 10, &packet)), [true, false, false]);
        assert!(
            protected.prefixes().contains(&(bits(RADIUS.into()), 128)),
            "the fast path must not forward it"
        );
        let open = vec!["permit in ip from any to any".parse().expect("a rule")];
        let disabled = ProtectedAddresses::new([], [], open).with_closed_ports(closed);
        assert!(!is_blocked(&disabled, 10, &udp(RADIUS, 1812)));
    }
}
