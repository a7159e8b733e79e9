//! Keeps the kernel's routes to the TUN interface and this node's BGP announcements in sync with the sessions
//! in the table.
//!
//! The table's thread only collects the changed rows. Another thread derives the routes, because netlink
//! requests block and a reload visits every session.

pub(crate) mod tags;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::thread::JoinHandle;

use crossbeam_channel::Sender;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{AddressSpace, Config};
use holdfast_dataplane::SessionRoute;
use holdfast_dataplane::vrf::VrfId;
use holdfast_io::KernelRoutes;
use holdfast_io::anycast::AnycastService;
use holdfast_io::anycast::announcer::MetricOffsets;
use holdfast_io::tasks::Task;
use holdfast_lns::rows;
use holdfast_lns::rows::grant_row::net;
use holdfast_lns::rows::multi_line::LinePreference;
use holdfast_ppp::Ncp;
use holdfast_protocol::{Group, SessionIds};
use ipnet::{IpNet, Ipv6Net};

use crate::indexes::directory::TunnelSessionIndex;
use crate::vrfs::VrfMonitor;

/// The configured networks that are routed and announced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolNetworks(BTreeMap<VrfId, NetworksOfVrf>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NetworksOfVrf {
    all: Vec<IpNet>,
    /// `fixed_blocks`.
    blocks: Vec<IpNet>,
    /// The IPv6 pools, each with the length of the prefixes that subscribers get.
    units: Vec<(Ipv6Net, u8)>,
    /// `[ipsec] addresses`, which one node announces.
    ipsec: Vec<IpNet>,
}

impl PoolNetworks {
    pub fn of(config: &Config) -> Self {
        Self(config.spaces().map(|space| (space.id(), NetworksOfVrf::of(space))).collect())
    }
}

impl NetworksOfVrf {
    fn of(space: AddressSpace<'_>) -> Self {
        let ipsec = space.config.ipsec.addresses.iter().filter(|_| space.vrf.is_none());
        Self {
            all: space.networks(),
            blocks: space.fixed_blocks().to_vec(),
            units: space.prefix_units().collect(),
            ipsec: ipsec.map(|address| IpNet::from(*address)).collect(),
        }
    }
}

type RankedRow = (Arc<SessionRow>, LinePreference);

/// The changes that have not been sent to the routes thread yet.
#[derive(Debug, Default)]
struct PendingRouteChanges {
    /// The changed rows, with `None` for a removed session.
    rows: BTreeMap<(VrfId, SessionIds), Option<RankedRow>>,
    /// Empty for a session that no longer has any.
    offsets: tags::SessionOffsets,
    pools: Option<PoolNetworks>,
    blackholes: Option<BTreeSet<IpNet>>,
    owned: Option<BTreeSet<Group>>,
}

/// Collects changes on the table's thread, and passes them to the routes thread. The default value routes
/// nothing.
#[derive(Debug, Default)]
pub struct RouteSync {
    changes: PendingRouteChanges,
    /// The sessions with metric offsets.
    tagged: BTreeSet<SessionIds>,
    thread: Option<(Sender<PendingRouteChanges>, JoinHandle<()>)>,
}

