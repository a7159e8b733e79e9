//! The state that the engines of all shards share.

mod call_admission;

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use dashmap::DashMap;
use holdfast_aaa::fixed_networks::NON_POOL_NETWORKS_MAX;
use holdfast_aaa::unverified::RadiusAvailability;
use holdfast_aaa::{
    AttributeCounts, Filters, LocalUsers, Policies, Pools, PrefixAllocator, UnknownPolicyCounts,
};
use holdfast_api::{PoolStatus, PrefixPoolStatus};
use holdfast_cluster::limits::IPV6_VERSION;
use holdfast_cluster::limits::{OUTBOX_MAX, SESSIONS_MAX};
use holdfast_cluster::liveness::isolation;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{Generation, Table};
use holdfast_config::Config;
use holdfast_dataplane::vrf::PerVrf;
use holdfast_lns::Now;
use holdfast_lns::admission::redial_throttle::LoginThrottle;
use holdfast_lns::admission::sccrq_queue::WAITING_MAX;
use holdfast_lns::admission::{AdmissionLimits, TunnelAdmission};
use holdfast_lns::dialling::lns_health_and_hold_down::EndpointHealth;
use holdfast_lns::ipv6::Ipv6Offer;
use holdfast_lns::ipv6::dhcp6::Duid;
use holdfast_members::ClusterView;
use holdfast_members::pending_handovers::GroupHandovers;
use holdfast_members::traffic::CounterStore;
use holdfast_members::traffic::TrafficTotals;
use holdfast_ppp::LinkConfig;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_table::TableHandle;
use holdfast_table::forwarding::filter_sets::FilterCombinations;
use holdfast_table::forwarding::packet_path::DataplaneControl;
use holdfast_table::forwarding::route_sync::RouteSync;
use holdfast_table::forwarding::{AddressPools, ForwardingUpdater};
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_table::messages::{SessionCommand, ShardInput, ShardSender, TunnelCommand};
use holdfast_telemetry::dates::{self, TimeZoneFn, WallTime};
use holdfast_telemetry::metrics::{Limit, Metrics};

use super::accept;
use super::overload::setup_pacing;

/// The time, real or virtual.
pub trait Clock: Debug + Send + Sync {
    /// The monotonic clock of all deadlines.
    fn since_boot(&self) -> Duration;

    /// The wall clock, since 1970.
    fn unix(&self) -> Duration;

    /// The time zone of dates that have no offset.
    fn zone(&self) -> TimeZoneFn {
        dates::UTC
    }
}

/// The configuration, session table, shard queues, cluster view, clock and metrics that the daemon or the
/// simulation provides to the engines.
#[derive(Debug)]
pub struct EngineHandles {
    /// The configuration in force. A reload swaps it.
    pub config: Arc<ArcSwap<Config>>,
    /// The queue to the session table.
    pub table: TableHandle,
    /// The in-memory index of the session table's tunnels and sessions.
    pub directory: Arc<TunnelSessionIndex>,
    /// The queues to the shards, by number.
    pub shards: Vec<ShardSender>,
    /// `None` on a standalone node.
    pub cluster: Option<Arc<dyn ClusterView>>,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// Counters and limits.
    pub metrics: Arc<Metrics>,
}

/// The node-wide state of the control plane: users and pools, admission, and the health of remote LNSs. It
/// dereferences to its [`EngineHandles`].
#[derive(Debug)]
pub struct ControlPlaneState {
    handles: EngineHandles,
    /// Users, policies and pools.
    pub subscribers: UsersPoliciesAndPools,
    /// Admission of new tunnels and calls.
    pub gate: Arc<AdmissionState>,
    /// The other LNSs that this node dials.
    pub endpoints: parking_lot::Mutex<EndpointHealth>,
    /// The traffic counters of all nodes and processes, once the counter files are loaded.
    pub counters: OnceLock<Arc<CounterStore>>,
    /// The latest results of the test logins.
    pub radius_availability: ArcSwap<RadiusAvailability>,
    /// When the process began to receive packets, as time since boot.
    pub(super) started: Duration,
    /// The counter that forms the low 32 bits of the next generation (fencing token) for a restarted tunnel
    /// actor.
    next_generation: AtomicU32,
}

