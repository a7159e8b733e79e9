//! Reads the destinations that this host delivers locally, from the kernel's local routing table: its addresses,
//! broadcast addresses, multicast groups and local routes for whole networks. It also lists the routes that a Holdfast
//! process has created.

use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;

use ipnet::IpNet;

use super::route_lookup::{ROUTE_HEADER, attribute, parse_address, parse_u32};
use super::{Netlink, NetlinkRequest, ROUTE_PROTOCOL, Route};

/// `NETLINK_GET_STRICT_CHK` makes the kernel apply the filter in a dump request. Kernels before 4.20 lack the
/// option and send all tables.
const STRICT: libc::c_int = 12;

impl Netlink {
    /// Returns Holdfast's routes through any interface, in all tables.
    pub(crate) fn all_our_routes(&mut self) -> io::Result<Vec<Route>> {
        let mut routes = Vec::new();
        self.dump_routes(0, ROUTE_PROTOCOL, |message| {
            routes.extend(
                parse_any_route(message)
                    .map(|(route, _)| route)
                    .filter(|route| route.protocol == ROUTE_PROTOCOL),
            )
        })?;
        Ok(routes)
    }

    /// Returns all IPv4 and IPv6 destinations in the local routing table.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn own_networks(&mut self) -> io::Result<Vec<IpNet>> {
        let mut networks = Vec::new();
        self.dump_routes(libc::RT_TABLE_LOCAL, 0, |route| networks.extend(parse_local_route(route)))?;
        Ok(networks)
    }

    /// Returns the destination and metric of each Holdfast route through `interface` in `table`.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn our_routes(&mut self, interface: u32, table: u32) -> io::Result<Vec<(IpNet, u32)>> {
        let mut routes = Vec::new();
        self.dump_routes(0, ROUTE_PROTOCOL, |route| {
            routes.extend(parse_holdfast_route(route, interface, table))
        })?;
        Ok(routes)
    }

    /// Visits the routes of all tables. A route with several next hops has no gateway, and the interface 0.
    pub(crate) fn for_each_route(&mut self, mut take: impl FnMut(Route, Option<IpAddr>)) -> io::Result<()> {
        self.dump_routes(0, 0, |message| {
            if let Some((route, gateway)) = parse_any_route(message) {
                take(route, gateway);
            }
        })
    }

    /// Dumps the routes that match `table` and `protocol`. A value of 0 matches all.
    fn dump_routes(&mut self, table: u8, protocol: u8, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let on: libc::c_int = 1;
        let length = size_of_val(&on) as libc::socklen_t;
        // SAFETY: the descriptor is open, and the value is an int of the given length. If the call fails, the
        // kernel sends additional routes, which the callers filter out.
        let _ = unsafe {
            let value = std::ptr::from_ref(&on).cast();
            libc::setsockopt(self.socket.as_raw_fd(), libc::SOL_NETLINK, STRICT, value, length)
        };
        for family in [libc::AF_INET, libc::AF_INET6] {
            // struct rtmsg: family, lengths of destination and source, TOS, table, protocol, scope, type; its
            // flags follow.
            self.dump_family([family as u8, 0, 0, 0, table, protocol, 0, 0], &mut take)?;
        }
        Ok(())
    }

    fn dump_family(&mut self, which: [u8; 8], mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut question = NetlinkRequest::new(libc::RTM_GETROUTE, libc::NLM_F_DUMP);
        question.push_bytes(&which);
        question.push_bytes(&0u32.to_ne_bytes());
        // A full BGP table is too large to buffer, and the kernel never marks a dump of routes as interrupted.
        let result = self.stream_dump(question, |kind, route| {
            if kind == libc::RTM_NEWROUTE {
                take(route);
            }
        });
        match result {
            // A host without IPv6 has no such table.
            Err(error)
                if matches!(
                    error.raw_os_error(),
                    Some(libc::ENOENT | libc::EAFNOSUPPORT | libc::EOPNOTSUPP)
                ) =>
            {
                Ok(())
            }
            outcome => outcome.map(drop),
        }
    }
}

fn parse_any_route(message: &[u8]) -> Option<(Route, Option<IpAddr>)> {
    let (head, attributes) = message.split_at_checked(ROUTE_HEADER)?;
    let number = |kind| attribute(attributes, kind).and_then(parse_u32).unwrap_or(0);
    let address = |kind| attribute(attributes, kind).and_then(parse_address);
    let any = match i32::from(head[0]) {
        libc::AF_INET => IpAddr::from([0_u8; 4]),
        _ => IpAddr::from([0_u8; 16]),
    };
    let route = Route {
        to: IpNet::new(address(libc::RTA_DST).unwrap_or(any), head[1]).ok()?,
        interface: number(libc::RTA_OIF),
        table: number(libc::RTA_TABLE),
        protocol: head[5],
        metric: number(libc::RTA_PRIORITY),
    };
    Some((route, address(libc::RTA_GATEWAY)))
}

/// Returns the destination of a route if the route is in the local table.
fn parse_local_route(route: &[u8]) -> Option<IpNet> {
    let head = route.get(..ROUTE_HEADER)?;
    let (length, table) = (head[1], head[4]);
    let to = parse_address(attribute(&route[ROUTE_HEADER..], libc::RTA_DST)?)?;
    (table == libc::RT_TABLE_LOCAL).then(|| IpNet::new(to, length).ok()).flatten()
}

fn parse_holdfast_route(route: &[u8], interface: u32, table: u32) -> Option<(IpNet, u32)> {
    let (head, attributes) = route.split_at_checked(ROUTE_HEADER)?;
    let (length, protocol) = (head[1], head[5]);
    let number = |kind| attribute(attributes, kind).and_then(parse_u32);
    let to = IpNet::new(parse_address(attribute(attributes, libc::RTA_DST)?)?, length).ok()?;
    let is_match =
        (protocol, number(libc::RTA_OIF)?, number(libc::RTA_TABLE)?) == (ROUTE_PROTOCOL, interface, table);
    is_match.then(|| (to, number(libc::RTA_PRIORITY).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(table: u8, to: [u8; 4], length: u8) -> Vec<u8> {
        let mut route = vec![0; ROUTE_HEADER];
        (route[1], route[4]) = (length, table);
        route.extend(8u16.to_ne_bytes());
        route.extend(libc::RTA_DST.to_ne_bytes());
        route.extend(to);
        route
    }

    #[test]
    fn only_complete_routes_of_the_local_table_are_parsed() {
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
