//! Reads the destinations that this host delivers locally, from the kernel's local routing table: its addresses,
//! broadcast addresses, multicast groups and local routes for whole networks. It also lists the routes that a Holdfast
//! process has created.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use netlink_packet_core::ParseableParametrized;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::RouteNetlinkMessage::GetRoute;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteLwEncapType, RouteMessage,
};

use super::message::decode;
use super::{Netlink, NetlinkRequest, ROUTE_PROTOCOL, Route};

/// Size of `struct rtmsg` in bytes.
pub(super) const ROUTE_HEADER: usize = 12;

/// The types of routes that drop packets.
pub(super) const DROP_ROUTE_TYPES: [u8; 3] = [libc::RTN_BLACKHOLE, libc::RTN_UNREACHABLE, libc::RTN_PROHIBIT];

/// A route as the kernel reports it.
pub(super) struct RouteEntry {
    pub header: RouteHeader,
    /// A route with several next hops has the interface 0.
    pub route: Route,
    /// The only gateway, if it has the route's address family.
    pub gateway: Option<IpAddr>,
}

impl Netlink {
    /// Returns Holdfast's routes through any interface, in all tables.
    pub(crate) fn all_our_routes(&mut self) -> io::Result<Vec<Route>> {
        let mut routes = Vec::new();
        self.dump_routes(0, ROUTE_PROTOCOL, 0, |entry| {
            routes.extend(Some(entry.route).filter(|route| route.protocol == ROUTE_PROTOCOL));
        })?;
        Ok(routes)
    }

    /// Returns all IPv4 and IPv6 destinations in the local routing table.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn own_networks(&mut self) -> io::Result<Vec<IpNet>> {
        let mut networks = Vec::new();
        self.dump_routes(libc::RT_TABLE_LOCAL, 0, 0, |entry| networks.extend(entry.local_network()))?;
        Ok(networks)
    }

    /// Returns the destination and metric of each Holdfast route through `interface` in `table`.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn our_routes(&mut self, interface: u32, table: u32) -> io::Result<Vec<(IpNet, u32)>> {
        let mut routes = Vec::new();
        self.dump_routes(0, ROUTE_PROTOCOL, 0, |RouteEntry { route, .. }| {
            let is_match =
                (route.protocol, route.interface, route.table) == (ROUTE_PROTOCOL, interface, table);
            routes.extend((is_match && route.to.prefix_len() > 0).then_some((route.to, route.metric)));
        })?;
        Ok(routes)
    }

    /// Returns for IPv4 and for IPv6 whether a blackhole, unreachable or prohibit route can drop a subscriber's packets.
    /// A default route cannot, and neither can one that loses to another route for the same prefix, as BIRD's do.
    pub(crate) fn has_drop_routes(&mut self) -> io::Result<[bool; 2]> {
        let mut networks = Vec::new();
        for kind in DROP_ROUTE_TYPES {
            let matters = |it: &RouteEntry| u8::from(it.header.kind) == kind && it.route.to.prefix_len() > 0;
            self.dump_routes(0, 0, kind, |entry| networks.extend(matters(&entry).then_some(entry.route.to)))?;
        }
        let mut found = [false; 2];
        for net in networks {
            let found = &mut found[usize::from(net.addr().is_ipv6())];
            let mut loses_at = |address| {
                io::Result::Ok(
                    self.find_route(None, address)?.is_some_and(|it| it.prefix == net.prefix_len()),
                )
            };
            *found = *found || !(loses_at(net.network())? || loses_at(net.broadcast())?);
        }
        Ok(found)
    }

    /// Visits the routes of all tables. A route with several next hops has no gateway, and the interface 0.
    pub(crate) fn for_each_route(&mut self, mut take: impl FnMut(Route, Option<IpAddr>)) -> io::Result<()> {
        self.dump_routes(0, 0, 0, |entry| take(entry.route, entry.gateway))
    }

    /// Dumps the routes that match `table`, `protocol` and the type `kind`. A value of 0 matches all.
    fn dump_routes(
        &mut self,
        table: u8,
        protocol: u8,
        kind: u8,
        mut take: impl FnMut(RouteEntry),
    ) -> io::Result<()> {
        // This makes the kernel apply the filter. If it fails, the kernel sends additional routes, which the
        // callers filter out.
        let _ = self.socket.set_netlink_strict_chk(true);
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut filter = RouteMessage::default();
            filter.header.address_family = family;
            filter.header.table = table;
            filter.header.protocol = protocol.into();
            filter.header.kind = kind.into();
            let question = NetlinkRequest::of(GetRoute(filter), libc::NLM_F_DUMP);
            // A full BGP table is too large to buffer, and the kernel never marks a dump of routes as interrupted.
            let result =
                self.stream_dump(&question, |it| RouteEntry::parse(it).into_iter().for_each(&mut take));
            // A host without IPv6 has no such table.
            if let Err(error) = result
                && !matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EAFNOSUPPORT | libc::EOPNOTSUPP))
            {
                return Err(error);
            }
        }
        Ok(())
    }
}

