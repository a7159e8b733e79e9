//! Updates the indexes when a tunnel or session is added, changed or removed.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_aaa::coa::session_match;
use holdfast_cluster::Initiator;
use holdfast_cluster::records::{SessionRow, TunnelRow, TunnelState};
use holdfast_config::Config;
use holdfast_lns::admission::sccrq_duplicates::{ExistingPeerTunnel, PeerAddressAndTunnelId};
use holdfast_lns::ride_through::{peer_habits, responder};
use holdfast_lns::rows;
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use holdfast_lns::rows::{ipsec, v3};
use holdfast_lns::tunnel::{dialled_endpoint, tie_breaker};
use holdfast_protocol::{SessionIds, TunnelId};

use super::{EndedSessionCounters, SessionIndexEntry, TunnelIndexEntry, TunnelSessionIndex, online_user};

impl TunnelSessionIndex {
    /// Returns whether the entry of an established L2TPv2 tunnel already matches this row. Most changes
    /// concern only sequence numbers and messages.
    pub(crate) fn is_unchanged(&self, tunnel: TunnelId, row: &TunnelRow) -> bool {
        let local = row.local.as_ref().and_then(|address| address.to_std());
        let known = self.tunnels.get(&tunnel).zip(rows::peer(row));
        row.state() == TunnelState::Established
            && known.is_some_and(|(facts, peer)| {
                !facts.is_v3 && facts.matches((peer, row.peer_tunnel_id), local, row.state())
            })
    }

    /// Updates a tunnel's sequence numbers from its row.
    pub(crate) fn update_sequence_numbers(&self, tunnel: TunnelId, row: &TunnelRow) {
        if let Some(mut facts) = self.tunnels.get_mut(&tunnel) {
            facts.progress = responder::progress(row);
        }
    }

    pub(crate) fn put_outbound_leg(&self, session: SessionIds, attempt: u32, call: SessionIds) {
        self.switched.insert(session, (attempt, call));
    }

    /// Removes the outbound calls that no longer exist, and returns their switched sessions.
    pub(crate) fn prune_outbound_legs(&self, exists: impl Fn(SessionIds) -> bool) -> Vec<SessionIds> {
        self.loops.retain(&exists);
        let known = self.switched.iter().map(|entry| (*entry.key(), entry.value().1));
        let ended: Vec<_> = known.filter(|(_, call)| !exists(*call)).collect();
        ended
            .into_iter()
            .filter(|(caller, call)| self.remove_outbound_leg(*caller, *call))
            .map(|(caller, _)| caller)
            .collect()
    }

    /// Unlinks `call` from a switched session. Returns whether it was the session's outbound call.
    pub(crate) fn remove_outbound_leg(&self, session: SessionIds, call: SessionIds) -> bool {
        let removed = self.switched.remove_if(&session, |_, known| known.1 == call);
        removed.is_some()
    }

    /// Adds or updates a tunnel from its applied row, and returns its previous state.
    pub(crate) fn put_tunnel(
        &self,
        tunnel: TunnelId,
        row: &TunnelRow,
        config: &Config,
    ) -> Option<TunnelState> {
        let (peer, initiator) = (rows::peer(row)?, row.initiator());
        let peer_tunnel = row.peer_tunnel_id;
        let local = row.local.as_ref().and_then(|address| address.to_std());
        let key = (peer, peer_tunnel);
        // Most changes concern only sequence numbers and messages, and need no new entry.
        if self.read_tunnel(tunnel, |facts| facts.matches(key, local, row.state())) == Some(true) {
            self.update_sequence_numbers(tunnel, row);
            self.update_peer_key(key, tunnel, row);
            return Some(row.state());
        }
        let known = self.tunnel(tunnel);
        let before = known.as_ref().map(|facts| facts.state);
        let lac = || config.lac_of_tunnel(&row.profile, &row.host_name, peer.ip());
        let profile: Arc<str> = match &known {
            Some(facts) => facts.profile.clone(),
            None => {
                lac().filter(|_| initiator == Initiator::Peer).map_or(&*row.profile, |lac| &lac.name).into()
            }
        };
        match before {
            // A closed tunnel from a snapshot or from the disk is not counted.
            None if row.state() == TunnelState::Closed => self.ids.mark_taken(tunnel),
            None => {
                self.ids.mark_taken(tunnel);
                // A tunnel whose SCCRQ this node admitted is already counted in its shard's load.
                if self.peers.get(&key).is_none_or(|known| known.tunnel != tunnel) {
                    let mut load = self.loads();
                    let shard = tunnel.shard(load.len());
                    load[shard] += 1;
                }
                self.tunnel_count_changed(&profile, initiator, true);
            }
            Some(TunnelState::Closed) => {}
            Some(_) if row.state() == TunnelState::Closed => {
                self.release_shard_slot(tunnel);
                self.tunnel_count_changed(&profile, initiator, false);
            }
            Some(_) => {}
        }
        let facts = TunnelIndexEntry {
            peer,
            local,
            peer_tunnel,
            is_v3: row.is_v3(),
            control: v3::control(row).filter(|_| !holdfast_lns::rows::ethernet::is_static(row)).map(Arc::new),
            progress: responder::progress(row),
            profile,
            admitted_by: row.profile.as_str().into(),
            host_name: row.host_name.as_slice().into(),
            created_ms: row.created_ms,
            state: row.state(),
            initiator,
            endpoint: dialled_endpoint(row),
            tie_breaker: tie_breaker(row),
            answers_calls: row.bearer != 0,
            is_authenticated: !row.challenge.is_empty()
                || v3::control(row).is_some_and(|it| it.is_authenticated()),
            ipsec: ipsec::mode(row),
            heard: known.as_ref().is_some_and(|facts| facts.heard),
            shared: known.map_or_else(Arc::default, |facts| facts.shared),
        };
        facts.shared.set_needs_exact_ns(peer_habits::needs_exact_ns(row));
        if initiator == Initiator::Local {
            let is_up = matches!(facts.state, TunnelState::HalfOpen | TunnelState::Established);
            self.update_outbound_tunnel(tunnel, &facts, is_up);
            facts.shared.set_awaits_answer(facts.state == TunnelState::HalfOpen);
        }
        if let Some(mode) = facts.ipsec {
            self.ipsec.lock().insert((mode, tunnel));
        }
        self.tunnels.insert(tunnel, facts);
        self.update_peer_key(key, tunnel, row);
        before
    }

