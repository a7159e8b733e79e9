//! The thread that turns the sessions' rows into kernel routes and announcements.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::vrf::PerVrf;
use holdfast_io::KernelRoutes;
use holdfast_io::anycast::{AnycastService, NetworksToAnnounce, PoolSliceUsage, SubscriberRoutes};
use holdfast_io::vrf::VrfRoutes;
use holdfast_lns::rows::multi_line::LinePreference;
use holdfast_protocol::{Group, SessionIds};
use ipnet::IpNet;

use super::tags::{AnnouncedOffsets, SessionOffsets};
use super::{NetworksOfVrf, PendingRouteChanges, RankedRow};
use crate::forwarding::ipsec_transport_node::HOLDER_GROUP;
use crate::indexes::directory::TunnelSessionIndex;
use crate::vrfs::VrfMonitor;

/// How often the thread checks whether a link has been restored.
const LINK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// With more routes than this, the routers need tenths of a second to follow a failover.
const RECOMMENDED_ROUTES_MAX: usize = 16_384;

/// Runs until the sender is dropped.
pub(super) fn run(
    changes: &Receiver<PendingRouteChanges>,
    mut kernel: Option<KernelRoutes>,
    presence: Option<&AnycastService>,
    directory: &TunnelSessionIndex,
    vrfs: &VrfMonitor,
) {
    let (mut all, mut offsets, mut has_warned) =
        (PerVrf::<RouteSyncWorker>::default(), SessionOffsets::new(), false);
    let mut vrf_routes = kernel.as_ref().map(KernelRoutes::of_vrfs);
    // The first changes are the whole table. Until then, the routes of an earlier process stay.
    let mut next = changes.recv().map_err(RecvTimeoutError::from);
    while !matches!(next, Err(RecvTimeoutError::Disconnected)) {
        let mut changes_now = next.unwrap_or_default();
        let before =
            changes_now.blackholes.take().map(|now| std::mem::replace(&mut all.default.blackholes, now));
        apply(&mut all, &mut offsets, changes_now);
        directory.set_networks_outside_pools(all.values().map(|routes| routes.outside.networks()).sum());
        let routes = &mut all.default;
        let mut changed = routes.outside.take_changed();
        changed.extend(before.iter().flat_map(|before| before.symmetric_difference(&routes.blackholes)));
        let networks = presence.and_then(|_| routes.announcement(&changed));
        let outside = &routes.outside;
        let new_offsets = routes.offsets.update(&changed, outside, &offsets, &routes.blackholes);
        // Update the kernel first, so that the traffic that an announcement attracts finds its route.
        if let Some(kernel) = &mut kernel {
            kernel.update(changed, |net| outside.wholes().contains(net) || outside.group_of(*net).is_some());
        }
        if let Some((presence, networks)) = presence.zip(networks) {
            presence.set_tagged_networks(networks, new_offsets);
            if outside.networks() > RECOMMENDED_ROUTES_MAX && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    "more than {RECOMMENDED_ROUTES_MAX} fixed networks are announced one by one, which slows down a failover \
                     in the routers; list their blocks in [login] fixed_blocks"
                );
            }
        }
        pass_on_vrf_changes(&mut all, &offsets, vrf_routes.as_mut());
        if let Some((routes, host)) = vrf_routes.as_mut().zip(vrfs.host.load_full()) {
            routes.sync(&host, presence);
        }
        next = changes.recv_timeout(LINK_POLL_INTERVAL);
    }
}

fn apply(all: &mut PerVrf<RouteSyncWorker>, offsets: &mut SessionOffsets, changes: PendingRouteChanges) {
    for (ids, of_session) in changes.offsets {
        match of_session.is_empty() {
            true => offsets.remove(&ids),
            false => offsets.insert(ids, of_session),
        };
    }
    if let Some(mut pools) = changes.pools.map(|pools| pools.0) {
        pools.keys().for_each(|vrf| _ = all.of(*vrf));
        all.iter_mut().for_each(|(vrf, routes)| routes.configure(pools.remove(&vrf).unwrap_or_default()));
    }
    for ((vrf, ids), row) in changes.rows {
        all.of(vrf).set_row(ids, row);
    }
    let owned = changes.owned.map_or_else(|| all.default.owned.clone(), Arc::new);
    for (_, routes) in all.iter_mut() {
        routes.are_slices_changed |=
            !Arc::ptr_eq(&std::mem::replace(&mut routes.owned, owned.clone()), &owned);
        routes.outside.forget_unused();
    }
}

