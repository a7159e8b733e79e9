//! Adds, replaces and removes the tunnels and sessions of a forwarding table.

use std::cmp::Reverse;
use std::sync::Arc;

use holdfast_protocol::{SessionId, TunnelId};

use super::{ForwardingTable, MIN_MTU, Session, Tunnel, V3SessionState, encapsulation, key};
use crate::bond::Bond;
use crate::encapsulation::Encapsulation;
use crate::entry::{SessionEntry, SessionRoute, TableUpdate, TunnelEntry};
use crate::ipsec::{IpsecRequirements, Protection};
use crate::routes::Routes;
use crate::sequence::ReceiveSequence;
use crate::slab::NONE;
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
    /// Applies one change to a table that shares its sessions with no other thread.
    pub fn apply(&mut self, update: TableUpdate) {
        self.write_shared_settings(&update);
        self.follow(update);
    }

    pub(crate) fn write_shared_settings(&self, update: &TableUpdate) {
        shared_settings::write(update, |(tunnel, session)| {
            Some(&self.session(self.find_session(tunnel.get(), session.get())?).shared)
        });
    }

    /// Applies a change that the [`shared_settings::SharedSettingsWriter`] has already seen. Writes no shared state.
    pub fn follow(&mut self, update: TableUpdate) {
        self.last = None;
        self.changed_bonds.clear();
        match update {
            TableUpdate::Filters(number, set) => {
                self.filters.insert(number.into(), set);
            }
            TableUpdate::Protected(protected) => self.protected = protected,
            TableUpdate::Vrf(vrf, Some(entry)) => _ = self.vrfs.insert(vrf.0.into(), entry),
            TableUpdate::Vrf(vrf, None) => _ = self.vrfs.remove(&vrf.0.into()),
            TableUpdate::IpsecRules(rules) => self.set_ipsec_rules(rules),
            TableUpdate::IpsecChannels(channels) => self.ipsec.channels = channels,
            TableUpdate::Anchor(group, is_anchor) => self.ciphers.set_anchor(group, is_anchor),
            TableUpdate::Tunnel(entry) => self.put_tunnel(entry),
            TableUpdate::Path(tunnel) => self.follow_path(tunnel.get()),
            TableUpdate::RemoveTunnel(tunnel) => self.remove_tunnel(tunnel),
            TableUpdate::Session(entry) => self.put_session(entry),
            TableUpdate::Circuit(ids, entry) => self.circuits.put(ids, *entry),
            TableUpdate::Attach(ids, is_attached) => self.circuits.attach(ids, is_attached),
            TableUpdate::RemoveSession(tunnel, session) => self.remove_session(tunnel, session),
            TableUpdate::Onward(..) => {}
        }
        self.equalize_bond_mtus();
    }

    fn set_ipsec_rules(&mut self, rules: Arc<IpsecRequirements>) {
        for index in self.tunnel_index.iter().filter(|index| **index != NONE) {
            if let Some(tunnel) = self.tunnels.get_mut(*index) {
                tunnel.apply_rules(&rules);
            }
        }
        self.ipsec.is_in_use |= *rules != IpsecRequirements::default();
        self.ipsec.rules = rules;
    }

    fn put_tunnel(&mut self, entry: TunnelEntry) {
        if let Some(local) = entry.local {
            self.endpoints.add(local.ip());
        }
        let index = self.tunnel_index[usize::from(entry.tunnel.get())];
        let TunnelEntry { tunnel: id, peer, local, is_v3, ipsec, is_dialled, shared } = entry;
        self.ipsec.is_in_use |= ipsec.is_some();
        if let Some(known) = self.tunnels.get_mut(index) {
            let old = std::mem::replace(&mut known.local, local);
            (known.peer, known.is_v3, known.shared) = (peer, is_v3, shared);
            (known.ipsec, known.is_dialled) = (ipsec, is_dialled);
            known.apply_rules(&self.ipsec.rules);
            if let Some(old) = old {
                self.endpoints.remove(old.ip());
            }
            return self.follow_path(id.get());
        }
        let mut tunnel = Tunnel {
            id,
            peer,
            local,
            is_v3,
            shared,
            protection: Protection::Conflict,
            ipsec,
            is_dialled,
            sessions: Vec::new(),
        };
        tunnel.apply_rules(&self.ipsec.rules);
        self.tunnel_index[usize::from(id.get())] = self.tunnels.insert(tunnel);
    }

    /// Recomputes the MTU of a tunnel's sessions from its current path MTU.
    fn follow_path(&mut self, tunnel: u16) {
        let index = self.tunnel_index[usize::from(tunnel)];
        let Some(tunnel) = self.tunnels.get(index) else {
            return;
        };
        let mut bonded = Vec::new();
        for index in &tunnel.sessions {
            let session = self.sessions.get_mut(*index).expect("a tunnel lists sessions that exist");
            session.mtu = effective_mtu(tunnel, session, &encapsulation(&self.wires, session, || tunnel.id));
            bonded.extend(session.bond.map(|_| *index));
        }
        bonded.into_iter().for_each(|index| self.note_bond_change(index));
    }

    fn remove_tunnel(&mut self, tunnel: TunnelId) {
        let index = std::mem::replace(&mut self.tunnel_index[usize::from(tunnel.get())], NONE);
        let Some(tunnel) = self.tunnels.remove(index) else {
            return;
        };
        for session in tunnel.sessions {
            self.drop_session(tunnel.id, session);
        }
        if let Some(local) = tunnel.local {
            self.endpoints.remove(local.ip());
        }
    }

    fn put_session(&mut self, entry: SessionEntry) {
        let tunnel_index = self.tunnel_index[usize::from(entry.tunnel.get())];
        let Some(tunnel) = self.tunnels.get_mut(tunnel_index) else {
            return;
        };
        let key = key(entry.tunnel.get(), entry.session.get());
        self.ciphers.put((entry.tunnel, entry.session), entry.mppe.as_deref());
        let peer = match entry.encapsulation {
            Encapsulation::V2(tunnel, session) => Some((tunnel, session)),
            Encapsulation::V3(pseudowire) => {
                let receive = self.wires.get(&key).map(|wire| wire.receive).unwrap_or_default();
                self.wires.insert(key, V3SessionState { pseudowire, receive });
                None
            }
        };
        let mut session = Session {
            tunnel: tunnel_index as u16,
            id: entry.session,
            peer,
            mtu: entry.mtu,
            open: entry.open,
            ipv6: entry.ipv6,
            mss_clamp: entry.mss_clamp,
            sequencing: entry.sequencing,
            encrypted: entry.mppe.is_some(),
            filters: entry.filters,
            limited: !entry.limits.is_unlimited(),
            bond: entry.bond.as_ref().map(Bond::mode),
            magics: entry.magics,
            receive: ReceiveSequence::default(),
            address: entry.address,
            routes: entry.routes.iter().map(|route| route.net).collect(),
            shared: entry.shared,
            vrf: entry.vrf,
        };
        session.mtu = effective_mtu(tunnel, &session, &entry.encapsulation);
        let index = match self.session_index.get(&key).copied() {
            Some(index) => {
                self.note_bond_change(index);
                let known = self.sessions.get_mut(index).expect("the index names sessions that exist");
                if Arc::ptr_eq(&known.shared, &session.shared) {
                    session.receive = known.receive;
                }
                let old = std::mem::replace(known, session);
                unroute(self.routes.of(old.vrf), &old, index);
                index
            }
            None => {
                let index = self.sessions.insert(session);
                self.positions.resize(self.positions.len().max(index as usize + 1), 0);
                self.positions[index as usize] = tunnel.sessions.len() as u16;
                tunnel.sessions.push(index);
                self.session_index.insert(key, index);
                index
            }
        };
        let session = self.sessions.get(index).expect("it was just stored");
        let routes = self.routes.of(entry.vrf);
        let rank = |route: &SessionRoute| (route.metric, Reverse(route.opened_ms), key);
        match (session.address, &entry.shared_address) {
            (Some(address), Some(route)) => routes.insert_shared_host(address, index, rank(route)),
            (Some(address), None) => routes.insert_host(address, index),
            (None, _) => {}
        }
        for route in &entry.routes {
            routes.insert_prefix(route.net, index, rank(route));
        }
        match entry.bond {
            Some(Bond::Flows(flows)) => _ = self.bond_flows.entry(index).or_insert(flows),
            Some(Bond::Packets) | None => _ = self.bond_flows.remove(&index),
        }
        self.note_bond_change(index);
    }

    fn remove_session(&mut self, tunnel: TunnelId, session: SessionId) {
        let Some(index) = self.find_session(tunnel.get(), session.get()) else {
            return;
        };
        let Some(removed) = self.drop_session(tunnel, index) else {
            return;
        };
        let tunnel = self.tunnels.get_mut(removed.tunnel.into()).expect("a tunnel outlives its sessions");
        let position = self.positions[index as usize];
        tunnel.sessions.swap_remove(position.into());
        if let Some(moved) = tunnel.sessions.get(usize::from(position)) {
            self.positions[*moved as usize] = position;
        }
    }

    /// Removes a session from every structure except its tunnel's list.
    fn drop_session(&mut self, tunnel: TunnelId, index: u32) -> Option<Session> {
        self.note_bond_change(index);
        self.bond_flows.remove(&index);
        let session = self.sessions.remove(index)?;
        self.session_index.remove(&key(tunnel.get(), session.id.get()));
        self.ciphers.put((tunnel, session.id), None);
        self.wires.remove(&key(tunnel.get(), session.id.get()));
        self.circuits.remove((tunnel, session.id));
        unroute(self.routes.of(session.vrf), &session, index);
        Some(session)
    }
}

fn unroute(routes: &mut Routes, session: &Session, index: u32) {
    if let Some(address) = session.address {
        routes.remove_host(address, index);
    }
    for route in &session.routes {
        routes.remove_prefix(*route, index);
    }
}
