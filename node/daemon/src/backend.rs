//! Handles the requests that arrive on the control socket.

mod current_counters;
mod forwarding_audit;
mod listing;
mod requests;
mod status;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::{NodeId, Table};
use holdfast_protocol::TunnelId;
use tokio::sync::mpsc;

pub(super) use self::listing::{list_sessions, page_of, tunnel_state};
use self::listing::{rows_after, tunnel_info};
use self::status::{StateCounts, counts};
pub(super) use self::status::{pools, radius_status, update_limit_usage};
use crate::watchers::reachability::RoutingStatus;
use crate::watchers::readiness::{ReadinessSources, ServiceProblem};
use holdfast_aaa::Filters;
use holdfast_accounting::CounterCheckpoint;
use holdfast_api::{
    ApiError, ClusterOperation, ClusterStatus, Condition, ConfigOperation, ErrorCode, EthernetInfo,
    HolderReport, InjectedFault, LacInfo, Page, QualityQueryTarget, ReloadReport, Reply, SeriesReport,
    SessionInfo, SiteInfo, StatusReport, TimelineQuery, TimelineReport, TraceLine, TunStatus, TunnelInfo,
    TunnelOrSessionId, WhyReport,
};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{ThreadProgressRegistry, clock};
use holdfast_keeper::KeeperDescriptorSync;
use holdfast_monitoring::disk_space::DiskSpace;
use holdfast_monitoring::history::CallHistory;
use holdfast_monitoring::quality::LineQualityHandle;
use holdfast_table::messages::{SessionCommand, ShardInput, TunnelCommand};
use holdfast_telemetry::logging::LogLevelHandle;
use holdfast_telemetry::redaction::PersonalData;

use super::cluster::{drain_and_rebalance, frozen_queries};
use super::commands::{disconnect, reload, shutdown};
use super::queries::search::FoundSession;
use super::queries::search_pages::Search;
use super::queries::{
    counters, fast_path, ipsec, problems, quality, session_info, sites, status_warnings, trace, why,
};
use super::{ConfigSource, StopReason, support_facts};

/// The warning for a process that no supervisor would restart. See [`ProcessState::is_supervised`].
pub(crate) const UNSUPERVISED: &str = "no supervisor was detected that would restart this process: run it as a \
     service (for systemd, with Restart=always), or set HOLDFAST_SUPERVISED=1 in its environment if it does \
     have a supervisor";

/// The state of this process that only operator requests read or change.
#[derive(Debug)]
pub struct ProcessState {
    /// When the process became ready, by the monotonic clock.
    pub started: Duration,
    /// Whether user data is forwarded.
    pub has_tun: bool,
    /// A description of the TUN device's state.
    pub tun_text: String,
    /// What is wrong with the host's network configuration.
    pub host: Arc<holdfast_io::host_state::HostFaults>,
    /// The problems of packets that miss the fast path or a NIC's ring.
    pub packet_losses: ArcSwap<Vec<holdfast_api::Condition>>,
    /// Whether the sockets for L2TPv3 over IP are open.
    pub over_ip: super::IpTransportState,
    /// The packet filters in use, with their counters.
    pub filters: ArcSwap<Filters>,
    /// Traffic counters as last written.
    pub checkpoint: Arc<CounterCheckpoint>,
    /// Passes file descriptors to the keeper, the process that keeps the fast path running while the daemon
    /// restarts. `None` if no keeper is used.
    pub deposit: Option<Arc<KeeperDescriptorSync>>,
    /// The history of ended calls.
    pub history: CallHistory,
    /// The countdown to the finalization of an upgrade.
    pub finalization: super::cluster::finalization::UpgradeFinalizer,
    /// The loss, latency and throughput of lines.
    pub quality: Arc<LineQualityHandle>,
    /// Shows whether the critical threads are making progress.
    pub pulses: Arc<ThreadProgressRegistry>,
    /// The free space on the Raft log's volume.
    pub space: Arc<DiskSpace>,
    /// The result of the last reachability check for the LACs and the core.
    pub outlook: Arc<ArcSwap<RoutingStatus>>,
    /// Whether a supervisor restarts this process when it exits.
    pub is_supervised: bool,
    /// Since when each problem has existed.
    pub onsets: status_warnings::ProblemStartTimes,
    /// The other members' problems, and the result of the last check.
    pub problems: problems::ProblemCache,
    /// What reloads have left to do.
    pub reloads: reload::ReloadState,
    /// The results that clients are reading in pages.
    pub searches: crate::queries::search_pages::RecentSearches,
    /// The copies and the audit log of lawful intercepts.
    pub intercepts: crate::InterceptState,
    /// Whether the routers have had this process's routes.
    pub was_announced: std::sync::atomic::AtomicBool,
    /// Whether faults may be injected.
    pub fault_injection: bool,
}

