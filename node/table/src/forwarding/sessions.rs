//! Applies a session's row to the indexes, the pools, the routes and the forwarding table.

use std::net::Ipv4Addr;
use std::sync::Arc;

use holdfast_api::support::CallBloomFilters;
use holdfast_cluster::records::{Grant, SessionRow, Vrf};
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::table::NO_FILTERS;
use holdfast_dataplane::{Encapsulation, MagicNumbers, SessionEntry, SharedSessionState, TableUpdate};
use holdfast_lns::rows::ipv6::prefixes;
use holdfast_lns::rows::multi_line::{self, LinePreference};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::rows::{mppe, terminating, v3};
use holdfast_lns::{ipv6, rows};
use holdfast_planted_bugs::table_panic;
use holdfast_ppp::Ncp;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::names;

use super::filter_sets::FilterCombination;
use super::{ForwardingUpdater, limits, route_sync};
use crate::indexes::directory::SessionIndexEntry;
use crate::indexes::{aggregate_membership, search_fields};

impl ForwardingUpdater {
    /// Updates the indexes that find sessions by a part of their grant. It runs before anything else is derived from a
    /// row, because its addresses depend on the VRF.
    pub(super) fn prepare_session(&mut self, ids: SessionIds, row: &SessionRow) {
        if let Some(vrf) = &row.grant.vrf {
            self.directory.vrfs().put(ids, Vrf::clone(vrf));
        }
        self.directory.nas().put((ids.0, Some(ids.1)), row.nas.as_deref());
        self.directory.quotas().set(ids, row.grant.quota.as_deref().cloned());
        self.directory.unverified().set(ids, row.grant.unverified.as_deref().cloned());
        if terminating::cause(row).is_some() {
            self.directory.quotas().begin_end(ids, row.user());
        }
        let has_tags = row.grant.routes.iter().any(|route| route.tag != 0);
        let offsets = || Some(route_sync::tags::metric_offsets(self.config.load().anycast.as_ref()?, row));
        self.routes.set_offsets(ids, has_tags.then(offsets).flatten());
        self.check_row((ids.0, Some(ids.1)), row.check_encoding());
    }

    pub(super) fn put_session(&mut self, ids: SessionIds, row: &Arc<SessionRow>) {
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
        let Some(facts) = self.index_entry(ids, row, is_served) else {
            return;
        };
        let SessionIndexEntry { encapsulation, membership, is_policed, is_probed, .. } = facts;
        let shared = facts.shared.clone();
        let before = self.directory.put_session(ids, facts);
        // The ICCN of an ordinary call changes nothing for the packet threads.
        let is_same = |before: &SessionIndexEntry| {
            is_plain_call(&before.row)
                && before.is_served
                && before.row.grant == row.grant
                && (before.encapsulation, before.membership) == (encapsulation, membership)
        };
        if is_plain_call(row) && before.as_ref().is_some_and(is_same) {
            return;
        }
        let before = before.as_ref();
        let row = &self.routed(row);
        let filters = self.update_filters(ids, before.map(|before| &*before.row), Some(row));
        self.update_addressing(ids, before, row, is_served);
        if !is_served {
            return;
        }
        // Add the entry from the ICRQ on, because the subscriber's first frames may arrive before the ICCN is
        // accepted.
        let name_servers = self.dns_servers.of(row);
        let entry = self.entry(ids, encapsulation, row, shared);
        let service = &row.grant.service;
        let limits = if is_policed {
            entry.limits.policing([service.burst_up, service.burst_down])
        } else {
            entry.limits
        };
        let is_mirrored = self.directory.intercepts().put(ids, row, &self.config.load());
        self.dataplane.update(TableUpdate::Session(SessionEntry {
            filters,
            name_servers,
            is_probed,
            is_mirrored,
            bond: multi_line::bond(row, is_policed).and_then(Result::ok).map(Into::into),
            limits: limits.within(membership, SessionKind::of(row).next_lns().is_some()),
            ..entry
        }));
        self.connect_legs(ids, row);
    }

