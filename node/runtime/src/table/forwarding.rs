//! Turns each change of the session table into an update of the packet threads' forwarding tables, and of the pools,
//! routes and indexes.

mod decoding;
pub(super) mod dns_servers;
mod ethernet;
mod extension_indexes;
pub mod filter_sets;
pub mod implied_table;
pub mod inter_node;
pub mod ipsec_transport_node;
pub(super) mod isolation_limit;
mod netmask_routes;
pub mod packet_path;
pub mod path_mtu_lookup;
mod rebuild;
pub mod route_sync;
mod shared_addresses;
mod table_pauses;
pub(super) mod trunk_ownership;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_aaa::prefixes::{SessionPrefixes, prefixes_of_row};
use holdfast_aaa::{Filters, Pools, PrefixAllocator};
use holdfast_cluster::extensions::Extensions;
use holdfast_cluster::records::{Reason, SessionRow, TunnelRow, TunnelState};
use holdfast_cluster::{Effect, Initiator, Table};
use holdfast_config::Config;
use holdfast_dataplane::ipsec::{InterfaceIndex, Mode};
use holdfast_dataplane::ledger::SharedMemoryCounters;
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::table::NO_FILTERS;
use holdfast_dataplane::vrf::PerVrf;
use holdfast_dataplane::{
    Encapsulation, MagicNumbers, SessionEntry, SharedSessionState, TableUpdate, TunnelEntry,
};
use holdfast_lns::admission::TunnelAdmission;
use holdfast_lns::admission::sccrq_duplicates::PeerAddressAndTunnelId;
use holdfast_lns::rows::multi_line::LineState;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::rows::{mppe, v3};
use holdfast_lns::{ipv6, line_percent_and_overhead, reason, rows};
use holdfast_management::support::CallBloomFilters;
use holdfast_planted_bugs::{Bug, is_planted, table_panic};
use holdfast_ppp::Ncp;
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use holdfast_telemetry::metrics::{Counter, Metrics};
use holdfast_telemetry::names;

use super::indexes::directory::{SessionIndexEntry, TunnelSessionIndex};
use super::site_status::LastDisconnect;
use dns_servers::DnsServerLists;
use filter_sets::{FilterCombination, FilterCombinations};
use packet_path::DataplaneControl;
use route_sync::{PoolNetworks, RouteSync};
use trunk_ownership::TrunkOwnership;

