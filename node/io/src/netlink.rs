//! A minimal netlink client, mainly for rtnetlink(7). It changes links, addresses and routes, and its submodules query
//! the host's network configuration.
//!
//! Each request blocks the caller's thread until the kernel acknowledges it. The parent process has no async runtime
//! for a netlink crate, and must wait for nothing but the kernel.

mod addresses;
mod dump;
mod firewall;
pub(crate) mod ipsec;
mod links;
mod neighbours;
mod nftables;
mod notrack;
mod port_guard;
mod port_unreachable;
mod route_lookup;
mod route_tables;
mod routing_rules;
mod vrf_icmp_filter;
mod vrfs;

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use socket2::{Domain, Protocol, Socket, Type};

pub(crate) use addresses::InterfaceAddress;
pub(crate) use links::Bond;
pub use links::{Link, Vlan};
pub(crate) use neighbours::Neighbour;
pub(crate) use nftables::{NESTED, attributes};
pub use notrack::NotrackTable;
pub use port_guard::guard_ports;
pub use port_unreachable::suppress_port_unreachable;
pub(crate) use route_lookup::Hop;
pub(crate) use route_lookup::attribute;
pub use route_lookup::{INTERNET, INTERNET6, MatchedRoute};
pub(crate) use routing_rules::{DropRule, Dropped, ISOLATION_PRIORITY, RoutingRule};
pub(crate) use vrf_icmp_filter::VrfIcmpFilter;

/// The `rtm_protocol` value of Holdfast's routes, by which BIRD recognizes them. Neither the kernel nor
/// iproute2 assigns this value.
pub(crate) const ROUTE_PROTOCOL: u8 = 171;
/// Size of `struct nlmsghdr` in bytes.
const HEADER: usize = 16;
/// The kernel replies within the system call that sends the request, so a reply that takes this long will
/// never arrive.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A route through an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Destination prefix.
    pub to: IpNet,
    /// Index of the interface.
    pub interface: u32,
    /// Routing table ID.
    pub table: u32,
    /// Origin of the route (`rtm_protocol`).
    pub protocol: u8,
    /// Route priority. Zero means the highest priority in IPv4, 1024 in IPv6, and any metric when a route is
    /// removed.
    pub metric: u32,
}

/// A blocking netlink socket.
#[derive(Debug)]
pub struct Netlink {
    socket: Socket,
    sequence: u32,
}

/// A netlink request under construction: header and payload. The length in the header is filled in last.
#[derive(Clone)]
pub(crate) struct NetlinkRequest(Vec<u8>);

impl Netlink {
    /// Opens a `NETLINK_ROUTE` socket.
    ///
    /// # Errors
    /// The socket could not be created.
    pub fn open() -> io::Result<Self> {
        Self::open_protocol(libc::NETLINK_ROUTE)
    }

    /// Opens a socket for a netlink protocol such as `NETLINK_NETFILTER`.
    ///
    /// # Errors
    /// EPROTONOSUPPORT if the kernel lacks the protocol.
    pub(crate) fn open_protocol(part: libc::c_int) -> io::Result<Self> {
        let family = Domain::from(libc::AF_NETLINK);
        let socket = Socket::new(family, Type::RAW, Some(Protocol::from(part)))?;
        socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(Self { socket, sequence: 0 })
    }

    /// Sets a link up or down.
    ///
    /// # Errors
    /// ENODEV if the interface does not exist; EPERM without CAP_NET_ADMIN.
    pub fn set_link(&mut self, interface: u32, up: bool) -> io::Result<()> {
        let up = if up { libc::IFF_UP as u32 } else { 0 };
        let mut request = NetlinkRequest::new(libc::RTM_NEWLINK, 0);
        // struct ifinfomsg: family, padding, type, index, flags, change mask.
        request.push_bytes(&[libc::AF_UNSPEC as u8, 0, 0, 0]);
        for word in [interface, up, libc::IFF_UP as u32] {
            request.push_bytes(&word.to_ne_bytes());
        }
        self.execute(request)
    }

    /// Adds a /32 or /128 address to an interface, for immediate use. Succeeds if the interface already has
    /// the address.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub(crate) fn add_address(&mut self, interface: u32, address: IpAddr) -> io::Result<()> {
        let flags = libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
        let mut request = NetlinkRequest::new(libc::RTM_NEWADDR, flags);
        let length = IpNet::from(address).prefix_len();
        // struct ifaddrmsg: family, length of the prefix, flags, scope, index. Without NODAD an IPv6 address is
        // tentative for a second on some interfaces, and cannot be bound to.
        request.push_bytes(&[family(address), length, libc::IFA_F_NODAD as u8, 0]);
        request.push_bytes(&interface.to_ne_bytes());
        request.address(libc::IFA_LOCAL, address);
        request.address(libc::IFA_ADDRESS, address);
        self.execute(request)
    }

    /// Adds a route. Succeeds if the route already exists.
    ///
    /// # Errors
    /// ENETDOWN or ENETUNREACH while the link is down.
    pub(crate) fn add_route(&mut self, route: &Route) -> io::Result<()> {
        self.execute(route_request(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, route))
    }

    /// Adds a route without replacing an existing one.
    ///
    /// # Errors
    /// EEXIST if a route of any origin has the same destination and metric.
    pub(crate) fn add_new_route(&mut self, route: &Route) -> io::Result<()> {
        self.execute(route_request(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_EXCL, route))
    }

    /// Removes a route. Succeeds if the route or its interface does not exist.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub(crate) fn remove_route(&mut self, route: &Route) -> io::Result<()> {
        match self.execute(route_request(libc::RTM_DELROUTE, 0, route)) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENODEV)) => Ok(()),
            outcome => outcome,
        }
    }

    fn execute(&mut self, request: NetlinkRequest) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&request.finish(self.sequence))?;
        loop {
            let mut answer = [0; 1024];
            let length = self.socket.read(&mut answer)?;
            if let Some(outcome) = parse_ack(&answer[..length], self.sequence) {
                return outcome;
            }
        }
    }
}

