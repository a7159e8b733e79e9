//! Tells the BGP speaker (BIRD) which routes this node announces.
//!
//! The interface to BIRD is a kernel routing table that is not used for forwarding. Each route in it is a route to
//! announce, and its metric sets the preference. BIRD follows the table's changes through netlink (`learn` in the
//! configuration that [`bird`](super::bird) generates).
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
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_protocol::Group;
use ipnet::IpNet;

use super::wanted::Wanted;
use crate::io::TunLink;
use crate::io::netlink::{Netlink, ROUTE_PROTOCOL, Route};

/// Metric of what is announced as usual.
pub const METRIC_READY: u32 = 100;
/// Metric of what another node announces as usual, and this one by a path that is a little longer.
pub const METRIC_FALLBACK: u32 = 150;
/// Metric of what is announced with a longer AS path.
pub const METRIC_LAST_RESORT: u32 = 200;

/// How much the node has to say to the routers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nothing: it has not caught up with the table, or is about to stop.
    #[default]
    Withdrawn,
    /// Address and pool, by a longer AS path: it has no quorum, or no way to the LACs that others reach, and forwards for
    /// those who have nobody else.
    LastResort,
    /// Address, pool and slices.
    Ready,
}

/// What is to be announced: the whole, not a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// Whether, and how eagerly.
    pub standing: Standing,
    /// The pools and blocks.
    pub wholes: BTreeSet<IpNet>,
    /// The slices of our groups; of no effect unless ready.
    pub slices: BTreeSet<IpNet>,
    /// Our groups.
    pub owned: BTreeSet<Group>,
}

/// Changes of the networks outside the pools and blocks: each with the group of its session, or `None` if it is gone.
pub type OutsideChanges = BTreeMap<IpNet, Option<Group>>;

/// Whoever passes announcements to the routers.
pub trait Announcer: Send {
    /// Does a bounded part of the work, and returns whether all is done. To be called again until then, and every now and
    /// then in any case.
    ///
    /// # Errors
    /// What could not be announced or withdrawn. The changes are remembered.
    fn announce(&mut self, wanted: &Announcement, outside: OutsideChanges) -> Result<bool, AnnounceError>;
}

/// Why something is not announced as it should be.
#[derive(Debug, thiserror::Error)]
pub enum AnnounceError {
    /// A route was refused.
    #[error(
        "cannot update {failed} of the kernel routes that BIRD announces; the first is {to} in table \
         {table}: {source}"
    )]
    Route {
        /// The first of them.
        to: IpNet,
        /// The table.
        table: u32,
        /// How many.
        failed: usize,
        /// What the kernel said of the first.
        source: io::Error,
    },
}

/// BIRD, by way of a kernel table.
#[derive(Debug)]
pub struct BirdTable {
    netlink: Netlink,
    link: TunLink,
    table: u32,
    wanted: Wanted,
    /// What the kernel has, with its metric, and the value of `restored` when it was added.
    present: BTreeMap<(IpNet, u32), u64>,
    /// `present` is what the process before has left, whose fast path serves until this one is ready.
    is_left: bool,
    /// How often the link was restored, and the count that was last noticed: the kernel drops the routes of a
    /// link that is set down.
    restored: Arc<AtomicU64>,
    seen: u64,
}

impl BirdTable {
    /// For routes through `link` in `table`. `always` is what a ready node announces whatever else: the anycast
    /// addresses. `restored` is counted up whenever the link is set up again.
    ///
    /// # Errors
    /// No netlink socket.
    pub fn open(link: TunLink, table: u32, always: Vec<IpNet>, restored: Arc<AtomicU64>) -> io::Result<Self> {
        let netlink = Netlink::open()?;
        let seen = restored.load(Ordering::Acquire);
        let present: BTreeMap<_, _> = link
            .left_routes(table)?
            .into_iter()
            .map(|route| (route, seen))
            .collect();
        let mut wanted = Wanted::new(always);
        wanted.check_again(present.keys().map(|(net, _)| *net));
        Ok(Self {
            netlink,
            link,
            table,
            wanted,
            is_left: !present.is_empty(),
            present,
            seen,
            restored,
        })
    }

    fn route(&self, (to, metric): (IpNet, u32)) -> Route {
        Route {
            to,
            interface: self.link.index(),
            table: self.table,
            protocol: ROUTE_PROTOCOL,
            metric,
        }
    }

    /// Gives a network the route that it should have. It adds before it removes, so that a change of metric leaves no gap.
    fn settle(&mut self, net: IpNet) -> io::Result<()> {
        let wanted = self.wanted.metric(net).map(|metric| (net, metric));
        let mut added = Ok(());
        if let Some(key) = wanted.filter(|key| self.present.get(key) != Some(&self.seen)) {
            added = self.netlink.add_route(&self.route(key));
            self.present.extend(added.is_ok().then_some((key, self.seen)));
        }
        let present = self
            .present
            .range((net, 0)..=(net, u32::MAX))
            .map(|(key, _)| *key);
        for key in present.filter(|key| Some(*key) != wanted).collect::<Vec<_>>() {
            self.netlink.remove_route(&self.route(key))?;
            self.present.remove(&key);
        }
        added
    }
}

impl Announcer for BirdTable {
    fn announce(&mut self, wanted: &Announcement, outside: OutsideChanges) -> Result<bool, AnnounceError> {
        self.wanted.set(wanted, outside);
        self.is_left &= wanted.standing == Standing::Withdrawn;
        if self.is_left {
            return Ok(true);
        }
        let restored = self.restored.load(Ordering::Acquire);
        if std::mem::replace(&mut self.seen, restored) != restored {
            self.wanted.check_again(self.present.keys().map(|(net, _)| *net));
        }
        let due = self.wanted.take_due().into_iter();
        let failures: Vec<_> = due
            .filter_map(|net| Some((net, self.settle(net).err()?)))
            .collect();
        self.wanted.check_again(failures.iter().map(|(net, _)| *net));
        let (table, failed) = (self.table, failures.len());
        match failures.into_iter().next() {
            None => Ok(self.wanted.is_settled()),
            Some((to, source)) => Err(AnnounceError::Route {
                to,
                table,
                failed,
                source,
            }),
        }
    }
}
