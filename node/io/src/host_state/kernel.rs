//! Compares one item with the kernel's state, and restores it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::{fs, io};

use holdfast_config::Config;
use ipnet::IpNet;
use nix::net::if_::if_indextoname;

use super::items::{HostItem, TunSetting};
use crate::TunInterfaceHandle;
use crate::netlink::{self, INTERNET, INTERNET6, Netlink};

const IPV4_FORWARDING: &str = "net/ipv4/ip_forward";
const IPV6_FORWARDING: &str = "net/ipv6/conf/all/forwarding";

/// The state that the node has set up at its start.
#[derive(Debug)]
pub(super) struct Host {
    pub link: TunInterfaceHandle,
    /// The ports of the table that suppresses Port Unreachable. Empty without that table.
    suppressed_ports: Vec<u16>,
    /// Not in a container whose sysctls are read-only.
    accepts_local: bool,
    /// The kernel has reported a change that may have deleted routes.
    pub has_lost_routes: bool,
}

impl Host {
    pub(super) fn new(link: TunInterfaceHandle, suppressed_ports: Vec<u16>) -> Self {
        let (path, value) = TunSetting::AcceptLocal.wanted(&link.config().name);
        Self { accepts_local: !differs(&path, value), link, suppressed_ports, has_lost_routes: false }
    }

    /// Describes the item's damage and the remedy, or returns `None` if it is intact.
    pub(super) fn damage(
        &self,
        netlink: &mut Netlink,
        config: &Config,
        item: HostItem,
    ) -> io::Result<Option<String>> {
        let (index, tun) = (self.link.index(), self.link.config());
        let name = &tun.name;
        Ok(match item {
            HostItem::Link => match netlink.link(index)? {
                Some(link) if link.name == *name => (!link.is_up).then(|| format!("the TUN interface {name} is down")),
                _ => Some(format!("the TUN interface {name} was deleted or renamed; restart this node")),
            },
            HostItem::Mtu => {
                let mtu = netlink.link(index)?.map(|link| link.mtu).filter(|mtu| *mtu != u32::from(tun.mtu));
                mtu.map(|mtu| format!("{name} has the MTU {mtu} instead of {}", tun.mtu))
            }
            HostItem::Setting(TunSetting::AcceptLocal) if !self.accepts_local => None,
            // The host's setting overwrites it, and is the operator's.
            HostItem::Setting(TunSetting::Forwarding) if differs(IPV4_FORWARDING, "1") => None,
            HostItem::Setting(setting) => {
                let (path, value) = setting.wanted(name);
                differs(&path, value).then(|| format!("the sysctl {path} is not {value}"))
            }
            HostItem::Address(address) => {
                let has = netlink.all_addresses()?.iter().any(|(of, net)| (*of, net.addr()) == (index, address));
                (!has).then(|| format!("{name} lacks its address {address}"))
            }
            HostItem::Routes => self.has_lost_routes.then(|| format!("routes through {name} were deleted")),
            HostItem::Pool(net) => (!self.leads_here(net, |to| netlink.find_route(None, to))?).then(|| {
                format!(
                    "the host does not route {net} to {name}; remove the route or rule that \"ip route get {}\" finds",
                    net.network()
                )
            }),
            HostItem::IcmpTable => {
                let ports = &self.suppressed_ports;
                let is_lost = !ports.is_empty() && !netlink::is_port_unreachable_suppressed(name, ports)?;
                is_lost.then(|| "the nftables table that suppresses ICMP Port Unreachable was flushed".to_owned())
            }
            HostItem::Ipv4Forwarding => no_forwarding("IPv4", IPV4_FORWARDING),
            HostItem::Ipv6Forwarding => no_forwarding("IPv6", IPV6_FORWARDING),
            HostItem::Downloads(net) => self.blocked_downloads(netlink, net)?,
            HostItem::LooseReversePath => strict_reverse_path(netlink, config)?,
        })
    }

