//! Route lookups with `RTM_GETROUTE` and `RTM_F_FIB_MATCH`. A lookup follows the policy routing rules for the source
//! address and the input interface.
//!
//! With that flag, the kernel returns the matching table entry, including its prefix length. No packet is sent.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{HEADER, Netlink, NetlinkRequest, family, parse_ack};

/// `RTM_F_FIB_MATCH` from linux/rtnetlink.h. Kernels before 4.13 ignore the flag and reply with a host route.
const FIB_MATCH: u32 = 0x2000;
/// `RTNH_F_DEAD` and `RTNH_F_LINKDOWN`: the next hop's link is down or has no carrier.
const UNUSABLE: u32 = 1 | 16;
/// Size of `struct rtmsg` in bytes.
pub(super) const ROUTE_HEADER: usize = 12;
/// Offset of `rtm_flags` in a route message.
const FLAGS: usize = HEADER + 8;
/// `NLA_TYPE_MASK`, which removes the nesting and byte order flags from an attribute type.
const ATTRIBUTE_TYPE_MASK: u16 = 0x3fff;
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
        let found = self.look_up(lookup_request(None, to, None), |answer, sequence| {
            parse_route(answer, sequence)?;
            Some(Some(routers(&answer[HEADER + ROUTE_HEADER..])))
        });
        found.map(Option::unwrap_or_default)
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
        let found = self.look_up(lookup_request(from, to, ingress), |answer, sequence| {
            parse_route(answer, sequence)?;
            Some(Some(hops(&answer[HEADER + ROUTE_HEADER..])))
        });
        found.map(Option::unwrap_or_default)
    }

    fn look_up<T>(
        &mut self,
        question: NetlinkRequest,
        read: impl Fn(&[u8], u32) -> Option<Option<T>>,
    ) -> io::Result<Option<T>> {
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&question.finish(self.sequence))?;
        let mut found = None;
        loop {
            let mut answer = [0; 2048];
            let length = self.socket.read(&mut answer)?;
            let answer = &answer[..length];
            if let Some(route) = read(answer, self.sequence) {
                found = route;
            }
            match parse_ack(answer, self.sequence) {
                Some(Ok(())) => return Ok(found),
                Some(Err(error)) if is_no_route(&error) => return Ok(None),
                Some(Err(error)) => return Err(error),
                None => {}
            }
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

fn lookup_request(from: Option<IpAddr>, to: IpAddr, interface: Option<u32>) -> NetlinkRequest {
    let bits = |address: IpAddr| if address.is_ipv4() { 32 } else { 128 };
    let from = from.filter(|from| from.is_ipv4() == to.is_ipv4());
    let mut request = NetlinkRequest::new(libc::RTM_GETROUTE, 0);
    // struct rtmsg: family, lengths of destination and source, TOS, table, protocol, scope, type, flags.
    request.push_bytes(&[family(to), bits(to), from.map_or(0, bits), 0, 0, 0, 0, 0]);
    request.push_bytes(&FIB_MATCH.to_ne_bytes());
    request.address(libc::RTA_DST, to);
    if let Some(from) = from {
        request.address(libc::RTA_SRC, from);
    }
    if let Some(interface) = interface {
        request.attribute(libc::RTA_IIF, &interface.to_ne_bytes());
    }
    request
}

/// Parses the route in the reply to request `sequence`. Returns `Some(None)` for an unusable route, and
/// `None` for any other message.
fn parse_route(answer: &[u8], sequence: u32) -> Option<Option<MatchedRoute>> {
    let head = answer.first_chunk::<{ HEADER + ROUTE_HEADER }>()?;
    let word = |at: usize| u32::from_ne_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if u16::from_ne_bytes([head[4], head[5]]) != libc::RTM_NEWROUTE || word(8) != sequence {
        return None;
    }
    let kind = head[HEADER + 7];
    let usable = matches!(kind, libc::RTN_UNICAST | libc::RTN_LOCAL) && word(FLAGS) & UNUSABLE == 0;
    let attributes = &answer[HEADER + ROUTE_HEADER..];
    let interface = attribute(attributes, libc::RTA_OIF).and_then(self::parse_u32);
    Some(usable.then_some(MatchedRoute {
        prefix: head[HEADER + 1],
        interface,
        gateway: attribute(attributes, libc::RTA_GATEWAY).and_then(parse_address),
    }))
}

/// Returns the output interface and the attributes of the route itself and of each multipath next hop.
fn next_hop_attributes(attributes: &[u8]) -> Vec<(Option<u32>, &[u8])> {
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

fn hops(attributes: &[u8]) -> Vec<Hop> {
    let hops = next_hop_attributes(attributes).into_iter();
    hops.filter_map(|(interface, hop)| {
        let router = parse_gateway(hop);
        interface.map(|interface| Hop { interface, router })
    })
    .collect()
}

fn routers(attributes: &[u8]) -> Vec<IpAddr> {
    let hops = next_hop_attributes(attributes).into_iter();
    hops.filter_map(|(_, hop)| parse_gateway(hop)).collect()
}

/// Parses the gateway. A gateway of the other address family is in RTA_VIA, after a two-byte family field.
fn parse_gateway(attributes: &[u8]) -> Option<IpAddr> {
    let via = || attribute(attributes, libc::RTA_VIA)?.get(2..);
    attribute(attributes, libc::RTA_GATEWAY).or_else(via).and_then(parse_address)
}

pub(super) fn parse_address(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from).ok();
    v4.or_else(|| <[u8; 16]>::try_from(octets).map(IpAddr::from).ok())
}

pub(super) fn parse_u32(octets: &[u8]) -> Option<u32> {
    octets.try_into().map(u32::from_ne_bytes).ok()
}

/// Returns the value of the first attribute of type `wanted`.
pub(crate) fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let head = attributes.first_chunk::<4>()?;
        let length = usize::from(u16::from_ne_bytes([head[0], head[1]]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([head[2], head[3]]) & ATTRIBUTE_TYPE_MASK == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTER: [u8; 4] = [10, 1, 1, 1];

    /// Builds a reply with a /16 route through interface 7.
    fn route_reply(kind: u8, flags: u32) -> Vec<u8> {
        let mut answer = vec![0; HEADER + ROUTE_HEADER];
        answer[4..6].copy_from_slice(&libc::RTM_NEWROUTE.to_ne_bytes());
        answer[8..12].copy_from_slice(&3u32.to_ne_bytes());
        (answer[HEADER + 1], answer[HEADER + 7]) = (16, kind);
        answer[FLAGS..FLAGS + 4].copy_from_slice(&flags.to_ne_bytes());
        for (kind, value) in [
            (libc::RTA_DST, [10, 10, 0, 0]),
            (libc::RTA_OIF, 7u32.to_ne_bytes()),
            (libc::RTA_GATEWAY, ROUTER),
        ] {
            answer.extend(8u16.to_ne_bytes());
            answer.extend(kind.to_ne_bytes());
            answer.extend(value);
        }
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
            assert_eq!(parse_route(&route_reply(kind, flags), 3), Some(expected), "{kind}, {flags:#x}");
        }
        assert_eq!(
            parse_route(&route_reply(libc::RTN_UNICAST, 0), 4),
            None,
            "a reply to another request is ignored"
        );
    }

    #[test]
    fn multipath_next_hops_are_parsed_with_ipv4_and_ipv6_gateways() {
        let attribute = |kind: u16, value: &[u8]| {
            let length = (4 + value.len()) as u16;
            let mut octets = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
            octets.resize(octets.len().next_multiple_of(4), 0);
            octets
        };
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
            next_hop(Vec::new()),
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
            let found = parse_route(&whole[..length], 3).flatten();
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
