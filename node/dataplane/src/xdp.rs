//! Derives the XDP program's map entries (`node/bpf`) from the forwarding table, without I/O. This module
//! decides which sessions use the fast path, and under which keys the program finds them. A slot is an array
//! element that holds the [`FlowEntry`] for one direction of a session, so each session has a pair of slots.
//!
//! ```text
//!   TableUpdate --> write a slot | point a key at it | remove a key | retire a slot
//! ```
//!
//! Open sessions and tunnel-switched sessions use the fast path. Sessions with sequence numbers or MPPE,
//! site-to-site sessions, switched L2TPv3 sessions, lines that are bonded by flow and tunnels with IPsec use the slow
//! path (the daemon's packet threads), which can serve any session.
//!
//! A slot is written before any key points to it, and its forwarding fields never change while a key does.
//! A session that changes gets new slots, so no packet sees a partly updated session.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{SessionIds, TunnelId};
use ipnet::{IpNet, Ipv4Net};

use super::counters::SharedSessionState;
use super::entry::TableUpdate;
use super::protect::ProtectedAddresses;
use super::split_map::PartitionedHashMap;
use super::table::{ForwardingTable, Session};
use super::vrf::{VrfEntry, VrfId};
pub use address_index::{AddressIndex, RadixNode};
pub use filter_lists::RuleList;
use filter_lists::RuleListAllocator;
use flow_entry::key;
pub use flow_entry::{FlowEntry, FlowEntryPair, Ipv6Endpoints, OUTER6, V3HeaderFields, VERSION_3};
use pseudowires::XdpPseudowireIndex;
pub use pseudowires::XdpPseudowireKey;

mod address_index;
pub mod audit;
mod filter_lists;
mod flow_entry;
mod pseudowires;
#[cfg(test)]
mod tests;

/// Maximum number of sessions on the fast path. Further sessions use the slow path until slots become free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct XdpSessionCapacity(u32);

impl XdpSessionCapacity {
    /// Creates a capacity of `sessions` sessions.
    pub const fn new(sessions: u32) -> Self {
        Self(sessions)
    }

    /// The number of sessions.
    pub const fn sessions(self) -> usize {
        self.0 as usize
    }

    /// Returns the number of slot pairs. It includes spares, because a changing session briefly needs a
    /// second pair, and is rounded so that the counters fill whole cache lines.
    pub const fn pairs(self) -> u32 {
        (self.0 + self.0 / 4).next_multiple_of(8)
    }
}

/// Map value that sends a packet to the slow path. Without such an entry, the lookup could match a shorter
/// prefix of another session.
pub const SLOW_PATH: u32 = u32::MAX;

/// One update to the XDP maps. Updates must be applied in order.
#[derive(Clone, Debug)]
pub enum MapUpdate {
    /// Writes a session's flow entries to a pair of slots, whose counters then belong to that session.
    Write(Box<FlowEntryPair>, Arc<SharedSessionState>),
    /// Maps the local tunnel and session IDs, in wire format, to the upstream slot. `None` removes the key.
    Ids([u8; 4], Option<u32>),
    /// Maps a subscriber's address to the downstream slot.
    Address(Ipv4Addr, Option<u32>),
    /// Maps a prefix to the downstream slot.
    Prefix(IpNet, Option<u32>),
    /// Maps a key of an Ethernet pseudowire to its slot.
    Circuit(XdpPseudowireKey, Option<u32>),
    /// No key points to this pair any more. It can be reused once no in-flight packet uses it
    /// ([`XdpUpdateTranslator::free`]).
    Retire(u32, Arc<SharedSessionState>),
    /// Writes filter rules to the list with this index.
    List(u32, Box<RuleList>),
    /// Maps a filter set, direction and address family to a rule list. List 0 sends all packets to the slow
    /// path.
    Filters(u32, u32),
    /// Like [`MapUpdate::Retire`], for a rule list ([`XdpUpdateTranslator::free_list`]).
    RetireList(u32),
    /// Replaces the set of addresses that subscribers must not reach.
    Protected(Arc<ProtectedAddresses>),
    /// Maps a subscriber's address or prefix outside the default VRF to the downstream slot.
    VrfPrefix(VrfId, IpNet, Option<u32>),
    /// Replaces or removes the interfaces and protected addresses of a VRF.
    Vrf(VrfId, Option<Arc<VrfEntry>>),
}

#[derive(Debug)]
struct InstalledSession {
    pair: u32,
    /// See [`FlowEntryPair::digest`].
    digest: u64,
    shared: Arc<SharedSessionState>,
}

