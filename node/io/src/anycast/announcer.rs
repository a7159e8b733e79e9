//! Tells the BGP speaker (BIRD) which routes this node announces.
//!
//! The interface to BIRD is a kernel routing table that is not used for forwarding. Each route in it is a route to
//! announce, and its metric sets the preference. BIRD follows the table's changes through netlink (`learn` in the
//! configuration that [`bird_config`](super::bird_config) generates).
//!
//! The alternative is a file that BIRD includes, and `configure` on BIRD's control socket. With BIRD 2.0.12 and one
//! veth to a router's BIRD, 256 slices reach the router in 14 ms through the table and in 2 ms through the file. A
//! single slice takes 3 to 5 ms and 2 ms. Both are fast enough, and the table has these advantages:
//!
//! * The routes point to the TUN interface and vanish with it. Nothing has to withdraw them when the process dies (4 to
//!   18 ms from `kill -9` to the router) or when the parent process sets the link down (200 to 300 ms from SIGSTOP). A
//!   file would keep announcing a dead node's slices.
//! * A change costs one netlink request instead of a configuration reload, and needs no write access to BIRD's files.
//!   An error in those files cannot prevent a withdrawal.
//! * BIRD can restart at any time and finds the current routes in the table.
//!
//! A node that is not ready has no routes in the table, but keeps its addresses on the interface. It can therefore
//! withdraw its routes first, and keep serving without loss until the traffic has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;

use holdfast_protocol::Group;
use ipnet::IpNet;

use super::desired_routes::DesiredRoutes;
use crate::TunInterfaceHandle;
use crate::netlink::{Netlink, ROUTE_PROTOCOL, Route};

/// Metric of routes that are announced normally.
pub(crate) const METRIC_READY: u32 = 100;
/// Metric of backup routes for another node's sessions. They are announced with a slightly longer AS path.
pub(crate) const METRIC_FALLBACK: u32 = 150;
/// Metric of last-resort routes, which are announced with the longest AS path.
pub(crate) const METRIC_LAST_RESORT: u32 = 200;

/// Which routes the node announces, and with what preference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnnouncementLevel {
    /// No routes: the node has not caught up with the session table, or is about to stop.
    #[default]
    Withdrawn,
    /// The anycast addresses and pools, with a longer AS path. The node has no quorum, or cannot reach LACs
    /// that other nodes reach, so it should get traffic only if no other node can take it.
    LastResort,
    /// The anycast addresses, the pools and this node's slices ([`Announcement::slices`]).
    Ready,
}

/// The complete desired state of the announcements, as opposed to a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// The announcement level.
    pub standing: AnnouncementLevel,
    /// The networks that every node announces whole: the address pools, and the configured blocks of static
    /// addresses.
    pub wholes: BTreeSet<IpNet>,
    /// The more specific prefixes of the pools (slices) that hold mostly this node's subscribers. They are
    /// announced only when the node is ready.
    pub slices: BTreeSet<IpNet>,
    /// The tunnel groups (sets of tunnels that move between nodes together) that this node owns.
    pub owned: BTreeSet<Group>,
}

/// Changes to the subscriber networks outside the pools and blocks. Each network maps to the tunnel group of
/// its session, or to `None` if it is gone.
pub(crate) type SubscriberRouteChanges = BTreeMap<IpNet, Option<Group>>;

/// Changes to the offsets that tell BIRD the tags of networks. The offset of a network without communities is 0.
pub type MetricOffsets = BTreeMap<IpNet, u32>;

/// A backend that announces routes to the routers.
pub(crate) trait Announcer: Send {
    /// Applies a bounded batch of route changes, and returns whether all are done. Must be called again until
    /// then, and periodically afterwards.
    ///
    /// # Errors
    /// Some routes could not be announced or withdrawn. They are retried on the next call.
    fn announce(
        &mut self,
        wanted: &Announcement,
        outside: SubscriberRouteChanges,
    ) -> Result<bool, AnnounceError>;

    /// Takes effect with the next [`Self::announce`]. A backend without communities ignores it.
    fn set_offsets(&mut self, _offsets: MetricOffsets) {}
}

