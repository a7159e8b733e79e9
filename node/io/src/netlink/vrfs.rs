//! Requests that connect Holdfast to a VRF: its macvlan interface, and the routes and the neighbour on that.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::time::Duration;

use holdfast_dataplane::vrf::{DAEMON_MAC, VrfId};
use nix::sys::socket::{self, MsgFlags, NetlinkAddr};

use super::nftables::{attributes, nul_terminated};
use super::{Link, Netlink, NetlinkRequest, ROUTE_PROTOCOL, Route, family};

/// IFLA_MACVLAN_MODE, and MACVLAN_MODE_PRIVATE: no frame passes from one macvlan to another.
const MACVLAN_MODE: u16 = 1;
const PRIVATE: u32 = 1;
/// RTNH_F_ONLINK.
const ON_LINK: u32 = 4;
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
        let netlink = Self::open()?;
        let groups = CHANGE_GROUPS.iter().map(|group| 1 << (group - 1)).sum();
        socket::bind(netlink.socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        netlink.socket.set_read_timeout(Some(timeout))?;
        Ok(netlink)
    }

    /// Returns whether an interface, an address or a rule may have changed.
    pub(crate) fn wait_for_change(&self) -> bool {
        let receive =
            |flags| socket::recv(self.socket.as_raw_fd(), &mut [0], flags) != Err(nix::Error::EAGAIN);
        let has_changed = receive(MsgFlags::empty());
        (0..NOTIFICATIONS_MAX).find(|_| !receive(MsgFlags::MSG_DONTWAIT));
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
        let mut request = link_request(libc::RTM_NEWLINK, CREATE, 0);
        request.attribute(libc::IFLA_IFNAME, &nul_terminated(name));
        request.attribute(libc::IFLA_ADDRESS, &vrf.mac());
        request.attribute(libc::IFLA_LINK, &tap.index.to_ne_bytes());
        request.attribute(libc::IFLA_MASTER, &master.index.to_ne_bytes());
        let data = attributes(&[(MACVLAN_MODE, PRIVATE.to_ne_bytes().to_vec())]);
        let info = [(libc::IFLA_INFO_KIND, nul_terminated("macvlan")), (libc::IFLA_INFO_DATA, data)];
        request.attribute(libc::IFLA_LINKINFO, &attributes(&info));
        self.execute(request)
    }

    pub(crate) fn remove_link(&mut self, interface: u32) -> io::Result<()> {
        self.execute(link_request(libc::RTM_DELLINK, 0, interface))
    }

    pub(crate) fn set_mtu(&mut self, interface: u32, mtu: u16) -> io::Result<()> {
        let mut request = link_request(libc::RTM_NEWLINK, 0, interface);
        request.attribute(libc::IFLA_MTU, &u32::from(mtu).to_ne_bytes());
        self.execute(request)
    }

    /// Makes the packet threads the next hop on a macvlan interface. Returns whether the entry was missing.
    pub(crate) fn add_daemon_neighbour(&mut self, is_ipv6: bool, interface: u32) -> io::Result<bool> {
        let request = |flags| {
            let mut request = NetlinkRequest::new(libc::RTM_NEWNEIGH, flags);
            request.push_bytes(&[family(next_hop(is_ipv6)), 0, 0, 0]);
            request.push_bytes(&interface.to_ne_bytes());
            request.push_bytes(&[libc::NUD_PERMANENT.to_ne_bytes(), [0, 0]].concat());
            request.address(libc::NDA_DST, next_hop(is_ipv6));
            request.attribute(libc::NDA_LLADDR, &DAEMON_MAC);
            request
        };
        // After a flush, traffic can have left an unresolved entry.
        Ok(self.create(request(CREATE))? || self.execute(request(libc::NLM_F_REPLACE)).map(|()| false)?)
    }

    /// Adds the last resort of a VRF's table. Without it, the kernel would continue with the main table.
    pub(crate) fn add_unreachable_default(&mut self, is_ipv6: bool, table: u32) -> io::Result<()> {
        let mut request = NetlinkRequest::new(libc::RTM_NEWROUTE, CREATE);
        request.push_bytes(&[
            family(next_hop(is_ipv6)),
            0,
            0,
            0,
            0,
            libc::RTPROT_BOOT,
            0,
            libc::RTN_UNREACHABLE,
            0,
            0,
            0,
            0,
        ]);
        request.attribute(libc::RTA_TABLE, &table.to_ne_bytes());
        request.attribute(libc::RTA_PRIORITY, &UNREACHABLE_METRIC.to_ne_bytes());
        self.create(request).map(drop)
    }

    /// Adds or removes a route to subscribers through a macvlan interface. Repeating either is not an error.
    pub(crate) fn set_vrf_route(&mut self, route: &Route, is_wanted: bool) -> io::Result<()> {
        let mut request = match is_wanted {
            true => NetlinkRequest::new(libc::RTM_NEWROUTE, libc::NLM_F_CREATE),
            false => NetlinkRequest::new(libc::RTM_DELROUTE, 0),
        };
        let to = route.to;
        request.push_bytes(&[
            family(to.addr()),
            to.prefix_len(),
            0,
            0,
            0,
            ROUTE_PROTOCOL,
            0,
            libc::RTN_UNICAST,
        ]);
        // Linux needs this flag only for IPv4. Without it, BIRD logs an error for each IPv6 route.
        request.push_bytes(&ON_LINK.to_ne_bytes());
        request.address(libc::RTA_DST, to.network());
        request.address(libc::RTA_GATEWAY, next_hop(to.addr().is_ipv6()));
        for (kind, value) in [
            (libc::RTA_OIF, route.interface),
            (libc::RTA_TABLE, route.table),
            (libc::RTA_PRIORITY, route.metric),
        ] {
            request.attribute(kind, &value.to_ne_bytes());
        }
        match self.create(request) {
            Err(error) if !is_wanted && matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENODEV)) => {
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Returns `false` if the object exists already.
    fn create(&mut self, request: NetlinkRequest) -> io::Result<bool> {
        match self.execute(request) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            result => result.map(|()| true),
        }
    }
}

fn link_request(kind: u16, flags: libc::c_int, interface: u32) -> NetlinkRequest {
    let mut request = NetlinkRequest::new(kind, flags);
    request.push_bytes([0, interface, 0, 0].map(u32::to_ne_bytes).as_flattened());
    request
}
