//! The forwarding table. Only [`TableUpdate`]s change it, and the packet threads [share](sharing) its entries.
//!
//! Tunnels are looked up in an array by their ID. Sessions are looked up by a hash of both IDs, because session IDs are
//! random and sparse.

mod bonds;
pub mod sharing;
pub mod snapshot;
mod updates;

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use ipnet::IpNet;

use self::sharing::{PrivateState, PrivateUpdate, ThreadNeeds};
use super::NONE;
use super::bond::{BondMode, FlowLines};
use super::counters::{SharedSessionState, SharedTunnelState};
use super::cow::{CowArray, CowMap};
use super::encapsulation::{Encapsulation, Pseudowire};
use super::ethernet::{EthernetPseudowire, EthernetPseudowireTable};
use super::filter::FilterSet;
use super::ipsec::{Ipsec, IpsecRequirements, Mode, Protection};
use super::lcp_echo::MagicNumbers;
use super::mppe::{Cipher, KeySearchBudget};
use super::protect::ProtectedAddresses;
use super::rate::{Direction, LimitAndBucket, RateLimit};
use super::recursion_check::LocalEndpoints;
use super::routes::Routes;
use super::vrf::{PerVrf, VrfEntry, VrfId};

/// The minimum MTU of a subscriber's link in bytes (RFC 791 §3.2). A smaller MTU is raised to this value.
pub const MIN_MTU: u16 = 68;

/// The filter set ID of a session without filters.
pub const NO_FILTERS: u16 = 0;

/// Several times the probes that a thread has in flight, and small enough to stay in the CPU cache.
const RECENT_LOOKUPS: usize = 16_384;

/// The forwarding state of a tunnel.
#[derive(Clone, Debug)]
pub struct Tunnel {
    /// The local tunnel ID.
    pub id: TunnelId,
    /// See [`TunnelEntry::peer`].
    pub peer: SocketAddr,
    /// See [`TunnelEntry::local`].
    pub local: Option<SocketAddr>,
    /// See [`TunnelEntry::is_v3`].
    pub is_v3: bool,
    /// See [`TunnelEntry::shared`].
    pub shared: Arc<SharedTunnelState>,
    /// The IPsec protection that the tunnel's datagrams must have.
    pub protection: Protection,
    ipsec: Option<Mode>,
    is_dialled: bool,
    /// The index of its newest session, or [`NONE`].
    first_session: u32,
}

impl Tunnel {
    fn apply_rules(&mut self, rules: &IpsecRequirements) {
        self.protection = match self.is_dialled {
            true => self.ipsec.into(),
            false => rules.protection(self.ipsec, self.local, self.peer),
        };
    }
}

/// The forwarding state of a session.
#[derive(Clone, Debug)]
pub struct Session {
    tunnel: TunnelId,
    /// The local session ID.
    pub id: SessionId,
    /// The peer's IDs in L2TPv2. For L2TPv3, see [`ForwardingTable::encapsulation`].
    peer: Option<SessionIds>,
    /// The effective MTU in bytes: [`SessionEntry::mtu`], or less if the path MTU to the LAC or another line of its
    /// bond requires it.
    pub mtu: u16,
    /// See [`SessionEntry::open`].
    pub open: bool,
    /// See [`SessionEntry::ipv6`].
    pub ipv6: bool,
    /// See [`SessionEntry::mss_clamp`].
    pub mss_clamp: bool,
    /// See [`SessionEntry::is_mirrored`].
    pub is_mirrored: bool,
    /// See [`SessionEntry::sequencing`].
    pub sequencing: bool,
    /// Whether [`SessionEntry::mppe`] is set.
    pub encrypted: bool,
    /// See [`SessionEntry::filters`].
    pub filters: u16,
    /// Whether the session has any [`SessionEntry::limits`]. The limits themselves are stored in `shared`.
    pub limited: bool,
    /// See [`SessionEntry::bond`].
    pub bond: Option<BondMode>,
    /// See [`SessionEntry::magics`].
    pub magics: MagicNumbers,
    /// See [`SessionEntry::address`].
    pub address: Option<Ipv4Addr>,
    /// See [`SessionEntry::routes`].
    pub routes: Box<[IpNet]>,
    /// See [`SessionEntry::shared`].
    pub shared: Arc<SharedSessionState>,
    /// See [`SessionEntry::vrf`].
    pub vrf: VrfId,
}

