//! The forwarding table of one shard: flat, owned by its thread, changed only by [`TableUpdate`]s.
//!
//! Tunnels are found by index in an array of all 65 536 ids. Sessions are found by a hash of both ids, as their ids are
//! random and sparse: an array of pages would cost up to 1 KiB a session. With four shards a session costs each of them
//! about 200 octets, its counters and its part of its tunnel included.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use ipnet::IpNet;

use super::counters::{SessionShared, TunnelShared};
use super::encapsulation::{Encapsulation, Pseudowire};
use super::endpoints::Endpoints;
use super::entry::{SessionEntry, TableUpdate, TunnelEntry};
use super::ethernet::{Circuit, Circuits};
use super::filter::FilterSet;
use super::ipsec::{Ipsec, Mode, Protection, Rules};
use super::lcp_echo::Magics;
use super::mppe::{self, Cipher, Ciphers, Debt};
use super::path;
use super::protect::Protected;
use super::rate::{Direction, Limit, Rate};
use super::routes::{AssignedMap, Routes};
use super::sequence::ReceiveSequence;
use super::slab::{NONE, Slab};
use super::split_map::SplitMap;

/// The least that a subscriber's link must carry, octets (RFC 791 §3.2). A smaller MTU is taken for this one.
pub const MIN_MTU: u16 = 68;

/// The number of a session's filters, if it has none.
pub const NO_FILTERS: u16 = 0;

const TUNNEL_IDS: usize = 1 << 16;

/// A tunnel as forwarding sees it.
#[derive(Debug)]
pub struct Tunnel {
    /// Our id.
    pub id: TunnelId,
    /// See [`TunnelEntry::peer`].
    pub peer: SocketAddr,
    /// See [`TunnelEntry::local`].
    pub local: Option<SocketAddr>,
    /// See [`TunnelEntry::is_v3`].
    pub is_v3: bool,
    /// See [`TunnelEntry::shared`].
    pub shared: Arc<TunnelShared>,
    /// What IPsec demands of its datagrams.
    pub protection: Protection,
    ipsec: Option<Mode>,
    is_dialled: bool,
    sessions: Vec<u32>,
}

impl Tunnel {
    fn apply_rules(&mut self, rules: &Rules) {
        self.protection = match self.is_dialled {
            true => self.ipsec.into(),
            false => rules.protection(self.ipsec, self.local, self.peer),
        };
    }
}

/// A session as forwarding sees it.
#[derive(Debug)]
pub struct Session {
    /// Index of its tunnel, of which there are fewer than 65,536.
    tunnel: u16,
    /// Our id.
    pub id: SessionId,
    /// The peer's IDs in L2TPv2. For L2TPv3, see [`ForwardingTable::encapsulation`].
    peer: Option<SessionIds>,
    /// The largest IP packet, octets, that gets to the subscriber whole: [`SessionEntry::mtu`], or less where the way to his LAC has no
    /// room.
    pub mtu: u16,
    /// See [`SessionEntry::open`].
    pub open: bool,
    /// See [`SessionEntry::ipv6`].
    pub ipv6: bool,
    /// See [`SessionEntry::mss_clamp`].
    pub mss_clamp: bool,
    /// See [`SessionEntry::sequencing`].
    pub sequencing: bool,
    /// Whether [`SessionEntry::mppe`] is set.
    pub encrypted: bool,
    /// See [`SessionEntry::filters`].
    pub filters: u16,
    /// Whether [`SessionEntry::limits`] hold the session to anything: they stand in `shared`.
    pub limited: bool,
    /// See [`SessionEntry::magics`].
    pub magics: Magics,
    /// Ns expected from the LAC.
    pub receive: ReceiveSequence,
    /// See [`SessionEntry::address`].
    pub address: Option<Ipv4Addr>,
    /// See [`SessionEntry::routes`].
    pub routes: Box<[IpNet]>,
    /// See [`SessionEntry::shared`].
    pub shared: Arc<SessionShared>,
    /// Where the session stands in its tunnel's list, which has one for each id at most.
    place: u16,
}

