//! Maintains routes to the TUN interface in the kernel's main table, for subscriber networks outside the pools and for
//! prefixes that were added to a pool after startup. The routes for the initial pools are set up with the interface
//! ([`super::tun`]).
//!
//! This runs on its own thread, because netlink requests block. A route that Holdfast did not create is never replaced,
//! even if a RADIUS server assigns that network; the conflict is logged and the route is retried. All routes vanish
//! with the interface.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use ipnet::IpNet;

use super::TunLink;
use super::netlink::{Netlink, ROUTE_PROTOCOL, Route};

/// A restored link is noticed after this long.
const LOOK: Duration = Duration::from_millis(50);
/// Looks between two attempts at what failed.
const RETRY_LOOKS: u32 = 100;
/// `RT_TABLE_MAIN`.
const MAIN: u32 = 254;

/// See the module. Dropped, it ends and leaves the routes, which go with the device.
#[derive(Debug)]
pub struct KernelRoutes {
    wishes: Arc<WishBox>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct WishBox {
    wish: Mutex<Wish>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Wish {
    networks: BTreeSet<IpNet>,
    revision: u64,
    over: bool,
}

impl WishBox {
    fn wish(&self) -> MutexGuard<'_, Wish> {
        self.wish.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KernelRoutes {
    /// Of the device, which has the routes `device` already, and maybe those of the process before.
    /// `restored` counts up whenever its link was set up again.
    ///
    /// # Errors
    /// No netlink socket, or no thread.
    pub fn start(link: &TunLink, device: BTreeSet<IpNet>, restored: Arc<AtomicU64>) -> io::Result<Self> {
        let netlink = Netlink::open()?;
        let left = link.left_routes(MAIN)?.into_iter().map(|(to, _)| to);
        let present: BTreeSet<IpNet> = device.iter().copied().chain(left).collect();
        let wishes = Arc::new(WishBox::default());
        wishes.wish().networks.clone_from(&present);
        let mut installer = RouteInstaller {
            netlink,
            interface: link.index(),
            device,
            present,
            failed: BTreeSet::new(),
        };
        let at_desk = wishes.clone();
        let thread = std::thread::Builder::new()
            .name("routes".into())
            .spawn(move || serve(&at_desk, &mut installer, &restored))?;
        Ok(Self {
            wishes,
            thread: Some(thread),
        })
    }

    /// All that is to be routed to the device, the whole and not a change.
    pub fn set(&self, networks: BTreeSet<IpNet>) {
        let mut wish = self.wishes.wish();
        if wish.networks != networks {
            wish.networks = networks;
            wish.revision += 1;
            self.wishes.changed.notify_all();
        }
    }
}

impl Drop for KernelRoutes {
    fn drop(&mut self) {
        self.wishes.wish().over = true;
        self.wishes.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn serve(wishes: &WishBox, installer: &mut RouteInstaller, restored: &AtomicU64) {
    let mut seen = restored.load(Ordering::Acquire);
    let (mut done, mut looks) = (0, 0);
    let mut wish = wishes.wish();
    while !wish.over {
        let now_restored = restored.load(Ordering::Acquire);
        let again = now_restored != seen;
        let retry = !installer.failed.is_empty() && looks >= RETRY_LOOKS;
        if wish.revision != done || again || retry {
            (seen, done, looks) = (now_restored, wish.revision, 0);
            let networks = wish.networks.clone();
            drop(wish);
            installer.make(&networks, again);
            wish = wishes.wish();
            continue;
        }
        looks += 1;
        wish = wishes
            .changed
            .wait_timeout(wish, LOOK)
            .unwrap_or_else(PoisonError::into_inner)
            .0;
    }
}

/// Adds and removes routes until the kernel has the wanted ones.
struct RouteInstaller {
    netlink: Netlink,
    interface: u32,
    /// What comes back with the device's link.
    device: BTreeSet<IpNet>,
    present: BTreeSet<IpNet>,
    /// Said to be missing.
    failed: BTreeSet<IpNet>,
}

impl RouteInstaller {
    /// Makes it so. `again`: the link was down meanwhile and the kernel has dropped what it had.
    fn make(&mut self, wanted: &BTreeSet<IpNet>, again: bool) {
        if again {
            self.present.clone_from(&self.device);
        }
        for net in wanted.difference(&self.present).copied().collect::<Vec<_>>() {
            self.add(net);
        }
        let unwanted = |net: &IpNet| !wanted.contains(net);
        self.failed.retain(|net| wanted.contains(net));
        for net in self.present.iter().copied().filter(unwanted).collect::<Vec<_>>() {
            match self.netlink.remove_route(&self.route(net)) {
                Ok(()) => {
                    self.present.remove(&net);
                }
                Err(error) => tracing::warn!(%net, "cannot remove a route to the TUN device: {error}"),
            }
        }
    }

    fn add(&mut self, net: IpNet) {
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

    /// Metric 0 is before any other; a removal with it takes whichever there is to the device.
    fn route(&self, to: IpNet) -> Route {
        Route {
            to,
            interface: self.interface,
            table: MAIN,
            protocol: ROUTE_PROTOCOL,
            metric: 0,
        }
    }
}