    /// Restores an item that [is ours](HostItem::is_ours).
    pub(super) fn restore(&mut self, item: HostItem) -> io::Result<()> {
        let name = &self.link.config().name;
        match item {
            HostItem::Setting(setting) => {
                let (path, value) = setting.wanted(name);
                return fs::write(format!("/proc/sys/{path}"), value);
            }
            HostItem::IcmpTable => return netlink::suppress_port_unreachable(name, &self.suppressed_ports),
            HostItem::Link => self.link.restore(),
            _ => self.link.repair(),
        }
        .map_err(io::Error::other)?;
        self.has_lost_routes = false;
        Ok(())
    }

    /// Whether `look_up` finds the TUN interface for the network. A few of its addresses may have routes of their own.
    fn leads_here(
        &self,
        net: IpNet,
        mut look_up: impl FnMut(IpAddr) -> io::Result<Option<netlink::MatchedRoute>>,
    ) -> io::Result<bool> {
        for address in samples(net) {
            if look_up(address)?.is_some_and(|route| route.interface == Some(self.link.index())) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Assumes that downloads arrive on the interfaces through which uploads leave.
    fn blocked_downloads(&self, netlink: &mut Netlink, net: IpNet) -> io::Result<Option<String>> {
        // Otherwise another item names the cause.
        if !self.leads_here(net, |to| netlink.find_route(None, to))? {
            return Ok(None);
        }
        let far = if net.addr().is_ipv4() { INTERNET[0] } else { INTERNET6[0] };
        let [_, subscriber, _] = samples(net);
        for hop in netlink.find_hops(Some(subscriber), Some(self.link.index()), far)? {
            if hop.interface != self.link.index()
                && !self.leads_here(net, |to| netlink.find_forward(far, hop.interface, to))?
            {
                let from = interface_name(hop.interface)?;
                return Ok(Some(format!(
                    "the host does not forward packets for {net} that arrive on {from}; check that interface's sysctl \
                     forwarding, and \"ip rule\""
                )));
            }
        }
        Ok(None)
    }
}

/// The first address of a network, one in its middle, and the last.
fn samples(net: IpNet) -> [IpAddr; 3] {
    let upper_half = net.subnets(net.prefix_len() + 1).ok().and_then(Iterator::last);
    [net.network(), upper_half.unwrap_or(net).network(), net.broadcast()]
}

fn no_forwarding(family: &str, path: &str) -> Option<String> {
    let key = path.replace('/', ".");
    differs(path, "1").then(|| {
        format!("{family} forwarding is disabled in the kernel, so subscribers can reach only this host; run sysctl {key}=1")
    })
}

/// With one interface towards the routers, no route can be asymmetric.
fn strict_reverse_path(netlink: &mut Netlink, config: &Config) -> io::Result<Option<String>> {
    let mut interfaces = BTreeSet::new();
    for router in config.anycast.iter().flat_map(|anycast| &anycast.neighbours).filter(|it| it.is_ipv4()) {
        let direct = netlink.find_hops(None, None, *router)?.into_iter().filter(|hop| hop.router.is_none());
        interfaces.extend(direct.map(|hop| hop.interface));
    }
    let names = interfaces.into_iter().map(interface_name).collect::<io::Result<Vec<_>>>()?;
    let strict =
        names.iter().find(|name| names.len() > 1 && crate::icmp_source::has_strict_reverse_path(name));
    Ok(strict.map(|name| {
        format!(
            "{name} has a strict rp_filter, which drops packets whose return route uses another router; run sysctl \
             net/ipv4/conf/{name}/rp_filter=2"
        )
    }))
}

fn interface_name(index: u32) -> io::Result<String> {
    Ok(if_indextoname(index)?.to_string_lossy().into_owned())
}

/// A sysctl that cannot be read does not differ.
fn differs(path: &str, wanted: &str) -> bool {
    fs::read_to_string(format!("/proc/sys/{path}")).is_ok_and(|value| value.trim() != wanted)
}
