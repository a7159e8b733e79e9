//! Turns each change of the session table into an update of the packet threads' forwarding tables, and of the pools,
//! routes and indexes.

pub mod blackholes;
mod decoding;
pub(super) mod dns_servers;
mod ethernet;
pub mod filter_sets;
pub mod implied_table;
pub mod inter_node;
mod intercepts;
pub mod ipsec_transport_node;
pub(super) mod isolation_limit;
pub mod packet_path;
pub mod path_mtu_lookup;
mod rebuild;
pub mod route_sync;
mod sessions;
mod shared_addresses;
mod table_pauses;
pub(super) mod trunk_ownership;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_aaa::{Filters, Pools, PrefixAllocator};
use holdfast_cluster::records::{Reason, SessionRow, TunnelRow, TunnelState};
use holdfast_cluster::{Effect, Initiator, Table};
use holdfast_config::Config;
use holdfast_dataplane::ipsec::{InterfaceIndex, Mode};
use holdfast_dataplane::ledger::SharedMemoryCounters;
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::vrf::PerVrf;
use holdfast_dataplane::{SharedSessionState, TableUpdate, TunnelEntry};
use holdfast_lns::admission::TunnelAdmission;
use holdfast_lns::admission::sccrq_duplicates::PeerAddressAndTunnelId;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::{line_percent_and_overhead, reason};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use holdfast_telemetry::metrics::Metrics;

use super::indexes::directory::TunnelSessionIndex;
use super::site_status::LastDisconnect;
use dns_servers::DnsServerLists;
use filter_sets::FilterCombinations;
use packet_path::DataplaneControl;
use route_sync::{PoolNetworks, RouteSync};
use trunk_ownership::TrunkOwnership;

/// The rate limits of a session.
pub fn limits(row: &SessionRow) -> RateLimits {
    let service = &row.grant.service;
    match row.is_ethernet() {
        true => {
            RateLimits::policed((service.rate_up, service.burst_up), (service.rate_down, service.burst_down))
        }
        false => line_percent_and_overhead::limits(row),
    }
}

/// The pools of IPv4 addresses and IPv6 prefixes.
///
/// The table thread fails on a poisoned lock, because the pool may be half changed. Other threads ignore the
/// poison, because they keep running after the session table has failed.
#[derive(Clone, Debug)]
pub struct AddressPools {
    /// The IPv4 address pools.
    pub pools: Arc<Mutex<PerVrf<Pools>>>,
    /// The IPv6 prefix pools.
    pub prefixes: Arc<Mutex<PerVrf<PrefixAllocator>>>,
}

/// Keeps the forwarding tables, pools, routes and indexes in sync with the session table. The table's thread
/// owns it.
#[derive(Debug)]
pub struct ForwardingUpdater {
    dataplane: Box<dyn DataplaneControl>,
    directory: Arc<TunnelSessionIndex>,
    admission: Arc<Mutex<TunnelAdmission>>,
    pools: AddressPools,
    config: Arc<ArcSwap<Config>>,
    counters: Option<(Arc<SharedMemoryCounters>, Arc<Metrics>)>,
    /// The kernel routes and the BGP announcements.
    routes: RouteSync,
    combinations: FilterCombinations,
    dns_servers: DnsServerLists,
    /// The table's applied log index at the last update.
    applied: u64,
    /// The time of the last update, since boot.
    now: Duration,
    pauses: table_pauses::TablePauses,
    blackholes: blackholes::AppliedBlackholes,
    intercepts: holdfast_cluster::table::Intercepts,
    /// Tunnels that have just been established.
    established: Vec<TunnelId>,
    /// The tunnel groups for whose sessions this node assigns data sequence numbers.
    sequenced_groups: [bool; 256],
    /// The sessions whose data messages carry sequence numbers, whichever node owns them.
    sequenced: BTreeMap<SessionIds, Arc<SharedSessionState>>,
    trunk_owners: TrunkOwnership,
    /// See [`Self::take_undecodable`].
    undecodable: u64,
}

impl ForwardingUpdater {
    /// Creates an empty state. Call [`Self::rebuild`] to load the table.
    pub fn new(
        dataplane: Box<dyn DataplaneControl>,
        directory: Arc<TunnelSessionIndex>,
        admission: Arc<Mutex<TunnelAdmission>>,
        pools: AddressPools,
        config: Arc<ArcSwap<Config>>,
        routes: RouteSync,
        combinations: FilterCombinations,
    ) -> Self {
        let trunk_owners = TrunkOwnership::new(config.load().node.id);
        Self {
            trunk_owners,
            dataplane,
            directory,
            admission,
            pools,
            config,
            counters: None,
            routes,
            combinations,
            dns_servers: DnsServerLists::default(),
            undecodable: 0,
            applied: 0,
            now: Duration::ZERO,
            pauses: Default::default(),
            blackholes: Default::default(),
            intercepts: Default::default(),
            established: Vec::new(),
            sequenced_groups: [false; 256],
            sequenced: BTreeMap::new(),
        }
    }