/// Keeps a copy of the forwarding table, and translates its updates into XDP map updates.
#[derive(Debug)]
pub struct XdpUpdateTranslator {
    table: ForwardingTable,
    /// The L2TP listen port, which is the same on all addresses.
    port: u16,
    /// The sessions on the fast path, by local IDs.
    taken: PartitionedHashMap<u32, InstalledSession>,
    /// This host's own addresses and the other protected prefixes. The kernel does not route them to a
    /// subscriber, even if the subscriber's prefix covers them.
    ours: BTreeSet<IpNet>,
    lists: RuleListAllocator,
    circuits: XdpPseudowireIndex,
    /// Eligible sessions that are temporarily forced onto the slow path.
    left_out: Vec<SessionIds>,
    capacity: XdpSessionCapacity,
    /// Sessions that found no free slots.
    waiting: BTreeSet<SessionIds>,
    overflows: u64,
    unused: Vec<u32>,
    next: u32,
    changes: Vec<MapUpdate>,
}

/// The map keys that an update may affect. Each address and prefix records the slot that it pointed to before
/// the update, so the translator needs no copy of the kernel's maps.
#[derive(Debug, Default)]
struct AffectedKeys {
    sessions: BTreeSet<SessionIds>,
    addresses: BTreeMap<Ipv4Addr, Option<u32>>,
    prefixes: BTreeMap<(VrfId, IpNet), Option<u32>>,
}

impl XdpUpdateTranslator {
    /// Creates the translator for a node that listens at `listen`.
    pub fn new(listen: &[SocketAddr], capacity: XdpSessionCapacity) -> Self {
        Self {
            table: ForwardingTable::new(listen),
            port: listen.first().map_or(0, SocketAddr::port),
            taken: PartitionedHashMap::default(),
            ours: BTreeSet::new(),
            lists: RuleListAllocator::default(),
            circuits: XdpPseudowireIndex::default(),
            left_out: Vec::new(),
            capacity,
            waiting: BTreeSet::new(),
            overflows: 0,
            unused: Vec::new(),
            next: 0,
            changes: Vec::new(),
        }
    }

    /// Enables the fast path for Ethernet pseudowires on these interfaces. A cluster member passes none,
    /// because its XDP program would outlive the process and create a loop in the VLAN.
    #[must_use]
    pub fn with_trunks(self, trunks: &[String]) -> Self {
        Self { circuits: XdpPseudowireIndex::on(trunks), ..self }
    }

    /// Returns the number of sessions on the fast path.
    pub fn taken(&self) -> usize {
        self.taken.len()
    }

    /// The forwarding table as it is now.
    pub fn table(&self) -> &ForwardingTable {
        &self.table
    }

    /// Makes a retired pair of slots available for reuse.
    pub fn free(&mut self, pair: u32) {
        self.unused.push(pair);
    }

    /// How often a session has found no free slots.
    pub fn overflows(&self) -> u64 {
        self.overflows
    }

    /// Tries to install up to `most` of the sessions that are waiting for slots.
    pub fn take_waiting(&mut self, most: usize) -> Vec<MapUpdate> {
        let names = self.keys_of(self.waiting.iter().take(most).copied().collect());
        self.reconcile(names)
    }

    /// Makes a retired rule list available for reuse.
    pub fn free_list(&mut self, list: u32) {
        self.lists.free(list);
    }

    /// Like [`ForwardingTable::apply`], and returns the resulting map updates.
    pub fn apply(&mut self, update: TableUpdate) -> Vec<MapUpdate> {
        crate::shared_settings::write(&self.table, &update);
        self.follow(update)
    }

    /// Like [`ForwardingTable::follow`], and returns the resulting map updates.
    pub fn follow(&mut self, update: TableUpdate) -> Vec<MapUpdate> {
        let mut names = self.keys_of(self.affected_sessions(&update));
        match &update {
            TableUpdate::Session(entry) => self.record_current_slots(
                &mut names,
                entry.vrf,
                entry.address,
                entry.routes.iter().map(|route| route.net),
            ),
            TableUpdate::Protected(protected) => self.update_protected(protected, &mut names),
            TableUpdate::Filters(number, set) => self.lists.replace(*number, set, &mut self.changes),
            TableUpdate::Vrf(vrf, entry) => self.changes.push(MapUpdate::Vrf(*vrf, entry.clone())),
            _ => {}
        }
        self.table.follow(update);
        // The keys that the update has moved are recorded already, and the others still have their old slots.
        for ids in self.table.changed_bond_lines() {
            if let Some(line) = self.find(ids)
                && names.sessions.insert(ids)
            {
                self.record_current_slots(&mut names, line.vrf, line.address, line.routes.iter().copied());
            }
        }
        self.reconcile(names)
    }

