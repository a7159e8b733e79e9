//! Indexes over the session table for the control plane: tunnels by LAC, sessions by user and address, and their
//! counts.
//!
//! The table thread writes the indexes, and any thread reads them. They are derived from the table, and are rebuilt
//! when the process starts.

mod outbound_tunnels;
mod peer_keys;
mod shard_placement;
mod updates;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use dashmap::DashMap;
use holdfast_cluster::Initiator;
use holdfast_cluster::records::{Grant, SessionRow, TunnelState};
use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::v3::Control;
use holdfast_protocol::{Progress, SessionId, SessionIds, TunnelId};
use parking_lot::{Mutex, MutexGuard};

use self::outbound_tunnels::OutboundTunnels;
pub use self::shard_placement::TunnelReservation;
pub use self::walk::PrefetchedSession;
use super::nas_attributes::NasIndex;
use super::unverified::UnverifiedIndex;
use super::vrfs::VrfIndex;
use super::withheld::WithheldIndex;
use holdfast_aaa::coa::session_match::IdentifierHash;
use holdfast_api::support::CallBloomFilters;
use holdfast_config::{Config, LacConfig};
use holdfast_dataplane::inner_mtu::UNLIMITED;
use holdfast_dataplane::ipsec::Mode;
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_dataplane::{SessionTotals, SharedSessionState, SharedTunnelState};
use holdfast_io::PppFrameAddressing;
use holdfast_lns::admission::sccrq_duplicates::{ExistingPeerTunnel, PeerAddressAndTunnelId};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::switching::next_lns_attempts;
use holdfast_telemetry::names;

use crate::indexes::aggregate_membership::AggregateState;
use crate::indexes::coa_index::CoaIndex;
use crate::indexes::customer_lines::CustomerLines;
use crate::indexes::pseudowires::PseudowireIndex;
use crate::indexes::quotas::QuotaIndex;
use crate::indexes::service_counts::ServiceCounts;
use crate::indexes::session_counts::SessionCounts;
use crate::indexes::tunnel_ids::TunnelIdAllocator;
use crate::indexes::undecodable::UndecodableRows;
use crate::indexes::users::UserIndex;
use crate::line_quality_queue::EndedSessionQueue;
use crate::site_status::SiteStatuses;
use crate::switching_loops::SwitchingLoopDetector;

/// The sessions are split over this many locks, so that neither a search nor the map's growth holds up the
/// table's thread for long.
pub(crate) const LOCKS: usize = 256;

/// The data about a tunnel that actors and operator commands read without a table query.
#[derive(Clone, Debug)]
pub struct TunnelIndexEntry {
    /// The LAC's address and port.
    pub peer: SocketAddr,
    /// The local address to which the LAC sends.
    pub local: Option<SocketAddr>,
    /// The peer's tunnel ID. In an outbound tunnel it is 0 until the peer answers.
    pub peer_tunnel: u32,
    /// Whether the tunnel uses L2TPv3, or offers it.
    pub is_v3: bool,
    /// The IDs and nonces of L2TPv3; `None` for L2TPv2 and for a static pseudowire.
    pub control: Option<Arc<Control>>,
    /// The control channel's stored sequence numbers, with which a node without a quorum can still
    /// acknowledge the LAC's messages.
    pub progress: Progress,
    /// Name of the LAC profile. It follows a rename shortly after the reload.
    pub profile: Arc<str>,
    /// The profile's name in the row.
    pub admitted_by: Arc<str>,
    /// The Host Name that the LAC sent.
    pub host_name: Arc<[u8]>,
    /// When the tunnel was created, on the table's replicated clock. This distinguishes it from earlier
    /// tunnels with the same ID.
    pub created_ms: u64,
    /// The state in the last applied row.
    pub state: TunnelState,
    /// If this side has opened the tunnel, `profile` names a `[[forward]]` or `[[site]]`.
    pub initiator: Initiator,
    /// The configured endpoint of an outbound tunnel.
    pub endpoint: Option<LnsAddressOrHostname>,
    /// The Tie Breaker in our SCCRQ, if both ends may open the tunnel.
    pub tie_breaker: Option<u64>,
    /// Whether the peer has announced Bearer Capabilities, which means that it answers outgoing calls.
    pub answers_calls: bool,
    /// Whether the peer had to answer a challenge, or signs its L2TPv3 messages.
    pub is_authenticated: bool,
    /// The IPsec mode in which the tunnel was opened.
    pub ipsec: Option<Mode>,
    /// Whether the LAC has acknowledged our StopCCN.
    pub heard: bool,
    /// Shared with the packet threads.
    pub shared: Arc<SharedTunnelState>,
}

