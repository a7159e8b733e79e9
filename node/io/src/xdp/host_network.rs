//! A snapshot of the host's network: its links, addresses and neighbours, and the routes to the LACs, the routers and
//! the internet.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use super::active_addresses::ActiveAddresses;
use super::arp_probe::ArpRequest;
use super::configured_addresses::ConfiguredAddresses;
use super::driver_features::{may_hide_tags, show_tags_remedy};
use super::neighbours::NextHop;
use super::nic_selection::{EgressInterface, LacOrInternetRoutes, ingress_interfaces};
use crate::netlink::{Hop, INTERNET, INTERNET6, InterfaceAddress, Link, Neighbour, Netlink};

/// Maximum number of next hops to probe in one test of a NIC.
const PROBED_MAX: usize = 4;

/// The host's network configuration at one poll.
#[derive(Debug)]
pub(crate) struct HostNetwork {
    /// All interfaces.
    pub links: Vec<Link>,
    /// The kernel's neighbour table.
    pub neighbours: Vec<Neighbour>,
    /// The routes to the LACs that have tunnels, and to the internet.
    pub sides: [LacOrInternetRoutes; 2],
    /// The interfaces of the routes to the configured LACs and routers, and a VLAN of each NIC with VRFs.
    pub expected: BTreeSet<u32>,
    /// The gateways of all these routes, and the directly connected LACs with tunnels. Next hops in use come
    /// first.
    pub next_hops: Vec<NextHop>,
    /// Whether a route may depend on the interface on which a packet arrived.
    pub routes_by_interface: bool,
    /// The VLAN interfaces in VRFs, each with its parent.
    vrf_vlans: BTreeMap<u32, u32>,
    /// The names of the interfaces in VRFs, by their MAC addresses.
    vrf_macs: BTreeMap<[u8; 6], String>,
    addresses: Vec<InterfaceAddress>,
}

/// Looks up routes and collects their next hops.
struct RouteResolver {
    netlink: Netlink,
    next_hops: Vec<NextHop>,
}

impl HostNetwork {
    /// Reads the snapshot from the kernel. Subscribers' packets enter the kernel's routing through the
    /// interface `tun`.
    ///
    /// # Errors
    /// The kernel was too busy to answer.
    pub(super) fn read(
        callers: &ActiveAddresses,
        expected: &ConfiguredAddresses,
        tun: u32,
    ) -> io::Result<Self> {
        let mut routes = RouteResolver { netlink: Netlink::open()?, next_hops: Vec::new() };
        let mut lacs = BTreeSet::new();
        for (own, lac) in &callers.lacs {
            lacs.extend(routes.find_host(*own, *lac)?);
        }
        let mut core = BTreeSet::new();
        for subscriber in callers.subscribers.iter().chain(&expected.subscribers) {
            for config in internet(*subscriber) {
                core.extend(routes.find_network(Some(*subscriber), Some(tun), *config)?);
            }
        }
        let mut configured = Vec::new();
        for router in &expected.routers {
            configured.extend(routes.find_host(None, *router)?);
        }
        // Without a pool, the subscribers' addresses are not known in advance.
        let internet = INTERNET.iter().filter(|_| expected.subscribers.is_empty() && core.is_empty());
        for config in expected.lac_side.iter().chain(internet) {
            configured.extend(routes.find_network(None, None, *config)?);
        }
        let RouteResolver { mut netlink, mut next_hops } = routes;
        let links = netlink.links()?;
        let in_vrfs = links_in_vrfs(&links, &expected.vrf_devices);
        let vlans = in_vrfs.iter().filter(|link| link.vlan.is_some());
        let vrf_vlans = BTreeMap::from_iter(vlans.filter_map(|link| Some((link.index, link.below?))));
        let vrf_macs = in_vrfs.iter().filter_map(|link| Some((link.address?, link.name.clone()))).collect();
        let one_per_nic = BTreeMap::from_iter(vrf_vlans.iter().map(|(vlan, nic)| (*nic, *vlan)));
        let mut seen = BTreeSet::new();
        next_hops.retain(|next_hop| seen.insert(*next_hop));
        let side = |name, hops, is_in_use| LacOrInternetRoutes { name, hops, is_in_use };
        Ok(Self {
            links,
            neighbours: netlink.neighbours()?,
            vrf_vlans,
            vrf_macs,
            sides: [
                side("a LAC", lacs, !callers.lacs.is_empty()),
                side("the internet for subscribers' packets", core, !callers.subscribers.is_empty()),
            ],
            expected: configured.iter().map(|hop| hop.interface).chain(one_per_nic.into_values()).collect(),
            next_hops,
            routes_by_interface: netlink.routes_by_interface()?,
            addresses: netlink.ipv4_addresses()?,
        })
    }

