//! The session table: a deterministic state machine.
//!
//! [`Table::apply`] accepts or refuses each command of a log entry separately, in order. It uses no clock and
//! no random numbers, so its results depend only on the table and the commands, and are the same on every
//! node. It refuses an invalid command instead of panicking.
//!
//! The table shares its rows (`Arc`) with effects and with snapshots that are being written, and copies them
//! on write.

mod accounting_outbox;
mod address_index;
mod apply;
mod apply_result;
mod blackholes;
mod digest;
mod group_balancing;
mod intercepts;
mod maintenance;
mod mppe_sessions;
mod outbox_eviction;
mod ownership;
mod rendezvous;
mod sequence_numbers;
mod session_changes;
mod shared_networks;
mod snapshot_image;
mod snapshot_restore;
mod tunnel_change;
mod vrf_addresses;

#[cfg(test)]
mod property_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::{Group, SessionId, TunnelId};

pub use accounting_outbox::PendingRecord;
pub use apply_result::{AddressRefusal, ApplyResult, Effect, Refusal};
pub use blackholes::Blackholes;
pub use group_balancing::GroupAssignment;
pub use intercepts::{InterceptKey, Intercepts};
pub use rendezvous::winner as preferred_owner;
pub use shared_networks::SharedNetworks;
pub(crate) use snapshot_image::{ImageParts, TableImage};
pub use snapshot_restore::Restore;
pub(crate) use snapshot_restore::RestoreError;

use crate::failure_timeout_and_lease::Timers;
use crate::ids::{Epoch, Generation, NodeId};
use crate::migrate::Rules;
use crate::records::{Prefix, SessionRow, TunnelRow};
use vrf_addresses::{DEFAULT_VRF, VrfAddresses};

/// The owner of a tunnel group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The owner node, or 0 if the group has never had one.
    pub owner: NodeId,
    /// Counts the changes of ownership.
    pub epoch: Epoch,
    /// The start count of the owner's process that took the group.
    pub incarnation: u64,
}

/// A tunnel's row and sessions.
#[derive(Clone, Debug)]
pub struct Tunnel {
    pub(crate) row: Arc<TunnelRow>,
    pub(crate) sessions: BTreeMap<SessionId, Session>,
    /// Session IDs in hold-down (not yet reusable), each with the time of its release in table time: the
    /// replicated clock of [`Table::now_ms`].
    pub(crate) hold_down: BTreeMap<SessionId, u64>,
}

/// A session's row, together with the table's bookkeeping for it.
#[derive(Clone, Debug)]
pub struct Session {
    pub(crate) row: Arc<SessionRow>,
    /// The last version of the row in which the session was open. Set between the Accounting Start and Stop.
    pub(crate) accounted: Option<Arc<SessionRow>>,
    pub(crate) replaced: bool,
}

/// Identifies a tunnel until the peer has received the local tunnel ID: the peer's address, port and tunnel
/// ID.
type PeerTunnelKey = (SocketAddr, u32);

/// The session table.
#[derive(Clone, Debug)]
pub struct Table {
    applied: u64,
    now_ms: u64,
    unix_s: u64,
    missed_ms: u64,
    version: u32,
    recovery_id: u64,
    timers: Timers,
    maintenance: std::collections::BTreeSet<NodeId>,
    call_ends: u64,
    blackholes: Blackholes,
    intercepts: Intercepts,
    shared_networks: SharedNetworks,
    groups: Vec<Ownership>,
    incarnations: BTreeMap<NodeId, u64>,
    tunnels: BTreeMap<TunnelId, Arc<Tunnel>>,
    /// Tunnel IDs in hold-down, each with the table time of its release.
    hold_down: BTreeMap<TunnelId, u64>,
    outbox: accounting_outbox::Outbox,
    /// The address index. Except for released addresses, it is derived from the rows.
    addresses: VrfAddresses,
    /// Index of the half-open tunnels, derived from the rows.
    half_open: BTreeMap<PeerTunnelKey, TunnelId>,
    /// Derived from the rows.
    session_count: usize,
}

impl Default for Table {
    fn default() -> Self {
        Self::new()
    }
}

impl Table {
    /// An empty table at table time zero.
    pub fn new() -> Self {
        Self {
            applied: 0,
            now_ms: 0,
            unix_s: 0,
            missed_ms: 0,
            version: 1,
            recovery_id: 0,
            timers: Timers::default(),
            maintenance: Default::default(),
            call_ends: 0,
            blackholes: Blackholes::default(),
            intercepts: Intercepts::default(),
            shared_networks: SharedNetworks::default(),
            groups: vec![Ownership::default(); Group::COUNT],
            incarnations: BTreeMap::new(),
            tunnels: BTreeMap::new(),
            hold_down: BTreeMap::new(),
            outbox: accounting_outbox::Outbox::default(),
            addresses: VrfAddresses::default(),
            half_open: BTreeMap::new(),
            session_count: 0,
        }
    }