impl ProcessState {
    /// Returns the problems that prevent this node from serving normally.
    pub(crate) fn hindrances(&self, shared: &NodeHandles) -> Vec<ServiceProblem> {
        self.sources(shared).facts().hindrances()
    }

    /// Assesses what subscribers get from this node.
    pub(crate) fn service(&self, shared: &NodeHandles) -> holdfast_api::Service {
        self.sources(shared).facts().service()
    }

    /// Returns the inputs for deciding whether this node can serve.
    pub fn sources(&self, shared: &NodeHandles) -> ReadinessSources {
        ReadinessSources {
            common: shared.common.clone(),
            gate: shared.engine.gate.clone(),
            outlook: self.outlook.clone(),
            pulses: self.pulses.clone(),
        }
    }

    /// Returns a warning if no supervisor would restart this process.
    pub fn unsupervised(&self) -> Option<String> {
        (!self.is_supervised).then(|| UNSUPERVISED.into())
    }
}

/// Implements the management requests for this node.
#[derive(Clone)]
pub struct NodeBackend {
    pub(super) shared: Arc<NodeHandles>,
    pub(super) process: Arc<ProcessState>,
    stop: mpsc::Sender<StopReason>,
    pub(super) source: ConfigSource,
    pub(super) log: LogLevelHandle,
}

impl std::fmt::Debug for NodeBackend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeBackend").field("process", &self.process).finish_non_exhaustive()
    }
}

impl NodeBackend {
    pub fn new(
        shared: Arc<NodeHandles>,
        process: Arc<ProcessState>,
        stop: mpsc::Sender<StopReason>,
        source: ConfigSource,
        log: LogLevelHandle,
    ) -> Self {
        Self { shared, process, stop, source, log }
    }

    /// Reloads the configuration, and applies the settings that can change at run time.
    ///
    /// # Errors
    /// The file is invalid. Nothing has changed in that case.
    pub async fn reload_now(&self) -> Result<ReloadReport, ApiError> {
        reload::run(self, None).await
    }

    /// Reloads the configuration at an operator's request, which also permits a link reset for the fast path.
    ///
    /// # Errors
    /// See [`Self::reload_now`].
    pub async fn reload_on_request(&self) -> Result<ReloadReport, ApiError> {
        self.reload_validated(None).await
    }

    pub(crate) async fn reload_validated(
        &self,
        file: Option<reload::Fingerprint>,
    ) -> Result<ReloadReport, ApiError> {
        let report = reload::run(self, file).await?;
        if let Some(fast) = self.shared.dataplane.fast() {
            fast.request_retry();
        }
        Ok(report)
    }

    pub(crate) fn member_rpc(&self) -> Result<Arc<super::cluster::member_rpc::MemberRpc>, ApiError> {
        let members = self.process.finalization.members();
        members.ok_or_else(|| ApiError::unavailable("this node is starting or stopping"))
    }

    async fn query_table<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Table) -> R + Send + 'static,
    ) -> Result<R, ApiError> {
        let answer =
            frozen_queries::unless_hung(&self.process, self.shared.table.ask_soon(read)).await.flatten();
        frozen_queries::refuse_if_frozen(&self.shared)?;
        answer.ok_or_else(table_not_responding)
    }

    /// Returns the session table's two clocks in milliseconds: without and with the time in which the cluster
    /// had no leader. Falls back to the last published times if the table does not respond.
    pub(crate) async fn table_time(&self) -> (u64, u64) {
        let published = self.shared.table.published();
        let result = self.query_table(|table| (table.now_ms(), table.elapsed_ms())).await;
        result.unwrap_or_else(|_| (published.table_ms(), published.elapsed_ms()))
    }

    /// Brings the traffic counters of all sessions up to date, if that is cheap.
    pub(super) async fn update_counters(&self) {
        frozen_queries::unless_hung(&self.process, self.process.checkpoint.refresh()).await;
    }

    /// Builds one page of the session list. `now` is the result of [`Self::table_time`].
    pub(super) fn page(&self, rows: &[FoundSession], limit: usize, now: (u64, u64)) -> Page<SessionInfo> {
        let to_info = |(ids, row): &FoundSession| {
            session_info::build(&self.shared, &self.process.checkpoint, *ids, row, now)
        };
        let last = rows.last().filter(|_| rows.len() == limit);
        Page {
            items: rows.iter().map(to_info).collect(),
            after: last.map(|((tunnel, session), _)| TunnelOrSessionId::Session(*tunnel, *session)),
        }
    }
}

