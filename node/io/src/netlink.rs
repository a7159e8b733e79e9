//! A minimal netlink client, mainly for rtnetlink(7). It changes links, addresses and routes, and its submodules query
//! the host's network configuration.
//!
//! Each request blocks the caller's thread until the kernel acknowledges it, because the parent process has no async
//! runtime, and must wait for nothing but the kernel.

mod addresses;
mod dump;
mod firewall;
pub(crate) mod ipsec;
mod links;
mod message;
mod neighbours;
mod nftables;
mod notifications;
mod notrack;
mod port_guard;
mod port_unreachable;
mod route_lookup;
mod route_tables;
mod routing_rules;
#[cfg(test)]
mod tests;
mod vrf_icmp_filter;
mod vrfs;

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::RouteNetlinkMessage::{self, DelRoute, NewAddress, NewLink, NewRoute};
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::link::{LinkAttribute, LinkFlags, LinkMessage};
use netlink_packet_route::route::{RouteAttribute, RouteMessage, RouteScope, RouteType};
use netlink_sys::{Socket, SocketAddr};
use socket2::SockRef;

pub(crate) use addresses::InterfaceAddress;
pub(crate) use links::Bond;
pub use links::{Link, Vlan};
pub(crate) use message::{NetlinkRequest, attribute, attributes};
pub(crate) use neighbours::Neighbour;
pub(crate) use nftables::NESTED;
pub(crate) use notifications::Change;
pub use notrack::NotrackTable;
pub use port_guard::guard_ports;
pub(crate) use port_unreachable::is_port_unreachable_suppressed;
pub use port_unreachable::suppress_port_unreachable;
pub(crate) use route_lookup::Hop;
pub use route_lookup::{INTERNET, INTERNET6, MatchedRoute};
pub(crate) use routing_rules::{DropRule, Dropped, ISOLATION_PRIORITY, RoutingRule};
pub(crate) use vrf_icmp_filter::VrfIcmpFilter;

/// The `rtm_protocol` value of Holdfast's routes, by which BIRD recognizes them. Neither the kernel nor
/// iproute2 assigns this value.
pub(crate) const ROUTE_PROTOCOL: u8 = 171;
/// The upper bits of each sequence number, by which notifications of this program's own changes are recognized.
const OWN_SEQUENCES: u32 = (ROUTE_PROTOCOL as u32) << 24;
const SEQUENCE_COUNT: u32 = (1 << 24) - 1;
/// Room for an acknowledgement in bytes. One that reports an error repeats the request.
const ACK_LEN_MAX: usize = 4096;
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
        let netlink = Self { socket: Socket::new(part)?, sequence: 0 };
        netlink.set_timeout(REPLY_TIMEOUT)?;
        Ok(netlink)
    }

    /// Sets a link up or down.
    ///
    /// # Errors
    /// ENODEV if the interface does not exist; EPERM without CAP_NET_ADMIN.
    pub fn set_link(&mut self, interface: u32, up: bool) -> io::Result<()> {
        let mut link = link_message(interface, Vec::new());
        link.header.flags.set(LinkFlags::Up, up);
        link.header.change_mask = LinkFlags::Up;
        self.change(NewLink(link), 0)
    }

    /// Adds a /32 or /128 address to an interface, for immediate use. Succeeds if the interface already has
    /// the address.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub(crate) fn add_address(&mut self, interface: u32, address: IpAddr) -> io::Result<()> {
        let mut message = AddressMessage::default();
        message.header.family = family(address);
        message.header.prefix_len = IpNet::from(address).prefix_len();
        // Otherwise an IPv6 address is tentative for a second on some interfaces, and cannot be bound to.
        message.header.flags = AddressHeaderFlags::NoDad;
        message.header.index = interface;
        message.attributes = vec![AddressAttribute::Local(address), AddressAttribute::Address(address)];
        self.change(NewAddress(message), libc::NLM_F_CREATE | libc::NLM_F_REPLACE)
    }

    /// Adds a route. Succeeds if the route already exists.
    ///
    /// # Errors
    /// ENETDOWN or ENETUNREACH while the link is down.
    pub(crate) fn add_route(&mut self, route: &Route) -> io::Result<()> {
        self.change(NewRoute(route_message(route)), libc::NLM_F_CREATE | libc::NLM_F_REPLACE)
    }

    /// Adds a route without replacing an existing one.
    ///
    /// # Errors
    /// EEXIST if a route of any origin has the same destination and metric.
    pub(crate) fn add_new_route(&mut self, route: &Route) -> io::Result<()> {
        self.change(NewRoute(route_message(route)), libc::NLM_F_CREATE | libc::NLM_F_EXCL)
    }

    /// Removes a route. Succeeds if the route or its interface does not exist.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub(crate) fn remove_route(&mut self, route: &Route) -> io::Result<()> {
        self.remove_route_if_present(route_message(route))
    }

    fn remove_route_if_present(&mut self, route: RouteMessage) -> io::Result<()> {
        match self.change(DelRoute(route), 0) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENODEV)) => Ok(()),
            outcome => outcome,
        }
    }

    fn change(&mut self, message: RouteNetlinkMessage, flags: libc::c_int) -> io::Result<()> {
        self.execute(&NetlinkRequest::of(message, flags))
    }

    fn execute(&mut self, request: &NetlinkRequest) -> io::Result<()> {
        self.send(request)?;
        self.read_ack(|sequence| sequence == self.sequence)
    }

    fn send(&mut self, request: &NetlinkRequest) -> io::Result<()> {
        self.sequence = OWN_SEQUENCES | ((self.sequence + 1) & SEQUENCE_COUNT);
        self.socket.send(&request.finish(self.sequence), 0).map(drop)
    }

    /// Waits for the result of a request whose sequence number `is_awaited`. Ignores other messages, such as a
    /// late reply to an abandoned request.
    fn read_ack(&self, is_awaited: impl Fn(u32) -> bool) -> io::Result<()> {
        let mut answer = [0; ACK_LEN_MAX];
        loop {
            let length = self.socket.recv(&mut answer, 0)?;
            let mut awaited =
                message::messages(&answer[..length]).filter(|it| is_awaited(it.sequence_number()));
            if let Some(outcome) = awaited.find_map(|it| message::outcome(&it)) {
                return outcome;
            }
        }
    }

    /// Subscribes to the multicast groups in the bit mask `groups`.
    fn subscribe(self, groups: u32) -> io::Result<Self> {
        self.socket.bind(&SocketAddr::new(0, groups)).map(|()| self)
    }

    fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        SockRef::from(&self.socket).set_read_timeout(Some(timeout))
    }
}

fn link_message(interface: u32, attributes: Vec<LinkAttribute>) -> LinkMessage {
    let mut link = LinkMessage::default();
    link.header.index = interface;
    link.attributes = attributes;
    link
}

fn route_message(route: &Route) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = family(route.to.addr());
    message.header.destination_prefix_length = route.to.prefix_len();
    message.header.protocol = route.protocol.into();
    message.header.scope = RouteScope::Link;
    message.header.kind = RouteType::Unicast;
    message.attributes = vec![
        RouteAttribute::Destination(route.to.network().into()),
        RouteAttribute::Oif(route.interface),
        RouteAttribute::Table(route.table),
        RouteAttribute::Priority(route.metric),
    ];
    message
}

fn family(address: IpAddr) -> AddressFamily {
    match address {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    }
}