impl TunnelIndexEntry {
    /// The `[[lac]]` of an inbound tunnel in this configuration.
    pub fn lac<'c>(&self, config: &'c Config) -> Option<&'c LacConfig> {
        (self.initiator == Initiator::Peer)
            .then(|| config.lac_of_tunnel(&self.admitted_by, &self.host_name, self.peer.ip()))?
    }

    /// Whether a secret, IPsec or its address shows who the peer is. Anybody can send a host name.
    pub fn is_identified(&self, config: &Config) -> bool {
        let is_listed = |lac: &LacConfig| lac.lists_address(self.peer.ip());
        self.is_authenticated || self.ipsec.is_some() || self.lac(config).is_some_and(is_listed)
    }

    /// Whether this is an inbound tunnel to which no `[[lac]]` applies any more.
    pub fn lacks_profile(&self, config: &Config) -> bool {
        self.initiator == Initiator::Peer && self.lac(config).is_none()
    }

    /// [`Self::profile`] in this configuration.
    pub fn profile_in<'a>(&'a self, config: &'a Config) -> &'a str {
        self.lac(config).map_or(&self.admitted_by, |lac| &lac.name)
    }

    /// Where our SCCRQ went. The peer may have answered from another port.
    pub fn dialled_address(&self) -> SocketAddr {
        let mut address = self.peer;
        address.set_port(self.endpoint.as_ref().map_or(self.peer.port(), LnsAddressOrHostname::port));
        address
    }

    fn matches(
        &self,
        (peer, peer_tunnel): PeerAddressAndTunnelId,
        local: Option<SocketAddr>,
        state: TunnelState,
    ) -> bool {
        (self.peer, self.peer_tunnel, self.local, self.state) == (peer, peer_tunnel, local, state)
    }
}

/// The data about a session that actors and operator commands read without a table query.
#[derive(Clone, Debug)]
pub struct SessionIndexEntry {
    /// The encapsulation of data messages to the LAC, with the LAC's IDs.
    pub encapsulation: holdfast_dataplane::Encapsulation,
    /// Shared with the packet threads.
    pub shared: Arc<SharedSessionState>,
    /// The IPv4 address in the session's row.
    pub address: Option<Ipv4Addr>,
    /// Lets a search skip the session without reading its row, which would cost several cache misses.
    pub terms: CallBloomFilters,
    /// Caches [`holdfast_lns::rows::session_kind::is_connecting`], so that a search need not read the row.
    pub is_connecting: bool,
    /// The shared rate limits (aggregates) that cover the session, according to the configuration when the
    /// row was last applied.
    pub membership: holdfast_dataplane::rate::AggregateMembership,
    /// Whether its policy has `rate_mode = "police"`.
    pub is_policed: bool,
    /// See [`holdfast_dataplane::SessionEntry::is_probed`].
    pub is_probed: bool,
    /// The current row, shared with the table and the session's actor.
    pub row: Arc<SessionRow>,
    /// Whether the packet threads have the session; see [`UndecodableRows`].
    pub is_served: bool,
}

impl SessionIndexEntry {
    fn user(&self) -> &[u8] {
        online_user(&self.row)
    }
}