impl RouteSync {
    /// Starts the routes' thread. `kernel` is `None` without a TUN interface, and `presence` without `[anycast]`.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(
        pools: PoolNetworks,
        kernel: Option<KernelRoutes>,
        presence: Option<Arc<AnycastService>>,
        directory: Arc<TunnelSessionIndex>,
        vrfs: Arc<VrfMonitor>,
    ) -> std::io::Result<Self> {
        let (sender, changes) = crossbeam_channel::bounded(1);
        let work = move || worker::run(&changes, kernel, presence.as_deref(), &directory, &vrfs);
        let run = || Task::essential("routes").catch(work).unwrap_or_default();
        Ok(Self {
            changes: PendingRouteChanges { pools: Some(pools), ..PendingRouteChanges::default() },
            tagged: BTreeSet::new(),
            thread: Some((sender, std::thread::Builder::new().name("routes".into()).spawn(run)?)),
        })
    }

    /// Replaces the configured pools and `[login] fixed_blocks`.
    pub(crate) fn set_pools(&mut self, pools: PoolNetworks) {
        self.changes.pools = Some(pools);
    }

    pub(crate) fn set_blackholes(&mut self, all: BTreeSet<IpNet>) {
        self.changes.blackholes = Some(all);
    }

    /// Sets the metric offsets of a session's routes. [`Self::set_row`] must follow.
    pub(crate) fn set_offsets(&mut self, ids: SessionIds, offsets: Option<MetricOffsets>) {
        if self.thread.is_some() && (self.tagged.remove(&ids) || offsets.is_some()) {
            self.tagged.extend(offsets.is_some().then_some(ids));
            self.changes.offsets.insert(ids, offsets.unwrap_or_default());
        }
    }

    /// Records a session's new row or, with `None`, its removal.
    pub(crate) fn set_row(
        &mut self,
        vrf: VrfId,
        ids: SessionIds,
        row: Option<(&Arc<SessionRow>, LinePreference)>,
    ) {
        if self.thread.is_some() {
            self.changes.rows.insert((vrf, ids), row.map(|(row, line)| (row.clone(), line)));
        }
    }

    /// Sends the changes to the routes thread, with this node's groups if they have changed. While that
    /// thread is busy, the changes accumulate here.
    pub(crate) fn flush(&mut self, owned: Option<BTreeSet<Group>>) {
        // The routes are derived from the table, and cannot be rebuilt without it. Their failure is therefore one of
        // the table, after which a member freezes and keeps forwarding.
        assert!(
            !self.thread.as_ref().is_some_and(|(_, thread)| thread.is_finished()),
            "the thread routes panicked"
        );
        let changes = &mut self.changes;
        changes.owned = owned.or(changes.owned.take());
        let is_due = !changes.rows.is_empty()
            || changes.pools.is_some()
            || changes.owned.is_some()
            || changes.blackholes.is_some();
        if let Some((sender, _)) = self.thread.as_ref().filter(|(sender, _)| is_due && !sender.is_full()) {
            sender
                .send(std::mem::take(changes))
                .expect("the routes' thread runs as long as its sender exists");
        }
    }
}

impl Drop for RouteSync {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.thread.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// Returns the IPv6 prefixes that a session keeps while it is not open, because it will probably reopen
/// within a second. Packets to them are dropped without an ICMP Unreachable.
pub(crate) fn retained_prefixes(row: &SessionRow) -> Vec<SessionRoute> {
    rows::ipv6::prefixes(&row.grant).map(|(_, prefix)| IpNet::V6(prefix).into()).collect()
}

/// Returns the subscriber's routed networks and prefixes, excluding the IPv4 address, for each family whose
/// NCP is open.
pub(crate) fn routes(row: &SessionRow, line: LinePreference) -> Vec<SessionRoute> {
    let Some(ppp) = &row.ppp else {
        return Vec::new();
    };
    let (ipv4, ipv6) = (rows::is_ncp_open(row, Ncp::Ipcp), rows::is_ncp_open(row, Ncp::Ipv6cp));
    let framed = row.grant.routes.iter().filter_map(|route| Some((net(&route.network)?, route.metric)));
    let prefixes = rows::ipv6::prefixes(&row.grant).map(|(_, prefix)| (IpNet::V6(prefix), 0));
    framed
        .chain(prefixes)
        .filter(|(net, _)| if net.addr().is_ipv4() { ipv4 } else { ipv6 })
        .map(|(net, metric)| SessionRoute {
            net,
            metric: line.effective_metric(metric, true),
            opened_ms: ppp.opened.unwrap_or_default().table_ms,
        })
        .collect()
}

/// Returns the routes that the forwarding tables have for a session, excluding the IPv4 address.
pub(crate) fn forwarded_routes(row: &SessionRow, line: LinePreference) -> Vec<SessionRoute> {
    if row.is_open() {
        return routes(row, line);
    }
    let metric = line.effective_metric(0, false);
    retained_prefixes(row).into_iter().map(|route| SessionRoute { metric, ..route }).collect()
}

/// Returns the IPv4 address that the forwarding tables have for a session, with its route. Like the
/// [prefixes](retained_prefixes), it stays while the session is not open.
pub(crate) fn address_route(row: &SessionRow, line: LinePreference) -> Option<(Ipv4Addr, SessionRoute)> {
    let address = row.grant.ipv4_address().filter(|_| !row.is_open() || rows::is_ncp_open(row, Ncp::Ipcp))?;
    let route = SessionRoute {
        net: IpAddr::V4(address).into(),
        metric: line.effective_metric(0, row.is_open()),
        opened_ms: row.ppp.as_ref()?.opened.unwrap_or_default().table_ms,
    };
    Some((address, route))
}

/// Returns a session's Framed-Routes without duplicates.
pub fn framed_routes(row: &SessionRow) -> impl Iterator<Item = IpNet> {
    let mut seen = BTreeSet::new();
    let routes = row.grant.routes.iter().filter_map(|route| net(&route.network));
    routes.filter(move |net| seen.insert(*net))
}
