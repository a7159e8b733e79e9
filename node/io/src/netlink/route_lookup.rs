//! Route lookups with `RTM_GETROUTE` and `RTM_F_FIB_MATCH`. A lookup follows the policy routing rules for the source
//! address and the input interface.
//!
//! With that flag, the kernel returns the matching table entry, including its prefix length. No packet is sent.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::RouteNetlinkMessage::GetRoute;
use netlink_packet_route::route::{RouteAttribute, RouteFlags, RouteMessage, RouteType, RouteVia};

use super::message::{attribute, parse_u32};
use super::route_tables::{ROUTE_HEADER, RouteEntry, ip_address, route_attributes};
use super::{Netlink, NetlinkRequest, family};

/// The next hop's link is down or has no carrier.
const UNUSABLE: RouteFlags = RouteFlags::Dead.union(RouteFlags::LinkDown);
/// Size of `struct rtnexthop` in bytes.
const NEXT_HOP_HEADER: usize = 8;

/// Root DNS servers in different networks, used to check for routes to the internet. Every provider has a
/// default route or specific routes to them. No packets are sent to them.
pub const INTERNET: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(198, 41, 0, 4)),
    IpAddr::V4(Ipv4Addr::new(192, 5, 5, 241)),
    IpAddr::V4(Ipv4Addr::new(193, 0, 14, 129)),
    IpAddr::V4(Ipv4Addr::new(202, 12, 27, 33)),
];
/// The IPv6 equivalent of [`INTERNET`], used if subscribers have only IPv6.
pub const INTERNET6: [IpAddr; 3] = [
    IpAddr::V6(Ipv6Addr::new(0x2001, 0x503, 0xba3e, 0, 0, 0, 2, 0x30)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0x7fd, 0, 0, 0, 0, 0, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdc3, 0, 0, 0, 0, 0, 0x35)),
];

/// The result of a route lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MatchedRoute {
    /// Prefix length; 0 is the default route.
    pub prefix: u8,
    /// Index of the output interface, or `None` for a multipath route.
    pub interface: Option<u32>,
    /// The gateway, or `None` for a multipath or directly connected route.
    pub gateway: Option<IpAddr>,
}

/// One next hop of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hop {
    /// Index of the interface.
    pub interface: u32,
    /// The gateway, or `None` if the destination is directly connected.
    pub router: Option<IpAddr>,
}

impl Netlink {
    /// Looks up the route from the local address `from` to `to`. Returns `None` if there is no route, if the
    /// route drops or rejects packets or has no carrier, or if `from` is not local.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn find_route(&mut self, from: Option<IpAddr>, to: IpAddr) -> io::Result<Option<MatchedRoute>> {
        self.look_up(lookup_request(from, to, None), parse_route)
    }

    /// Looks up the route for a forwarded packet that arrives on `interface`. Returns `None` if there is no
    /// usable route, forwarding is disabled, or the source address would be rejected.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn find_forward(
        &mut self,
        from: IpAddr,
        interface: u32,
        to: IpAddr,
    ) -> io::Result<Option<MatchedRoute>> {
        self.look_up(lookup_request(Some(from), to, Some(interface)), parse_route)
    }

    /// Returns the gateways towards `to`. The list is empty if `to` is directly connected or unreachable.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn find_routers(&mut self, to: IpAddr) -> io::Result<Vec<IpAddr>> {
        self.look_up(lookup_request(None, to, None), |route| routers(route, family(to)))
    }

    /// Returns all next hops towards `to`, or an empty list if there is no route. `from` is a local address,
    /// or the source of a packet that arrives on the interface `ingress`.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn find_hops(
        &mut self,
        from: Option<IpAddr>,
        ingress: Option<u32>,
        to: IpAddr,
    ) -> io::Result<Vec<Hop>> {
        self.look_up(lookup_request(from, to, ingress), |route| hops(route, family(to)))
    }

    /// Returns what `read` finds in the matching route, or the default value if there is no route.
    fn look_up<T: Default>(&mut self, question: RouteMessage, read: impl Fn(&[u8]) -> T) -> io::Result<T> {
        let mut found = T::default();
        match self.stream_dump(&NetlinkRequest::of(GetRoute(question), 0), |route| found = read(route)) {
            Err(error) if !is_no_route(&error) => Err(error),
            _ => Ok(found),
        }
    }
}