impl NodeBackend {
    /// Returns the status report, including all counters if `with_counters` is set.
    pub async fn status(&self, with_counters: bool) -> Result<StatusReport, ApiError> {
        // Wait for the table's thread, so that the report includes the effect of the operator's last command.
        self.table_time().await;
        let (shared, node) = (&self.shared, self.shared.clone());
        let census = why::blocking(move || Ok(StateCounts::from_directory(&node.directory))).await?;
        update_limit_usage(shared);
        let (pools, outside_pools, prefix_pools) = pools(shared);
        let (warnings, conditions) = status_warnings::node_conditions(shared, &self.process);
        let config = shared.config.load();
        let radius_attributes = shared.engine.subscribers.attribute_counts().report();
        Ok(StatusReport {
            vrfs: self.shared.vrfs.status(self.shared.directory.vrfs().in_use()),
            version: env!("CARGO_PKG_VERSION").into(),
            node: config.node.name.clone(),
            node_id: config.node.id,
            pid: std::process::id(),
            uptime_seconds: clock::since_boot().saturating_sub(self.process.started).as_secs(),
            data_dir: config.node.data_dir.display().to_string(),
            listen: shared.dataplane.addresses().iter().map(ToString::to_string).collect(),
            shards: self.shards(&census.tunnel_ids, &census.session_tunnels),
            service: self.process.service(shared),
            table: shared.table.published().status(),
            finalization: self.process.finalization.pending(shared),
            ride_through_remaining_seconds: crate::watchers::ride_through_status::remaining(shared)
                .map(|time| time.as_secs()),
            ipsec: ipsec::status(shared),
            fast_path: fast_path::build_status(&shared.dataplane, self.process.deposit.as_deref()),
            tun: TunStatus {
                name: config.tun.name.clone(),
                up: self.process.has_tun,
                text: self.process.tun_text.clone(),
            },
            tunnels: counts(census.tunnels),
            sessions: counts(census.sessions),
            pools,
            outside_pools,
            radius: shared.radius.servers().into_iter().map(radius_status).collect(),
            radius_attributes,
            prefix_pools,
            aggregates: shared.directory.aggregates().status(|_| true),
            limits: shared.metrics.limits(),
            counters: if with_counters {
                let mut rows = counters::rows(shared, &self.process.filters.load());
                rows.extend(shared.engine.subscribers.unknown_names().counters());
                rows.extend(shared.engine.subscribers.attribute_counts().counters());
                rows
            } else {
                Vec::new()
            },
            not_ready: crate::live_and_ready::membership_reasons(shared),
            warnings,
            conditions,
        })
    }