impl Session {
    /// Whether one thread of the owner must send all of the session's packets.
    pub fn is_anchored(&self) -> bool {
        self.sequencing || self.encrypted
    }

    /// The rate to the subscriber.
    pub fn down_limit(&self) -> Option<Limit> {
        self.limited.then(|| self.shared.buckets.down.limit()).flatten()
    }

    /// The rate from the subscriber.
    pub fn up_limit(&self) -> Option<Limit> {
        self.limited.then(|| self.shared.buckets.up.limit()).flatten()
    }

    /// The limit that applies now, with its bucket. An aggregate can make it lower than the session's own.
    pub fn rate(&self, direction: Direction) -> Option<Rate<'_>> {
        self.limited
            .then(|| self.shared.buckets.rate(direction))
            .flatten()
    }

    /// Our address on the session's IPv6 link.
    pub fn gateway(&self) -> Ipv6Addr {
        Ipv6Addr::from(0xfe80 << 112 | u128::from(self.shared.interface_id()))
    }

    /// Whether `address` is the subscriber's, or of a network behind him.
    pub fn owns(&self, address: IpAddr) -> bool {
        self.has_address(address) || self.routes.iter().any(|route| route.contains(&address))
    }

    fn has_address(&self, address: IpAddr) -> bool {
        self.address.is_some_and(|own| address == IpAddr::V4(own))
    }
}

/// The largest packet that gets to a subscriber of `tunnel` whole.
fn carried(tunnel: &Tunnel, session: &Session, encapsulation: &Encapsulation) -> u16 {
    let takes = session.shared.takes();
    let overhead = encapsulation.overhead(&tunnel.peer, session.sequencing)
        + if session.encrypted { mppe::OVERHEAD } else { 0 };
    let room = path::room(tunnel.shared.path_mtu(), overhead);
    takes.min(room).max(MIN_MTU)
}

/// The part of an L2TPv3 session that does not fit into a [`Session`].
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) pseudowire: Pseudowire,
    pub(crate) receive: ReceiveSequence<u32>,
}

/// `tunnel` is called only in L2TPv3, so that a packet of L2TPv2 does not pay for the lookup.
#[inline]
fn encapsulation(
    wires: &AssignedMap<u32, Wire>,
    session: &Session,
    tunnel: impl FnOnce() -> TunnelId,
) -> Encapsulation {
    match session.peer {
        Some((tunnel, session)) => Encapsulation::V2(tunnel, session),
        None => Encapsulation::V3(wires[&key(tunnel().get(), session.id.get())].pseudowire),
    }
}

/// All tunnels, sessions and routes, as one shard knows them.
#[derive(Debug)]
pub struct ForwardingTable {
    tunnel_index: Box<[u32]>,
    tunnels: Slab<Tunnel>,
    sessions: Slab<Session>,
    session_index: SplitMap<u32, u32>,
    routes: Routes,
    endpoints: Endpoints,
    filters: AssignedMap<u32, Arc<FilterSet>>,
    protected: Arc<Protected>,
    ipsec: Ipsec,
    ciphers: Ciphers,
    /// By both IDs, one for each session without `peer`.
    wires: AssignedMap<u32, Wire>,
    circuits: Circuits,
    /// Key and index of the session that was last looked up for a datagram: a burst of one session costs one look-up.
    last: Option<(u32, u32)>,
}

impl ForwardingTable {
    /// An empty table of a node that listens at `listen`.
    pub fn new(listen: &[SocketAddr]) -> Self {
        Self {
            tunnel_index: vec![NONE; TUNNEL_IDS].into_boxed_slice(),
            tunnels: Slab::default(),
            sessions: Slab::default(),
            session_index: SplitMap::default(),
            routes: Routes::default(),
            endpoints: Endpoints::new(listen),
            filters: AssignedMap::default(),
            protected: Arc::default(),
            ipsec: Ipsec::default(),
            ciphers: Ciphers::default(),
            wires: AssignedMap::default(),
            circuits: Circuits::default(),
            last: None,
        }
    }

