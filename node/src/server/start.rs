//! Starts a node from its configuration.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_aaa::Filters;
use holdfast_aaa::radius::client::Settings;
use holdfast_accounting::{CounterCheckpoint, interim_interval_s};
use holdfast_api::BindError;
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_cluster::log::{DiskLog, LogError};
use holdfast_cluster::panics::{self, Panic};
use holdfast_cluster::replica::{Lineage, Replica, ReplicaConfig, ReplicaError, is_fresh};
use holdfast_config::{Config, TunMode};
use holdfast_control::actors::context::{NodeHandles, SystemClock};
use holdfast_control::actors::shard::inbox;
use holdfast_control::engine::{ControlPlaneState, EngineHandles};
use holdfast_daemon::cluster::finalization::UpgradeFinalizer;
use holdfast_daemon::cluster::rolling_restart;
use holdfast_daemon::recovery::{hold_down, obsolete_data_dir, promotion};
use holdfast_daemon::watchers::protected_addresses;
use holdfast_daemon::{ProcessState, StopReason, xdp_attach_timing};
use holdfast_io::anycast::{AnycastService, ParentConnection};
use holdfast_io::coa_socket::CoaSocket;
use holdfast_io::netlink::NotrackTable;
use holdfast_io::process::supervisor::is_supervised;
use holdfast_io::tasks::{self, Phase, Tasks};
use holdfast_io::xdp::FastPath;
use holdfast_io::{
    Dataplane, InboundMessage, InterNodeTransport, SocketError, SocketGroup, ThreadProgressRegistry, Tun,
    TunError, clock, inbound, ipsec,
};
use holdfast_keeper::{DaemonDescriptors, InheritedResources, KeeperDescriptorSync, StartupKeeperConnection};
use holdfast_members::peers;
use holdfast_members::{Members, PeerRaftTransport};
use holdfast_monitoring::history::{self, CallHistory};
use holdfast_monitoring::http::HttpError;
use holdfast_monitoring::quality::LineQualityHandle;
use holdfast_monitoring::timeline::{StopCause, StopRecorder, Timeline};
use holdfast_radius_client::RadiusHandle;
use holdfast_table::RuntimeHandles;
use holdfast_table::engine::TableEngine;
use holdfast_table::forwarding::inter_node::TransportToGroupOwner;
use holdfast_table::forwarding::packet_path::ThreadedDataplane;
use holdfast_table::forwarding::path_mtu_lookup::PathMtuLookup;
use holdfast_table::forwarding::route_sync::{PoolNetworks, RouteSync};
use holdfast_table::handle::{self, TableHandle};
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_table::messages::ShardSender;
use holdfast_table::thread::TableThread;
use holdfast_table::thread::failure_detector::stored_membership;
use holdfast_table::vrf_thread::VrfThread;
use holdfast_telemetry::metrics::Metrics;
use tokio::sync::mpsc;

use super::cluster_identity_check::LocalRaftLogState;
use super::initial_group_claim::{self, GroupOwnershipError};
use super::kernel_setup::{
    self, describe_tun, exempt_from_conntrack, is_loopback_only, open_tun, spread_downloads, start_anycast,
    start_routes,
};
use super::management_endpoints::ManagementEndpoints;
use super::{bootstrap, cluster_identity_check, control_threads, host_resources, peer_setup};