    /// The directory's entry for a row. `None` if its tunnel or its encapsulation is not known yet.
    fn index_entry(
        &mut self,
        ids: SessionIds,
        row: &Arc<SessionRow>,
        is_served: bool,
    ) -> Option<SessionIndexEntry> {
        let lac = self.directory.tunnel(ids.0)?;
        // A damaged row may have lost its peer's ID. Its other changes, such as a new filter, must still apply.
        let encapsulation = v3::encapsulation(&lac.peer, lac.peer_tunnel, row)
            .or_else(|| Some(self.directory.session(ids.0, ids.1)?.encapsulation))?;
        let shared = self.update_shared(ids, row);
        let config = self.config.load();
        let membership = self.directory.aggregates().membership(&config, lac.profile_in(&config), row);
        if !membership.is_empty() {
            shared.join(&self.directory.aggregates().packets);
        }
        Some(SessionIndexEntry {
            encapsulation,
            membership,
            is_served,
            is_policed: aggregate_membership::is_policed(&config, row),
            is_probed: config.probes_any_line(),
            shared,
            address: row.grant.ipv4_address(),
            terms: CallBloomFilters::of_call(&search_fields::of_session(row)),
            is_connecting: holdfast_lns::rows::session_kind::is_connecting(row),
            row: row.clone(),
        })
    }

    /// Updates the pools and routes for a changed row.
    fn update_addressing(
        &mut self,
        ids: SessionIds,
        before: Option<&SessionIndexEntry>,
        row: &Arc<SessionRow>,
        is_served: bool,
    ) {
        let vrf = self.directory.vrfs().id(ids);
        if let Some(before) = before {
            self.pass_on_shared_addresses(ids, vrf, &before.row);
        }
        self.directory.customer_lines().put(ids, vrf, row);
        let old = before.map(|before| &before.row.grant);
        self.directory.withheld().update(ids, old.map_or(&[], Grant::withheld), row.grant.withheld());
        // An older member lets a call log in again under another name. Addresses are released under the last one.
        let is_renamed = before.is_some_and(|before| before.row.user() != row.user());
        if is_renamed || old.into_iter().flat_map(prefixes).ne(prefixes(&row.grant)) {
            self.update_prefixes(ids, old, Some(row));
        }
        if before.is_some() || row.ppp.is_some() {
            self.routes.set_row(
                vrf,
                ids,
                (is_served || vrf.is_default()).then_some((row, LinePreference::of(row))),
            );
        }
        let (before, now_held) = (before.and_then(|before| before.address), row.grant.ipv4_address());
        if is_renamed || before != now_held {
            self.update_addresses(ids, before, now_held, row);
        }
    }

    /// Returns the state that the session shares with the packet threads, with the row's line and sequence numbers.
    fn update_shared(&mut self, ids: SessionIds, row: &SessionRow) -> Arc<SharedSessionState> {
        let (tunnel, session) = ids;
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
        shared
    }