/// Thread-safe indexes of all tunnels and sessions in the table.
#[derive(Debug, Default)]
pub struct TunnelSessionIndex {
    pub blackholes: arc_swap::ArcSwap<crate::forwarding::blackholes::ActiveBlackholes>,
    intercepts: Mutex<super::intercepts::InterceptIndex>,
    peers: DashMap<PeerAddressAndTunnelId, ExistingPeerTunnel>,
    tunnels: DashMap<TunnelId, TunnelIndexEntry, BuildTrustedKeyHasher>,
    ids: TunnelIdAllocator,
    ipsec: Mutex<BTreeSet<(Mode, TunnelId)>>,
    /// Boxed, because up to half of a hash map is empty.
    sessions: DashMap<SessionIds, Box<SessionIndexEntry>, BuildTrustedKeyHasher>,
    addresses: DashMap<Ipv4Addr, SessionIds>,
    reserved: DashMap<SessionIds, Ipv4Addr, BuildTrustedKeyHasher>,
    users: UserIndex,
    coa: CoaIndex,
    counts: SessionCounts,
    services: ServiceCounts,
    profiles: DashMap<Arc<str>, LacProfileUsage>,
    /// The number of tunnels on each shard, including those whose SCCRQ is still being processed. A single
    /// lock, held briefly once per tunnel, keeps two concurrent placements from picking the same shard.
    load_of_shard: Mutex<Vec<usize>>,
    session_count: AtomicUsize,
    tunnel_count: AtomicUsize,
    outside_pools: AtomicUsize,
    /// The outbound tunnels and their call counts, by `[[forward]]` or `[[site]]` and endpoint.
    outbound: Mutex<OutboundTunnels>,
    /// The attempt number and the outbound call of each switched session.
    switched: DashMap<SessionIds, (u32, SessionIds), BuildTrustedKeyHasher>,
    loops: SwitchingLoopDetector,
    sites: SiteStatuses,
    pseudowires: PseudowireIndex,
    aggregates: AggregateState,
    ended: EndedSessionQueue,
    /// The addresses that the kernel delivers to this host.
    pub host_networks: arc_swap::ArcSwap<Vec<ipnet::IpNet>>,
    customer_lines: Mutex<CustomerLines>,
    undecodable: UndecodableRows,
    quotas: QuotaIndex,
    vrfs: VrfIndex,
    unverified: UnverifiedIndex,
    withheld: WithheldIndex,
    nas: NasIndex,
    missing_filters: arc_swap::ArcSwap<BTreeSet<String>>,
    /// The ended sessions whose traffic is not yet reported, by Acct-Session-Id.
    unreported: DashMap<String, EndedSessionCounters>,
}

/// The traffic counters of an ended session.
#[derive(Clone, Debug)]
struct EndedSessionCounters {
    shared: Arc<SharedSessionState>,
    /// The index of the log entry that removed the session.
    index: u64,
}

/// The numbers of tunnels and sessions of one LAC profile.
#[derive(Clone, Copy, Debug, Default)]
struct LacProfileUsage {
    tunnels: usize,
    sessions: usize,
}

impl TunnelSessionIndex {
    /// Creates empty indexes.
    pub fn new(shards: usize) -> Self {
        Self {
            sessions: DashMap::with_hasher_and_shard_amount(BuildTrustedKeyHasher::default(), LOCKS),
            addresses: DashMap::with_shard_amount(LOCKS),
            load_of_shard: Mutex::new(vec![0; shards]),
            aggregates: AggregateState::new(shards),
            ..Self::default()
        }
    }

    /// Returns how many networks of open sessions are outside all pools and `[login] fixed_blocks`.
    pub fn outside(&self) -> usize {
        self.outside_pools.load(Relaxed)
    }

    pub(crate) fn set_networks_outside_pools(&self, networks: usize) {
        self.outside_pools.store(networks, Relaxed);
    }

    /// Returns the number of sessions, counting each switched session once.
    pub fn sessions(&self) -> usize {
        self.session_count.load(Relaxed)
    }