    /// Applies one change.
    pub fn apply(&mut self, update: TableUpdate) {
        self.last = None;
        match update {
            TableUpdate::Filters(number, set) => {
                self.filters.insert(number.into(), set);
            }
            TableUpdate::Protected(protected) => self.protected = protected,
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
            TableUpdate::Onward((tunnel, session), onward) => {
                if let Some(index) = self.find_session(tunnel.get(), session.get()) {
                    self.session(index).shared.set_onward(onward);
                }
            }
        }
    }

    /// The tunnel with our id `tunnel` as a header carries it.
    pub fn tunnel(&self, tunnel: u16) -> Option<&Tunnel> {
        self.tunnels.get(self.tunnel_index[usize::from(tunnel)])
    }

    /// All tunnels.
    pub fn tunnels(&self) -> impl Iterator<Item = &Tunnel> {
        self.tunnels.values()
    }

    /// The tunnel of a session.
    pub fn tunnel_of(&self, session: &Session) -> &Tunnel {
        self.tunnels
            .get(session.tunnel.into())
            .expect("a tunnel outlives its sessions")
    }

    /// How frames go to the peer of a session.
    #[inline]
    pub fn encapsulation(&self, session: &Session) -> Encapsulation {
        encapsulation(&self.wires, session, || self.tunnel_of(session).id)
    }

    /// Whether the session's peer takes frames; see [`Encapsulation::is_active`].
    #[inline]
    pub fn is_active(&self, session: &Session) -> bool {
        self.encapsulation(session).is_active()
    }

    /// The Ethernet pseudowires.
    #[inline]
    pub fn circuits(&self) -> &Circuits {
        &self.circuits
    }

    /// The session at this index with its tunnel and its pseudowire, if it carries Ethernet.
    pub fn circuit_mut(&mut self, index: u32) -> Option<(&Tunnel, &Session, &mut Circuit)> {
        let session = self.sessions.get(index)?;
        let tunnel = self.tunnels.get(session.tunnel.into())?;
        Some((tunnel, session, self.circuits.get_mut((tunnel.id, session.id))?))
    }

    /// Whether the session carries Ethernet instead of PPP.
    pub fn is_ethernet(&self, session: &Session) -> bool {
        self.circuits
            .get((self.tunnel_of(session).id, session.id))
            .is_some()
    }

    pub(crate) fn wire_mut(&mut self, tunnel: u16, session: u16) -> Option<&mut Wire> {
        self.wires.get_mut(&key(tunnel, session))
    }

    /// The sessions of the tunnel with our id `tunnel`.
    pub fn sessions_of(&self, tunnel: u16) -> impl Iterator<Item = &Session> {
        let sessions = self.tunnel(tunnel).map(|tunnel| &tunnel.sessions[..]);
        sessions
            .unwrap_or_default()
            .iter()
            .map(|index| self.session(*index))
    }

    /// The index of a session by both our ids as a header carries them.
    pub fn find_session(&self, tunnel: u16, session: u16) -> Option<u32> {
        self.session_index.get(&key(tunnel, session)).copied()
    }

    /// As [`ForwardingTable::find_session`], at next to no cost if it is the same as before.
    pub fn find_session_again(&mut self, tunnel: u16, session: u16) -> Option<u32> {
        let key = key(tunnel, session);
        match self.last {
            Some((last, index)) if last == key => Some(index),
            _ => {
                let index = self.find_session(tunnel, session)?;
                self.last = Some((key, index));
                Some(index)
            }
        }
    }