/// Returns whether the error means "no route": unreachable or forwarding disabled, a prohibit route, a failed
/// reverse path check, a blackhole route or non-local source, or an unsupported address family.
fn is_no_route(error: &io::Error) -> bool {
    let codes = [
        libc::ENETUNREACH,
        libc::EHOSTUNREACH,
        libc::EACCES,
        libc::EXDEV,
        libc::EINVAL,
        libc::EAFNOSUPPORT,
        libc::EOPNOTSUPP,
    ];
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

fn lookup_request(from: Option<IpAddr>, to: IpAddr, interface: Option<u32>) -> RouteMessage {
    let bits = |address| IpNet::from(address).prefix_len();
    let from = from.filter(|from| from.is_ipv4() == to.is_ipv4());
    let mut request = RouteMessage::default();
    request.header.address_family = family(to);
    request.header.destination_prefix_length = bits(to);
    request.header.source_prefix_length = from.map_or(0, bits);
    request.header.flags = RouteFlags::FibMatch;
    request.attributes.push(RouteAttribute::Destination(to.into()));
    request.attributes.extend(from.map(|from| RouteAttribute::Source(from.into())));
    request.attributes.extend(interface.map(RouteAttribute::Iif));
    request
}

/// Returns `None` for an unusable route.
fn parse_route(message: &[u8]) -> Option<MatchedRoute> {
    let RouteEntry { header, route, gateway } = RouteEntry::parse(message)?;
    let is_usable =
        matches!(header.kind, RouteType::Unicast | RouteType::Local) && !header.flags.intersects(UNUSABLE);
    let interface = Some(route.interface).filter(|index| *index != 0);
    is_usable.then_some(MatchedRoute { prefix: route.to.prefix_len(), interface, gateway })
}

/// Returns the output interface and the attributes of the route itself and of each multipath next hop.
///
/// `RouteAttribute::MultiPath` would lose all next hops if it cannot decode the encapsulation of one.
fn next_hop_attributes(route: &[u8]) -> Vec<(Option<u32>, &[u8])> {
    let attributes = route.get(ROUTE_HEADER..).unwrap_or_default();
    let interface = attribute(attributes, libc::RTA_OIF).and_then(parse_u32);
    let mut found = vec![(interface, attributes)];
    let mut hops = attribute(attributes, libc::RTA_MULTIPATH).unwrap_or_default();
    // struct rtnexthop: length with its attributes, flags, weight, interface.
    while let Some(length) = hops.first_chunk().map(|length| usize::from(u16::from_ne_bytes(*length))) {
        let Some(hop) = hops.get(NEXT_HOP_HEADER..length) else {
            break;
        };
        found.push((parse_u32(&hops[4..NEXT_HOP_HEADER]), hop));
        hops = hops.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    found
}

fn hops(route: &[u8], family: AddressFamily) -> Vec<Hop> {
    let hops = next_hop_attributes(route).into_iter();
    hops.filter_map(|(interface, hop)| {
        Some(Hop { interface: interface?, router: parse_gateway(hop, family) })
    })
    .collect()
}

fn routers(route: &[u8], family: AddressFamily) -> Vec<IpAddr> {
    let hops = next_hop_attributes(route).into_iter();
    hops.filter_map(|(_, hop)| parse_gateway(hop, family)).collect()
}

fn parse_gateway(attributes: &[u8], family: AddressFamily) -> Option<IpAddr> {
    route_attributes(attributes, family).find_map(|it| match it {
        RouteAttribute::Gateway(address) => ip_address(&address),
        // Only an IPv4 route can have a gateway of the other address family.
        RouteAttribute::Via(RouteVia::Inet6(address)) => Some(address.into()),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::attributes;

    const ROUTER: [u8; 4] = [10, 1, 1, 1];

    /// Builds a reply with a /16 route through interface 7.
    fn route_reply(kind: u8, flags: u32) -> Vec<u8> {
        let mut answer = vec![libc::AF_INET as u8, 16, 0, 0, 0, 0, 0, kind];
        answer.extend(flags.to_ne_bytes());
        answer.extend(attributes(&[
            (libc::RTA_DST, vec![10, 10, 0, 0]),
            (libc::RTA_OIF, 7u32.to_ne_bytes().to_vec()),
            (libc::RTA_GATEWAY, ROUTER.to_vec()),
        ]));
        answer
    }

    #[test]
    fn blackhole_reject_and_link_down_routes_are_unusable() {
        let good = MatchedRoute { prefix: 16, interface: Some(7), gateway: Some(ROUTER.into()) };
        let cases = [
            (libc::RTN_UNICAST, 0, Some(good)),
            (libc::RTN_LOCAL, 0, Some(good)),
            (libc::RTN_UNICAST, 1, None),
            (libc::RTN_UNICAST, 16, None),
            (libc::RTN_BLACKHOLE, 0, None),
            (libc::RTN_UNREACHABLE, 0, None),
            (libc::RTN_PROHIBIT, 0, None),
        ];
        for (kind, flags, expected) in cases {
            assert_eq!(parse_route(&route_reply(kind, flags)), expected, "{kind}, {flags:#x}");
        }
    }

    #[test]
    fn multipath_next_hops_are_parsed_with_ipv4_and_ipv6_gateways() {
        let route = |attributes: &[u8]| [&[0; ROUTE_HEADER], attributes].concat();
        let routers = |attributes: &[u8]| routers(&route(attributes), AddressFamily::Inet);
        let hops = |attributes: &[u8]| hops(&route(attributes), AddressFamily::Inet);
        let attribute = |kind: u16, value: &[u8]| attributes(&[(kind, value.to_vec())]);
        let next_hop = |attributes: Vec<u8>| {
            let length = (NEXT_HOP_HEADER + attributes.len()) as u16;
            let interface = 7u32.to_ne_bytes();
            [&length.to_ne_bytes()[..], &[0; 2], &interface, &attributes].concat()
        };
        let far: IpAddr = "fe80::7".parse().expect("an address");
        let IpAddr::V6(of_ipv6) = far else { panic!("expected an IPv6 address") };
        let via = [&(libc::AF_INET6 as u16).to_ne_bytes()[..], &of_ipv6.octets()].concat();
        let next_hops = [
            next_hop(attribute(libc::RTA_GATEWAY, &ROUTER)),
            // An MPLS encapsulation that cannot be decoded.
            next_hop(
                [attribute(libc::RTA_ENCAP_TYPE, &1u16.to_ne_bytes()), attribute(libc::RTA_ENCAP, &[0])]
                    .concat(),
            ),
            next_hop(attribute(libc::RTA_VIA, &via)),
        ];
        let several = attribute(libc::RTA_MULTIPATH, &next_hops.concat());
        assert_eq!(routers(&several), [ROUTER.into(), far]);
        let hop = |router| Hop { interface: 7, router };
        assert_eq!(hops(&several), [Some(ROUTER.into()), None, Some(far)].map(hop));
        assert_eq!(routers(&attribute(libc::RTA_GATEWAY, &ROUTER)), [IpAddr::from(ROUTER)]);
        for length in 0..several.len() {
            assert!(routers(&several[..length]).len() <= 2, "{length}");
        }
    }

    #[test]
    fn truncated_route_reply_is_tolerated() {
        let whole = route_reply(libc::RTN_UNICAST, 0);
        for length in 0..whole.len() {
            let found = parse_route(&whole[..length]);
            assert!(found.is_none_or(|found| found.gateway.is_none()), "{length}");
        }
    }

    #[test]
    fn lookup_finds_loopback_route_but_not_from_non_local_source() {
        let mut netlink = Netlink::open().expect("needs no privileges");
        let (loopback, foreign) = ([127, 0, 0, 1].into(), [192, 0, 2, 77].into());
        for from in [None, Some(loopback)] {
            let found = netlink.find_route(from, loopback).expect("answered");
            assert!(found.is_some_and(|found| found.prefix >= 8), "{found:?}");
        }
        assert_eq!(netlink.find_route(Some(foreign), loopback).expect("answered"), None);
        let loopback = std::net::Ipv6Addr::LOCALHOST.into();
        assert!(netlink.find_route(Some(foreign), loopback).is_ok(), "another family's source is left out");
    }
}