/// Users, policies and pools.
#[derive(Debug)]
pub struct UsersPoliciesAndPools {
    /// The users of the configuration.
    pub users: ArcSwap<LocalUsers>,
    /// The policies: rate limits, timeouts and filters.
    pub policies: ArcSwap<Policies>,
    /// Policy and filter names that RADIUS servers have sent and the configuration does not have.
    pub unknown_names: parking_lot::Mutex<UnknownPolicyCounts>,
    /// RADIUS attributes that had no effect or caused a rejection.
    pub attribute_counts: parking_lot::Mutex<AttributeCounts>,
    /// The assigned and the free IPv4 addresses.
    pub pools: Arc<Mutex<PerVrf<Pools>>>,
    /// The assigned and the free IPv6 prefixes.
    pub prefixes: Arc<Mutex<PerVrf<PrefixAllocator>>>,
    /// The DUID of the DHCPv6 server.
    pub duid: Duid,
    /// A cache of the link settings for each LAC profile. A reload clears it.
    pub link_configs: DashMap<String, (std::sync::Weak<Config>, Arc<LinkConfig>)>,
}

impl UsersPoliciesAndPools {
    /// The IPv4 pools. A poisoned lock is ignored; see [`AddressPools`].
    pub fn lock_pools(&self) -> MutexGuard<'_, PerVrf<Pools>> {
        self.pools.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The IPv6 pools. A caller that needs both locks takes this one second.
    pub fn lock_prefixes(&self) -> MutexGuard<'_, PerVrf<PrefixAllocator>> {
        self.prefixes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The usage of the IPv4 pools of all VRFs.
    pub fn pool_status(&self, now: Duration) -> Vec<PoolStatus> {
        self.lock_pools().values().flat_map(|pools| pools.status(now)).collect()
    }

    /// See [`Pools::has_full_pool`].
    pub fn has_full_pool(&self) -> bool {
        self.lock_pools().values().any(Pools::has_full_pool)
    }

    /// The usage of the IPv6 pools of all VRFs.
    pub fn prefix_status(&self, now: Duration) -> Vec<PrefixPoolStatus> {
        self.lock_prefixes().values().flat_map(|pools| pools.status(now)).collect()
    }

    /// The unknown policy and filter names, locked.
    pub fn unknown_names(&self) -> parking_lot::MutexGuard<'_, UnknownPolicyCounts> {
        self.unknown_names.lock()
    }

    /// The counts of RADIUS attributes, locked.
    pub fn attribute_counts(&self) -> parking_lot::MutexGuard<'_, AttributeCounts> {
        self.attribute_counts.lock()
    }
}

/// The state that decides whether a new tunnel or call is accepted.
#[derive(Debug)]
pub struct AdmissionState {
    /// Admission control for new peers. It is locked only to admit tunnels.
    pub admission: Arc<Mutex<TunnelAdmission>>,
    /// New calls and tunnels are refused: the node is being shut down.
    pub closing: AtomicBool,
    /// Subscriber lines that redial too often. It is locked once per call.
    pub redials: parking_lot::Mutex<LoginThrottle>,
    /// Tunnel groups (ranges of tunnel IDs) that are about to move to another node.
    pub departures: Arc<GroupHandovers>,
    /// Whether this node can forward subscriber traffic, or is configured to accept calls even if it cannot.
    pub carries: bool,
}

/// The limits of admission control for new peers.
pub fn admission_limits(config: &Config) -> AdmissionLimits {
    let cap = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
    AdmissionLimits {
        per_source_rate: config.l2tp.sccrq_rate,
        total_rate: config.l2tp.sccrq_rate.saturating_mul(100),
        half_open_per_source: cap(config.l2tp.half_open_per_source),
        half_open_total: cap(config.l2tp.half_open),
    }
}

impl std::ops::Deref for ControlPlaneState {
    type Target = EngineHandles;

    fn deref(&self) -> &EngineHandles {
        &self.handles
    }
}

impl ControlPlaneState {
    /// What Router Advertisements and DHCPv6 offer to a session beside the values in its row.
    pub fn ipv6_offer(&self, row: &SessionRow) -> Ipv6Offer {
        Ipv6Offer {
            leases_addresses: self.table.published().version() >= IPV6_VERSION,
            options: self.subscribers.policies.load().cpe_options(&row.grant).cloned(),
        }
    }