    /// The session at an index that this table gave, with no update in between.
    pub fn session(&self, index: u32) -> &Session {
        self.sessions
            .get(index)
            .expect("indexes come from this table and no update lies between")
    }

    /// The filters of that session.
    pub fn filters(&self, index: u32) -> Option<&FilterSet> {
        match self.session(index).filters {
            NO_FILTERS => None,
            // A number that was never told lets nothing pass.
            number => Some(
                self.filters
                    .get(&number.into())
                    .map_or(&FilterSet::Closed, |set| set),
            ),
        }
    }

    /// Like [`ForwardingTable::session`], to change.
    pub fn session_mut(&mut self, index: u32) -> &mut Session {
        self.sessions
            .get_mut(index)
            .expect("indexes come from this table and no update lies between")
    }

    /// Whether the anchored sessions of this session's tunnel are anchored at this node.
    pub fn is_anchor(&self, session: &Session) -> bool {
        self.ciphers.is_anchor(self.tunnel_of(session).id)
    }

    /// The cipher of the session at this index, if it has MPPE and is anchored at this node.
    pub fn cipher(&mut self, index: u32) -> Option<&mut Cipher> {
        self.with_cipher(index).map(|(_, cipher, _)| cipher)
    }

    /// As [`Self::cipher`], with the session and this thread's debt.
    pub(crate) fn with_cipher(&mut self, index: u32) -> Option<(&Session, &mut Cipher, &mut Debt)> {
        let session = self.sessions.get(index)?;
        let (cipher, debt) = self
            .ciphers
            .get((self.tunnels.get(session.tunnel.into())?.id, session.id))?;
        Some((session, cipher, debt))
    }

    /// The index of the session to which packets for `destination` go.
    pub fn route(&self, destination: IpAddr) -> Option<u32> {
        self.routes.find(destination)
    }

    /// Who holds what.
    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    /// What no subscriber reaches.
    pub fn protected(&self) -> &Protected {
        &self.protected
    }

    /// The IPsec rules, SAs and interfaces.
    pub fn ipsec(&self) -> &Ipsec {
        &self.ipsec
    }

    /// Whether packets from `source` may come from this session (S-99). Where a network behind one subscriber holds the address of another,
    /// it is the other's alone.
    pub fn may_send_from(&self, session: &Session, source: IpAddr) -> bool {
        if session.has_address(source) {
            return true;
        }
        let networks = session.routes.iter().filter(|route| route.contains(&source));
        let longest = networks.map(IpNet::prefix_len).max();
        longest.is_some_and(|length| !self.routes.has_longer(source, length))
    }

    /// Whether `address` is a tunnel endpoint of ours.
    pub fn is_endpoint(&self, address: IpAddr) -> bool {
        self.endpoints.has_address(address)
    }

    /// Whether we listen for L2TP at `port`.
    pub fn is_listening(&self, port: u16) -> bool {
        self.endpoints.has_port(port)
    }

    /// How many tunnels and sessions there are.
    pub fn sizes(&self) -> (usize, usize) {
        (self.tunnels.len(), self.sessions.len())
    }

    fn set_ipsec_rules(&mut self, rules: Arc<Rules>) {
        for index in self.tunnel_index.iter().filter(|index| **index != NONE) {
            if let Some(tunnel) = self.tunnels.get_mut(*index) {
                tunnel.apply_rules(&rules);
            }
        }
        self.ipsec.is_in_use |= *rules != Rules::default();
        self.ipsec.rules = rules;
    }

