//! What the fast path in the kernel is told (`node/bpf`): which sessions it takes, and under which names it finds them. Pure.
//!
//! ```text
//!   TableUpdate --> Plan --> write a slot | name it | take a name away | retire a slot
//! ```
//!
//! It takes open sessions, and those that are passed on to another LNS. Anchored sessions, sites, switched L2TPv3 sessions and tunnels with IPsec use the slow
//! path, which serves all sessions.
//!
//! A slot is written before anything names it and never changed while something does: who changes gets another one. So no packet sees half
//! a session.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{SessionIds, TunnelId};
use ipnet::{IpNet, Ipv4Net};

use super::counters::SessionShared;
use super::entry::TableUpdate;
use super::protect::Protected;
use super::split_map::SplitMap;
use super::table::{ForwardingTable, Session};
pub use circuits::CircuitKey;
use circuits::Circuits;
use lists::Lists;
pub use lists::{List, XdpRule};
use way::key;
pub use way::{Ends6, Extras, FlowEntry, OUTER6, VERSION_3, Ways};

mod circuits;
mod lists;
#[cfg(test)]
mod tests;
mod way;

/// How many sessions the fast path holds. Further sessions use the slow path until there is room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Capacity(u32);

impl Capacity {
    /// For this many sessions.
    pub const fn new(sessions: u32) -> Self {
        Self(sessions)
    }

    /// The number of sessions.
    pub const fn sessions(self) -> usize {
        self.0 as usize
    }

    /// The pairs of slots. A session that changes needs a second pair for a moment. Their counters fill whole cache lines.
    pub const fn pairs(self) -> u32 {
        (self.0 + self.0 / 4).next_multiple_of(8)
    }
}

/// Stands for a session that goes the slow way: no shorter prefix is to be found in place of what is his.
pub const SLOW: u32 = u32::MAX;

/// One thing to tell it. They are to be done in order.
#[derive(Clone, Debug)]
pub enum Change {
    /// These ways stand in a pair of slots from now on, and are counted for the session.
    Write(Box<Ways>, Arc<SessionShared>),
    /// By our ids, as a header has them: the way from the subscriber. `None`: no more.
    Ids([u8; 4], Option<u32>),
    /// By his address: the way to him.
    Address(Ipv4Addr, Option<u32>),
    /// The same of a prefix.
    Prefix(IpNet, Option<u32>),
    /// A way of an Ethernet pseudowire.
    Circuit(CircuitKey, Option<u32>),
    /// Nothing names this pair any more. It may be used again once no packet is on its way by it ([`Plan::free`]).
    Retire(u32, Arc<SessionShared>),
    /// These rules stand in a list from now on.
    List(u32, Box<List>),
    /// By filters, direction and family: their list. 0: their packets go up.
    Filters(u32, u32),
    /// As [`Change::Retire`], of a list ([`Plan::free_list`]).
    RetireList(u32),
    /// Others are protected from now on.
    Protected(Arc<Protected>),
}

#[derive(Debug)]
struct Taken {
    pair: u32,
    /// See [`Ways::digest`].
    digest: u64,
    shared: Arc<SessionShared>,
}

/// Follows the forwarding table.
#[derive(Debug)]
pub struct Plan {
    table: ForwardingTable,
    /// Where we listen: the same port at all addresses.
    port: u16,
    /// By our ids, who goes the fast way.
    taken: SplitMap<u32, Taken>,
    /// What this host takes itself, and its like. The kernel does not route it to a subscriber whose network lies around it.
    ours: BTreeSet<IpNet>,
    lists: Lists,
    circuits: Circuits,
    /// Who goes the slow way for now, though he need not.
    left_out: Vec<SessionIds>,
    capacity: Capacity,
    /// Sessions that found no free slots.
    waiting: BTreeSet<SessionIds>,
    overflows: u64,
    unused: Vec<u32>,
    next: u32,
    changes: Vec<Change>,
}

/// The keys of the kernel's maps that a change may affect. Each address and prefix has the slot that it led to before the
/// change, so the plan needs no copy of those maps.
#[derive(Debug, Default)]
struct Names {
    sessions: BTreeSet<SessionIds>,
    addresses: BTreeMap<Ipv4Addr, Option<u32>>,
    prefixes: BTreeMap<IpNet, Option<u32>>,
}