    /// The time up to which the other nodes have reported their traffic counts; see
    /// [`ClusterView::traffic_reported_until`]. It must be read before the counters.
    pub fn traffic_reported_until(&self) -> Duration {
        self.cluster.as_ref().map_or(Duration::MAX, |cluster| cluster.traffic_reported_until())
    }

    /// The traffic that the other nodes have reported for this session.
    pub(super) fn traffic_elsewhere(&self, row: &SessionRow) -> TrafficTotals {
        self.cluster
            .as_ref()
            .map(|cluster| cluster.traffic_elsewhere(&row.acct_session_id))
            .unwrap_or_default()
    }

    /// Builds the state at process start, from the `table` loaded from disk. For `carries`, see
    /// [`AdmissionState::carries`].
    pub fn new(handles: EngineHandles, table: &Table, carries: bool) -> Self {
        let (config, now) = (handles.config.load_full(), handles.clock.since_boot());
        let AddressPools { pools, prefixes } = build_pools(&config, handles.cluster.as_deref(), table, now);
        handles
            .metrics
            .set_limit(Limit::RideThroughReplies, super::ride_through::REPLIES_PER_SECOND_MAX.into());
        let cluster_id = config.cluster.as_ref().map(|cluster| &cluster.id);
        let subscribers = UsersPoliciesAndPools {
            users: ArcSwap::from_pointee(LocalUsers::from_config(&config)),
            policies: ArcSwap::from_pointee(Policies::of(&config)),
            unknown_names: parking_lot::Mutex::default(),
            attribute_counts: parking_lot::Mutex::default(),
            pools,
            prefixes,
            duid: Duid::of_cluster(cluster_id.unwrap_or(&config.node.name)),
            link_configs: DashMap::new(),
        };
        let gate = AdmissionState {
            admission: Arc::new(Mutex::new(TunnelAdmission::new(now, admission_limits(&config)))),
            redials: parking_lot::Mutex::default(),
            closing: AtomicBool::new(false),
            departures: Arc::default(),
            carries,
        };
        let state = Self {
            handles,
            subscribers,
            gate: Arc::new(gate),
            endpoints: parking_lot::Mutex::default(),
            counters: OnceLock::new(),
            radius_availability: ArcSwap::default(),
            started: now,
            next_generation: AtomicU32::new(1),
        };
        state.publish_start_limits(setup_pacing::ConcurrentSetupLimits::default());
        state
    }

    /// Creates the updater that applies the session table's changes to the forwarding tables, the in-memory
    /// index and the pools.
    pub fn forwarding(
        &self,
        packets: Box<dyn DataplaneControl>,
        reach: RouteSync,
        filters: Arc<Filters>,
    ) -> ForwardingUpdater {
        let pools = AddressPools {
            pools: self.subscribers.pools.clone(),
            prefixes: self.subscribers.prefixes.clone(),
        };
        ForwardingUpdater::new(
            packets,
            self.directory.clone(),
            self.gate.admission.clone(),
            pools,
            self.config.clone(),
            reach,
            FilterCombinations::new(filters, self.metrics.clone()),
        )
    }

    /// The current time, by this node's monotonic clock and by the session table's replicated clock.
    pub fn now(&self) -> Now {
        self.table.published().now(self.clock.since_boot())
    }

    /// The wall clock and its time zone.
    pub fn wall_time(&self) -> WallTime {
        WallTime { unix_s: self.clock.unix().as_secs(), zone: self.clock.zone() }
    }

    /// Queues a command for a tunnel of any shard of this node.
    pub fn command_tunnel(&self, tunnel: TunnelId, command: TunnelCommand) {
        self.shard_of(tunnel).send(ShardInput::Tunnel { tunnel, command });
    }

    /// Queues a command for a session of any shard of this node.
    pub fn command_session(&self, (tunnel, session): SessionIds, command: SessionCommand) {
        self.shard_of(tunnel).send(ShardInput::Session { tunnel, session, command });
    }

    /// Whether the node is being shut down.
    pub fn is_closing(&self) -> bool {
        self.gate.closing.load(Relaxed)
    }