    /// Returns up to `limit` tunnels, ordered by ID and starting after the cursor `after`.
    pub async fn tunnels(
        &self,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Page<TunnelInfo>, ApiError> {
        let (shared, shards) = (self.shared.clone(), self.shared.dataplane.shards());
        let of_table = self.query_table(move |table| {
            let rest = table
                .tunnels()
                .filter(|(id, _)| after.is_none_or(|after| TunnelOrSessionId::Tunnel(*id) > after));
            rest.take(limit)
                .map(|(id, entry)| {
                    let owner = table.ownership(id.group()).owner;
                    TunnelInfo {
                        owner,
                        profile: shared.directory.profile_of(id, entry.row()),
                        ipsec: ipsec::of_tunnel(&shared, id),
                        ..tunnel_info(id, entry.row(), entry.session_count(), shards, table.now_ms())
                    }
                })
                .collect()
        });
        let items =
            of_table.await.unwrap_or_else(|_| frozen_queries::tunnel_infos(&self.shared, after, limit));
        let last = items.last().filter(|_| items.len() == limit);
        let after = last.and_then(|info| TunnelId::new(info.tunnel_id)).map(TunnelOrSessionId::Tunnel);
        Ok(Page { items, after })
    }

    async fn support_facts(
        &self,
        node: Option<NodeId>,
        personal: PersonalData,
    ) -> Result<holdfast_api::SupportFacts, ApiError> {
        match node {
            Some(node) => support_facts::of_member(self, node, personal).await,
            None => support_facts::of_this_node(self, personal).await,
        }
    }

    pub async fn sites(&self) -> Result<Vec<SiteInfo>, ApiError> {
        let (_, elapsed_ms) = self.table_time().await;
        Ok(sites::list(&self.shared, elapsed_ms))
    }

    pub async fn pseudowires(&self) -> Result<Vec<EthernetInfo>, ApiError> {
        let (_, elapsed_ms) = self.table_time().await;
        Ok(super::queries::pseudowires::all(&self.shared, &self.process.checkpoint, elapsed_ms))
    }

    /// Returns up to `limit` sessions of `user` or of all users, ordered by ID and starting after the cursor `after`.
    pub async fn sessions(
        &self,
        user: Option<&str>,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Page<SessionInfo>, ApiError> {
        if let Some(user) = user {
            // The result must include the effect of the operator's last command.
            self.table_time().await;
            return self
                .search_page(Search { user: Some(user.to_owned()), ..Search::default() }, after, limit)
                .await;
        }
        let rows = self.session_rows(after, limit).await?;
        Ok(self.page(&rows, limit, self.table_time().await))
    }

    pub(crate) async fn session_rows(
        &self,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Vec<FoundSession>, ApiError> {
        if after.is_none() {
            self.update_counters().await;
        }
        let shared = self.shared.clone();
        match self.query_table(move |table| rows_after(table, after, limit)).await {
            Ok(rows) => Ok(rows),
            Err(_) => {
                self.table_time().await;
                why::blocking(move || Ok(page_of(list_sessions(&shared, None), after, limit))).await
            }
        }
    }

    /// Returns the sessions that match the search text `query`.
    pub async fn find(&self, query: &str) -> Result<Vec<SessionInfo>, ApiError> {
        self.update_counters().await;
        why::find(&self.shared, &self.process, query).await
    }

    /// Returns the `holdfast why` report for the subscribers that match the search text `query`.
    pub async fn why(&self, query: &str, all: bool) -> Result<WhyReport, ApiError> {
        self.update_counters().await;
        match all {
            true => why::export(&self.shared, &self.process, query).await,
            false => {
                why::build_report(&self.shared, &self.process, query, why::parse_search_text(query)?).await
            }
        }
    }

    /// Returns the subscribers that held an address at a given time.
    pub async fn holder(
        &self,
        address: IpAddr,
        vrf: Option<String>,
        at_unix_s: u64,
    ) -> Result<HolderReport, ApiError> {
        why::holder(&self.shared, &self.process, (address, vrf), at_unix_s, None).await
    }

    /// Returns the measurements of a line or LAC for the last `seconds`.
    pub async fn series(&self, of: QualityQueryTarget, seconds: u64) -> Result<SeriesReport, ApiError> {
        let of = match of {
            QualityQueryTarget::Lac(name) => QualityQueryTarget::Lac(self.qualify_gone_lac(name)),
            of => of,
        };
        quality::series(&self.shared, &self.process.quality, of, seconds).await
    }

    /// Lists all LACs that have a tunnel.
    pub async fn lacs(&self) -> Result<Vec<LacInfo>, ApiError> {
        let lacs = quality::lacs(&self.shared, &self.process.quality).await;
        status_warnings::check_lac_loss(&self.process, &lacs);
        Ok(lacs)
    }

    /// Lists the problems of the whole cluster, the newest first.
    pub async fn problems(&self) -> Result<Vec<Condition>, ApiError> {
        self.lacs().await?;
        self.current_problems().await
    }

    pub async fn dismiss(&self, subject: &str, code: Option<&str>) -> Result<Vec<Condition>, ApiError> {
        problems::dismiss(self, subject, code).await
    }

    pub async fn timeline(&self, query: TimelineQuery) -> Result<TimelineReport, ApiError> {
        self.process.history.timeline().report(query).await
    }

    pub async fn trace(
        &self,
        request: trace::TraceRequest<'_>,
        time: Duration,
    ) -> Result<mpsc::Receiver<TraceLine>, ApiError> {
        trace::begin(&self.shared, &self.process, request, time).await
    }

    pub async fn forget(&self, user: &str) -> Result<Reply, ApiError> {
        why::forget(&self.shared, user).await
    }

    /// Starts disconnecting a tunnel or a session, and returns the number of affected sessions.
    pub async fn disconnect(&self, id: TunnelOrSessionId) -> Result<u64, ApiError> {
        let shared = &self.shared;
        frozen_queries::refuse_if_frozen(shared)?;
        disconnect::wait_if_unknown(shared, id).await;
        let missing = || ApiError::not_found(format!("{id} does not exist; see \"holdfast sessions\""));
        let sessions = match id {
            TunnelOrSessionId::Session(tunnel, session) => {
                shared.directory.session(tunnel, session).ok_or_else(missing)?;
                1
            }
            TunnelOrSessionId::Tunnel(tunnel) => {
                let sessions = self
                    .query_table(move |table| table.tunnel(tunnel).map(|entry| entry.session_count()))
                    .await?;
                sessions.ok_or_else(missing)? as u64
            }
        };
        disconnect::execute(shared, id).await?;
        Ok(sessions)
    }

    /// Starts the shutdown, and returns the number of sessions that are disconnected or kept.
    pub async fn shutdown(&self, disconnect: bool) -> Result<u64, ApiError> {
        if disconnect {
            frozen_queries::refuse_if_frozen(&self.shared)?;
        }
        // Refuse new calls at once, except on a cluster member that keeps its sessions: it accepts calls
        // until it has handed over its tunnels.
        if disconnect || self.shared.members.is_none() {
            self.shared.engine.gate.closing.store(true, Relaxed);
        }
        let why = if disconnect { StopReason::Disconnect } else { StopReason::Keep };
        let sent = self.stop.send(why).await;
        sent.map_err(|_| ApiError::unavailable(shutdown::ALREADY_STOPPING))?;
        Ok(self.shared.directory.sessions() as u64)
    }

    pub async fn cluster(&self, operation: ClusterOperation) -> Result<ClusterStatus, ApiError> {
        drain_and_rebalance::execute(&self.shared, &self.process, operation).await
    }

    async fn configuration(&self, operation: ConfigOperation) -> Result<Reply, ApiError> {
        let verified =
            async |hosts| Ok(Reply::Verified { checks: crate::verify::cluster(self, hosts).await? });
        match operation {
            ConfigOperation::CheckFile(path) => reload::check_file(self, path).await.map(Reply::FileChecked),
            ConfigOperation::Reload(options) => {
                reload::reload_members(self, options).await.map(Reply::ReloadedMembers)
            }
            ConfigOperation::ApplyRates => reload::apply_rates(self).await.map(Reply::RatesApplied),
            ConfigOperation::Verify => verified(Vec::new()).await,
            ConfigOperation::VerifyWith(hosts) => verified(hosts).await,
        }
    }

    pub async fn finalize(&self) -> Result<holdfast_api::Finalized, ApiError> {
        self.process.finalization.finalize(&self.shared).await
    }

    pub async fn revoke(&self, certificate: &str, node: NodeId) -> Result<ClusterStatus, ApiError> {
        drain_and_rebalance::revoke(&self.shared, &self.process, certificate, node).await
    }

    async fn audit_forwarding(&self) -> Result<Reply, ApiError> {
        require_fault_injection(&self.process)?;
        forwarding_audit::run(self.shared.clone(), self.process.filters.load_full()).await
    }

    async fn inject(&self, fault: InjectedFault) -> Result<(), ApiError> {
        let shared = &self.shared;
        require_fault_injection(&self.process)?;
        let missing = || ApiError::not_found("no such actor");
        match fault {
            InjectedFault::LoseRateLimit(id) => {
                forwarding_audit::lose_rate_limit(shared, id).ok_or_else(missing)?
            }
            InjectedFault::ForgetAddress(address) => {
                shared.engine.subscribers.lock_pools().default.forget(address)
            }
            InjectedFault::ShardPanic(index) => {
                let shard =
                    Some(index as usize).filter(|it| *it < shared.dataplane.shards()).ok_or_else(missing)?;
                shared.engine.shards[shard % shared.engine.shards.len()].send(ShardInput::InjectPanic);
            }
            InjectedFault::ActorPanic(TunnelOrSessionId::Tunnel(tunnel)) => {
                shared.directory.tunnel(tunnel).ok_or_else(missing)?;
                let operation = TunnelCommand::InjectPanic;
                shared.engine.command_tunnel(tunnel, operation);
            }
            InjectedFault::ActorPanic(TunnelOrSessionId::Session(tunnel, session)) => {
                shared.directory.session(tunnel, session).ok_or_else(missing)?;
                let operation = SessionCommand::InjectPanic;
                shared.engine.command_session((tunnel, session), operation);
            }
        }
        Ok(())
    }
}

fn require_fault_injection(process: &ProcessState) -> Result<(), ApiError> {
    let text = "fault injection is disabled: start the node with HOLDFAST_FAULT_INJECTION set";
    process.fault_injection.ok_or_else(|| ApiError::new(ErrorCode::NotAllowed, text))
}

pub(crate) fn table_not_responding() -> ApiError {
    ApiError::unavailable("the session table is not responding; try again")
}

/// Returns the session with this ID. The ID of a tunnel finds nothing.
pub(crate) fn find_session(shared: &NodeHandles, id: TunnelOrSessionId) -> Option<FoundSession> {
    let TunnelOrSessionId::Session(tunnel, session) = id else { return None };
    Some(((tunnel, session), shared.directory.session(tunnel, session)?.row))
}