/// Why the node did not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    /// The Raft log or the stored session table cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The Raft replica cannot be started.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// A UDP socket cannot be opened.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// The TUN interface cannot be opened, and the configuration requires it.
    #[error("{0} ([tun] enabled is \"always\"; with \"auto\" the node would start but refuse calls)")]
    Tun(TunError),
    /// The transport to the other members cannot be started.
    #[error(transparent)]
    Peers(#[from] peers::StartError),
    /// The control socket cannot be bound.
    #[error(transparent)]
    Api(#[from] BindError),
    /// The health and metrics endpoint cannot be started.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The HTTP API and the console cannot be started.
    #[error(transparent)]
    Web(#[from] holdfast_web::StartError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}{remedy}", remedy = host_resources::thread_remedy(.0))]
    Thread(#[from] std::io::Error),
    /// There are not enough file descriptors or memory for the state that the keeper holds. The keeper is the
    /// process that keeps the XDP fast path running while the daemon restarts.
    #[error("cannot set up the keeper: {0}; set [tun] linger = 0 to run without the keeper")]
    Keeper(std::io::Error),
    /// This node's configuration conflicts with the cluster's. The text names the differences.
    #[error("this node must not join the others: {0}")]
    Disagrees(String),
    /// The data directory belongs to another cluster, or its contents were lost.
    #[error("{0}")]
    WrongFolder(String),
    /// The promotion of this node to a one-member cluster could not be completed, or data that another node's
    /// promotion made obsolete could not be moved aside.
    #[error("{0}")]
    Recovery(String),
    /// The Raft log does not accept entries.
    #[error("the session table in {0} did not become ready: {1}")]
    NotReady(String, String),
    /// The session table panicked. The text describes the panic and the remedy.
    #[error("{0}")]
    TablePanicked(String),
}

/// A running node.
pub(crate) struct RunningNode {
    pub(super) shared: Arc<NodeHandles>,
    pub(super) process: Arc<ProcessState>,
    pub(super) table_thread: Option<JoinHandle<()>>,
    pub(super) shards: control_threads::ShardSupervisor,
    pub(super) presence: Option<Arc<AnycastService>>,
    /// The sockets for CoA and Disconnect requests, held here until their tasks start.
    pub(super) coa: Vec<CoaSocket>,
    /// The control socket and the HTTP endpoints.
    pub(super) front: Arc<ManagementEndpoints>,
    pub(super) tasks: Tasks,
    pub(super) stop_recorder: StopRecorder,
    _untracked: Option<NotrackTable>,
    _vrfs: VrfThread,
    _aggregates: crate::aggregates::ControlThread,
    _rate_division: Option<crate::rate_division::DivisionThread>,
}

impl RunningNode {
    /// Starts all parts of the node. Until the node is ready, the control socket reports what it is waiting
    /// for. `stop` receives a message if the table's thread ends or a shard loses a thread.
    ///
    /// The function is long because each step needs the results of the earlier steps.
    pub(super) async fn start(
        config: Config,
        stop: mpsc::Sender<StopReason>,
        parent: Option<ParentConnection>,
    ) -> Result<Self, StartError> {
        let count = host_resources::prepare(&config)?;
        let metrics = Arc::new(Metrics::default());
        tasks::count_panics_in(metrics.clone());
        let boot = rand::random();
        let (table, table_end) = handle::channel(config.node.id, metrics.clone());
        let (senders, mut receivers) = inbound::channels(host_resources::control_threads(count));
        let call = (!is_loopback_only(&config)).then(StartupKeeperConnection::place).unwrap_or_default();
        let promoted = promotion::complete(&config).map_err(StartError::Recovery)?;
        obsolete_data_dir::move_to_backup(&config).map_err(StartError::Recovery)?;
        let log = DiskLog::open(&config.node.data_dir)?;
        history::expire(&config);
        let front = Arc::new(ManagementEndpoints::open(&config, &metrics).await?);
        let stored = (log, promoted.is_some());
        let entering = enter_cluster(&config, boot, stored, &table, &senders, &metrics, &front);
        let (mut replica, members) = front.serve_during(entering).await?;
        let finalization = UpgradeFinalizer::open(&config, &mut replica);
        let is_sole_member = members.is_none() || replica.members().all().into_iter().eq([config.node.id]);
        let mut claim = call.claim(&config, kernel_setup::fast_path_lingers(&config), is_sole_member);
        // Open the TUN device first, because a socket may be bound to its anycast address. A successful bind
        // then proves that the host has the address, which IP_FREEBIND would hide.
        let tun = open_tun(&config, count, claim.tun.take())?;
        front.open_on_tun(&config).await?;
        let untracked = exempt_from_conntrack(&config, tun.is_ok());
        let mut sockets = SocketGroup::adopt(&config.node.listen, count, std::mem::take(&mut claim.sockets))?;
        let suppressed_ports = kernel_setup::suppress_port_unreachable(&config, tun.is_ok());
        let link = tun.as_ref().ok().map(|tun| tun.link().clone());
        let over_ip = holdfast_daemon::IpTransportState::open(&config, &mut sockets);
        let own = resources_for_keeper(&config, &sockets, tun.as_ref().ok(), &mut claim);
        let coa = CoaSocket::open(&config.coa.listen)?;
        let registry = Arc::new(ThreadProgressRegistry::default());
        let presence = start_anycast(&config, tun.as_ref().ok(), parent, &registry)?;
        let note = tun.as_ref().ok().and_then(|tun| spread_downloads(&config, tun));
        let (tun_text, has_tun) = (describe_tun(&config, tun.as_ref(), note), tun.is_ok());
        let routes = start_routes(&config, tun.as_ref().ok())?;
        let gateway = config.gateway();
        let transport = members.clone().map(|members| {
            Arc::new(TransportToGroupOwner::new(table.clone(), members)) as Arc<dyn InterNodeTransport>
        });
        let dataplane = Dataplane::start(gateway, sockets, tun.ok(), senders, transport, &registry)?;
        let dataplane = Arc::new(dataplane);
        watch_packet_threads(&dataplane, stop.clone());
        if let Some(members) = &members {
            // Do not forward until this process is in sync with the cluster.
            dataplane.set_forward_until(Duration::ZERO);
            dataplane.trunks().set_lease(Duration::ZERO);
            members.open(dataplane.entrance());
        }
        kernel_setup::start_fast_path(&config, &dataplane, has_tun, std::mem::take(&mut claim.succession));
        let ipsec = ipsec::Monitor::start(&dataplane, &config)?;
        if ipsec.view().rules != Arc::default() {
            // Discard the datagrams that the packet threads received before they had the IPsec rules.
            receivers.iter_mut().for_each(|inbox| while inbox.try_recv().is_ok() {});
        }
        let common = RuntimeHandles {
            ipsec,
            vrfs: Arc::default(),
            config: Arc::new(ArcSwap::from_pointee(config.clone())),
            table,
            directory: Arc::new(TunnelSessionIndex::new(count)),
            dataplane: dataplane.clone(),
            members: members.clone(),
            metrics: metrics.clone(),
        };
        let host = kernel_setup::start_reconciler((link, suppressed_ports), &common, &registry)?;
        // The timeline starts before the wait for a quorum, so that it records and answers during that wait.
        let stored = replica.table();
        let is_upgrade = stored.known_nodes().next().is_some() && stored.version() < COMMAND_VERSION;
        let timeline = Timeline::start(common.clone(), is_upgrade)?;
        let mut stop_recorder = timeline.stop_recorder();
        let mut record_failure = |_: &StartError| stop_recorder.record(StopCause::Failure);
        front.waits.set_timeline(timeline.clone());
        let vrfs = front.serve_during(start_vrfs(common.clone(), has_tun)).await?;
        let aggregates = crate::aggregates::start(common.clone());
        let rate_division = crate::rate_division::start(common.clone());
        let (inputs, inboxes): (Vec<_>, Vec<_>) = receivers.into_iter().map(inbox).unzip();
        let engine = engine_state(&common, inputs.clone(), &replica, has_tun);
        let filters = Arc::new(Filters::new(&config.filters, &Filters::default()));
        let mut forwarding = engine.forwarding(
            Box::new(ThreadedDataplane::new(
                dataplane.clone(),
                PathMtuLookup::new(common.config.clone()),
                common.ipsec.clone(),
            )),
            RouteSync::start(
                PoolNetworks::of(&config),
                routes,
                presence.clone(),
                common.directory.clone(),
                common.vrfs.clone(),
            )?,
            filters.clone(),
        );
        if let Some(own) = &own {
            forwarding.count_in(own.ledger.clone(), metrics.clone());
        }
        protected_addresses::install_initial(&common, replica.table()).await;
        let rebuild = || forwarding.rebuild(clock::since_boot(), replica.table());
        front.serve_during(report_panic(&front, rebuild)).await.inspect_err(&mut record_failure)?;
        promoted.unwrap_or_default().restore(&common.directory);
        let fd_sync = own.map(|own| KeeperDescriptorSync::start(own, claim, dataplane.clone()));
        let fd_sync = fd_sync.transpose().map_err(StartError::Keeper)?;
        // Attaching can reset a NIC's link, so do it before the table's thread runs: until then this node
        // does not vote, own tunnels or announce routes.
        attach_at_start(&dataplane, &front).await;
        if members.is_none() {
            dataplane.set_knows_until(Duration::MAX);
        }
        let membership = members
            .as_ref()
            .map(|members| peer_setup::membership(&config, boot, members, &replica, &metrics));
        // Set the interval of RADIUS Interim-Updates first. Otherwise the table's thread would reschedule
        // them all, and answer no other member meanwhile.
        common.table.published().accounting.set_interval(interim_interval_s(&config));
        // The outage detection needs the logins between the ended calls that the node applies while it starts.
        common.table.published().calls_over.want_logins();
        let table = || TableEngine::new(&table_end, replica, forwarding, inputs);
        let table = front.serve_during(report_panic(&front, table)).await.inspect_err(&mut record_failure)?;
        let thread = TableThread::start(table_end, table, dataplane.clone(), membership, &registry)?;
        front.waits.allow_promotion(config.clone(), common.table.clone());
        let table_thread = watch_table(thread, stop.clone())?;
        let taking = take_groups(&config, &common.table, members.as_ref(), &front);
        front.serve_during(timeline.during_wait_for_quorum(taking)).await.inspect_err(record_failure)?;
        let routing = Arc::default();
        let mut tasks = Tasks::default();
        tasks.add(Phase::Serving, protected_addresses::start(common.clone(), Arc::clone(&routing)).await);
        // Take over from the previous process's XDP program before any actor can change the table, and before
        // the traffic counters are read.
        front.serve_during(take_over_fast_path(fd_sync.clone())).await?;
        tokio::task::spawn_blocking(move || dataplane.fast().map(FastPath::catch_up));
        let checkpoint = Arc::new(CounterCheckpoint::load(common.clone()));
        engine.counters.get_or_init(|| checkpoint.counters());
        let quality = LineQualityHandle::start(common.clone())?;
        let process = Arc::new(ProcessState {
            started: clock::since_boot(),
            has_tun,
            tun_text,
            host,
            packet_losses: ArcSwap::default(),
            over_ip,
            finalization,
            filters: ArcSwap::from(filters),
            history: CallHistory::start(common.clone(), checkpoint.clone(), quality.clone(), timeline)?,
            quality,
            checkpoint,
            pulses: registry.clone(),
            space: Arc::default(),
            outlook: routing,
            deposit: fd_sync,
            is_supervised: is_loopback_only(&config) || is_supervised(),
            reloads: Default::default(),
            was_announced: Default::default(),
            intercepts: Default::default(),
            searches: Default::default(),
            onsets: Default::default(),
            problems: Default::default(),
            fault_injection: std::env::var_os("HOLDFAST_FAULT_INJECTION").is_some(),
        });
        let shared = Arc::new(NodeHandles {
            common,
            engine,
            radius: Arc::new(RadiusHandle::start(Settings::of(&config), metrics)?),
        });
        hold_down::start(&shared).await;
        shared.engine.publish_limits();
        shared.table.published().bear();
        let shards = control_threads::ShardSupervisor::start(&shared, inboxes, &registry, &stop)?;
        host_resources::check_spare_threads()?;
        tracing::info!(
            tunnels = shared.directory.tunnels(),
            sessions = shared.directory.sessions(),
            shards = count,
            "ready"
        );
        tasks.add(Phase::Serving, attach_later(shared.clone(), presence.clone()));
        Ok(Self {
            shared,
            process,
            table_thread: Some(table_thread),
            shards,
            presence,
            coa,
            front,
            tasks,
            stop_recorder,
            _untracked: untracked,
            _vrfs: vrfs,
            _aggregates: aggregates,
            _rate_division: rate_division,
        })
    }
}

/// Collects the resources that the keeper will hold after this process exits. If there are none, this also
/// releases the resources of the previous process.
fn resources_for_keeper(
    config: &Config,
    sockets: &SocketGroup,
    tun: Option<&Tun>,
    claim: &mut InheritedResources,
) -> Option<DaemonDescriptors> {
    let own = tun.filter(|_| kernel_setup::fast_path_lingers(config)).and_then(|tun| {
        let own = DaemonDescriptors::new(config, sockets, tun);
        own.inspect_err(|error| tracing::warn!("keeper: the fast path stops if the daemon exits: {error}"))
            .ok()
    });
    if own.is_none() {
        claim.give_up();
    }
    claim.succession.awaits_deposit = own.is_some();
    own
}

/// Attaches the XDP program to the NICs on which attaching resets the link, and waits until those links are
/// up again.
async fn attach_at_start(dataplane: &Dataplane, front: &ManagementEndpoints) {
    if dataplane.fast().is_some_and(FastPath::may_reset_at_start) {
        front
            .serve_during(xdp_attach_timing::attach(dataplane, |text| {
                front.waits.set_wait_reason(Some(text))
            }))
            .await;
        front.waits.set_wait_reason(None);
    }
}

fn attach_later(
    shared: Arc<NodeHandles>,
    presence: Option<Arc<AnycastService>>,
) -> tokio::task::JoinHandle<()> {
    let withdraw = move |is_held| presence.iter().for_each(|presence| presence.hold_withdrawn(is_held));
    tokio::spawn(xdp_attach_timing::schedule(shared, withdraw))
}

async fn start_vrfs(common: RuntimeHandles, has_tun: bool) -> std::io::Result<VrfThread> {
    tokio::task::spawn_blocking(move || VrfThread::start(common, has_tun)).await?
}

async fn take_over_fast_path(fd_sync: Option<Arc<KeeperDescriptorSync>>) -> Result<(), StartError> {
    let Some(fd_sync) = fd_sync else { return Ok(()) };
    let taken = tokio::task::spawn_blocking(move || fd_sync.take_over()).await;
    taken.unwrap_or_else(|panic| Err(panic.into())).map_err(StartError::Keeper)
}

/// Makes this process the owner of the tunnel groups (sets of tunnels) that the node owned before the
/// restart.
async fn take_groups(
    config: &Config,
    table: &TableHandle,
    members: Option<&Arc<Members>>,
    front: &ManagementEndpoints,
) -> Result<(), StartError> {
    let taken = tokio::select! {
        taken = initial_group_claim::take(table, config, members.map(Arc::as_ref)) => taken,
        never = bootstrap::send_join_requests(config, members) => never,
    };
    if let Some(failure) = table.published().table_failure().filter(|failure| failure.panic) {
        return Err(front.waits.fail(failure.clone()).await);
    }
    let incarnation = taken.map_err(|error| match error {
        GroupOwnershipError::NotReady(why) => {
            StartError::NotReady(config.node.data_dir.display().to_string(), why)
        }
        GroupOwnershipError::Disagrees(why) => StartError::Disagrees(why),
    })?;
    table.published().set_incarnation(incarnation);
    Ok(())
}

fn engine_state(
    common: &RuntimeHandles,
    shards: Vec<ShardSender>,
    replica: &Replica,
    has_tun: bool,
) -> Arc<ControlPlaneState> {
    let handles = EngineHandles {
        config: common.config.clone(),
        table: common.table.clone(),
        directory: common.directory.clone(),
        shards,
        cluster: common.members.clone().map(|members| members as _),
        clock: Arc::new(SystemClock),
        metrics: common.metrics.clone(),
    };
    let carries = has_tun || matches!(common.config.load().tun.enabled, TunMode::Never | TunMode::Optional);
    Arc::new(ControlPlaneState::new(handles, replica.table(), carries))
}

/// Opens the session table, connects to the other members, and checks the data directory against their
/// reports.
async fn enter_cluster(
    config: &Config,
    boot: u64,
    (log, is_promoted): (DiskLog, bool),
    table: &TableHandle,
    shards: &[mpsc::Sender<InboundMessage>],
    metrics: &Arc<Metrics>,
    front: &ManagementEndpoints,
) -> Result<(Replica, Option<Arc<Members>>), StartError> {
    let joins = match &config.cluster {
        Some(cluster) if (cluster.automatic || !cluster.join) && is_fresh(&log) => {
            if cluster.automatic {
                rolling_restart::expect_share(&config.node.data_dir);
            }
            bootstrap::should_join(config, metrics, &front.waits).await?
        }
        cluster => cluster.as_ref().is_some_and(|cluster| cluster.join),
    };
    // Read the log's cluster generation now, because it is the first thing that this node sends to the other
    // members.
    let lineage = Lineage::of(&log, joins)?;
    let transport = PeerRaftTransport::default();
    let replica = report_panic(front, || open_table(config, boot, joins, log, transport.clone())).await??;
    let remembered = stored_membership(&replica);
    cluster_identity_check::check_against_config(config, &remembered).map_err(StartError::WrongFolder)?;
    let members =
        peer_setup::connect_to_members(config, boot, remembered.clone(), table, shards, lineage, metrics)?;
    if let Some(members) = &members {
        front.waits.set_members(members.clone());
        transport.connect(members.peers().clone());
        let memory = LocalRaftLogState::of(&remembered, replica.last_index() == 0, joins);
        // Skip the check after a promotion: the other members were just found to be down, and traffic pauses
        // until this node is ready.
        if !is_promoted {
            cluster_identity_check::check_against_members(config, memory, members)
                .await
                .map_err(StartError::WrongFolder)?;
        }
    }
    Ok((replica, members))
}

/// Runs a step that replays the log or derives state from the table, and turns a panic into a startup error.
async fn report_panic<T>(front: &ManagementEndpoints, step: impl FnOnce() -> T) -> Result<T, StartError> {
    match panics::catch(step) {
        Ok(done) => Ok(done),
        Err(panic) => Err(front.waits.fail(panic.into()).await),
    }
}

fn open_table(
    config: &Config,
    boot: u64,
    joins: bool,
    log: DiskLog,
    transport: PeerRaftTransport,
) -> Result<Replica, StartError> {
    let node = config.node.id;
    let (replica, recovery) = match &config.cluster {
        None => Replica::open(ReplicaConfig::single(node, boot), log)?,
        Some(_) => {
            // The member list is used only if the data directory is empty.
            let all = match joins {
                true => Vec::new(),
                false => config.members.iter().map(|member| member.id).collect(),
            };
            let group = ReplicaConfig { node_id: node, members: all, boot };
            Replica::open_with(group, log, transport)?
        }
    };
    if let Some(cut) = &recovery.cut {
        tracing::warn!(
            path = %cut.path.display(),
            offset = cut.offset,
            octets = cut.octets,
            "discarded an incomplete, unsynced write at the end of the Raft log; no acknowledged change was \
             lost"
        );
    }
    tracing::info!(
        tunnels = replica.table().tunnel_count(),
        sessions = replica.table().session_count(),
        "session table recovered"
    );
    Ok(replica)
}

/// Stops the node when a packet thread panics, because that thread's tunnels would no longer respond. The
/// next start or another node restores all tunnels.
fn watch_packet_threads(dataplane: &Dataplane, stop: mpsc::Sender<StopReason>) {
    let mut exits = dataplane.deaths();
    tokio::spawn(async move {
        let died = exits.wait_for(Option::is_some).await.map(|shard| *shard);
        if let Ok(Some(shard)) = died {
            let why = format!("the packet thread of shard {shard} panicked");
            // A node that is already stopping needs no second reason.
            let _ = stop.send(StopReason::Broken(why)).await;
        }
    });
}

/// Stops the node when the table's thread fails or panics.
fn watch_table(
    thread: JoinHandle<Result<(), ReplicaError>>,
    stop: mpsc::Sender<StopReason>,
) -> Result<JoinHandle<()>, StartError> {
    let watcher = std::thread::Builder::new().name("table-watch".into()).spawn(move || {
        let why = match thread.join() {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(payload) => payload
                .downcast_ref()
                .map_or_else(|| "the session table thread panicked".to_owned(), Panic::to_string),
        };
        // A node that is already stopping needs no second reason.
        let _ = stop.blocking_send(StopReason::Broken(why));
    })?;
    Ok(watcher)
}