    /// The link settings of a LAC profile.
    pub(crate) fn link_config(&self, profile: &str) -> Arc<LinkConfig> {
        let (cache, config) = (&self.subscribers.link_configs, self.config.load());
        // A reload may replace the configuration while another thread fills the cache.
        if let Some(known) = cache.get(profile).filter(|known| known.0.as_ptr() == Arc::as_ptr(&config)) {
            return known.1.clone();
        }
        let built = accept::link_config(&config, profile);
        cache.insert(profile.to_owned(), (Arc::downgrade(&config), built.clone()));
        built
    }

    /// Publishes the configured limits as metrics.
    pub fn publish_limits(&self) {
        let config = self.config.load();
        let l2tp = &config.l2tp;
        let bounds = [
            (Limit::HalfOpen, l2tp.half_open),
            (Limit::HalfOpenPerSource, l2tp.half_open_per_source),
            (Limit::SccrqRate, l2tp.sccrq_rate as usize),
            (Limit::SccrqWaiting, WAITING_MAX),
            (Limit::ControlWaiting, accept::CONTROL_WAITING_MAX),
            (Limit::CallsWaiting, super::overload::call_scheduler::CALLS_WAITING_MAX),
            (Limit::Tunnels, l2tp.max_tunnels),
            (Limit::Sessions, config.max_sessions()),
            (Limit::UnverifiedSessions, config.login.max_unverified),
            (Limit::RejectedSessions, config.max_rejected()),
            (Limit::OutsideNetworks, NON_POOL_NETWORKS_MAX),
            (Limit::LinesPerAddress, holdfast_cluster::limits::LINES_PER_ADDRESS_MAX),
            (Limit::TableEntries, SESSIONS_MAX),
            (Limit::TunnelIds, u16::MAX.into()),
            (Limit::AccountingOutbox, OUTBOX_MAX),
            (Limit::SessionsPerTunnel, l2tp.max_sessions_per_tunnel),
            (Limit::ControlSendQueue, holdfast_protocol::SEND_QUEUE_MESSAGES),
        ];
        for (limit, bound) in bounds {
            self.metrics.set_limit(limit, bound as u64);
        }
    }

    /// Publishes the limits that change with the load.
    pub(super) fn publish_start_limits(&self, limits: setup_pacing::ConcurrentSetupLimits) {
        for (limit, bound) in [
            (Limit::TableWaiting, limits.table_waiting),
            (Limit::NewTunnels, limits.new_tunnels),
            (Limit::Negotiations, limits.negotiations),
        ] {
            self.metrics.set_limit(limit, bound as u64);
        }
    }

    /// The LAC at the other end of a tunnel.
    pub fn lac(&self, tunnel: TunnelId) -> Option<IpAddr> {
        self.directory.read_tunnel(tunnel, |tunnel| tunnel.peer.ip())
    }

    /// The shard of a tunnel.
    pub fn shard_of(&self, tunnel: TunnelId) -> &ShardSender {
        &self.shards[tunnel.shard(self.shards.len())]
    }

    /// Returns a generation (fencing token) for a tunnel's actor that is higher than all since this node took
    /// over the tunnel. `None` if another node owns the tunnel.
    pub fn new_generation(&self, tunnel: TunnelId) -> Option<Generation> {
        let epoch = self.table.published().own_epoch(tunnel.group())?;
        Some(Generation::within(epoch, self.next_generation.fetch_add(1, Relaxed)))
    }
}

/// Builds the IPv4 and IPv6 pools, and marks the networks that the table has in use.
fn build_pools(
    config: &Config,
    cluster: Option<&dyn ClusterView>,
    table: &Table,
    now: Duration,
) -> AddressPools {
    let (mut pools, mut prefixes) = (PerVrf::<Pools>::default(), PerVrf::default());
    if let Some(cluster) = cluster {
        pools.default.set_isolation_wait(isolation::wait(cluster.isolation_limit()));
    }
    holdfast_aaa::vrf::configure_pools(config, &mut pools, &mut prefixes);
    pools.iter_mut().for_each(|(_, pools)| pools.seed(table, now));
    prefixes.iter_mut().for_each(|(_, pools)| pools.seed(table, now));
    AddressPools { pools: Arc::new(Mutex::new(pools)), prefixes: Arc::new(Mutex::new(prefixes)) }
}