/// The rate limits of a session.
pub fn limits(row: &SessionRow) -> RateLimits {
    match row.ppp.as_ref().and_then(|ppp| ppp.service.as_ref()) {
        Some(service) if row.is_ethernet() => {
            RateLimits::policed((service.rate_up, service.burst_up), (service.rate_down, service.burst_down))
        }
        _ => line_percent_and_overhead::limits(row),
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
    /// Tunnels that have just been established.
    established: Vec<TunnelId>,
    /// The tunnel groups for whose sessions this node assigns data sequence numbers.
    sequenced_groups: [bool; 256],
    /// The sessions whose data messages carry sequence numbers, whichever node owns them.
    sequenced: BTreeMap<SessionIds, Arc<SharedSessionState>>,
    trunk_owners: TrunkOwnership,
    /// See [`Self::take_undecodable`].
    undecodable: u64,
    /// The last valid list of a tunnel, and of a session. Most rows have the same, which need not be decoded again.
    valid_lists: [Extensions; 2],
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
            valid_lists: Default::default(),
            applied: 0,
            now: Duration::ZERO,
            pauses: Default::default(),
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
    pub fn take_established(&mut self) -> Vec<TunnelId> {
        std::mem::take(&mut self.established)
    }

    /// Sets whether this node assigns the data sequence numbers and MPPE keys for the sessions of a tunnel
    /// group, from this point of the log on. Only the group's owner may do that.
    pub fn set_anchor(&mut self, group: Group, here: bool) {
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
                self.put_session((*tunnel, *session), &facts.row, &facts.extensions);
            }
        }
    }

    /// Gives the tunnels of renamed `[[lac]]` sections their new profiles.
    pub fn follow_renames(&self) {
        self.directory.follow_renames(&self.config.load());
    }

    /// The indexes that are kept up to date here.
    pub fn directory(&self) -> &TunnelSessionIndex {
        &self.directory
    }

    /// Applies one change of the table. `list` has the extensions of the changed row.
    pub(super) fn apply_extended(
        &mut self,
        now: Duration,
        effect: &Effect,
        list: &Extensions,
        table: &Table,
    ) {
        (self.now, self.applied) = (now, table.applied());
        match effect {
            Effect::TunnelChanged { tunnel, row } => self.prepare_tunnel(*tunnel, row, list, table),
            Effect::SessionChanged { tunnel, session, row, .. } => {
                self.prepare_session((*tunnel, *session), row, list);
                return self.put_session((*tunnel, *session), row, list);
            }
            Effect::AccountingOwed { sequence } => self.directory.nas().put_record(table, *sequence),
            _ => {}
        }
        self.apply(now, effect, table.applied());
    }

    /// Applies one change of the table, with the extensions that the row has at the end of the log entry.
    pub fn check_and_apply(&mut self, now: Duration, effect: &Effect, table: &Table) {
        self.apply_extended(now, effect, &table.extensions_of(effect), table);
    }

    /// Applies a change that leaves the extensions as they are. `applied` is the table's applied log index.
    pub fn apply(&mut self, now: Duration, effect: &Effect, applied: u64) {
        (self.now, self.applied) = (now, applied);
        match effect {
            Effect::TunnelChanged { tunnel, row } if self.directory.is_unchanged(*tunnel, row) => {
                self.directory.update_sequence_numbers(*tunnel, row)
            }
            Effect::TunnelChanged { tunnel, row } => self.put_tunnel(*tunnel, row),
            Effect::TunnelRemoved { tunnel, free_from_ms } => self.remove_tunnel(*tunnel, *free_from_ms),
            Effect::SessionChanged { tunnel, session, row, .. } => {
                let known = self.directory.session(*tunnel, *session).map(|entry| entry.extensions);
                self.put_session((*tunnel, *session), row, &known.unwrap_or_default());
            }
            Effect::SessionRemoved { tunnel, session, row, reason } => {
                self.record_site_session_end((*tunnel, *session), row, reason.as_ref());
                self.directory.circuits().remove((*tunnel, *session), row, reason.clone());
                self.remove_session(*tunnel, *session);
                if let Some((caller, _)) = SessionKind::of(row).caller() {
                    self.directory.passes().remove((*tunnel, *session), row);
                    if self.directory.remove_outbound_leg(caller, (*tunnel, *session)) {
                        self.dataplane.update(TableUpdate::Onward(caller, None));
                    }
                }
            }
            Effect::GroupTaken { group, owner, .. } => {
                self.change_holders(|holders, applied| holders.set_owner(applied, *group, *owner));
                self.directory.circuits().note_change();
            }
            Effect::SessionReplaced { .. }
            | Effect::AccountingOwed { .. }
            | Effect::AccountingLost { .. }
            | Effect::TableReplaced => {}
        }
    }

    fn prepare_tunnel(&mut self, id: TunnelId, row: &TunnelRow, list: &Extensions, table: &Table) {
        self.directory.nas().put((id, None), list);
        self.check_tunnel(id, row, list, table);
    }

    fn prepare_session(&mut self, ids: SessionIds, row: &SessionRow, list: &Extensions) {
        self.index_extensions(ids, row, list);
        self.check_row((ids.0, Some(ids.1)), row.check_encoding(), list);
    }

    fn remove_tunnel(&mut self, tunnel: TunnelId, free_from_ms: u64) {
        self.directory.remove_tunnel(tunnel, free_from_ms);
        self.directory.nas().remove((tunnel, None));
        self.dataplane.update(TableUpdate::RemoveTunnel(tunnel));
    }

    fn remove_session(&mut self, tunnel: TunnelId, session: SessionId) {
        let ids = (tunnel, session);
        let vrf = self.directory.vrfs().id(ids);
        self.sequenced.remove(&ids);
        self.change_holders(|holders, applied| holders.remove(applied, ids));
        let facts = self.directory.remove_session(ids);
        if let Some(facts) = &facts {
            self.pass_on_shared_addresses(ids, vrf, &facts.row);
            self.track_netmask(ids, Some(&facts.row), None);
            self.directory.retain_ended_counters(facts, self.applied);
            if let Some(lac) = self.directory.tunnel(tunnel) {
                self.directory.ended().push(lac, facts);
            }
        }
        let old = facts.as_ref().map(|facts| prefixes_of_row(&facts.row)).unwrap_or_default();
        self.update_prefixes(ids, old, SessionPrefixes::default(), b"");
        self.update_filters(facts.as_ref().map(|facts| &*facts.row), None);
        let held = facts.and_then(|facts| facts.address);
        if let Some(address) = held {
            let mut pools = self.pools.pools.lock().expect("the lock is not poisoned");
            pools.of(vrf).release(self.now, self.applied, address, ids);
        }
        self.unindex_extensions(ids);
        self.routes.set_row(vrf, ids, None);
        self.directory.customer_lines().remove(ids);
        self.dataplane.update(TableUpdate::RemoveSession(tunnel, session));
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

    fn put_session(&mut self, ids: SessionIds, row: &Arc<SessionRow>, list: &Extensions) {
        let (tunnel, session) = ids;
        self.update_outbound_leg(ids, row);
        let vrf = self.directory.vrfs().id(ids);
        let is_served =
            self.directory.undecodable().serves(ids) && (vrf.is_default() || !self.has_other_vrf(ids));
        match is_served {
            true => self.put_circuit(ids, row),
            false => self.stop_forwarding(ids),
        }
        // Record the call before the peer answers, so that a number that still rings is not called a second
        // time.
        if let Some(site) = SessionKind::of(row).site() {
            self.directory.lines().put(&site.name, ids);
        }
        let Some(lac) = self.directory.tunnel(tunnel) else {
            return;
        };
        let Some(encapsulation) = v3::encapsulation(&lac.peer, lac.peer_tunnel, row) else {
            return;
        };
        let known = self.directory.session(tunnel, session);
        let shared = known.map_or_else(|| self.new_shared(row), |facts| facts.shared);
        match SessionKind::of(row) {
            SessionKind::Terminated | SessionKind::Ethernet => {}
            // `connect_legs` pairs the inbound and the outbound call once the packet threads know both.
            SessionKind::Switched(_) => {}
            SessionKind::Site(_) => shared.set_line(rows::ipv4_addresses(row)),
        }
        let newly_sequenced = row.sequencing_required && self.sequenced.insert(ids, shared.clone()).is_none();
        if newly_sequenced && self.sequenced_groups[tunnel.group().index()] {
            shared.sequence.begin_here();
        }
        shared.sequence.grant(row.sequence_reserved);
        let config = self.config.load();
        let membership = self.directory.aggregates().membership(&config, lac.profile_in(&config), row);
        if !membership.is_empty() {
            shared.join(&self.directory.aggregates().packets);
        }
        let is_policed = super::indexes::aggregate_membership::is_policed(&config, row);
        let is_probed = config.probes_any_line();
        let facts = SessionIndexEntry {
            encapsulation,
            membership,
            is_served,
            is_policed,
            is_probed,
            shared: shared.clone(),
            address: address(row),
            terms: CallBloomFilters::of_call(&super::indexes::search_fields::of_session(row)),
            is_connecting: holdfast_lns::rows::session_kind::is_connecting(row),
            row: row.clone(),
            extensions: list.clone(),
        };
        let now_held = facts.address;
        let before = self.directory.put_session(ids, facts);
        // The ICCN of an ordinary call changes nothing for the packet threads.
        let is_same = |before: &SessionIndexEntry| {
            is_plain_call(&before.row)
                && before.is_served
                && before.extensions == *list
                && (before.encapsulation, before.membership) == (encapsulation, membership)
        };
        if is_plain_call(row) && before.as_ref().is_some_and(is_same) {
            return;
        }
        let line = LineState::of(list);
        self.track_netmask(ids, before.as_ref().map(|before| &*before.row), Some((row, &line)));
        let row = &self.directory.netmasks().effective(row);
        if let Some(before) = &before {
            self.pass_on_shared_addresses(ids, vrf, &before.row);
        }
        self.directory.customer_lines().put(ids, vrf, row, &line);
        let old = before.as_ref().map(|before| prefixes_of_row(&before.row)).unwrap_or_default();
        // An older member lets a call log in again under another name. Addresses are released under the last one.
        let is_renamed = before.as_ref().is_some_and(|before| before.row.user() != row.user());
        if is_renamed || old != prefixes_of_row(row) {
            self.update_prefixes(ids, old, prefixes_of_row(row), row.user().unwrap_or_default());
        }
        let filters = self.update_filters(before.as_ref().map(|before| &*before.row), Some(row));
        if before.is_some() || row.ppp.is_some() {
            self.routes.set_row(
                vrf,
                ids,
                Some((row, line.preference())).filter(|_| is_served || vrf.is_default()),
            );
        }
        let before = before.and_then(|before| before.address);
        if is_renamed || before != now_held {
            self.update_addresses(ids, before, now_held, row);
        }
        if !is_served {
            return;
        }
        // Add the entry from the ICRQ on, because the subscriber's first frames may arrive before the ICCN is
        // accepted.
        let name_servers = self.dns_servers.of(row);
        let entry = self.entry(ids, encapsulation, row, &line, shared);
        let limits = match row.ppp.as_ref().and_then(|ppp| ppp.service.as_ref()) {
            Some(service) if is_policed => entry.limits.policing([service.burst_up, service.burst_down]),
            _ => entry.limits,
        };
        self.dataplane.update(TableUpdate::Session(SessionEntry {
            filters,
            name_servers,
            is_probed,
            bond: line.bond(row, is_policed).and_then(Result::ok).map(Into::into),
            limits: limits.within(membership, SessionKind::of(row).next_lns().is_some()),
            ..entry
        }));
        self.connect_legs(ids, row);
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

    /// Links an outbound call to its switched session. Only the most recent call carries the session.
    fn update_outbound_leg(&self, ids: SessionIds, row: &SessionRow) {
        if let Some((caller, attempt)) = SessionKind::of(row).caller() {
            self.directory.passes().put(ids, row);
            let outdated = self.directory.outdated(caller, attempt, ids);
            if outdated != Some(ids) {
                self.directory.put_outbound_leg(caller, attempt, ids);
            }
            if let Some(call) = outdated {
                self.dataplane.update(TableUpdate::Onward(call, None));
            }
        }
    }

    /// Connects the two legs of a switched session in the forwarding tables, once both exist.
    fn connect_legs(&self, ids: SessionIds, row: &SessionRow) {
        let inbound = SessionKind::of(row).caller();
        let caller = inbound.map_or(ids, |(caller, _)| caller);
        let call = self.directory.onward(caller);
        let call = call.filter(|call| inbound.is_none() || *call == ids);
        let exists = |(tunnel, session)| self.directory.session(tunnel, session).is_some();
        if let Some(call) = call.filter(|call| exists(*call) && exists(caller)) {
            self.dataplane.update(TableUpdate::Onward(caller, Some(call)));
            self.dataplane.update(TableUpdate::Onward(call, Some(caller)));
        }
    }

    /// Releases the session's old IPv4 address in the pools, and confirms its new one.
    fn update_addresses(
        &self,
        ids: SessionIds,
        before: Option<Ipv4Addr>,
        now: Option<Ipv4Addr>,
        row: &SessionRow,
    ) {
        let mut pools = self.pools.pools.lock().expect("the lock is not poisoned");
        let pools = pools.of(self.directory.vrfs().id(ids));
        table_panic::strike("derive", row.user());
        if let Some(address) = before.filter(|_| before != now) {
            self.directory.forget_address(ids, before);
            pools.release(self.now, self.applied, address, ids);
        }
        if let Some(address) = now {
            pools.confirm(address, &names::text(row.user().unwrap_or_default()), ids);
        }
    }

    /// Releases the session's old IPv6 prefixes in the pools, and confirms its new ones.
    fn update_prefixes(&self, ids: SessionIds, before: SessionPrefixes, now: SessionPrefixes, user: &[u8]) {
        if (before, now) == Default::default() {
            return;
        }
        let mut prefixes = self.pools.prefixes.lock().expect("the lock is not poisoned");
        let user = names::text(user);
        prefixes.of(self.directory.vrfs().id(ids)).settle(self.now, self.applied, ids, &user, before, now);
    }

    /// Creates the shared state of a session that is new to this process. Another process or node may have
    /// used the reserved sequence numbers, so this process starts after them, in a block that the row's next
    /// change reserves.
    fn new_shared(&self, row: &SessionRow) -> Arc<SharedSessionState> {
        let sequence = SendSequence::elsewhere(row.sequence_reserved);
        if let Some((ledger, metrics)) = &self.counters {
            match ledger.open(&row.acct_session_id) {
                Some(account) => return Arc::new(SharedSessionState::in_ledger(account, sequence)),
                None => metrics.count(Counter::LedgerFull),
            }
        }
        Arc::new(SharedSessionState::new(
            holdfast_dataplane::counters::lines_per_session(self.dataplane.shards()),
            sequence,
        ))
    }

    /// Returns the number of the session's filter combination, after sending any new filter set to the packet
    /// threads.
    fn update_filters(&mut self, before: Option<&SessionRow>, now: Option<&SessionRow>) -> u16 {
        let [before, now] = [before, now].map(|row| row.and_then(FilterCombination::of));
        let (number, update) = self.combinations.settle(before.as_ref(), now.as_ref());
        if let Some(update) = update {
            self.dataplane.update(update);
        }
        self.publish_missing_filters();
        number
    }

    fn entry(
        &self,
        (tunnel, session): SessionIds,
        encapsulation: Encapsulation,
        row: &SessionRow,
        line: &LineState,
        shared: Arc<SharedSessionState>,
    ) -> SessionEntry {
        let ppp = row.ppp.as_ref();
        let config = self.config.load();
        let (address, route) = route_sync::address_route(row, line.preference()).unzip();
        SessionEntry {
            tunnel,
            session,
            encapsulation,
            open: row.is_open(),
            vrf: self.directory.vrfs().id((tunnel, session)),
            ipv6: rows::is_ncp_open(row, Ncp::Ipv6cp),
            interface_id: ppp.map_or(0, ipv6::interface_id),
            address,
            shared_address: route.filter(|_| line.multi_line.is_some()),
            routes: route_sync::forwarded_routes(row, line.preference()),
            mtu: rows::link_mtu(ppp, config.ppp.mtu),
            mss_clamp: config.ppp.mss_clamp,
            sequencing: row.sequencing_required,
            mppe: ppp.and_then(mppe::checkpoint).map(Box::new),
            name_servers: Arc::default(),
            filters: NO_FILTERS,
            is_probed: false,
            bond: None,
            limits: limits(row),
            magics: ppp.map_or_else(MagicNumbers::default, |ppp| MagicNumbers {
                local: ppp.local_magic,
                peer: ppp.peer_magic,
            }),
            shared,
        }
    }
}

/// Whether this is a subscriber's call that has neither PPP state nor sequence numbers.
fn is_plain_call(row: &SessionRow) -> bool {
    row.ppp.is_none() && !row.sequencing_required && matches!(SessionKind::of(row), SessionKind::Terminated)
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

/// The subscriber's own IPv4 address.
pub fn address(row: &SessionRow) -> Option<Ipv4Addr> {
    let prefixes = &row.ppp.as_ref()?.addresses;
    prefixes.iter().find_map(|prefix| match prefix.ip()? {
        IpAddr::V4(address) if prefix.length == 32 => Some(address),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    })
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