/// Parses the NLMSG_ERROR result of request `sequence`. Returns `None` for other messages, such as a late
/// reply to an abandoned request.
fn parse_ack(answer: &[u8], sequence: u32) -> Option<io::Result<()>> {
    let word = |at: usize| {
        let octets = answer.get(at..at + 4)?;
        Some(u32::from_ne_bytes(octets.try_into().expect("four octets")))
    };
    let kind = u16::from_ne_bytes(answer.get(4..6)?.try_into().expect("two octets"));
    if i32::from(kind) != libc::NLMSG_ERROR || word(8)? != sequence {
        return None;
    }
    Some(match word(HEADER)? as i32 {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error.wrapping_neg())),
    })
}

fn route_request(kind: u16, flags: libc::c_int, route: &Route) -> NetlinkRequest {
    let mut request = NetlinkRequest::new(kind, flags);
    // struct rtmsg: family, lengths of destination and source, TOS, table (by attribute), protocol, scope, type, flags.
    request.push_bytes(&[
        family(route.to.addr()),
        route.to.prefix_len(),
        0,
        0,
        libc::RT_TABLE_UNSPEC,
        route.protocol,
        libc::RT_SCOPE_LINK,
        libc::RTN_UNICAST,
    ]);
    request.push_bytes(&0u32.to_ne_bytes());
    request.address(libc::RTA_DST, route.to.network());
    request.attribute(libc::RTA_OIF, &route.interface.to_ne_bytes());
    request.attribute(libc::RTA_TABLE, &route.table.to_ne_bytes());
    request.attribute(libc::RTA_PRIORITY, &route.metric.to_ne_bytes());
    request
}

fn family(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => libc::AF_INET as u8,
        IpAddr::V6(_) => libc::AF_INET6 as u8,
    }
}

impl NetlinkRequest {
    pub(crate) fn new(kind: u16, flags: libc::c_int) -> Self {
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_ACK | flags) as u16;
        let mut request = Self(vec![0; HEADER]);
        request.0[4..6].copy_from_slice(&kind.to_ne_bytes());
        request.0[6..8].copy_from_slice(&flags.to_ne_bytes());
        request
    }

    pub(crate) fn push_bytes(&mut self, octets: &[u8]) {
        self.0.extend_from_slice(octets);
    }

    /// Appends a `struct rtattr`: length including the header, type, value, and padding to four bytes.
    pub(crate) fn attribute(&mut self, kind: u16, value: &[u8]) {
        let length = u16::try_from(4 + value.len()).expect("attribute values are short");
        self.push_bytes(&length.to_ne_bytes());
        self.push_bytes(&kind.to_ne_bytes());
        self.push_bytes(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
    }

    fn address(&mut self, kind: u16, address: IpAddr) {
        match address {
            IpAddr::V4(address) => self.attribute(kind, &address.octets()),
            IpAddr::V6(address) => self.attribute(kind, &address.octets()),
        }
    }

    fn finish(mut self, sequence: u32) -> Vec<u8> {
        let length = u32::try_from(self.0.len()).expect("a request is short");
        self.0[..4].copy_from_slice(&length.to_ne_bytes());
        self.0[8..12].copy_from_slice(&sequence.to_ne_bytes());
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_carries_its_length_and_padded_attributes() {
        let mut request = NetlinkRequest::new(libc::RTM_NEWROUTE, libc::NLM_F_CREATE);
        request.attribute(7, &[1, 2, 3]);
        let octets = request.finish(9);
        assert_eq!(octets[..4], 24u32.to_ne_bytes());
        assert_eq!(octets[4..6], libc::RTM_NEWROUTE.to_ne_bytes());
        assert_eq!(octets[8..12], 9u32.to_ne_bytes());
        assert_eq!(octets[HEADER..HEADER + 2], 7u16.to_ne_bytes());
        assert_eq!(octets[HEADER + 4..], [1, 2, 3, 0]);
    }

    #[test]
    fn ack_is_matched_by_sequence_number_and_truncated_ack_is_ignored() {
        let mut answer = vec![0; 20];
        answer[4..6].copy_from_slice(&(libc::NLMSG_ERROR as u16).to_ne_bytes());
        answer[8..12].copy_from_slice(&3u32.to_ne_bytes());
        answer[16..20].copy_from_slice(&(-libc::ENODEV).to_ne_bytes());
        let error = parse_ack(&answer, 3).expect("ours").expect_err("refused");
        assert_eq!(error.raw_os_error(), Some(libc::ENODEV));
        assert!(parse_ack(&answer, 4).is_none());
        for length in 0..answer.len() {
            assert!(parse_ack(&answer[..length], 3).is_none());
        }
        answer[16..20].fill(0);
        assert!(parse_ack(&answer, 3).expect("ours").is_ok());
    }
}
