//! Adds, replaces and removes the tunnels and sessions of a forwarding table.

use std::cmp::Reverse;
use std::sync::Arc;

use holdfast_protocol::TunnelId;

use super::sharing::PrivateUpdate;
use super::{Entries, ForwardingTable, MIN_MTU, Session, SessionDetails, Tunnel, key};
use crate::NONE;
use crate::bond::Bond;
use crate::encapsulation::Encapsulation;
use crate::entry::{SessionEntry, SessionRoute, TableUpdate, TunnelEntry};
use crate::ipsec::{IpsecRequirements, Mode, Protection};
use crate::{inner_mtu, mppe, shared_settings};

/// Returns the largest packet that reaches the subscriber unfragmented, given the tunnel's path MTU.
pub(super) fn effective_mtu(tunnel: &Tunnel, session: &Session, encapsulation: &Encapsulation) -> u16 {
    let takes = session.shared.takes();
    let overhead = encapsulation.overhead(&tunnel.peer, session.sequencing)
        + if session.encrypted { mppe::OVERHEAD } else { 0 };
    let max_mtu = inner_mtu::inner_mtu(tunnel.shared.path_mtu(), overhead);
    takes.min(max_mtu).max(MIN_MTU)
}

impl ForwardingTable {
    /// Applies one change, and writes its [shared settings](shared_settings).
    pub fn apply(&mut self, update: TableUpdate) {
        shared_settings::write(self, &update);
        self.follow(update);
    }

    /// Applies a change that [`shared_settings::write`] has already seen. Writes no shared state.
    pub fn follow(&mut self, update: TableUpdate) {
        self.changed_bonds.clear();
        self.private_updates.clear();
        match update {
            TableUpdate::Filters(number, set) => _ = self.edit().filters.insert(number.into(), set),
            TableUpdate::Protected(protected) => self.edit().protected = protected,
            TableUpdate::Vrf(vrf, Some(entry)) => _ = self.edit().vrfs.insert(vrf.0.into(), entry),
            TableUpdate::Vrf(vrf, None) => _ = self.edit().vrfs.remove(vrf.0.into()),
            TableUpdate::IpsecRules(rules) => self.edit().set_ipsec_rules(rules),
            TableUpdate::IpsecChannels(channels) => self.edit().ipsec.channels = channels,
            TableUpdate::Anchor(group, is_anchor) => self.record(PrivateUpdate::Anchor(group, is_anchor)),
            TableUpdate::Tunnel(entry) => {
                let tunnel = entry.tunnel;
                self.edit().put_tunnel(entry);
                self.follow_path(tunnel);
            }
            TableUpdate::Path(tunnel) => self.follow_path(tunnel),
            TableUpdate::RemoveTunnel(tunnel) => self.remove_tunnel(tunnel),
            TableUpdate::Session(entry) => self.put_session(entry),
            TableUpdate::Circuit(ids, entry) => self.record(PrivateUpdate::Circuit(ids, Some(entry))),
            TableUpdate::Attach(ids, is_attached) => self.record(PrivateUpdate::Attach(ids, is_attached)),
            TableUpdate::RemoveSession(tunnel, session) => {
                if let Some(index) = self.find_session(tunnel.get(), session.get()) {
                    self.remove_session(index);
                }
            }
            TableUpdate::OtherLeg(..) => {}
        }
        self.equalize_bond_mtus();
    }

    fn record(&mut self, update: PrivateUpdate) {
        self.private_updates.push(update.clone());
        update.apply(self);
    }

    /// Recomputes the MTU of a tunnel's sessions from its current path MTU.
    fn follow_path(&mut self, tunnel: TunnelId) {
        for index in Vec::from_iter(self.indexes_of(tunnel.get())) {
            self.update_mtu(index);
        }
    }

    /// Like [`TableUpdate::Path`] for one session. A packet thread must not copy the pages of a whole tunnel.
    pub fn follow_path_of(&mut self, index: u32) {
        self.changed_bonds.clear();
        self.update_mtu(index);
        self.equalize_bond_mtus();
    }

    fn update_mtu(&mut self, index: u32) {
        let session = self.session(index);
        let mtu = effective_mtu(self.tunnel_of(session), session, &self.encapsulation(session));
        if mtu != session.mtu {
            self.session_mut(index).mtu = mtu;
        }
        self.note_bond_change(index);
    }

    fn remove_tunnel(&mut self, tunnel: TunnelId) {
        for index in Vec::from_iter(self.indexes_of(tunnel.get())) {
            self.remove_session(index);
        }
        let entries = self.edit();
        if let Some(local) = entries.tunnels.remove(tunnel.get().into()).and_then(|tunnel| tunnel.local) {
            entries.endpoints.remove(local.ip());
        }
    }

    fn put_session(&mut self, mut entry: SessionEntry) {
        let Some(session) = self.tunnel(entry.tunnel.get()).map(|tunnel| session_of(tunnel, &entry)) else {
            return;
        };
        let (ids, known) = (session.ids(), self.find_session(entry.tunnel.get(), entry.session.get()));
        if session.encrypted || known.is_some_and(|index| self.session(index).encrypted) {
            self.record(PrivateUpdate::Cipher(ids, entry.mppe.take()));
        }
        let index = known.or_else(|| self.free.pop()).unwrap_or(self.entries.sessions.len() as u32);
        let is_probed = entry.open && entry.is_probed && !self.is_ethernet(&session);
        self.note_bond_change(index);
        self.edit().put_session(index, session, entry);
        self.note_bond_change(index);
        self.set_probed(index, is_probed);
    }

