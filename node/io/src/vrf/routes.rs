//! Maintains two routes for each network of a VRF: one in the VRF's table, which leads to the packet threads, and one
//! in the table that BIRD announces. The latter points to the TUN interface, so it vanishes with all other routes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

use holdfast_config::VrfConfig;
use holdfast_dataplane::vrf::VrfId;
use holdfast_telemetry::throttled;
use ipnet::IpNet;

use super::{HostVrfs, VrfInterface};
use crate::anycast::announcer::{Announcement, AnnouncementLevel, MetricOffsets};
use crate::anycast::desired_routes::DesiredRoutes;
use crate::anycast::{AnycastService, NetworksToAnnounce};
use crate::clock;
use crate::netlink::{Netlink, ROUTE_PROTOCOL, Route};

/// The metric in a VRF's table. A connected IPv4 network has 0, and BIRD's routes have 32.
const METRIC: u32 = 1;
/// The time after which a failed request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The routes of all VRFs other than the default one.
#[derive(Debug)]
pub struct VrfRoutes {
    tun: u32,
    /// See [`crate::TunInterfaceHandle::route_losses`].
    tun_route_losses: Arc<AtomicU64>,
    /// Opened for the first VRF.
    netlink: Option<Netlink>,
    vrfs: BTreeMap<VrfId, RoutesOfVrf>,
    /// Until this process announces routes itself, the announcements of its predecessor stay.
    has_announced: bool,
}

#[derive(Debug, Default)]
struct RoutesOfVrf {
    announcement: Announcement,
    desired: DesiredRoutes,
    /// The routes that may be in the kernel.
    present: BTreeMap<IpNet, Vec<Route>>,
    interfaces: Interfaces,
    failed: BTreeSet<IpNet>,
    retry_at: Duration,
}

/// All routes of a VRF are written again when this changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Interfaces {
    own: Option<VrfInterface>,
    tun: u32,
    tun_resets: u64,
    has_announced: bool,
}

impl VrfRoutes {
    pub(crate) fn new(tun: u32, tun_route_losses: Arc<AtomicU64>) -> Self {
        Self { tun, tun_route_losses, netlink: None, vrfs: BTreeMap::new(), has_announced: false }
    }

    /// Sets the networks of a VRF for the next [`Self::sync`].
    pub fn set_networks(&mut self, vrf: VrfId, networks: NetworksToAnnounce, offsets: MetricOffsets) {
        let NetworksToAnnounce { wholes, slices, owned, outside } = networks;
        let routes = self.vrfs.entry(vrf).or_default();
        routes.announcement = Announcement { standing: routes.announcement.standing, wholes, slices, owned };
        routes.desired.set(&routes.announcement, outside);
        routes.desired.set_offsets(offsets);
    }

    /// Writes a batch of changes for each VRF. A VRF that this host cannot serve is not announced.
    pub fn sync(&mut self, host: &HostVrfs, anycast: Option<&AnycastService>) {
        if self.netlink.is_none()
            && let Err(error) = self.adopt(host)
        {
            return throttled!(warn, "cannot read the routes of the VRFs: {error}; retrying");
        }
        let level = anycast.map(AnycastService::level).unwrap_or_default();
        self.has_announced |= level != AnnouncementLevel::Withdrawn;
        let tun_resets = self.tun_route_losses.load(Acquire);
        let Some(netlink) = &mut self.netlink else { return };
        for (vrf, routes) in &mut self.vrfs {
            let own = host.get(vrf).and_then(|vrf| vrf.interface.as_ref().ok().copied());
            let interfaces = Interfaces { own, tun: self.tun, tun_resets, has_announced: self.has_announced };
            routes.follow(interfaces, own.map(|_| level).unwrap_or_default());
            for net in routes.desired.take_due() {
                if let Err(error) = routes.write(netlink, *vrf, net) {
                    routes.failed.insert(net);
                    throttled!(warn, %vrf, %net, "cannot update a route of a VRF: {error}; retrying");
                }
            }
        }
    }

    /// Takes over the routes that an earlier process has left.
    fn adopt(&mut self, host: &HostVrfs) -> io::Result<()> {
        let mut netlink = Netlink::open()?;
        let by_mac = |mac| host.keys().copied().find(|vrf| Some(vrf.mac()) == mac);
        let links = netlink.links()?.into_iter();
        let vrfs = BTreeMap::from_iter(links.filter_map(|link| Some((link.index, by_mac(link.address)?))));
        for route in netlink.all_our_routes()? {
            let announced =
                VrfConfig::of_announced_table(route.table).filter(|_| route.interface == self.tun);
            if let Some(vrf) = announced.or(vrfs.get(&route.interface).copied()) {
                self.vrfs.entry(vrf).or_default().present.entry(route.to).or_default().push(route);
            }
        }
        self.netlink = Some(netlink);
        Ok(())
    }
}

impl RoutesOfVrf {
    fn follow(&mut self, interfaces: Interfaces, level: AnnouncementLevel) {
        if std::mem::replace(&mut self.announcement.standing, level) != level {
            self.desired.set(&self.announcement, BTreeMap::new());
        }
        if std::mem::replace(&mut self.interfaces, interfaces) != interfaces {
            self.desired.mark_dirty(self.present.keys().copied());
        }
        if !self.failed.is_empty() && clock::since_boot() >= self.retry_at {
            self.retry_at = clock::since_boot() + RETRY_INTERVAL;
            self.desired.mark_dirty(std::mem::take(&mut self.failed).into_iter());
        }
    }

    /// Adds the wanted routes of a network, and then removes its other ones.
    fn write(&mut self, netlink: &mut Netlink, vrf: VrfId, to: IpNet) -> io::Result<()> {
        let Interfaces { own, tun, has_announced, .. } = self.interfaces;
        let route =
            |interface, table, metric| Route { to, interface, table, protocol: ROUTE_PROTOCOL, metric };
        let mut set = |route: &Route, is_wanted| match (route.interface == tun, is_wanted) {
            (true, true) => netlink.add_route(route),
            (true, false) => netlink.remove_route(route),
            (false, _) => netlink.set_vrf_route(route, is_wanted),
        };
        let is_routed = self.desired.is_routed(to);
        let routed = own.filter(|_| is_routed).map(|own| route(own.index, own.table, METRIC));
        let announced =
            self.desired.metric(to).map(|metric| route(tun, VrfConfig::announced_table(vrf), metric));
        let (wanted, present) = ([routed, announced], self.present.entry(to).or_default());
        for route in wanted.iter().flatten() {
            set(route, true)?;
            present.extend((!present.contains(route)).then_some(*route));
        }
        let stays =
            |route: &Route| wanted.contains(&Some(*route)) || (route.interface == tun && !has_announced);
        present.iter().filter(|route| !stays(route)).try_for_each(|route| set(route, false))?;
        present.retain(stays);
        // An empty entry makes sure that the network is routed when the interface returns.
        if present.is_empty() && !is_routed {
            self.present.remove(&to);
        }
        Ok(())
    }
}