    /// The log index that the table has reached.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the table time in milliseconds. This replicated clock advances only through the leader's
    /// ticks.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the table time plus all time spent without a leader, in milliseconds. Session durations use
    /// this clock.
    pub fn elapsed_ms(&self) -> u64 {
        self.now_ms.saturating_add(self.missed_ms)
    }

    /// Wall clock of the last tick, in seconds since 1970.
    pub fn unix_s(&self) -> u64 {
        self.unix_s
    }

    /// Returns the table version, which all members support. Fields of later versions must not be written
    /// yet: older members would drop them, and the tables would diverge.
    pub fn version(&self) -> u32 {
        self.version
    }

    pub(crate) fn rules(&self) -> Rules {
        Rules::of(self.version)
    }

    /// Returns the cluster generation. It starts at 0 and increases with each recovery
    /// ([`crate::replica::Survivor`]). Members of different generations never cooperate.
    pub fn recovery_id(&self) -> u64 {
        self.recovery_id
    }

    /// Starts a new cluster generation during recovery, as if by the log entry at `index`.
    pub(crate) fn begin_recovery(&mut self, recovery_id: u64, index: u64) {
        self.recovery_id = recovery_id;
        self.skip_to(index);
    }

    /// The failure timeout and the lease of the cluster.
    pub fn timers(&self) -> Timers {
        self.timers
    }

    /// Returns the owner and epoch of a group.
    pub fn ownership(&self, group: Group) -> Ownership {
        self.groups[group.index()]
    }

    /// Returns the incarnation (process start count) with which the next process of `node` must register, in
    /// its `Take` command.
    pub fn next_incarnation(&self, node: NodeId) -> u64 {
        self.incarnations.get(&node).map_or(1, |incarnation| incarnation.saturating_add(1))
    }

    /// Returns the newest registered incarnation (process start count) of `node`, or `None` if it has never
    /// registered.
    pub fn incarnation(&self, node: NodeId) -> Option<u64> {
        self.incarnations.get(&node).copied()
    }