    /// Stores the counters of all later sessions in the shared memory `ledger`, so that they survive a
    /// restart.
    pub fn count_in(&mut self, ledger: Arc<SharedMemoryCounters>, metrics: Arc<Metrics>) {
        self.counters = Some((ledger, metrics));
    }

    /// Returns the tunnels that were established since the last call.
    pub(crate) fn take_established(&mut self) -> Vec<TunnelId> {
        std::mem::take(&mut self.established)
    }

    /// Sets whether this node assigns the data sequence numbers and MPPE keys for the sessions of a tunnel
    /// group, from this point of the log on. Only the group's owner may do that.
    pub(crate) fn set_anchor(&mut self, group: Group, here: bool) {
        let was_here = std::mem::replace(&mut self.sequenced_groups[group.index()], here);
        if here || (was_here && !is_planted(Bug::FormerOwnerEncrypts)) {
            self.dataplane.update(TableUpdate::Anchor(group, here));
        }
        self.trunk_owners.set_anchored(group, here);
        for (_, shared) in self.sequenced.range(sessions_of(group)) {
            if here {
                shared.sequence.begin_here();
            } else {
                shared.sequence.end_here();
            }
        }
    }

    /// Triggers an update of the routes and announcements. `owned` are this node's groups, if they have
    /// changed.
    pub fn update_routes(&mut self, owned: Option<BTreeSet<Group>>) {
        self.routes.flush(owned);
    }

    /// Replaces the pools that are routed and announced.
    pub fn set_pools(&mut self, pools: PoolNetworks) {
        self.routes.set_pools(pools);
    }

    /// Replaces the filter definitions, also for existing sessions.
    pub fn set_filters(&mut self, filters: Arc<Filters>) {
        for update in self.combinations.replace(filters) {
            self.dataplane.update(update);
        }
        self.publish_missing_filters();
    }

    fn publish_missing_filters(&mut self) {
        if let Some(missing) = self.combinations.take_missing() {
            self.directory.set_missing_filters(missing);
        }
    }

    /// Reapplies the rows of these sessions, because the configuration has changed their aggregates, rate
    /// mode or probing.
    pub fn regroup(&mut self, sessions: &[SessionIds]) {
        for (tunnel, session) in sessions {
            if let Some(facts) = self.directory.session(*tunnel, *session) {
                self.put_session((*tunnel, *session), &facts.row);
            }
        }
    }

    /// See [`holdfast_config::LoginConfig::routed`].
    pub(super) fn routed(&self, row: &Arc<SessionRow>) -> Arc<SessionRow> {
        self.config.load().login.routed(row)
    }

    /// Gives the tunnels of renamed `[[lac]]` sections their new profiles.
    pub fn follow_renames(&self) {
        self.directory.follow_renames(&self.config.load());
    }

    /// The indexes that are kept up to date here.
    pub fn directory(&self) -> &TunnelSessionIndex {
        &self.directory
    }

    /// Applies one change of the table.
    pub(super) fn apply(&mut self, now: Duration, effect: &Effect, table: &Table) {
        (self.now, self.applied) = (now, table.applied());
        if let Effect::TunnelChanged { tunnel, row } = effect {
            self.prepare_tunnel(*tunnel, row, table);
        }
        match effect {
            Effect::TunnelChanged { tunnel, row } if self.directory.is_unchanged(*tunnel, row) => {
                self.directory.update_sequence_numbers(*tunnel, row)
            }
            Effect::TunnelChanged { tunnel, row } => self.put_tunnel(*tunnel, row),
            Effect::TunnelRemoved { tunnel, free_from_ms } => self.remove_tunnel(*tunnel, *free_from_ms),
            Effect::SessionChanged { tunnel, session, row, .. } => {
                self.prepare_session((*tunnel, *session), row);
                self.put_session((*tunnel, *session), row);
            }
            Effect::SessionRemoved { tunnel, session, row, reason } => {
                self.record_site_session_end((*tunnel, *session), row, reason.as_ref());
                self.directory.circuits().remove((*tunnel, *session), row, reason.clone());
                self.remove_session(*tunnel, *session);
                if let Some((caller, _)) = SessionKind::of(row).caller() {
                    self.directory.passes().remove((*tunnel, *session), row);
                    if self.directory.remove_outbound_leg(caller, (*tunnel, *session)) {
                        self.dataplane.update(TableUpdate::OtherLeg(caller, None));
                    }
                }
            }
            Effect::GroupTaken { group, owner, .. } => {
                self.change_holders(|holders, applied| holders.set_owner(applied, *group, *owner));
                self.directory.circuits().note_change();
            }
            Effect::SessionReplaced { .. }
            | Effect::RecordQueued { .. }
            | Effect::AccountingLost { .. }
            | Effect::TableReplaced => {}
        }
    }

    fn prepare_tunnel(&mut self, id: TunnelId, row: &TunnelRow, table: &Table) {
        self.directory.nas().put((id, None), row.notes.nas.as_deref());
        self.check_tunnel(id, row, table);
    }

    fn remove_tunnel(&mut self, tunnel: TunnelId, free_from_ms: u64) {
        self.directory.remove_tunnel(tunnel, free_from_ms);
        self.directory.nas().remove((tunnel, None));
        self.dataplane.update(TableUpdate::RemoveTunnel(tunnel));
    }