    /// Moves the tunnels of renamed `[[lac]]` sections to their new profiles, together with their counts.
    pub(crate) fn follow_renames(&self, config: &Config) {
        let renamed = self.tunnels_where(|facts| facts.profile_in(config) != &*facts.profile);
        if renamed.is_empty() {
            return;
        }
        let mut sessions = std::collections::BTreeMap::<TunnelId, usize>::new();
        self.for_each_session(|(tunnel, _), _| *sessions.entry(tunnel).or_default() += 1);
        for mut facts in renamed.iter().filter_map(|tunnel| self.tunnels.get_mut(tunnel)) {
            let tunnels = usize::from(facts.state != TunnelState::Closed);
            let sessions = sessions.get(facts.key()).copied().unwrap_or(0);
            if let Some(mut old) = self.profiles.get_mut(&facts.profile) {
                (old.tunnels, old.sessions) =
                    (old.tunnels.saturating_sub(tunnels), old.sessions.saturating_sub(sessions));
            }
            facts.profile = facts.profile_in(config).into();
            let mut new = self.profiles.entry(facts.profile.clone()).or_default();
            (new.tunnels, new.sessions) = (new.tunnels + tunnels, new.sessions + sessions);
        }
    }

    fn update_peer_key(&self, key: PeerAddressAndTunnelId, tunnel: TunnelId, row: &TunnelRow) {
        // The peer's address and tunnel ID are indexed only to detect repeated SCCRQs, so outbound tunnels
        // are left out.
        if row.initiator() == Initiator::Local {
            return;
        }
        match row.state() {
            TunnelState::HalfOpen | TunnelState::Established => {
                let new = ExistingPeerTunnel::of_row(tunnel, row);
                self.peers.entry(key).or_insert(new).note(new);
            }
            TunnelState::Closing | TunnelState::Closed => self.release_peer_key(&key, tunnel),
        }
    }

    /// Removes a tunnel whose row has left the table. Its ID may be reused from `free_from_ms` on the table's
    /// replicated clock.
    pub(crate) fn remove_tunnel(&self, tunnel: TunnelId, free_from_ms: u64) {
        self.undecodable.set((tunnel, None), None);
        self.ids.start_hold_down(tunnel, free_from_ms);
        if let Some((_, facts)) = self.tunnels.remove(&tunnel) {
            if facts.initiator == Initiator::Local {
                self.update_outbound_tunnel(tunnel, &facts, false);
            }
            self.release_peer_key(&(facts.peer, facts.peer_tunnel), tunnel);
            if let Some(mode) = facts.ipsec {
                self.ipsec.lock().remove(&(mode, tunnel));
            }
            if facts.state != TunnelState::Closed {
                self.release_shard_slot(tunnel);
                self.tunnel_count_changed(&facts.profile, facts.initiator, false);
            }
        }
    }

    /// Updates the tunnel counts. An outbound tunnel is not counted for a LAC profile, even one with the same
    /// name.
    fn tunnel_count_changed(&self, profile: &Arc<str>, initiator: Initiator, more: bool) {
        match more {
            true => self.tunnel_count.fetch_add(1, Relaxed),
            false => self.tunnel_count.fetch_sub(1, Relaxed),
        };
        if initiator == Initiator::Peer {
            let mut used = self.profiles.entry(profile.clone()).or_default();
            used.tunnels = match more {
                true => used.tunnels + 1,
                false => used.tunnels.saturating_sub(1),
            };
        }
    }