impl Session {
    /// Whether the session is anchored: one thread of the node that owns it must send all its packets,
    /// because they use sequence numbers or MPPE keys.
    pub fn is_anchored(&self) -> bool {
        self.sequencing || self.encrypted
    }

    /// Returns the downstream rate limit.
    pub fn down_limit(&self) -> Option<RateLimit> {
        self.limited.then(|| self.shared.buckets.down.limit()).flatten()
    }

    /// Returns the upstream rate limit.
    pub fn up_limit(&self) -> Option<RateLimit> {
        self.limited.then(|| self.shared.buckets.up.limit()).flatten()
    }

    /// The rate limit that applies now, with its token bucket. An aggregate (a limit on the sum of many
    /// sessions) can make it lower than the session's own.
    pub fn rate(&self, direction: Direction) -> Option<LimitAndBucket<'_>> {
        self.limited.then(|| self.shared.buckets.rate(direction)).flatten()
    }

    /// Returns the LNS's link-local address on the session's IPv6 link.
    pub fn gateway(&self) -> Ipv6Addr {
        Ipv6Addr::from(0xfe80 << 112 | u128::from(self.shared.interface_id()))
    }

    /// Returns whether `address` is the subscriber's own or is in one of its routed networks.
    pub fn owns(&self, address: IpAddr) -> bool {
        self.has_address(address) || self.routes.iter().any(|route| route.contains(&address))
    }

    pub fn ids(&self) -> SessionIds {
        (self.tunnel, self.id)
    }

    fn has_address(&self, address: IpAddr) -> bool {
        self.address.is_some_and(|own| address == IpAddr::V4(own))
    }
}

/// What packets do not need of a session. It is not in [`Session`], which fills a cache line.
#[derive(Clone, Copy, Debug)]
struct SessionDetails {
    /// The neighbours in the tunnel's list of sessions, or [`NONE`].
    previous: u32,
    next: u32,
    is_probed: bool,
}

/// The part of a table that no packet changes. A clone is cheap.
#[derive(Clone, Debug, Default)]
struct Entries {
    tunnels: CowArray<Tunnel>,
    sessions: CowArray<Session>,
    details: CowArray<SessionDetails>,
    session_index: CowMap<u32, u32>,
    routes: PerVrf<Arc<Routes>>,
    vrfs: CowArray<Arc<VrfEntry>>,
    endpoints: LocalEndpoints,
    filters: CowArray<Arc<FilterSet>>,
    protected: Arc<ProtectedAddresses>,
    ipsec: Ipsec,
    /// The encapsulation of each L2TPv3 session, keyed by tunnel and session ID.
    wires: CowMap<u32, Pseudowire>,
    /// The flows of each line with [`BondMode::Flows`], by session index.
    bond_flows: CowMap<u32, Arc<FlowLines>>,
    needs: ThreadNeeds,
}

/// All tunnels, sessions and routes.
#[derive(Debug)]
pub struct ForwardingTable {
    entries: Arc<Entries>,
    private: PrivateState,
    /// The indexes of removed sessions.
    free: Vec<u32>,
    /// See [`Self::changed_bond_lines`].
    changed_bonds: Vec<u32>,
    /// See [`PrivateUpdate::take_all`].
    private_updates: Vec<PrivateUpdate>,
    /// The keys and indexes of sessions that were looked up recently. An entry may be out of date.
    recent: Box<[Cell<(u32, u32)>; RECENT_LOOKUPS]>,
}

impl ForwardingTable {
    /// An empty table of a node that listens at `listen`.
    pub fn new(listen: &[SocketAddr]) -> Self {
        Self {
            entries: Arc::new(Entries { endpoints: LocalEndpoints::new(listen), ..Entries::default() }),
            private: PrivateState::default(),
            free: Vec::new(),
            changed_bonds: Vec::new(),
            private_updates: Vec::new(),
            recent: Box::new([const { Cell::new((0, 0)) }; _]),
        }
    }

    fn edit(&mut self) -> &mut Entries {
        Arc::make_mut(&mut self.entries)
    }

    /// Looks up a tunnel by its local ID.
    #[inline]
    pub fn tunnel(&self, tunnel: u16) -> Option<&Tunnel> {
        self.entries.tunnels.get(tunnel.into())
    }

    /// All tunnels.
    pub fn tunnels(&self) -> impl Iterator<Item = &Tunnel> {
        self.entries.tunnels.values()
    }