    fn put_tunnel(&mut self, entry: TunnelEntry) {
        if let Some(local) = entry.local {
            self.endpoints.add(local.ip());
        }
        let index = self.tunnel_index[usize::from(entry.tunnel.get())];
        let TunnelEntry {
            tunnel: id,
            peer,
            local,
            is_v3,
            ipsec,
            is_dialled,
            shared,
        } = entry;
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

    /// Holds the sessions of a tunnel to what the way to its LAC takes now.
    pub fn follow_path(&mut self, tunnel: u16) {
        let index = self.tunnel_index[usize::from(tunnel)];
        let Some(tunnel) = self.tunnels.get(index) else {
            return;
        };
        for session in &tunnel.sessions {
            let session = self
                .sessions
                .get_mut(*session)
                .expect("a tunnel lists sessions that exist");
            session.mtu = carried(
                tunnel,
                session,
                &encapsulation(&self.wires, session, || tunnel.id),
            );
        }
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
        self.ciphers
            .put((entry.tunnel, entry.session), entry.mppe.as_deref());
        entry.shared.buckets.set(&entry.limits);
        entry.shared.set_takes(entry.mtu);
        entry.shared.set_interface_id(entry.interface_id);
        entry.shared.set_name_servers(entry.name_servers);
        let peer = match entry.encapsulation {
            Encapsulation::V2(tunnel, session) => Some((tunnel, session)),
            Encapsulation::V3(pseudowire) => {
                let receive = self.wires.get(&key).map(|wire| wire.receive).unwrap_or_default();
                self.wires.insert(key, Wire { pseudowire, receive });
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
            magics: entry.magics,
            receive: ReceiveSequence::default(),
            address: entry.address,
            routes: entry.routes.iter().map(|route| route.net).collect(),
            shared: entry.shared,
            place: tunnel.sessions.len() as u16,
        };
        session.mtu = carried(tunnel, &session, &entry.encapsulation);
        let index = match self.session_index.get(&key) {
            Some(index) => {
                let known = self
                    .sessions
                    .get_mut(*index)
                    .expect("the index names sessions that exist");
                session.place = known.place;
                if Arc::ptr_eq(&known.shared, &session.shared) {
                    session.receive = known.receive;
                } else {
                    session.shared.set_onward(known.shared.onward());
                }
                let old = std::mem::replace(known, session);
                unroute(&mut self.routes, &old, *index);
                *index
            }
            None => {
                let index = self.sessions.insert(session);
                tunnel.sessions.push(index);
                self.session_index.insert(key, index);
                index
            }
        };
        let session = self.sessions.get(index).expect("it was just stored");
        if let Some(address) = session.address {
            self.routes.insert_host(address, index);
        }
        for route in &entry.routes {
            let rank = (route.metric, Reverse(route.opened_ms), key);
            self.routes.insert_prefix(route.net, index, rank);
        }
    }

    fn remove_session(&mut self, tunnel: TunnelId, session: SessionId) {
        let Some(index) = self.find_session(tunnel.get(), session.get()) else {
            return;
        };
        let Some(removed) = self.drop_session(tunnel, index) else {
            return;
        };
        let tunnel = self
            .tunnels
            .get_mut(removed.tunnel.into())
            .expect("a tunnel outlives its sessions");
        tunnel.sessions.swap_remove(removed.place as usize);
        if let Some(moved) = tunnel.sessions.get(removed.place as usize) {
            self.sessions
                .get_mut(*moved)
                .expect("a tunnel lists sessions that exist")
                .place = removed.place;
        }
    }

    /// Forgets a session everywhere but in its tunnel's list.
    fn drop_session(&mut self, tunnel: TunnelId, index: u32) -> Option<Session> {
        let session = self.sessions.remove(index)?;
        self.session_index.remove(&key(tunnel.get(), session.id.get()));
        self.ciphers.put((tunnel, session.id), None);
        self.wires.remove(&key(tunnel.get(), session.id.get()));
        self.circuits.remove((tunnel, session.id));
        unroute(&mut self.routes, &session, index);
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

fn key(tunnel: u16, session: u16) -> u32 {
    u32::from(tunnel) << 16 | u32::from(session)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::SessionRoute;
    use crate::samples::entries::{SHARDS, session, session_id, tunnel, tunnel_id};
    use crate::sequence::SendSequence;

    fn table() -> ForwardingTable {
        let mut table = ForwardingTable::new(&["0.0.0.0:1701".parse().expect("an address")]);
        table.apply(TableUpdate::Tunnel(tunnel(1)));
        table.apply(TableUpdate::Tunnel(tunnel(2)));
        for (id, last) in [(10, 1), (11, 2), (12, 3)] {
            table.apply(TableUpdate::Session(session(1, id, [10, 0, 0, last])));
        }
        table.apply(TableUpdate::Session(session(2, 10, [10, 0, 0, 9])));
        table
    }

    fn route(table: &ForwardingTable, last: u8) -> Option<(u16, u16)> {
        let session = table.session(table.route(IpAddr::from([10, 0, 0, last]))?);
        Some((table.tunnel_of(session).id.get(), session.id.get()))
    }

    #[test]
    fn the_same_session_id_in_two_tunnels() {
        let table = table();
        assert_eq!(
            (route(&table, 1), route(&table, 9)),
            (Some((1, 10)), Some((2, 10)))
        );
        assert_eq!(table.sizes(), (2, 4));
    }

    #[test]
    fn a_removed_session_takes_its_routes_and_nothing_else() {
        let mut table = table();
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
        assert_eq!((route(&table, 1), table.find_session(1, 10)), (None, None));
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(12)));
        assert_eq!((route(&table, 2), route(&table, 3)), (Some((1, 11)), None));
        table.apply(TableUpdate::RemoveTunnel(tunnel_id(1)));
        assert_eq!((route(&table, 2), route(&table, 9)), (None, Some((2, 10))));
        assert_eq!(table.sizes(), (1, 1));
    }

    #[test]
    fn a_session_that_was_found_is_not_found_again_when_it_is_gone_or_another() {
        let mut table = table();
        let found = [10, 11, 10].map(|id| table.find_session_again(1, id));
        assert_eq!(found, [10, 11, 10].map(|id| table.find_session(1, id)));
        assert_ne!(table.find_session_again(2, 10), found[0]);
        table.find_session_again(1, 10);
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
        assert_eq!(table.find_session_again(1, 10), None);
        assert_eq!(table.find_session_again(1, 99), None);
    }

    #[test]
    fn an_update_replaces_addresses_and_keeps_the_receive_sequence() {
        let mut table = table();
        let mut entry = session(1, 20, [10, 0, 0, 20]);
        table.apply(TableUpdate::Session(entry.clone()));
        let index = table.find_session(1, 20).expect("it exists");
        assert!(table.session_mut(index).receive.accept(500));
        entry.address = Some([10, 0, 0, 21].into());
        entry.routes = vec!["10.0.0.64/28".parse().expect("a prefix")];
        table.apply(TableUpdate::Session(entry.clone()));
        assert_eq!(
            (route(&table, 20), route(&table, 21), route(&table, 70)),
            (None, Some((1, 20)), Some((1, 20)))
        );
        assert!(!table.session_mut(index).receive.accept(499), "499 is old");
        entry.shared = Arc::new(SessionShared::new(SHARDS, SendSequence::default()));
        table.apply(TableUpdate::Session(entry));
        assert!(
            table.session_mut(index).receive.accept(499),
            "another session begins anew"
        );
    }

    #[test]
    fn an_address_given_on_is_not_taken_away_by_its_last_holder() {
        let mut table = table();
        table.apply(TableUpdate::Session(session(2, 30, [10, 0, 0, 1])));
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(10)));
        assert_eq!(route(&table, 1), Some((2, 30)));
    }