/// A failure to update the announced routes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AnnounceError {
    /// The kernel rejected one or more route changes.
    #[error(
        "cannot update {failed} of the kernel routes that BIRD announces; the first is {to} in table \
         {table}: {source}"
    )]
    Route {
        /// The first route that failed.
        to: IpNet,
        /// The kernel routing table.
        table: u32,
        /// The number of routes that failed.
        failed: usize,
        /// The kernel's error for the first route.
        source: io::Error,
    },
}

/// Announces routes by adding them to the kernel table that BIRD reads.
#[derive(Debug)]
pub(crate) struct BirdTableAnnouncer {
    netlink: Netlink,
    link: TunInterfaceHandle,
    table: u32,
    wanted: DesiredRoutes,
    /// The routes in the kernel table, by prefix and metric, each with the value of `seen` when it was
    /// added.
    present: BTreeMap<(IpNet, u32), u64>,
    /// Whether `present` was inherited from the previous process, whose fast path keeps forwarding until this
    /// process is ready.
    is_left: bool,
    /// The last value of [`TunInterfaceHandle::route_losses`] that was processed.
    seen: u64,
}

impl BirdTableAnnouncer {
    /// Opens the announcer for routes through `link` in `table`. `always` holds the anycast addresses, which
    /// a ready node always announces.
    ///
    /// # Errors
    /// The netlink socket cannot be opened.
    pub(crate) fn open(link: TunInterfaceHandle, table: u32, always: Vec<IpNet>) -> io::Result<Self> {
        let netlink = Netlink::open()?;
        let seen = link.route_losses().load(Ordering::Acquire);
        let present: BTreeMap<_, _> =
            link.left_routes(table)?.into_iter().map(|route| (route, seen)).collect();
        let mut wanted = DesiredRoutes::new(always);
        wanted.mark_dirty(present.keys().map(|(net, _)| *net));
        Ok(Self { netlink, link, table, wanted, is_left: !present.is_empty(), present, seen })
    }

    fn route(&self, (to, metric): (IpNet, u32)) -> Route {
        Route { to, interface: self.link.index(), table: self.table, protocol: ROUTE_PROTOCOL, metric }
    }

    /// Brings the kernel route for `net` to the desired state. Adds before it removes, so that a change of
    /// metric leaves no gap.
    fn sync_route(&mut self, net: IpNet) -> io::Result<()> {
        let wanted = self.wanted.metric(net).map(|metric| (net, metric));
        let mut added = Ok(());
        if let Some(key) = wanted.filter(|key| self.present.get(key) != Some(&self.seen)) {
            added = self.netlink.add_route(&self.route(key));
            self.present.extend(added.is_ok().then_some((key, self.seen)));
        }
        let present = self.present.range((net, 0)..=(net, u32::MAX)).map(|(key, _)| *key);
        for key in present.filter(|key| Some(*key) != wanted).collect::<Vec<_>>() {
            self.netlink.remove_route(&self.route(key))?;
            self.present.remove(&key);
        }
        added
    }
}

impl Announcer for BirdTableAnnouncer {
    fn set_offsets(&mut self, offsets: MetricOffsets) {
        self.wanted.set_offsets(offsets);
    }

    fn announce(
        &mut self,
        wanted: &Announcement,
        outside: SubscriberRouteChanges,
    ) -> Result<bool, AnnounceError> {
        self.wanted.set(wanted, outside);
        self.is_left &= wanted.standing == AnnouncementLevel::Withdrawn;
        if self.is_left {
            return Ok(true);
        }
        let losses = self.link.route_losses().load(Ordering::Acquire);
        if std::mem::replace(&mut self.seen, losses) != losses {
            self.wanted.mark_dirty(self.present.keys().map(|(net, _)| *net));
        }
        let due = self.wanted.take_due().into_iter();
        let failures: Vec<_> = due.filter_map(|net| Some((net, self.sync_route(net).err()?))).collect();
        self.wanted.mark_dirty(failures.iter().map(|(net, _)| *net));
        let (table, failed) = (self.table, failures.len());
        match failures.into_iter().next() {
            None => Ok(self.wanted.is_settled()),
            Some((to, source)) => Err(AnnounceError::Route { to, table, failed, source }),
        }
    }
}