    /// Replaces the set of sessions that are forced onto the slow path. `sessions` must be sorted.
    pub fn leave_out(&mut self, sessions: &[SessionIds]) -> Vec<MapUpdate> {
        if sessions == self.left_out {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.left_out, sessions.to_vec());
        let names = self.keys_of(before.into_iter().chain(sessions.iter().copied()).collect());
        self.reconcile(names)
    }

    fn update_protected(&mut self, protected: &Arc<ProtectedAddresses>, names: &mut AffectedKeys) {
        self.changes.push(MapUpdate::Protected(protected.clone()));
        for net in self.ours.symmetric_difference(protected.nets()) {
            let key = (VrfId::DEFAULT, *net);
            names.prefixes.insert(key, self.slot_of_prefix(key));
            if let IpNet::V4(net) = net {
                names.addresses.insert(net.network(), self.slot_of_address(net.network()));
            }
        }
        self.ours.clone_from(protected.nets());
    }

    fn reconcile(&mut self, names: AffectedKeys) -> Vec<MapUpdate> {
        let retired: Vec<_> =
            names.sessions.iter().filter_map(|session| self.reconcile_session(*session)).collect();
        let prefixes = names.prefixes.into_iter().filter_map(|(prefix, before)| {
            let slot = self.slot_of_prefix(prefix);
            (slot != before).then_some((prefix, slot))
        });
        let (mut held, mut removed): (Vec<_>, Vec<_>) = prefixes.partition(|(_, slot)| slot.is_some());
        // With this order, a packet that arrives between two updates matches the old or the new holder of its
        // address, and never a session with a shorter prefix.
        held.sort_by_key(|((_, prefix), _)| Reverse(prefix.prefix_len()));
        removed.sort_by_key(|((_, prefix), _)| prefix.prefix_len());
        let change = |((vrf, prefix), slot)| match vrf {
            VrfId::DEFAULT => MapUpdate::Prefix(prefix, slot),
            _ => MapUpdate::VrfPrefix(vrf, prefix, slot),
        };
        self.changes.extend(held.into_iter().map(change));
        for (address, before) in names.addresses {
            let slot = self.slot_of_address(address);
            self.changes.extend((slot != before).then_some(MapUpdate::Address(address, slot)));
        }
        self.changes.extend(removed.into_iter().map(change));
        let retired = retired.into_iter().map(|taken| MapUpdate::Retire(taken.pair, taken.shared));
        self.changes.extend(retired);
        std::mem::take(&mut self.changes)
    }

    /// Returns the sessions that `update` affects.
    fn affected_sessions(&self, update: &TableUpdate) -> BTreeSet<SessionIds> {
        match update {
            TableUpdate::Session(entry) => BTreeSet::from([(entry.tunnel, entry.session)]),
            TableUpdate::RemoveSession(tunnel, session) | TableUpdate::OtherLeg((tunnel, session), _) => {
                BTreeSet::from([(*tunnel, *session)])
            }
            TableUpdate::Circuit(ids, _) | TableUpdate::Attach(ids, _) => BTreeSet::from([*ids]),
            TableUpdate::Tunnel(entry) => self.sessions_of(entry.tunnel),
            TableUpdate::Path(tunnel) | TableUpdate::RemoveTunnel(tunnel) => self.sessions_of(*tunnel),
            TableUpdate::IpsecRules(_) => {
                let tunnels = (1..=u16::MAX).filter_map(TunnelId::new);
                tunnels.flat_map(|tunnel| self.sessions_of(tunnel)).collect()
            }
            TableUpdate::Filters(..)
            | TableUpdate::Anchor(..)
            | TableUpdate::Protected(_)
            | TableUpdate::Vrf(..)
            | TableUpdate::IpsecChannels(_) => BTreeSet::new(),
        }
    }

    fn sessions_of(&self, tunnel: TunnelId) -> BTreeSet<SessionIds> {
        let sessions = self.table.sessions_of(tunnel.get());
        sessions.map(|session| (tunnel, session.id)).collect()
    }

    fn find(&self, (tunnel, session): SessionIds) -> Option<&Session> {
        let index = self.table.find_session(tunnel.get(), session.get())?;
        Some(self.table.session(index))
    }

    fn keys_of(&self, sessions: BTreeSet<SessionIds>) -> AffectedKeys {
        let mut names = AffectedKeys::default();
        for session in sessions.iter().filter_map(|ids| self.find(*ids)) {
            self.record_current_slots(
                &mut names,
                session.vrf,
                session.address,
                session.routes.iter().copied(),
            );
        }
        AffectedKeys { sessions, ..names }
    }