fn pass_on_vrf_changes(
    all: &mut PerVrf<RouteSyncWorker>,
    offsets: &SessionOffsets,
    mut kernel: Option<&mut VrfRoutes>,
) {
    for (vrf, routes) in all.iter_mut().filter(|(vrf, _)| !vrf.is_default()) {
        let changed = routes.outside.take_changed();
        if let Some((kernel, networks)) = kernel.as_mut().zip(routes.announcement(&changed)) {
            kernel.set_networks(
                vrf,
                networks,
                routes.offsets.update(&changed, &routes.outside, offsets, &routes.blackholes),
            );
        }
    }
}

/// The networks of one VRF.
#[derive(Debug, Default)]
struct RouteSyncWorker {
    rows: BTreeMap<SessionIds, Arc<SessionRow>>,
    /// The preferences that differ from the default, which few sessions have.
    lines: BTreeMap<SessionIds, LinePreference>,
    outside: SubscriberRoutes,
    offsets: AnnouncedOffsets,
    slices: PoolSliceUsage,
    ipsec: Vec<IpNet>,
    /// Every node announces them, like the fixed address of a session.
    blackholes: BTreeSet<IpNet>,
    owned: Arc<BTreeSet<Group>>,
    are_slices_changed: bool,
}

impl RouteSyncWorker {
    fn set_row(&mut self, ids: SessionIds, row: Option<RankedRow>) {
        if let Some(before) = self.rows.remove(&ids) {
            self.update_networks(ids, &before, false);
            self.lines.remove(&ids);
        }
        if let Some((row, line)) = row.filter(|(row, _)| row.ppp.is_some()) {
            self.lines.extend((line != LinePreference::default()).then_some((ids, line)));
            self.update_networks(ids, &row, true);
            self.rows.insert(ids, row);
        }
    }

    fn configure(&mut self, pools: NetworksOfVrf) {
        self.outside.configure(&pools.all, &pools.blocks);
        // A pool is also announced in slices, such as a /24, by the node that owns their subscribers.
        // `fixed_blocks` have no slices, because their addresses are not allocated by tunnel group.
        let former = self.outside.wholes() - &pools.blocks.iter().chain(&pools.all).copied().collect();
        self.slices = PoolSliceUsage::new(pools.all.into_iter().chain(former).collect(), pools.units);
        (self.ipsec, self.are_slices_changed) = (pools.ipsec, true);
        let rows = std::mem::take(&mut self.rows);
        rows.iter().for_each(|(ids, row)| self.update_networks(*ids, row, true));
        self.rows = rows;
    }

    /// Adds or removes the networks of a row.
    fn update_networks(&mut self, ids: SessionIds, row: &SessionRow, is_gained: bool) {
        let address = row.grant.ipv4_address().map(|address| IpNet::from(IpAddr::V4(address)));
        for net in address.into_iter().chain(super::retained_prefixes(row).into_iter().map(|route| route.net))
        {
            self.outside.set(net, None, is_gained);
            self.are_slices_changed |= self.slices.set(net, ids.0.group(), is_gained);
        }
        let line = self.lines.get(&ids).copied().unwrap_or_default();
        let address = super::address_route(row, line).filter(|_| row.is_open());
        for route in address.map(|(_, route)| route).into_iter().chain(super::routes(row, line)) {
            let rank = (route.metric, Reverse(route.opened_ms), ids);
            self.outside.set(route.net, Some(rank), is_gained);
        }
    }

    /// Returns the networks to announce, or `None` if nothing has changed since the last call.
    fn announcement(&mut self, changed: &[IpNet]) -> Option<NetworksToAnnounce> {
        if !std::mem::take(&mut self.are_slices_changed) && changed.is_empty() {
            return None;
        }
        let mut slices = self.slices.announced(&self.owned);
        slices.extend(self.ipsec.iter().filter(|_| self.owned.contains(&HOLDER_GROUP)));
        let group = |net: &IpNet| {
            self.outside.group_of(*net).or(self.blackholes.contains(net).then_some(HOLDER_GROUP))
        };
        Some(NetworksToAnnounce {
            wholes: self.outside.wholes().clone(),
            slices,
            owned: BTreeSet::clone(&self.owned),
            outside: changed.iter().map(|net| (*net, group(net))).collect(),
        })
    }
}