    /// Replaces a session's row by an equal one, so that only one copy stays in memory. Returns whether
    /// they were equal.
    pub(crate) fn share_row(&self, session: SessionIds, row: &Arc<SessionRow>) -> bool {
        let entry = self.sessions.get_mut(&session).filter(|it| it.row == *row);
        entry.map(|mut it| it.row = row.clone()).is_some()
    }

    /// Adds or updates a session, and returns its previous entry.
    pub(crate) fn put_session(
        &self,
        session: SessionIds,
        facts: SessionIndexEntry,
    ) -> Option<SessionIndexEntry> {
        if let Some(address) = facts.address {
            match self.vrfs.id(session).is_default() {
                true => _ = self.addresses.insert(address, session),
                false => self.vrfs.set_address(session, address, true),
            }
            self.reserved.remove_if(&session, |_, reserved| *reserved == address);
        }
        let (names, row) = (session_match::identifier_hashes(&facts.row), facts.row.clone());
        let user = online_user(&row);
        let before = self.sessions.insert(session, Box::new(facts));
        self.services.replace(before.as_ref().map(|before| &*before.row), Some(&row));
        self.counts.replace(session.0, before.as_ref().map(|before| &*before.row), Some(&row));
        let names_before = before.as_ref().map(|before| session_match::identifier_hashes(&before.row));
        self.coa.replace(session, &names_before.unwrap_or_default(), &names);
        let user_before = before.as_ref().map(|before| before.user());
        self.users.replace(session, user_before.unwrap_or_default(), user);
        if before.is_none() {
            self.session_count_changed(session.0, &row, true);
        }
        before.map(|facts| *facts)
    }

    fn session_count_changed(&self, tunnel: TunnelId, row: &SessionRow, more: bool) {
        match SessionKind::of(row) {
            SessionKind::Switched(SwitchedCallLeg::Outbound(_)) => {
                self.update_outbound_call_count(tunnel, more)
            }
            SessionKind::Terminated
            | SessionKind::Switched(SwitchedCallLeg::Inbound(_))
            | SessionKind::Site(_)
            | SessionKind::Ethernet => {
                match more {
                    true => self.session_count.fetch_add(1, Relaxed),
                    false => self.session_count.fetch_sub(1, Relaxed),
                };
            }
        }
        let facts = self.tunnels.get(&tunnel);
        if let Some(facts) = facts.filter(|facts| facts.initiator == Initiator::Peer) {
            let mut used = self.profiles.entry(facts.profile.clone()).or_default();
            used.sessions = match more {
                true => used.sessions + 1,
                false => used.sessions.saturating_sub(1),
            };
        }
    }

    /// Removes a session, and returns its entry.
    pub(crate) fn remove_session(&self, session: SessionIds) -> Option<SessionIndexEntry> {
        let removed = self.sessions.remove(&session);
        self.undecodable.set((session.0, Some(session.1)), None);
        self.quotas.end(session, removed.as_ref().and_then(|(_, entry)| entry.row.user()));
        let (_, before) = removed?;
        self.session_count_changed(session.0, &before.row, false);
        self.services.replace(Some(&before.row), None);
        self.counts.replace(session.0, Some(&before.row), None);
        self.coa.replace(session, &session_match::identifier_hashes(&before.row), &[]);
        self.users.replace(session, before.user(), &[]);
        self.forget_address(session, before.address);
        Some(*before)
    }

    /// Keeps the local traffic counters of a session that the log entry `index` removed, until
    /// [`Self::forget_departed`].
    pub(crate) fn retain_ended_counters(&self, facts: &SessionIndexEntry, index: u64) {
        let totals = facts.shared.totals();
        if totals.received_packets > 0 || totals.sent_packets > 0 {
            let shared = facts.shared.clone();
            let name = facts.row.acct_session_id.clone();
            self.unreported.insert(name, EndedSessionCounters { shared, index });
        }
    }

    /// Drops the counters of sessions that were removed up to the log entry `index`, unless `is_wanted`
    /// selects them.
    pub fn forget_departed(&self, index: u64, is_wanted: impl Fn(&str) -> bool) {
        self.unreported.retain(|name, ended| ended.index > index || is_wanted(name));
    }

    /// Removes an address from the index if this session holds it.
    pub(crate) fn forget_address(&self, session: SessionIds, address: Option<Ipv4Addr>) {
        if let Some(address) = address {
            self.addresses.remove_if(&address, |_, holder| *holder == session);
            self.vrfs.set_address(session, address, false);
        }
    }
}