    pub(super) fn remove_session(&mut self, tunnel: TunnelId, session: SessionId) {
        let ids = (tunnel, session);
        let vrf = self.directory.vrfs().id(ids);
        self.sequenced.remove(&ids);
        self.change_holders(|holders, applied| holders.remove(applied, ids));
        let facts = self.directory.remove_session(ids);
        if let Some(facts) = &facts {
            self.pass_on_shared_addresses(ids, vrf, &facts.row);
            self.directory.retain_ended_counters(facts, self.applied);
            if let Some(lac) = self.directory.tunnel(tunnel) {
                self.directory.ended().push(lac, facts);
            }
        }
        let old = facts.as_ref().map(|facts| &facts.row.grant);
        self.directory.withheld().update(ids, old.map_or(&[], Grant::withheld), &[]);
        self.update_prefixes(ids, old, None);
        self.update_filters(ids, facts.as_ref().map(|facts| &*facts.row), None);
        let held = facts.and_then(|facts| facts.address);
        if let Some(address) = held {
            let mut pools = self.pools.pools.lock().expect("the lock is not poisoned");
            pools.of(vrf).release(self.now, self.applied, address, ids);
        }
        self.directory.vrfs().remove(ids);
        self.directory.unverified().set(ids, None);
        self.directory.intercepts().remove(self.now, ids);
        self.directory.nas().remove((ids.0, Some(ids.1)));
        self.routes.set_offsets(ids, None);
        self.routes.set_row(vrf, ids, None);
        self.directory.customer_lines().remove(ids);
        self.dataplane.update(TableUpdate::RemoveSession(tunnel, session));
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
                self.dataplane.update(TableUpdate::OtherLeg(call, None));
            }
        }
    }

    /// Connects the two legs of a switched session in the forwarding tables, once both exist.
    fn connect_legs(&self, ids: SessionIds, row: &SessionRow) {
        let inbound = SessionKind::of(row).caller();
        let caller = inbound.map_or(ids, |(caller, _)| caller);
        let call = self.directory.other_leg(caller);
        let call = call.filter(|call| inbound.is_none() || *call == ids);
        let exists = |(tunnel, session)| self.directory.session(tunnel, session).is_some();
        if let Some(call) = call.filter(|call| exists(*call) && exists(caller)) {
            self.dataplane.update(TableUpdate::OtherLeg(caller, Some(call)));
            self.dataplane.update(TableUpdate::OtherLeg(call, Some(caller)));
        }
    }

    /// Releases the session's old IPv4 address in the pools, and confirms its new one.
    pub(super) fn update_addresses(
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
    pub(super) fn update_prefixes(&self, ids: SessionIds, before: Option<&Grant>, now: Option<&SessionRow>) {
        let [had, has] = [before, now.map(|row| &row.grant)]
            .map(|grant| Vec::from_iter(grant.into_iter().flat_map(prefixes)));
        if had.is_empty() && has.is_empty() {
            return;
        }
        let mut pools = self.pools.prefixes.lock().expect("the lock is not poisoned");
        let user = names::text(now.and_then(SessionRow::user).unwrap_or_default());
        pools.of(self.directory.vrfs().id(ids)).settle(self.now, self.applied, ids, &user, &had, &has);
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
    fn update_filters(
        &mut self,
        ids: SessionIds,
        before: Option<&SessionRow>,
        now: Option<&SessionRow>,
    ) -> u16 {
        let [dropped_before, dropped] = self.blackholes.set_session(ids, now);
        let [before, now] = [(before, dropped_before), (now, dropped)]
            .map(|(row, dropped)| FilterCombination::denying(row.and_then(FilterCombination::of), &dropped));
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
        shared: Arc<SharedSessionState>,
    ) -> SessionEntry {
        let ppp = row.ppp.as_ref();
        let config = self.config.load();
        let (address, route) = route_sync::address_route(row, LinePreference::of(row)).unzip();
        SessionEntry {
            tunnel,
            session,
            encapsulation,
            open: row.is_open(),
            vrf: self.directory.vrfs().id((tunnel, session)),
            ipv6: rows::is_ncp_open(row, Ncp::Ipv6cp),
            interface_id: ipv6::interface_id(row),
            address,
            shared_address: route.filter(|_| row.grant.multi_line.is_some()),
            routes: route_sync::forwarded_routes(row, LinePreference::of(row)),
            mtu: rows::link_mtu(row, config.ppp.mtu),
            mss_clamp: config.ppp.mss_clamp,
            is_mirrored: false,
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

/// Whether this is a subscriber's call that has neither PPP state nor sequence numbers, and is no customer's line.
fn is_plain_call(row: &SessionRow) -> bool {
    row.ppp.is_none()
        && !row.sequencing_required
        && !row.is_line()
        && matches!(SessionKind::of(row), SessionKind::Terminated)
}