    /// Returns the nodes that have ever registered with `Take`, sorted by ID.
    pub fn known_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.incarnations.keys().copied()
    }

    /// Returns the groups that `node` owns, in ascending order. Node 0 gives the unowned groups.
    pub fn groups_of(&self, node: NodeId) -> impl Iterator<Item = Group> + '_ {
        let groups = Group::all().zip(&self.groups);
        groups.filter(move |(_, group)| group.owner == node).map(|(number, _)| number)
    }

    /// A tunnel with its sessions.
    pub fn tunnel(&self, tunnel: TunnelId) -> Option<&Tunnel> {
        self.tunnels.get(&tunnel).map(|tunnel| &**tunnel)
    }

    /// Disables the check for address conflicts. The simulation must detect this planted bug.
    pub(crate) fn leave_addresses_unchecked(&mut self, unchecked: bool) {
        self.addresses.unchecked = unchecked;
    }

    pub(crate) fn leaves_addresses_unchecked(&self) -> bool {
        self.addresses.unchecked
    }

    /// Returns all tunnels, sorted by ID.
    pub fn tunnels(&self) -> impl Iterator<Item = (TunnelId, &Tunnel)> {
        self.tunnels.iter().map(|(id, tunnel)| (*id, &**tunnel))
    }

    /// Returns the tunnels of a group, sorted by ID.
    pub fn tunnels_of(&self, group: Group) -> impl Iterator<Item = (TunnelId, &Tunnel)> {
        let first = TunnelId::new(u16::from(group.get()) << 8).or(TunnelId::new(1)).expect("1 is not zero");
        let last = TunnelId::new(u16::from(group.get()) << 8 | 0xff).expect("0xff is not zero");
        self.tunnels.range(first..=last).map(|(id, tunnel)| (*id, &**tunnel))
    }

    /// A session row.
    pub fn session(&self, tunnel: TunnelId, session: SessionId) -> Option<&Arc<SessionRow>> {
        self.tunnel(tunnel)?.session(session)
    }

    /// Returns the tunnel IDs in hold-down, each with the table time in milliseconds from which it may be
    /// reused.
    pub fn resting_tunnels(&self) -> impl Iterator<Item = (TunnelId, u64)> + '_ {
        self.hold_down.iter().map(|(id, since_ms)| (*id, apply::id_hold_down_end(*since_ms)))
    }

    /// Returns the number of tunnels, including closed ones (tombstones).
    pub fn tunnel_count(&self) -> usize {
        self.tunnels.len()
    }

    /// Number of sessions in all tunnels.
    pub fn session_count(&self) -> usize {
        self.session_count
    }

    /// Returns the generation (fencing token) that a command needs to change the tunnel. It is the one in the
    /// row, or the first of the current owner if the tunnel's group has changed owner since.
    pub fn current_generation(&self, row: &TunnelRow) -> Generation {
        let epoch = row.id().map_or_else(Epoch::default, |id| self.ownership(id.group()).epoch);
        Generation::new(row.generation).max(Generation::first_of(epoch))
    }

    /// The half-open tunnel of a peer.
    pub fn half_open(&self, peer: SocketAddr, peer_tunnel: TunnelId) -> Option<TunnelId> {
        self.half_open.get(&(peer, u32::from(peer_tunnel.get()))).copied()
    }

    /// Returns the session that is assigned this address of the default VRF, or a prefix that contains it. Of several
    /// lines that share it, that is the one with the lowest IDs.
    pub fn holder(&self, address: IpAddr) -> Option<(TunnelId, SessionId)> {
        self.addresses.of(DEFAULT_VRF)?.holder(address).map(|holder| (holder.tunnel, holder.session))
    }

    /// Returns the released single addresses that have not been reassigned, oldest first. Each item has the
    /// address, its remaining hold-down in milliseconds of table time, and its last user, who is exempt from
    /// the hold-down. The addresses are those of the default VRF.
    pub fn released(&self) -> impl Iterator<Item = (IpAddr, u64, Arc<[u8]>)> + '_ {
        self.released_in_vrf(DEFAULT_VRF)
            .filter_map(|(prefix, left_ms, user)| Some((single_address(&prefix)?, left_ms, user)))
    }

    /// Erases the names of the last users of released addresses; see [`crate::replica::Replica::compact`].
    pub(crate) fn erase_last_users(&mut self, erases: impl Fn(&[u8], Duration) -> bool) {
        self.addresses.erase_users(self.now_ms, |user, age_ms| erases(user, Duration::from_millis(age_ms)));
    }

    /// Returns the pending accounting records, oldest first.
    pub fn outbox(&self) -> impl Iterator<Item = &Arc<PendingRecord>> {
        self.outbox.records().values()
    }

    /// Returns the pending accounting records from sequence number `first` on.
    pub fn outbox_from(&self, first: u64) -> impl Iterator<Item = &Arc<PendingRecord>> {
        self.outbox.records().range(first..).map(|(_, record)| record)
    }

    /// Returns the number of pending accounting records.
    pub fn outbox_len(&self) -> usize {
        self.outbox.records().len()
    }

    /// Returns the sequence number of the next accounting record. It is 0 if the table has never had one.
    pub fn next_record(&self) -> u64 {
        self.outbox.next
    }

    /// Returns the pending accounting record with this sequence number.
    pub fn pending_record(&self, sequence: u64) -> Option<&Arc<PendingRecord>> {
        self.outbox.records().get(&sequence)
    }

    /// Returns the total number of accounting records that were dropped because the outbox was full.
    pub fn accounting_dropped(&self) -> u64 {
        self.outbox.dropped
    }
}

impl Tunnel {
    /// The row.
    pub fn row(&self) -> &Arc<TunnelRow> {
        &self.row
    }

    /// A session row.
    pub fn session(&self, session: SessionId) -> Option<&Arc<SessionRow>> {
        self.sessions.get(&session).map(|session| &session.row)
    }

    /// Returns all session rows, sorted by ID.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Arc<SessionRow>)> {
        self.sessions.iter().map(|(id, session)| (*id, &session.row))
    }

    /// Returns the number of sessions in the tunnel.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the session IDs in hold-down, each with the table time of its release.
    pub fn resting_sessions(&self) -> impl Iterator<Item = (SessionId, u64)> + '_ {
        self.hold_down.iter().map(|(id, since_ms)| (*id, *since_ms))
    }

    /// Returns the sessions that a newer session has replaced, and that still have to be removed.
    pub fn replaced_sessions(&self) -> impl Iterator<Item = SessionId> + '_ {
        let replaced = self.sessions.iter().filter(|(_, session)| session.replaced);
        replaced.map(|(id, _)| *id)
    }

    /// Returns whether a newer session has replaced this one, which can then only be removed.
    pub fn is_replaced(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|session| session.replaced)
    }
}

fn single_address(prefix: &Prefix) -> Option<IpAddr> {
    prefix.ip().filter(|_| prefix.length as usize == 8 * prefix.address.len())
}