    fn set_probed(&mut self, index: u32, is_probed: bool) {
        if self.entries.details.get(index).is_some_and(|details| details.is_probed != is_probed) {
            self.edit().details.get_mut(index).expect("just found").is_probed = is_probed;
            self.record(PrivateUpdate::Probe(index, self.session(index).ids(), is_probed));
        }
    }

    fn remove_session(&mut self, index: u32) {
        self.note_bond_change(index);
        self.set_probed(index, false);
        let session = self.edit().remove_session(index);
        self.free.push(index);
        if session.encrypted {
            self.record(PrivateUpdate::Cipher(session.ids(), None));
        }
        if self.is_ethernet(&session) {
            self.record(PrivateUpdate::Circuit(session.ids(), None));
        }
    }
}

impl Entries {
    fn set_ipsec_rules(&mut self, rules: Arc<IpsecRequirements>) {
        for id in Vec::from_iter(self.tunnels.values().map(|tunnel| tunnel.id)) {
            self.tunnel_mut(id).apply_rules(&rules);
        }
        self.needs.ipsec_marks |= rules.demand(Mode::Transport);
        self.ipsec.is_in_use |= *rules != IpsecRequirements::default();
        self.ipsec.rules = rules;
    }

    fn tunnel_mut(&mut self, id: TunnelId) -> &mut Tunnel {
        self.tunnels.get_mut(id.get().into()).expect("a tunnel outlives its sessions")
    }

    fn put_tunnel(&mut self, entry: TunnelEntry) {
        let TunnelEntry { tunnel: id, peer, local, is_v3, ipsec, is_dialled, shared } = entry;
        if let Some(local) = local {
            self.endpoints.add(local.ip());
        }
        self.ipsec.is_in_use |= ipsec.is_some();
        let first_session = self.tunnels.get(id.get().into()).map_or(NONE, |known| known.first_session);
        let protection = Protection::Conflict;
        let mut tunnel =
            Tunnel { id, peer, local, is_v3, shared, protection, ipsec, is_dialled, first_session };
        tunnel.apply_rules(&self.ipsec.rules);
        if let Some(old) = self.tunnels.insert(id.get().into(), tunnel).and_then(|old| old.local) {
            self.endpoints.remove(old.ip());
        }
    }

    fn put_session(&mut self, index: u32, session: Session, entry: SessionEntry) {
        let key = key(entry.tunnel.get(), entry.session.get());
        self.needs.rate_queues |= session.limited;
        self.needs.key_queues |= session.encrypted;
        if let Encapsulation::V3(pseudowire) = entry.encapsulation {
            self.wires.insert(key, pseudowire);
        }
        if let Some(old) = self.sessions.insert(index, session) {
            self.unroute(&old, index);
        } else {
            self.session_index.insert(key, index);
            let next = std::mem::replace(&mut self.tunnel_mut(entry.tunnel).first_session, index);
            self.details.insert(index, SessionDetails { previous: NONE, next, is_probed: false });
            if let Some(next) = self.details.get_mut(next) {
                next.previous = index;
            }
        }
        let routes = Arc::make_mut(self.routes.of(entry.vrf));
        let rank = |route: &SessionRoute| (route.metric, Reverse(route.opened_ms), key);
        match (entry.address, &entry.shared_address) {
            (Some(address), Some(route)) => routes.insert_shared_host(address, index, rank(route)),
            (Some(address), None) => routes.insert_host(address, index),
            (None, _) => {}
        }
        for route in &entry.routes {
            routes.insert_prefix(route.net, index, rank(route));
        }
        match entry.bond {
            Some(Bond::Flows(_)) if self.bond_flows.get(&index).is_some() => {}
            Some(Bond::Flows(flows)) => _ = self.bond_flows.insert(index, flows),
            Some(Bond::Packets) | None => _ = self.bond_flows.remove(&index),
        }
    }

    fn remove_session(&mut self, index: u32) -> Session {
        let removed = self.sessions.remove(index).zip(self.details.remove(index));
        let (session, SessionDetails { previous, next, .. }) = removed.expect("the index is from this table");
        match self.details.get_mut(previous) {
            Some(previous) => previous.next = next,
            None => self.tunnel_mut(session.tunnel).first_session = next,
        }
        if let Some(next) = self.details.get_mut(next) {
            next.previous = previous;
        }
        let key = key(session.tunnel.get(), session.id.get());
        self.session_index.remove(&key);
        self.wires.remove(&key);
        self.bond_flows.remove(&index);
        self.unroute(&session, index);
        session
    }

    fn unroute(&mut self, session: &Session, index: u32) {
        let routes = Arc::make_mut(self.routes.of(session.vrf));
        if let Some(address) = session.address {
            routes.remove_host(address, index);
        }
        for route in &session.routes {
            routes.remove_prefix(*route, index);
        }
    }
}

fn session_of(tunnel: &Tunnel, entry: &SessionEntry) -> Session {
    let mut session = Session {
        tunnel: entry.tunnel,
        id: entry.session,
        peer: match entry.encapsulation {
            Encapsulation::V2(tunnel, session) => Some((tunnel, session)),
            Encapsulation::V3(_) => None,
        },
        mtu: entry.mtu,
        open: entry.open,
        ipv6: entry.ipv6,
        mss_clamp: entry.mss_clamp,
        is_mirrored: entry.is_mirrored,
        sequencing: entry.sequencing,
        encrypted: entry.mppe.is_some(),
        filters: entry.filters,
        limited: !entry.limits.is_unlimited(),
        bond: entry.bond.as_ref().map(Bond::mode),
        magics: entry.magics,
        address: entry.address,
        routes: entry.routes.iter().map(|route| route.net).collect(),
        shared: entry.shared.clone(),
        vrf: entry.vrf,
    };
    session.mtu = effective_mtu(tunnel, &session, &entry.encapsulation);
    session
}