impl Plan {
    /// Of a node that listens at `listen`.
    pub fn new(listen: &[SocketAddr], capacity: Capacity) -> Self {
        Self {
            table: ForwardingTable::new(listen),
            port: listen.first().map_or(0, SocketAddr::port),
            taken: SplitMap::default(),
            ours: BTreeSet::new(),
            lists: Lists::default(),
            circuits: Circuits::default(),
            left_out: Vec::new(),
            capacity,
            waiting: BTreeSet::new(),
            overflows: 0,
            unused: Vec::new(),
            next: 0,
            changes: Vec::new(),
        }
    }

    /// Also takes the Ethernet pseudowires that end on these interfaces. A cluster member has none, because its program would outlive
    /// the process and loop the VLAN.
    #[must_use]
    pub fn with_trunks(self, trunks: &[String]) -> Self {
        Self {
            circuits: Circuits::on(trunks),
            ..self
        }
    }

    /// How many sessions go the fast way.
    pub fn taken(&self) -> usize {
        self.taken.len()
    }

    /// The forwarding table as it is now.
    pub fn table(&self) -> &ForwardingTable {
        &self.table
    }

    /// A pair of slots may be used again.
    pub fn free(&mut self, pair: u32) {
        self.unused.push(pair);
    }

    /// How often a session has found no free slots.
    pub fn overflows(&self) -> u64 {
        self.overflows
    }

    /// Takes up to `most` of the sessions that wait for slots.
    pub fn take_waiting(&mut self, most: usize) -> Vec<Change> {
        let names = self.names_of(self.waiting.iter().take(most).copied().collect());
        self.follow(names)
    }

    /// A list may be used again.
    pub fn free_list(&mut self, list: u32) {
        self.lists.free(list);
    }

    /// What is to be done after a change of the table.
    pub fn apply(&mut self, update: TableUpdate) -> Vec<Change> {
        let mut names = self.names_of(self.concerned(&update));
        match &update {
            TableUpdate::Session(entry) => self.note(
                &mut names,
                entry.address,
                entry.routes.iter().map(|route| route.net),
            ),
            TableUpdate::Protected(protected) => self.protect(protected, &mut names),
            TableUpdate::Filters(number, set) => self.lists.replace(*number, set, &mut self.changes),
            _ => {}
        }
        self.table.apply(update);
        self.follow(names)
    }

    /// These go the slow way from now on, in order, and no others that need not.
    pub fn leave_out(&mut self, sessions: &[SessionIds]) -> Vec<Change> {
        if sessions == self.left_out {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.left_out, sessions.to_vec());
        let names = self.names_of(before.into_iter().chain(sessions.iter().copied()).collect());
        self.follow(names)
    }

    fn protect(&mut self, protected: &Arc<Protected>, names: &mut Names) {
        self.changes.push(Change::Protected(protected.clone()));
        for net in self.ours.symmetric_difference(protected.nets()) {
            names.prefixes.insert(*net, self.slot_of_prefix(*net));
            if let IpNet::V4(net) = net {
                names
                    .addresses
                    .insert(net.network(), self.slot_of_address(net.network()));
            }
        }
        self.ours.clone_from(protected.nets());
    }

    fn follow(&mut self, names: Names) -> Vec<Change> {
        let retired: Vec<_> = names
            .sessions
            .iter()
            .filter_map(|session| self.settle(*session))
            .collect();
        let prefixes = names.prefixes.into_iter().filter_map(|(prefix, before)| {
            let slot = self.slot_of_prefix(prefix);
            (slot != before).then_some((prefix, slot))
        });
        let (mut held, mut gone): (Vec<_>, Vec<_>) = prefixes.partition(|(_, slot)| slot.is_some());
        // In this order a packet between two steps finds who had its address before or who has it afterwards, and nobody with a shorter prefix.
        held.sort_by_key(|(prefix, _)| Reverse(prefix.prefix_len()));
        gone.sort_by_key(|(prefix, _)| prefix.prefix_len());
        let change = |(prefix, slot)| Change::Prefix(prefix, slot);
        self.changes.extend(held.into_iter().map(change));
        for (address, before) in names.addresses {
            let slot = self.slot_of_address(address);
            self.changes
                .extend((slot != before).then_some(Change::Address(address, slot)));
        }
        self.changes.extend(gone.into_iter().map(change));
        let retired = retired
            .into_iter()
            .map(|taken| Change::Retire(taken.pair, taken.shared));
        self.changes.extend(retired);
        std::mem::take(&mut self.changes)
    }