    /// Returns the number of session rows, counting both legs of each switched session.
    pub fn entries(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the number of tunnels, excluding closed ones whose row is still in the table.
    pub fn tunnels(&self) -> usize {
        self.tunnel_count.load(Relaxed)
    }

    /// Returns the number of sessions of one LAC profile.
    pub fn sessions_of_profile(&self, profile: &str) -> usize {
        self.profiles.get(profile).map_or(0, |used| used.sessions)
    }

    /// Returns the number of tunnels of one LAC profile.
    pub fn tunnels_of_profile(&self, profile: &str) -> usize {
        self.profiles.get(profile).map_or(0, |used| used.tunnels)
    }

    /// The current name of the profile in a tunnel's row.
    pub fn profile_of(&self, tunnel: TunnelId, row: &holdfast_cluster::records::TunnelRow) -> String {
        self.read_tunnel(tunnel, |facts| facts.profile.to_string()).unwrap_or_else(|| row.profile.clone())
    }

    /// Returns the tunnel ID allocator.
    pub fn ids(&self) -> &TunnelIdAllocator {
        &self.ids
    }

    /// Every tunnel of the table.
    pub fn all_tunnels(&self) -> Vec<TunnelId> {
        self.tunnels.iter().map(|entry| *entry.key()).collect()
    }

    /// Every session of the table.
    pub fn all_sessions(&self) -> Vec<SessionIds> {
        self.sessions.iter().map(|entry| *entry.key()).collect()
    }

    /// Returns the tunnels that match a predicate.
    pub fn tunnels_where(&self, matches: impl Fn(&TunnelIndexEntry) -> bool) -> BTreeSet<TunnelId> {
        let matching = self.tunnels.iter().filter(|facts| matches(facts.value()));
        matching.map(|facts| *facts.key()).collect()
    }

    pub fn tunnel(&self, tunnel: TunnelId) -> Option<TunnelIndexEntry> {
        self.tunnels.get(&tunnel).map(|facts| facts.clone())
    }

    /// Reads a tunnel's entry without copying it. `read` runs under a lock, and must not use this index.
    pub fn read_tunnel<R>(&self, tunnel: TunnelId, read: impl FnOnce(&TunnelIndexEntry) -> R) -> Option<R> {
        self.tunnels.view(&tunnel, |_, entry| read(entry))
    }

    /// Where the PPP frames of a session go.
    pub fn route(&self, (tunnel, session): SessionIds) -> Option<PppFrameAddressing> {
        if !self.undecodable.serves((tunnel, session)) {
            return None;
        }
        let (local, peer) = self.tunnels.view(&tunnel, |_, lac| (lac.local, lac.peer))?;
        let call = self.sessions.get(&(tunnel, session))?;
        Some(PppFrameAddressing {
            tunnel,
            session,
            local,
            peer,
            encapsulation: call.encapsulation,
            sequencing: call.row.sequencing_required,
            shared: call.shared.clone(),
        })
    }

    pub fn session(&self, tunnel: TunnelId, session: SessionId) -> Option<SessionIndexEntry> {
        self.sessions.get(&(tunnel, session)).map(|facts| SessionIndexEntry::clone(&facts))
    }

    /// Returns the established tunnels of LACs that answer outgoing calls, by profile and sorted by ID. Scans
    /// all tunnels.
    pub fn callable_tunnels(&self) -> BTreeMap<Arc<str>, Vec<TunnelId>> {
        let mut callable = BTreeMap::<_, Vec<_>>::new();
        for facts in self.tunnels.iter() {
            if facts.answers_calls
                && facts.initiator == Initiator::Peer
                && facts.state == TunnelState::Established
            {
                callable.entry(facts.profile.clone()).or_default().push(*facts.key());
            }
        }
        callable.values_mut().for_each(|tunnels| tunnels.sort_unstable());
        callable
    }

    /// The tunnels that use IPsec in this mode, unless they are closed.
    pub fn ipsec_tunnels(&self, mode: Mode) -> Vec<(TunnelId, TunnelIndexEntry)> {
        let [first, last] = [1, u16::MAX].map(|id| (mode, TunnelId::new(id).expect("not zero")));
        let ids: Vec<_> = self.ipsec.lock().range(first..=last).map(|(_, id)| *id).collect();
        let tunnels = ids.into_iter().filter_map(|id| Some((id, self.tunnel(id)?)));
        tunnels.filter(|(_, facts)| facts.state != TunnelState::Closed).collect()
    }

    /// The sessions of sites that are no longer configured.
    pub fn orphaned_lines(&self, is_known: impl Fn(&str) -> bool) -> Vec<SessionIds> {
        self.sites.forget(&is_known);
        let unknown = |site: &str| !is_known(site);
        self.sites.sessions(unknown).collect()
    }

    /// The status of the site-to-site tunnels.
    pub fn lines(&self) -> &SiteStatuses {
        &self.sites
    }

    /// The limits, counters and status of the aggregate rate limits.
    pub fn aggregates(&self) -> &AggregateState {
        &self.aggregates
    }

    /// The Ethernet pseudowires.
    pub fn circuits(&self) -> &PseudowireIndex {
        &self.pseudowires
    }

    /// The sessions that have a network in common. The table's thread needs this lock for every session. Take no other
    /// lock while holding it.
    pub fn customer_lines(&self) -> MutexGuard<'_, CustomerLines> {
        self.customer_lines.lock()
    }