    /// The interface with this index.
    pub(super) fn link(&self, index: u32) -> Option<&Link> {
        self.links.iter().find(|link| link.index == index)
    }

    /// Describes a route that is needed and missing.
    pub(crate) fn missing_route(&self) -> Option<String> {
        let side = self.sides.iter().find(|side| side.is_in_use && side.hops.is_empty());
        side.map(|side| format!("there is no route to {}", side.name))
    }

    /// The MAC address whose frames the XDP program may forward in the default VRF.
    pub(super) fn default_vrf_mac(&self, nic: &Link) -> Result<[u8; 6], String> {
        let mac = nic.address.ok_or("not an Ethernet interface")?;
        match self.vrf_macs.get(&mac) {
            Some(name) => {
                Err(format!("{name} uses its MAC address in a VRF; \"holdfast check\" prints the remedy"))
            }
            None => Ok(mac),
        }
    }

    /// Describes a NIC that hides the VLANs of VRFs from the XDP program.
    pub(crate) fn hidden_vrf_tags(&self) -> Option<String> {
        let parents =
            BTreeSet::from_iter(self.vrf_vlans.values()).into_iter().filter_map(|index| self.link(*index));
        let mut nics = parents.flat_map(|nic| ingress_interfaces(nic, &self.links));
        let name = &self.link(nics.find(|nic| may_hide_tags(*nic))?)?.name;
        Some(format!(
            "{name} strips VLAN tags, so downloads in VRFs take the slow path; {}",
            show_tags_remedy(name)
        ))
    }

    /// Builds the ARP requests that test these egress interfaces.
    pub(super) fn probes(&self, exits: &[EgressInterface]) -> Vec<ArpRequest> {
        let request = |next_hop: NextHop| {
            let exit = exits.iter().find(|exit| exit.interface == next_hop.interface)?;
            let IpAddr::V4(address) = next_hop.address else {
                return None;
            };
            let known = self.neighbours.iter().find(|known| NextHop::of(known) == next_hop);
            Some(ArpRequest {
                vlan: exit.vlan,
                own_mac: self.link(exit.interface)?.address?,
                own: self.own_address(exit.interface, address)?,
                next_hop_mac: known.and_then(|known| known.mac),
                next_hop: address,
            })
        };
        // A NIC may carry only VRFs.
        let in_vrfs = self
            .neighbours
            .iter()
            .filter(|one| one.mac.is_some() && self.vrf_vlans.contains_key(&one.interface));
        self.next_hops
            .iter()
            .copied()
            .chain(in_vrfs.map(NextHop::of))
            .filter_map(request)
            .take(PROBED_MAX)
            .collect()
    }

    /// An address of the interface, preferably in the next hop's subnet. An unnumbered interface borrows one,
    /// as the kernel does.
    fn own_address(&self, interface: u32, next_hop: Ipv4Addr) -> Option<Ipv4Addr> {
        let own = self.addresses.iter().filter(|own| !own.net.addr().is_loopback());
        let best = own.min_by_key(|own| (own.interface != interface, !own.net.contains(&next_hop)));
        best.map(|own| own.net.addr())
    }
}

impl RouteResolver {
    /// Looks up the route to a host that is known to exist. A directly connected host is its own next hop.
    fn find_host(&mut self, from: Option<IpAddr>, host: IpAddr) -> io::Result<Vec<Hop>> {
        let hops = self.netlink.find_hops(from, None, host)?;
        self.next_hops.extend(
            hops.iter().map(|hop| NextHop { interface: hop.interface, address: hop.router.unwrap_or(host) }),
        );
        Ok(hops)
    }

    /// Looks up the route to a sample address of a network. Only gateways are recorded as next hops, because
    /// the address may be unused.
    fn find_network(
        &mut self,
        from: Option<IpAddr>,
        ingress: Option<u32>,
        to: IpAddr,
    ) -> io::Result<Vec<Hop>> {
        let hops = self.netlink.find_hops(from, ingress, to)?;
        self.next_hops.extend(hops.iter().filter_map(|hop| {
            let interface = hop.interface;
            hop.router.map(|address| NextHop { interface, address })
        }));
        Ok(hops)
    }
}

fn links_in_vrfs<'a>(links: &'a [Link], devices: &[String]) -> Vec<&'a Link> {
    let names = BTreeSet::from_iter(devices);
    let masters = BTreeSet::from_iter(
        links.iter().filter(|link| names.contains(&link.name)).map(|link| Some(link.index)),
    );
    links.iter().filter(|link| masters.contains(&link.master)).collect()
}

fn internet(subscriber: IpAddr) -> &'static [IpAddr] {
    match subscriber.is_ipv4() {
        true => &INTERNET,
        false => &INTERNET6,
    }
}
