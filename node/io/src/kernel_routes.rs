//! Maintains routes to the TUN interface in the kernel's main table: for the blocks of fixed addresses, for
//! subscriber networks outside the pools and blocks, and for prefixes that were added to a pool after
//! startup. The routes for the initial pools are set up with the interface ([`super::tun`]).
//!
//! A route that Holdfast did not create is never replaced, even if a RADIUS server assigns that network; the
//! conflict is logged and the route is retried. All routes vanish with the interface.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, mem};

use holdfast_telemetry::throttled;
use ipnet::IpNet;

use super::netlink::{Netlink, ROUTE_PROTOCOL, Route};
use super::{TunInterfaceHandle, clock};

/// Interval for retrying failed route changes.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// `RT_TABLE_MAIN`.
const MAIN: u32 = 254;

/// Keeps the kernel's routes to the TUN interface in sync with the wanted networks.
#[derive(Debug)]
pub struct KernelRoutes {
    netlink: Netlink,
    link: TunInterfaceHandle,
    /// The routes that are restored together with the device's link.
    device: BTreeSet<IpNet>,
    present: BTreeSet<IpNet>,
    failed: BTreeSet<IpNet>,
    retry_at: Duration,
    /// The value of [`TunInterfaceHandle::route_losses`] for which `present` is valid.
    seen: u64,
    /// Routes of an earlier process, which may no longer be wanted.
    inherited: Vec<IpNet>,
}

impl KernelRoutes {
    /// Starts managing the routes of a TUN device that already has the routes `device`, and possibly those of
    /// a previous process.
    ///
    /// # Errors
    /// The netlink socket cannot be opened.
    pub fn open(link: &TunInterfaceHandle, device: BTreeSet<IpNet>) -> io::Result<Self> {
        let inherited: Vec<_> = link.left_routes(MAIN)?.into_iter().map(|(to, _)| to).collect();
        Ok(Self {
            netlink: Netlink::open()?,
            link: link.clone(),
            present: device.iter().chain(&inherited).copied().collect(),
            device,
            failed: BTreeSet::new(),
            retry_at: Duration::ZERO,
            seen: link.route_losses().load(Ordering::Acquire),
            inherited,
        })
    }

    /// Adds or removes the routes for the `changed` networks. Blocks. It must also be called now and then
    /// without a change, to repair routes.
    pub fn update(&mut self, mut changed: Vec<IpNet>, is_wanted: impl Fn(&IpNet) -> bool) {
        changed.extend(mem::take(&mut self.inherited));
        let losses = self.link.route_losses().load(Ordering::Acquire);
        if self.seen != losses
            && let Ok(left) = self.netlink.our_routes(self.link.index(), MAIN)
        {
            self.seen = losses;
            let left = left.into_iter().map(|(to, _)| to).chain(self.device.iter().copied()).collect();
            changed.extend(mem::replace(&mut self.present, left));
            changed.extend(&self.device);
            self.retry_at = Duration::ZERO;
        }
        if clock::since_boot() >= self.retry_at {
            self.retry_at = clock::since_boot() + RETRY_INTERVAL;
            changed.extend(&self.failed);
        }
        // Additions first, so that a block and the networks in it replace each other without a gap.
        let (wanted, unwanted): (Vec<_>, Vec<_>) = changed.into_iter().partition(is_wanted);
        wanted.into_iter().for_each(|net| self.add(net));
        unwanted.into_iter().for_each(|net| self.remove(net));
    }

    /// Creates the manager of the routes in the other VRFs.
    pub fn of_vrfs(&self) -> crate::vrf::VrfRoutes {
        crate::vrf::VrfRoutes::new(self.link.index(), self.link.route_losses().clone())
    }

    fn add(&mut self, net: IpNet) {
        if self.present.contains(&net) {
            return;
        }
        match self.netlink.add_new_route(&self.route(net)) {
            Ok(()) => {
                self.present.insert(net);
                if self.failed.remove(&net) {
                    tracing::info!(%net, "added the route to the TUN device after an earlier failure");
                }
            }
            Err(error) => {
                if self.failed.insert(net) {
                    let hint = match error.raw_os_error() {
                        Some(libc::EEXIST) => {
                            "; the host already has a route for this prefix, and Holdfast does not replace it"
                        }
                        _ => "",
                    };
                    tracing::error!(%net, "a subscriber's network cannot be routed to the TUN: {error}{hint}");
                }
            }
        }
    }

    fn remove(&mut self, net: IpNet) {
        self.failed.remove(&net);
        if self.present.remove(&net)
            && let Err(error) = self.netlink.remove_route(&self.route(net))
        {
            self.present.insert(net);
            self.failed.insert(net);
            throttled!(warn, %net, "cannot remove a route to the TUN device: {error}");
        }
    }

    /// Builds the route for `to`. Metric 0 has the highest priority, and on removal it matches any metric.
    fn route(&self, to: IpNet) -> Route {
        Route { to, interface: self.link.index(), table: MAIN, protocol: ROUTE_PROTOCOL, metric: 0 }
    }
}