    /// The tunnel of a session.
    #[inline]
    pub fn tunnel_of(&self, session: &Session) -> &Tunnel {
        self.entries.tunnels.get(session.tunnel.get().into()).expect("a tunnel outlives its sessions")
    }

    /// Returns the encapsulation for frames to the session's peer.
    #[inline]
    pub fn encapsulation(&self, session: &Session) -> Encapsulation {
        match session.peer {
            Some((tunnel, session)) => Encapsulation::V2(tunnel, session),
            None => Encapsulation::V3(*self.pseudowire(session.ids()).expect("stored with the session")),
        }
    }

    /// Returns whether the session's peer accepts frames; see [`Encapsulation::is_active`].
    #[inline]
    pub fn is_active(&self, session: &Session) -> bool {
        self.encapsulation(session).is_active()
    }

    /// The Ethernet pseudowires.
    #[inline]
    pub fn circuits(&self) -> &EthernetPseudowireTable {
        &self.private.circuits
    }

    /// The session at this index with its tunnel and its pseudowire, if it carries Ethernet.
    pub fn circuit_mut(&mut self, index: u32) -> Option<(&Tunnel, &Session, &mut EthernetPseudowire)> {
        let session = self.entries.sessions.get(index)?;
        let tunnel = self.entries.tunnels.get(session.tunnel.get().into())?;
        Some((tunnel, session, self.private.circuits.get_mut((tunnel.id, session.id))?))
    }

    /// Whether the session carries Ethernet instead of PPP.
    pub fn is_ethernet(&self, session: &Session) -> bool {
        self.private.circuits.get(session.ids()).is_some()
    }

    pub(crate) fn pseudowire(&self, (tunnel, session): SessionIds) -> Option<&Pseudowire> {
        self.entries.wires.get(&key(tunnel.get(), session.get()))
    }

    /// Returns the sessions of the tunnel with the local ID `tunnel`.
    pub fn sessions_of(&self, tunnel: u16) -> impl Iterator<Item = &Session> {
        self.indexes_of(tunnel).map(|index| self.session(index))
    }

    fn indexes_of(&self, tunnel: u16) -> impl Iterator<Item = u32> {
        let first = self.tunnel(tunnel).map(|tunnel| tunnel.first_session);
        std::iter::successors(first, |index| Some(self.entries.details.get(*index)?.next))
            .filter(|index| *index != NONE)
    }

    /// Looks up a session's index by its local tunnel and session IDs.
    pub fn find_session(&self, tunnel: u16, session: u16) -> Option<u32> {
        self.entries.session_index.get(&key(tunnel, session)).copied()
    }

    /// Like [`ForwardingTable::find_session`], but faster for a session that was looked up recently.
    pub fn find_session_again(&self, tunnel: u16, session: u16) -> Option<u32> {
        let (recent, index) = self.recent_of(tunnel, session).get();
        self.find_session_at(if recent == key(tunnel, session) { index } else { NONE }, tunnel, session)
    }

    /// Like [`ForwardingTable::find_session`], but tries the index `guess` first. In a large table, that saves three
    /// cache misses.
    #[inline]
    pub fn find_session_at(&self, guess: u32, tunnel: u16, session: u16) -> Option<u32> {
        let index = match self.entries.sessions.get(guess) {
            Some(it) if it.tunnel.get() == tunnel && it.id.get() == session => guess,
            _ => self.find_session(tunnel, session)?,
        };
        self.recent_of(tunnel, session).set((key(tunnel, session), index));
        Some(index)
    }

    fn recent_of(&self, tunnel: u16, session: u16) -> &Cell<(u32, u32)> {
        &self.recent[usize::from(tunnel ^ session) % RECENT_LOOKUPS]
    }

    /// Returns the session at `index`. The index must come from this table, with no update since.
    #[inline]
    pub fn session(&self, index: u32) -> &Session {
        self.entries.sessions.get(index).expect("the index is from this table, which has not changed since")
    }

    /// Returns the filters of the session at `index`.
    pub fn filters(&self, index: u32) -> Option<&FilterSet> {
        match self.session(index).filters {
            NO_FILTERS => None,
            // An unknown filter set denies everything.
            number => Some(self.entries.filters.get(number.into()).map_or(&FilterSet::Closed, |set| set)),
        }
    }