    /// The rows that this release cannot decode.
    pub fn undecodable(&self) -> &UndecodableRows {
        &self.undecodable
    }

    /// The filters that sessions use and this node's configuration lacks.
    pub fn missing_filters(&self) -> BTreeSet<String> {
        BTreeSet::clone(&self.missing_filters.load())
    }

    pub(crate) fn set_missing_filters(&self, names: BTreeSet<String>) {
        self.missing_filters.store(Arc::new(names));
    }

    /// The sessions that have just ended.
    pub fn ended(&self) -> &EndedSessionQueue {
        &self.ended
    }

    /// Returns the outbound call of a switched session, which may still be in setup.
    pub fn other_leg(&self, session: SessionIds) -> Option<SessionIds> {
        self.switched.get(&session).map(|known| known.1)
    }

    /// Returns the index of switched calls that detects switching loops.
    pub fn passes(&self) -> &SwitchingLoopDetector {
        &self.loops
    }

    /// The number of the attempt that has placed a session's latest outbound call.
    pub fn latest_attempt(&self, session: SessionIds) -> Option<u32> {
        self.switched.get(&session).map(|latest| latest.0)
    }

    /// See [`next_lns_attempts::superseded_call`].
    pub fn outdated(&self, session: SessionIds, attempt: u32, call: SessionIds) -> Option<SessionIds> {
        next_lns_attempts::superseded_call(*self.switched.get(&session)?, (attempt, call))
    }

    /// Counts a user's open sessions, excluding `but`. Names are compared case-insensitively, because routers
    /// vary the case.
    pub fn sessions_of_user(&self, user: &[u8], but: SessionIds) -> u32 {
        let open = self.users.count(user);
        let own = self.sessions.get(&but);
        let own = own.is_some_and(|facts| names::eq_folded(facts.user(), user));
        open.saturating_sub(u32::from(own))
    }

    /// Returns a user's open sessions except `but`, newest first.
    pub fn latest_of_user(
        &self,
        user: &[u8],
        but: SessionIds,
    ) -> impl Iterator<Item = (SessionIds, SessionIndexEntry)> {
        self.of_user(user).filter(move |(ids, _)| *ids != but)
    }

    /// The open sessions of a user, the newest first.
    pub fn of_user(&self, user: &[u8]) -> impl Iterator<Item = (SessionIds, SessionIndexEntry)> {
        let facts = self.users.recent_sessions(user).into_iter();
        let facts = facts.filter_map(|ids| Some((ids, self.session(ids.0, ids.1)?)));
        facts.filter(|(_, facts)| names::eq_folded(facts.user(), user))
    }

    /// Returns a superset of the sessions that have all these identifiers.
    pub fn named(&self, names: &[IdentifierHash]) -> Vec<SessionIds> {
        self.coa.rarest(names)
    }

    /// The first of [`Self::holders`].
    pub fn holder(&self, address: Ipv4Addr) -> Option<SessionIds> {
        self.holders(address).pop_first()
    }

    /// The session that has this address, or the lines that share it.
    pub fn holders(&self, address: Ipv4Addr) -> BTreeSet<SessionIds> {
        let latest = self.addresses.get(&address).map(|holder| *holder);
        self.customer_lines().holders(VrfId::DEFAULT, IpAddr::V4(address).into()).chain(latest).collect()
    }

    /// Like [`Self::holders`], which knows only the default VRF, for any VRF.
    pub fn holders_in(&self, vrf: VrfId, address: Ipv4Addr) -> BTreeSet<SessionIds> {
        match vrf.is_default() {
            true => self.holders(address),
            false => self.vrfs.holders(address).into_iter().filter(|ids| self.vrfs.id(*ids) == vrf).collect(),
        }
    }

    /// The address that a session has, reserved or confirmed.
    pub fn address_of(&self, session: SessionIds) -> Option<Ipv4Addr> {
        let reserved = self.reserved.get(&session).map(|address| *address);
        reserved.or_else(|| self.sessions.get(&session).and_then(|facts| facts.address))
    }

    /// Reserves an address for a session, and returns the previous reservation.
    pub fn reserve(&self, session: SessionIds, address: Ipv4Addr) -> Option<Ipv4Addr> {
        self.reserved.insert(session, address)
    }