    /// Records the slots that these keys currently point to. Must be called before the table changes.
    fn record_current_slots(
        &self,
        names: &mut AffectedKeys,
        vrf: VrfId,
        address: Option<Ipv4Addr>,
        routes: impl Iterator<Item = IpNet>,
    ) {
        if let Some(address) = address.filter(|_| vrf.is_default()) {
            names.addresses.entry(address).or_insert_with(|| self.slot_of_address(address));
        }
        for prefix in routes.map(|net| net.trunc()).chain(address.map(host_prefix)) {
            names.prefixes.entry((vrf, prefix)).or_insert_with(|| self.slot_of_prefix((vrf, prefix)));
        }
    }

    /// The flow entries that a session should have, or `None` if it must use the slow path.
    fn wanted_flows(&self, ids: SessionIds) -> Option<(FlowEntryPair, Arc<SharedSessionState>)> {
        let session = self.find(ids).filter(|_| self.left_out.binary_search(&ids).is_err())?;
        let flows = FlowEntryPair::for_session(&self.table, session, self.port)?;
        Some((self.circuits.complete(&self.table, session, flows)?, session.shared.clone()))
    }

    /// Installs, replaces or removes the session's flow entries as needed. Returns the previous slots if they
    /// must be retired.
    fn reconcile_session(&mut self, ids: SessionIds) -> Option<InstalledSession> {
        let key = key(ids);
        let wanted = self.wanted_flows(ids);
        let known = self.taken.get(&key);
        if let (Some((flows, shared)), Some(known)) = (&wanted, known)
            && flows.digest() == known.digest
            && Arc::ptr_eq(shared, &known.shared)
        {
            return None;
        }
        let before = self.taken.remove(&key);
        let pair = wanted.as_ref().and_then(|_| self.allocate_pair());
        match wanted.is_some() && pair.is_none() {
            true => self.overflows += u64::from(self.waiting.insert(ids)),
            false => _ = self.waiting.remove(&ids),
        }
        match wanted.zip(pair) {
            Some(((flows, shared), pair)) => {
                let (digest, flows) = (flows.digest(), flows.with_pair(pair));
                self.changes.push(MapUpdate::Write(Box::new(flows), shared.clone()));
                self.changes.push(MapUpdate::Ids(key.to_be_bytes(), Some(pair * 2)));
                if let Some(circuit) = self.table.circuits().get(ids) {
                    self.circuits.add_keys(circuit, &flows, &mut self.changes);
                }
                self.taken.insert(key, InstalledSession { pair, digest, shared });
            }
            None if before.is_some() => self.changes.push(MapUpdate::Ids(key.to_be_bytes(), None)),
            None => {}
        }
        before.inspect(|taken| self.circuits.remove_keys(taken.pair, &mut self.changes))
    }

    fn allocate_pair(&mut self) -> Option<u32> {
        if self.taken.len() >= self.capacity.sessions() {
            return None;
        }
        self.unused.pop().or_else(|| {
            let has_space = self.next < self.capacity.pairs();
            self.next += u32::from(has_space);
            has_space.then(|| self.next - 1)
        })
    }

    /// Returns the downstream slot of the session at table index `index`, if that session is on the fast
    /// path.
    fn slot_of(&self, index: u32) -> Option<u32> {
        let session = self.table.session(index);
        let tunnel = self.table.tunnel_of(session).id;
        let taken =
            self.taken.get(&key((tunnel, session.id))).filter(|_| !self.table.is_ethernet(session))?;
        Some(taken.pair * 2 + 1)
    }

    fn slot_of_address(&self, address: Ipv4Addr) -> Option<u32> {
        self.table
            .routes()
            .owner(address)
            .filter(|_| !self.ours.contains(&host_prefix(address)))
            .and_then(|index| self.slot_of(index))
    }

    /// Returns the prefix map's value for `prefix`. A subscriber's own address takes precedence over all
    /// prefixes. In the default VRF, it has a [`SLOW_PATH`] entry in the prefix map, because the address lookup can
    /// miss while the session is being updated.
    fn slot_of_prefix(&self, (vrf, prefix): (VrfId, IpNet)) -> Option<u32> {
        let routes = self.table.routes_in(vrf)?;
        let owner = match prefix {
            IpNet::V4(net) if net.prefix_len() == 32 => routes.owner(net.network()),
            _ => None,
        };
        if vrf.is_default() && (owner.is_some() || self.ours.contains(&prefix)) {
            return Some(SLOW_PATH);
        }
        let index = owner.or_else(|| routes.holder(prefix))?;
        Some(self.slot_of(index).unwrap_or(SLOW_PATH))
    }
}

fn host_prefix(address: Ipv4Addr) -> IpNet {
    Ipv4Net::from(address).into()
}