    /// Mutable variant of [`ForwardingTable::session`].
    pub(crate) fn session_mut(&mut self, index: u32) -> &mut Session {
        self.edit()
            .sessions
            .get_mut(index)
            .expect("the index is from this table, which has not changed since")
    }

    /// Whether this node is the one that sends the packets of the anchored sessions in this session's tunnel.
    /// See [`Session::is_anchored`].
    pub fn is_anchor(&self, session: &Session) -> bool {
        self.private.ciphers.is_anchor(session.tunnel)
    }

    /// The cipher of the session at this index, if it has MPPE and this node holds its keys.
    pub fn cipher(&mut self, index: u32) -> Option<&mut Cipher> {
        self.with_cipher(index).map(|(_, cipher, _)| cipher)
    }

    /// Like [`Self::cipher`], but also returns the session and this thread's budget for MPPE key searches.
    pub(crate) fn with_cipher(
        &mut self,
        index: u32,
    ) -> Option<(&Session, &mut Cipher, &mut KeySearchBudget)> {
        let session = self.entries.sessions.get(index)?;
        let (cipher, budget) = self.private.ciphers.get(session.ids())?;
        Some((session, cipher, budget))
    }

    /// The index of the session to which packets for `destination` in the default VRF go.
    pub fn route(&self, destination: IpAddr) -> Option<u32> {
        self.route_in(VrfId::DEFAULT, destination)
    }

    /// Like [`Self::route`], for any VRF.
    #[inline]
    pub fn route_in(&self, vrf: VrfId, destination: IpAddr) -> Option<u32> {
        self.entries.routes.get(vrf)?.find(destination)
    }

    /// The sessions that have `destination`, at most one in each VRF.
    pub fn route_in_all(&self, destination: IpAddr) -> impl Iterator<Item = u32> {
        self.entries.routes.values().filter_map(move |routes| routes.find(destination))
    }

    /// The settings of a VRF other than the default one, if this node can forward its packets.
    pub fn vrf(&self, vrf: VrfId) -> Option<&VrfEntry> {
        self.entries.vrfs.get(vrf.0.into()).map(Arc::as_ref)
    }

    /// Returns the routes of a session's VRF.
    pub fn routes_of(&self, session: &Session) -> &Routes {
        self.routes_in(session.vrf).expect("adding the session has created them")
    }

    /// Returns the routes of a VRF that has had a session.
    pub(crate) fn routes_in(&self, vrf: VrfId) -> Option<&Routes> {
        self.entries.routes.get(vrf).map(Arc::as_ref)
    }

    pub(crate) fn routes_by_vrf(&self) -> impl Iterator<Item = (VrfId, &Routes)> {
        self.entries.routes.with_ids().map(|(vrf, routes)| (vrf, &**routes))
    }

    /// Returns the routes to the sessions of the default VRF.
    pub fn routes(&self) -> &Routes {
        &self.entries.routes.default
    }

    /// Returns the addresses that subscribers must not reach.
    pub fn protected(&self) -> &ProtectedAddresses {
        &self.entries.protected
    }

    /// The IPsec rules, SAs and interfaces.
    pub fn ipsec(&self) -> &Ipsec {
        &self.entries.ipsec
    }

    /// Returns whether the session may use the source address `source` (S-99). If a subscriber's routed
    /// network contains another subscriber's address, only the latter may use it.
    pub(crate) fn may_send_from(&self, session: &Session, source: IpAddr) -> bool {
        if session.has_address(source) {
            return true;
        }
        let networks = session.routes.iter().filter(|route| route.contains(&source));
        let longest = networks.map(IpNet::prefix_len).max();
        longest.is_some_and(|length| !self.routes_of(session).has_longer(source, length))
    }

    /// Returns whether `address` is a local tunnel endpoint.
    pub(crate) fn is_endpoint(&self, address: IpAddr) -> bool {
        self.entries.endpoints.has_address(address)
    }

    /// Whether we listen for L2TP at `port`.
    pub(crate) fn is_listening(&self, port: u16) -> bool {
        self.entries.endpoints.has_port(port)
    }

    /// How many tunnels and sessions there are.
    pub fn sizes(&self) -> (usize, usize) {
        (self.entries.tunnels.len(), self.entries.sessions.len())
    }
}

fn key(tunnel: u16, session: u16) -> u32 {
    u32::from(tunnel) << 16 | u32::from(session)
}

#[cfg(test)]
mod tests;
