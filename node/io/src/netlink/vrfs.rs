//! Requests that connect Holdfast to a VRF: its macvlan interface, and the routes and the neighbour on that.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use holdfast_dataplane::vrf::{DAEMON_MAC, VrfId};
use netlink_packet_core::DefaultNla;
use netlink_packet_route::RouteNetlinkMessage::{self, DelLink, NewLink, NewNeighbour, NewRoute};
use netlink_packet_route::link::LinkAttribute;
use netlink_packet_route::neighbour::{NeighbourAttribute, NeighbourState};
use netlink_packet_route::route::{
    RouteAttribute, RouteFlags, RouteMessage, RouteProtocol, RouteScope, RouteType,
};

use super::neighbours::neighbour_message;
use super::nftables::nul_terminated;
use super::{Link, Netlink, ROUTE_PROTOCOL, Route, attributes, family, link_message, route_message};

/// IFLA_MACVLAN_MODE, and MACVLAN_MODE_PRIVATE: no frame passes from one macvlan to another.
const MACVLAN_MODE: u16 = 1;
const PRIVATE: u32 = 1;
/// The metric that the kernel's documentation of VRFs recommends. Routing daemons treat it as the worst distance.
const UNREACHABLE_METRIC: u32 = 4_278_198_272;
/// The multicast groups for changes of links, and of the addresses and rules of both families.
const CHANGE_GROUPS: [u32; 5] = [
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_IPV4_RULE,
    libc::RTNLGRP_IPV6_RULE,
];
/// The most notifications that one call discards.
const NOTIFICATIONS_MAX: usize = 4_096;

const CREATE: libc::c_int = libc::NLM_F_CREATE | libc::NLM_F_EXCL;

/// The next hop of all routes to subscribers. Without one, the kernel would keep a neighbour for each destination.
fn next_hop(is_ipv6: bool) -> IpAddr {
    match is_ipv6 {
        true => Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0x1701).into(),
        false => Ipv4Addr::new(169, 254, 17, 1).into(),
    }
}

impl Netlink {
    /// Opens a socket for [`Self::wait_for_change`], which waits at most for `timeout`.
    pub(crate) fn watch_interfaces(timeout: Duration) -> io::Result<Self> {
        let netlink = Self::open()?.subscribe(CHANGE_GROUPS.iter().map(|group| 1 << (group - 1)).sum())?;
        netlink.set_timeout(timeout)?;
        Ok(netlink)
    }

    /// Returns whether something that the socket watches may have changed.
    pub(crate) fn wait_for_change(&self) -> bool {
        let is_idle = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        let receive = |flags| !self.socket.recv(&mut [0], flags).is_err_and(is_idle);
        let has_changed = receive(0);
        (0..NOTIFICATIONS_MAX).find(|_| !receive(libc::MSG_DONTWAIT));
        has_changed
    }

    /// Creates the macvlan interface of a VRF on `tap`, inside the VRF device `master`. It stays down.
    pub(crate) fn add_macvlan(
        &mut self,
        name: &str,
        vrf: VrfId,
        tap: &Link,
        master: &Link,
    ) -> io::Result<()> {
        let data = attributes(&[(MACVLAN_MODE, PRIVATE.to_ne_bytes().to_vec())]);
        let info = [(libc::IFLA_INFO_KIND, nul_terminated("macvlan")), (libc::IFLA_INFO_DATA, data)];
        let settings = vec![
            LinkAttribute::IfName(name.to_owned()),
            LinkAttribute::Address(vrf.mac().to_vec()),
            LinkAttribute::Link(tap.index),
            LinkAttribute::Controller(master.index),
            LinkAttribute::Other(DefaultNla::new(libc::IFLA_LINKINFO, attributes(&info))),
        ];
        self.change(NewLink(link_message(0, settings)), CREATE)
    }

    pub(crate) fn remove_link(&mut self, interface: u32) -> io::Result<()> {
        self.change(DelLink(link_message(interface, Vec::new())), 0)
    }

    pub(crate) fn set_mtu(&mut self, interface: u32, mtu: u16) -> io::Result<()> {
        self.change(NewLink(link_message(interface, vec![LinkAttribute::Mtu(mtu.into())])), 0)
    }

    /// Makes the packet threads the next hop on a macvlan interface. Returns whether the entry was missing.
    pub(crate) fn add_daemon_neighbour(&mut self, is_ipv6: bool, interface: u32) -> io::Result<bool> {
        let mut neighbour = neighbour_message(interface, next_hop(is_ipv6));
        neighbour.header.state = NeighbourState::Permanent;
        neighbour.attributes.push(NeighbourAttribute::LinkLayerAddress(DAEMON_MAC.to_vec()));
        let message = NewNeighbour(neighbour);
        // After a flush, traffic can have left an unresolved entry.
        Ok(self.create(message.clone(), CREATE)?
            || self.change(message, libc::NLM_F_REPLACE).map(|()| false)?)
    }

    /// Adds the last resort of a VRF's table. Without it, the kernel would continue with the main table.
    pub(crate) fn add_unreachable_default(&mut self, is_ipv6: bool, table: u32) -> io::Result<()> {
        let mut route = RouteMessage::default();
        route.header.address_family = family(next_hop(is_ipv6));
        route.header.protocol = RouteProtocol::Boot;
        route.header.kind = RouteType::Unreachable;
        route.attributes = vec![RouteAttribute::Table(table), RouteAttribute::Priority(UNREACHABLE_METRIC)];
        self.create(NewRoute(route), CREATE).map(drop)
    }

    /// Adds or removes a route to subscribers through a macvlan interface. Repeating either is not an error.
    pub(crate) fn set_vrf_route(&mut self, route: &Route, is_wanted: bool) -> io::Result<()> {
        let mut message = route_message(&Route { protocol: ROUTE_PROTOCOL, ..*route });
        message.header.scope = RouteScope::Universe;
        // Linux needs this flag only for IPv4. Without it, BIRD logs an error for each IPv6 route.
        message.header.flags = RouteFlags::OnLink;
        message.attributes.push(RouteAttribute::Gateway(next_hop(route.to.addr().is_ipv6()).into()));
        match is_wanted {
            true => self.create(NewRoute(message), libc::NLM_F_CREATE).map(drop),
            false => self.remove_route_if_present(message),
        }
    }

    /// Returns `false` if the object exists already.
    fn create(&mut self, message: RouteNetlinkMessage, flags: libc::c_int) -> io::Result<bool> {
        match self.change(message, flags) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            result => result.map(|()| true),
        }
    }
}