impl RouteEntry {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let header = RouteHeader::parse(message).ok()?;
        let length = header.destination_prefix_length;
        let mut to = (length == 0).then_some(match header.address_family {
            AddressFamily::Inet => Ipv4Addr::UNSPECIFIED.into(),
            _ => Ipv6Addr::UNSPECIFIED.into(),
        });
        let (mut interface, mut table, mut metric, mut gateway) = (0, 0, 0, None);
        for it in route_attributes(&message[ROUTE_HEADER..], header.address_family) {
            match it {
                RouteAttribute::Destination(address) => to = ip_address(&address),
                RouteAttribute::Gateway(address) => gateway = ip_address(&address),
                RouteAttribute::Oif(index) => interface = index,
                RouteAttribute::Table(id) => table = id,
                RouteAttribute::Priority(priority) => metric = priority,
                _ => {}
            }
        }
        let to = IpNet::new(to?, length).ok()?;
        let route = Route { to, interface, table, protocol: header.protocol.into(), metric };
        Some(Self { header, route, gateway })
    }

    /// Returns the destination of a route in the local table, unless it is a default route.
    fn local_network(&self) -> Option<IpNet> {
        Some(self.route.to).filter(|to| self.header.table == libc::RT_TABLE_LOCAL && to.prefix_len() > 0)
    }
}

pub(super) fn route_attributes(
    attributes: &[u8],
    family: AddressFamily,
) -> impl Iterator<Item = RouteAttribute> {
    decode(attributes, move |it| RouteAttribute::parse_with_param(it, (family, RouteLwEncapType::None)))
}

pub(super) fn ip_address(address: &RouteAddress) -> Option<IpAddr> {
    match *address {
        RouteAddress::Inet(address) => Some(address.into()),
        RouteAddress::Inet6(address) => Some(address.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(table: u8, to: [u8; 4], length: u8) -> Vec<u8> {
        let mut route = vec![0; ROUTE_HEADER];
        (route[0], route[1], route[4]) = (libc::AF_INET as u8, length, table);
        route.extend(crate::netlink::attributes(&[(libc::RTA_DST, to.to_vec())]));
        route
    }

    #[test]
    fn only_complete_routes_of_the_local_table_are_parsed() {
        let parse_local_route = |message: &[u8]| RouteEntry::parse(message)?.local_network();
        let ours = route(255, [127, 0, 0, 0], 8);
        assert_eq!(parse_local_route(&ours), "127.0.0.0/8".parse().ok());
        assert_eq!(parse_local_route(&route(254, [10, 1, 0, 0], 16)), None);
        for length in 0..ours.len() {
            assert_eq!(parse_local_route(&ours[..length]), None);
        }
    }

    #[test]
    fn local_networks_include_loopback_and_socket_is_reusable() {
        let mut netlink = Netlink::open().expect("needs no privileges");
        let loopback = std::net::IpAddr::from([127, 0, 0, 1]);
        for _ in 0..2 {
            let own = netlink.own_networks().expect("answered");
            assert!(own.iter().any(|net| net.contains(&loopback)), "{own:?}");
        }
        assert!(netlink.find_route(None, loopback).expect("answered").is_some());
    }
}