    /// Removes and returns a session's address reservation.
    pub fn unreserve(&self, session: SessionIds) -> Option<Ipv4Addr> {
        self.reserved.remove(&session).map(|(_, address)| address)
    }

    /// Returns the half-open and established tunnels.
    pub fn live_tunnels(&self) -> Vec<TunnelId> {
        let live = |state| matches!(state, TunnelState::HalfOpen | TunnelState::Established);
        self.tunnels.iter().filter(|facts| live(facts.state)).map(|facts| *facts.key()).collect()
    }

    /// Returns the LAC's address and the local address of each established tunnel.
    pub fn established_lacs(&self) -> impl Iterator<Item = (IpAddr, IpAddr)> + '_ {
        let established = self.tunnels.iter().filter(|facts| facts.state == TunnelState::Established);
        established.filter_map(|facts| Some((facts.peer.ip(), facts.local?.ip())))
    }

    /// Returns the path MTU to each LAC in bytes, as the minimum over its tunnels.
    pub fn path_mtus(&self) -> BTreeMap<IpAddr, u16> {
        let mut mtus = BTreeMap::new();
        for facts in &self.tunnels {
            let mtu = mtus.entry(facts.peer.ip()).or_insert(UNLIMITED);
            *mtu = facts.shared.path_mtu().min(*mtu);
        }
        mtus
    }

    /// Records that the LAC has acknowledged our StopCCN.
    pub fn note_heard(&self, tunnel: TunnelId) {
        if let Some(mut facts) = self.tunnels.get_mut(&tunnel) {
            facts.heard = true;
        }
    }

    /// Returns whether all of `these` tunnels are closed or have had their StopCCN acknowledged.
    pub fn all_quiet(&self, these: impl Fn(TunnelId) -> bool) -> bool {
        let mut all = self.tunnels.iter().filter(|facts| these(*facts.key()));
        all.all(|facts| match facts.state {
            TunnelState::HalfOpen | TunnelState::Established => false,
            TunnelState::Closing => facts.heard,
            TunnelState::Closed => true,
        })
    }

    /// Calls `visit` for every tunnel. The callback runs under a lock, and can block the table thread.
    pub fn for_each_tunnel(&self, mut visit: impl FnMut(TunnelId, &TunnelIndexEntry)) {
        for entry in &self.tunnels {
            visit(*entry.key(), entry.value());
        }
    }

    /// The lawful intercept orders, which no report may show.
    pub fn intercepts(&self) -> MutexGuard<'_, super::intercepts::InterceptIndex> {
        self.intercepts.lock()
    }

    /// The quotas of the sessions that have one.
    pub fn quotas(&self) -> &QuotaIndex {
        &self.quotas
    }

    /// The NAS attributes of the sessions.
    pub fn nas(&self) -> &NasIndex {
        &self.nas
    }

    /// The sessions that lack an IPv6 value of their login.
    pub fn withheld(&self) -> &WithheldIndex {
        &self.withheld
    }

    /// The sessions whose user name is only a claim.
    pub fn unverified(&self) -> &UnverifiedIndex {
        &self.unverified
    }

    /// The VRFs of the sessions.
    pub fn vrfs(&self) -> &VrfIndex {
        &self.vrfs
    }

    /// Reads a part of a session's grant.
    pub fn granted<T>(&self, session: SessionIds, read: impl FnOnce(&Grant) -> Option<T>) -> Option<T> {
        read(&self.sessions.get(&session)?.row.grant)
    }

    /// The numbers of sessions by tunnel and state.
    pub fn census(&self) -> &SessionCounts {
        &self.counts
    }

    pub fn services(&self) -> &ServiceCounts {
        &self.services
    }

    /// Returns the traffic that this process has counted for a live or ended session.
    pub fn counted(&self, session: SessionIds, acct_session_id: &str) -> Option<SessionTotals> {
        let live = self.sessions.get(&session);
        let live = live.filter(|facts| facts.row.acct_session_id == acct_session_id);
        if let Some(facts) = live {
            return Some(facts.shared.totals());
        }
        self.unreported.get(acct_session_id).map(|ended| ended.shared.totals())
    }
}

/// The user of an open session; empty for any other. A claimed name must not count towards its user's limits.
fn online_user(row: &SessionRow) -> &[u8] {
    row.user().filter(|_| row.is_open() && row.grant.unverified.is_none()).unwrap_or_default()
}