    /// Sessions that a change is about.
    fn concerned(&self, update: &TableUpdate) -> BTreeSet<SessionIds> {
        match update {
            TableUpdate::Session(entry) => BTreeSet::from([(entry.tunnel, entry.session)]),
            TableUpdate::RemoveSession(tunnel, session) | TableUpdate::Onward((tunnel, session), _) => {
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

    fn names_of(&self, sessions: BTreeSet<SessionIds>) -> Names {
        let mut names = Names::default();
        for session in sessions.iter().filter_map(|ids| self.find(*ids)) {
            self.note(&mut names, session.address, session.routes.iter().copied());
        }
        Names { sessions, ..names }
    }

    /// Must be called before the table changes.
    fn note(&self, names: &mut Names, address: Option<Ipv4Addr>, routes: impl Iterator<Item = IpNet>) {
        names
            .addresses
            .extend(address.map(|address| (address, self.slot_of_address(address))));
        for prefix in routes.map(|net| net.trunc()).chain(address.map(host)) {
            names
                .prefixes
                .entry(prefix)
                .or_insert_with(|| self.slot_of_prefix(prefix));
        }
    }

    /// Gives the session the slots that it needs now; those that it had before are over.
    fn settle(&mut self, ids: SessionIds) -> Option<Taken> {
        let key = key(ids);
        let is_left_out = self.left_out.binary_search(&ids).is_ok();
        let wanted = self.find(ids).filter(|_| !is_left_out).and_then(|session| {
            let ways = Ways::of(&self.table, session, self.port)?;
            Some((
                self.circuits.complete(&self.table, session, ways)?,
                session.shared.clone(),
            ))
        });
        let known = self.taken.get(&key);
        if let (Some((ways, shared)), Some(known)) = (&wanted, known)
            && ways.digest() == known.digest
            && Arc::ptr_eq(shared, &known.shared)
        {
            return None;
        }
        let before = self.taken.remove(&key);
        let pair = wanted.as_ref().and_then(|_| self.draw());
        match wanted.is_some() && pair.is_none() {
            true => self.overflows += u64::from(self.waiting.insert(ids)),
            false => _ = self.waiting.remove(&ids),
        }
        match wanted.zip(pair) {
            Some(((ways, shared), pair)) => {
                let (digest, ways) = (ways.digest(), ways.at(pair));
                self.changes.push(Change::Write(Box::new(ways), shared.clone()));
                self.changes.push(Change::Ids(key.to_be_bytes(), Some(pair * 2)));
                if let Some(circuit) = self.table.circuits().get(ids) {
                    self.circuits.name(circuit, &ways, &mut self.changes);
                }
                self.taken.insert(key, Taken { pair, digest, shared });
            }
            None if before.is_some() => self.changes.push(Change::Ids(key.to_be_bytes(), None)),
            None => {}
        }
        before.inspect(|taken| self.circuits.forget(taken.pair, &mut self.changes))
    }

    fn draw(&mut self) -> Option<u32> {
        if self.taken.len() >= self.capacity.sessions() {
            return None;
        }
        self.unused.pop().or_else(|| {
            let is_there = self.next < self.capacity.pairs();
            self.next += u32::from(is_there);
            is_there.then(|| self.next - 1)
        })
    }

    /// The slot of the way to whoever is at `index` in the table, if he goes the fast way.
    fn slot_of(&self, index: u32) -> Option<u32> {
        let session = self.table.session(index);
        let tunnel = self.table.tunnel_of(session).id;
        let taken = self
            .taken
            .get(&key((tunnel, session.id)))
            .filter(|_| !self.table.is_ethernet(session))?;
        Some(taken.pair * 2 + 1)
    }

    fn slot_of_address(&self, address: Ipv4Addr) -> Option<u32> {
        self.table
            .routes()
            .owner(address)
            .filter(|_| !self.ours.contains(&host(address)))
            .and_then(|index| self.slot_of(index))
    }

    /// A subscriber's own address comes before all prefixes. It stands among them as [`SLOW`] whichever way he goes, since a look for it may miss
    /// while he changes.
    fn slot_of_prefix(&self, prefix: IpNet) -> Option<u32> {
        let routes = self.table.routes();
        match prefix {
            _ if self.ours.contains(&prefix) => Some(SLOW),
            IpNet::V4(net) if net.prefix_len() == 32 && routes.owner(net.network()).is_some() => Some(SLOW),
            _ => routes
                .holder(prefix)
                .map(|index| self.slot_of(index).unwrap_or(SLOW)),
        }
    }
}

fn host(address: Ipv4Addr) -> IpNet {
    Ipv4Net::from(address).into()
}