    fn put_tunnel(&mut self, tunnel: TunnelId, row: &TunnelRow) {
        let before = self.directory.put_tunnel(tunnel, row, &self.config.load());
        // Nearly all changes concern only the messages and sessions of an established tunnel.
        if before == Some(TunnelState::Established) && before == Some(row.state()) && !row.is_v3() {
            return;
        }
        let Some(facts) = self.directory.tunnel(tunnel) else {
            return;
        };
        if facts.is_v3 {
            self.update_v3_tunnel(tunnel, row, &facts, before);
        }
        let is_up = before == Some(TunnelState::HalfOpen) && row.state() == TunnelState::Established;
        // The row of an outbound tunnel now has the remote LNS's port and tunnel ID, if that LNS has
        // answered.
        let is_settled = row.initiator() == Initiator::Local
            && before == Some(TunnelState::HalfOpen)
            && row.state() != TunnelState::HalfOpen;
        if is_settled && !is_up {
            self.record_site_tunnel_failure(row, facts.peer);
        }
        if row.initiator() == Initiator::Peer {
            self.count_half_open(before, row.state(), facts.peer.ip());
            self.established.extend(is_up.then_some(tunnel));
        }
        if before.is_none() || is_settled {
            // Set the path MTU before the first packet is forwarded.
            if let Some(mtu) = self.dataplane.path_mtu(&facts) {
                facts.shared.set_path_mtu(mtu);
                // The update below applies it, so the periodic poll need not.
                facts.shared.take_path_change();
            }
            if facts.ipsec == Some(Mode::Routed) {
                let interface = self.dataplane.ipsec_interface(&facts);
                facts.shared.set_channel(interface.map_or(0, InterfaceIndex::get));
            }
            self.dataplane.update(TableUpdate::Tunnel(TunnelEntry {
                ipsec: facts.ipsec,
                is_dialled: facts.initiator == Initiator::Local,
                tunnel,
                peer: facts.peer,
                local: facts.local,
                is_v3: facts.is_v3,
                shared: facts.shared,
            }));
        }
    }

    /// Completes the admission of an SCCRQ once the table has accepted or rejected its tunnel. An accepted
    /// tunnel is then counted through its row.
    pub fn claim_judged(&self, key: &PeerAddressAndTunnelId, tunnel: TunnelId, accepted: bool) {
        self.directory.claim_judged(key, tunnel, accepted);
        self.admission.lock().expect("the lock is not poisoned").half_open_ended(key.0.ip());
    }

    fn count_half_open(&self, before: Option<TunnelState>, now: TunnelState, source: IpAddr) {
        let was = before == Some(TunnelState::HalfOpen);
        let is = now == TunnelState::HalfOpen;
        if was != is {
            let mut admission = self.admission.lock().expect("the lock is not poisoned");
            if is {
                admission.half_open_began(self.now, source);
            } else {
                admission.half_open_ended(source);
            }
        }
    }

    /// Records the end of a site-to-site session in the site's status.
    fn record_site_session_end(&self, ids: SessionIds, row: &SessionRow, reason: Option<&Arc<Reason>>) {
        if let Some(site) = SessionKind::of(row).site() {
            let end = LastDisconnect {
                endpoint: self.directory.tunnel(ids.0).map(|tunnel| tunnel.peer),
                reason: reason.cloned().unwrap_or_default(),
            };
            self.directory.lines().end(&site.name, Some(ids), end);
        }
    }

    /// Records why a site's outbound tunnel failed to open, so that operators can see why the site is down.
    fn record_site_tunnel_failure(&self, row: &TunnelRow, endpoint: SocketAddr) {
        if self.config.load().site(&row.profile).is_some() {
            let end = LastDisconnect {
                endpoint: Some(endpoint),
                reason: Arc::new(reason::of_unopened_tunnel(row.close_reason.as_ref())),
            };
            self.directory.lines().end(&row.profile, None, end);
        }
    }
}

/// Returns the range that contains all session IDs of a group.
pub(super) fn sessions_of(group: Group) -> std::ops::RangeInclusive<SessionIds> {
    let first = (u16::from(group.get()) << 8).max(1);
    let ids = |tunnel, session| {
        let ids = TunnelId::new(tunnel).zip(SessionId::new(session));
        ids.expect("neither is zero")
    };
    ids(first, 1)..=ids(first | 0xff, u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_range_contains_exactly_the_groups_sessions() {
        let ids = |tunnel, session| {
            (TunnelId::new(tunnel).expect("not zero"), SessionId::new(session).expect("not zero"))
        };
        for group in [0, 1, 127, 255_u16] {
            let range = sessions_of(Group::new(group as u8));
            for tunnel in [1, 0xff, 0x100, 0x1ff, 0x7f00, 0x7fff, 0xff00, 0xffff] {
                for session in [1, u16::MAX] {
                    assert_eq!(
                        range.contains(&ids(tunnel, session)),
                        tunnel >> 8 == group,
                        "{tunnel} in {group}"
                    );
                }
            }
        }
    }
}