    /// Session 10 with a route, then session 20 with the same one.
    fn shared_route(first: (u32, u64), second: (u32, u64)) -> ForwardingTable {
        let mut table = table();
        for (id, octet, (metric, opened_ms)) in [(10, 1, first), (20, 2, second)] {
            let mut entry = session(1, id, [10, 0, 0, octet]);
            entry.routes = vec![SessionRoute {
                net: "192.0.2.0/28".parse().expect("a prefix"),
                metric,
                opened_ms,
            }];
            table.apply(TableUpdate::Session(entry));
        }
        table
    }

    #[test]
    fn of_two_sessions_with_one_route_the_lower_metric_has_it_and_the_other_takes_over() {
        let holder = |table: &ForwardingTable| {
            let index = table.route([192, 0, 2, 5].into())?;
            Some(table.session(index).id.get())
        };
        for (first, second, has) in [
            ((1, 9), (2, 9), 10),
            ((2, 9), (1, 9), 20),
            ((1, 8), (1, 9), 20),
            ((1, 9), (1, 8), 10),
        ] {
            let mut table = shared_route(first, second);
            assert_eq!(holder(&table), Some(has), "{first:?} {second:?}");
            let other = if has == 10 { 20 } else { 10 };
            table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(has)));
            assert_eq!(holder(&table), Some(other));
            table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(other)));
            assert_eq!(holder(&table), None);
        }
        let mut table = shared_route((1, 1), (2, 1));
        table.apply(TableUpdate::RemoveSession(tunnel_id(1), session_id(20)));
        assert_eq!(holder(&table), Some(10), "the loser's end changes nothing");
        table.apply(TableUpdate::Session(session(1, 10, [10, 0, 0, 1])));
        assert_eq!(holder(&table), None, "a session may lose a route and stay");
    }

    #[test]
    fn sessions_of_unknown_tunnels_are_ignored() {
        let mut table = table();
        table.apply(TableUpdate::Session(session(3, 1, [10, 0, 0, 50])));
        table.apply(TableUpdate::RemoveTunnel(tunnel_id(3)));
        assert_eq!((table.sizes(), route(&table, 50)), ((2, 4), None));
    }

    #[test]
    fn endpoints_live_as_long_as_a_tunnel_uses_them() {
        let mut table = table();
        let endpoint = IpAddr::from([198, 51, 100, 1]);
        table.apply(TableUpdate::Tunnel(tunnel(2)));
        table.apply(TableUpdate::RemoveTunnel(tunnel_id(1)));
        assert!(table.is_endpoint(endpoint));
        table.apply(TableUpdate::RemoveTunnel(tunnel_id(2)));
        assert!(!table.is_endpoint(endpoint) && table.is_listening(1701));
    }

    #[test]
    fn sessions_carry_what_the_way_to_their_lac_leaves() {
        let mut table = table();
        let way = tunnel(1);
        table.apply(TableUpdate::Tunnel(way.clone()));
        let mut numbered = session(1, 11, [10, 0, 0, 2]);
        numbered.sequencing = true;
        table.apply(TableUpdate::Session(numbered));
        let mtu = |table: &ForwardingTable| {
            [1, 2, 9].map(|last| {
                table
                    .session(table.route(IpAddr::from([10, 0, 0, last])).expect("a route"))
                    .mtu
            })
        };
        assert_eq!(mtu(&table), [1400; 3]);
        for (takes, expected) in [
            (1300, [1262, 1258, 1400]),
            (1500, [1400; 3]),
            (50, [MIN_MTU, MIN_MTU, 1400]),
        ] {
            way.shared.set_path_mtu(takes);
            table.apply(TableUpdate::Path(tunnel_id(1)));
            assert_eq!(mtu(&table), expected);
        }
        table.apply(TableUpdate::Session(session(1, 10, [10, 0, 0, 1])));
        assert_eq!(mtu(&table)[0], MIN_MTU, "a change of the session changes no way");
        table.apply(TableUpdate::Path(tunnel_id(77)));
    }

    #[test]
    fn a_session_stays_small() {
        assert!(
            std::mem::size_of::<Session>() <= 64,
            "{}",
            std::mem::size_of::<Session>()
        );
    }
}
