//! The server side of the control socket.
//!
//! A connection carries one request after another, and each response is a series of lines that ends with `End` or
//! `Error`. Lists are fetched from the backend and written page by page, so 100,000 sessions need no more memory than
//! one page. The number of connections, the size of a request, and the time to send or receive a line are all limited.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_telemetry::metrics::{Limit, Metrics};
use holdfast_telemetry::redaction::PersonalData;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OnceCell, Semaphore, mpsc};
use tokio::time::timeout;

use super::cluster::{ClusterOperation, ClusterStatus};
use super::pseudowire::EthernetInfo;
use super::site::SiteInfo;
use super::types::{
    ApiError, ErrorCode, InjectedFault, Page, ReloadReport, Reply, Request, SessionInfo, StatusReport,
    TunnelInfo, TunnelOrSessionId, VERSION, VersionedRequest,
};
use super::why_report::{TraceLine, WhyReport};
use super::{
    Condition, HolderReport, LacInfo, Listener, OperatorAction, QualityQueryTarget, RequestOptions,
    SeriesReport, TimelineQuery, TimelineReport, audit,
};

/// Maximum number of concurrent connections. Further connections get an error and are closed.
pub const MAX_CONNECTIONS: usize = 32;
/// Maximum length of a request line, in bytes.
pub(crate) const MAX_REQUEST: u64 = 16 * 1024;
/// Number of items fetched from the backend at a time.
pub const ITEMS_PER_PAGE: usize = 512;
/// A client that sends or reads nothing for this long is disconnected.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// An idle trace sends an empty line at this interval.
const TRACE_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of lines in one trace.
const TRACE_LINES_MAX: u64 = 100_000;
/// The idle timeout after a shutdown request. The client keeps its connection open until the process exits,
/// and disconnecting 100,000 sessions takes a while.
const SHUTDOWN_CLIENT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The node's handlers for control socket requests. They run on the API's own runtime, so a slow handler
/// delays only its own connection.
pub trait ApiBackend: Send + Sync + 'static {
    /// Returns the status report, including all counters if `counters` is set.
    fn status(&self, counters: bool) -> impl Future<Output = Result<StatusReport, ApiError>> + Send;

    /// Returns this node's or another member's part of a support bundle.
    fn support_facts(
        &self,
        _node: Option<NodeId>,
        _personal: PersonalData,
    ) -> impl Future<Output = Result<super::SupportFacts, ApiError>> + Send {
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, "this node is still starting")))
    }

    /// Lists all site-to-site tunnels.
    fn sites(&self) -> impl Future<Output = Result<Vec<SiteInfo>, ApiError>> + Send;
    /// Lists all Ethernet pseudowires.
    fn pseudowires(&self) -> impl Future<Output = Result<Vec<EthernetInfo>, ApiError>> + Send;

    /// Returns up to `limit` tunnels, ordered by ID and starting after the cursor `after`.
    fn tunnels(
        &self,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> impl Future<Output = Result<Page<TunnelInfo>, ApiError>> + Send;

    /// Returns up to `limit` sessions of `user` or of all users, ordered by ID and starting after the cursor
    /// `after`.
    fn sessions(
        &self,
        user: Option<&str>,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> impl Future<Output = Result<Page<SessionInfo>, ApiError>> + Send;

    /// Returns the sessions that match the search text `query`.
    fn find(&self, query: &str) -> impl Future<Output = Result<Vec<SessionInfo>, ApiError>> + Send;

    /// Returns the `holdfast why` report for the subscribers that match the search text `query`.
    fn why(&self, query: &str, all: bool) -> impl Future<Output = Result<WhyReport, ApiError>> + Send;

    /// Returns the subscribers that held an address at a given time.
    fn holder(
        &self,
        address: IpAddr,
        at_unix_s: u64,
    ) -> impl Future<Output = Result<HolderReport, ApiError>> + Send;

    /// Like [`Self::holder`], in one VRF.
    fn holder_in_vrf(
        &self,
        _address: IpAddr,
        _vrf: String,
        _at_unix_s: u64,
    ) -> impl Future<Output = Result<HolderReport, ApiError>> + Send {
        async { Err(ApiError::new(ErrorCode::NotFound, "this node has no VRFs")) }
    }

    /// Returns the measurements of a line or LAC for the last `seconds`.
    fn series(
        &self,
        of: QualityQueryTarget,
        seconds: u64,
    ) -> impl Future<Output = Result<SeriesReport, ApiError>> + Send;

    /// Lists all LACs that have a tunnel.
    fn lacs(&self) -> impl Future<Output = Result<Vec<LacInfo>, ApiError>> + Send;

    /// Traces the subscribers that match `query` for the duration `time`, optionally including their data
    /// packets.
    fn trace(
        &self,
        query: &str,
        time: Duration,
        with_packets: bool,
    ) -> impl Future<Output = Result<mpsc::Receiver<TraceLine>, ApiError>> + Send;

    /// Waits until a node that disconnects its sessions has finished, and fails if Stops are left.
    fn disconnect_outcome(&self) -> impl Future<Output = Result<(), ApiError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Deletes a user's stored data, and returns [`Reply::Forgotten`].
    fn forget(&self, user: &str) -> impl Future<Output = Result<Reply, ApiError>> + Send;

    /// Starts disconnecting a tunnel or a session, and returns the number of affected sessions.
    fn disconnect(&self, id: TunnelOrSessionId) -> impl Future<Output = Result<u64, ApiError>> + Send;

    /// Starts the shutdown, and returns the number of sessions that are disconnected or kept. The client then
    /// waits for the connection to close when the process exits.
    fn shutdown(&self, disconnect: bool) -> impl Future<Output = Result<u64, ApiError>> + Send;

    /// Reloads the configuration.
    fn reload(&self) -> impl Future<Output = Result<ReloadReport, ApiError>> + Send;

    /// Tests or applies a configuration.
    fn configuration(
        &self,
        _operation: super::ConfigOperation,
    ) -> impl Future<Output = Result<Reply, ApiError>> + Send {
        let text = "this node is still starting; see \"holdfast status\"";
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, text)))
    }

    /// Runs a cluster command, and returns the resulting cluster status.
    fn cluster(
        &self,
        operation: ClusterOperation,
    ) -> impl Future<Output = Result<ClusterStatus, ApiError>> + Send;

    /// Lists the problems of the whole cluster, the newest first.
    fn problems(&self) -> impl Future<Output = Result<Vec<Condition>, ApiError>> + Send {
        let text = "this node is still starting; see \"holdfast status\"";
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, text)))
    }

    /// Dismisses the problems of a subject on all members, and returns them.
    fn dismiss(
        &self,
        _subject: &str,
        _code: Option<&str>,
    ) -> impl Future<Output = Result<Vec<Condition>, ApiError>> + Send {
        let text = "nothing was dismissed: this node is still starting; see \"holdfast status\"";
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, text)))
    }

    /// Returns a part of the timeline.
    fn timeline(
        &self,
        _query: TimelineQuery,
    ) -> impl Future<Output = Result<TimelineReport, ApiError>> + Send {
        let text = "this node is still starting; see \"holdfast status\"";
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, text)))
    }

    /// Fails if a shutdown that is meant to keep the sessions would lose them.
    fn check_shutdown(&self) -> impl Future<Output = Result<(), ApiError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Records a command in the timeline. `failure` is its error.
    fn record_action(&self, _action: OperatorAction, _failure: Option<&ApiError>) {}

    /// Finalizes an upgrade.
    fn finalize(&self) -> impl Future<Output = Result<super::Finalized, ApiError>> + Send {
        let text = "the upgrade was not finalized: this node is still starting; see \"holdfast status\"";
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, text)))
    }

    /// Revokes a certificate of `node` on all members. `certificate` is its SHA-256 fingerprint.
    fn revoke(
        &self,
        certificate: &str,
        node: NodeId,
    ) -> impl Future<Output = Result<ClusterStatus, ApiError>> + Send;

    /// Returns the user name of a session, for the audit log.
    fn user_of(&self, _session: TunnelOrSessionId) -> Option<String> {
        None
    }

    /// Returns [`Reply::ForwardingAudit`], if the process was started with fault injection enabled.
    fn audit_forwarding(&self) -> impl Future<Output = Result<Reply, ApiError>> + Send {
        std::future::ready(Err(ApiError::new(ErrorCode::Unavailable, "this node is still starting")))
    }

    /// Injects a fault, if the process was started with fault injection enabled.
    fn inject(&self, fault: InjectedFault) -> impl Future<Output = Result<(), ApiError>> + Send;
}

/// Serves the control socket until the future is dropped. Requires a tokio runtime with I/O and timers.
pub async fn serve<B: ApiBackend>(
    listener: &Listener,
    backend: Arc<B>,
    metrics: Arc<Metrics>,
) -> io::Result<()> {
    let socket = UnixListener::from_std(listener.try_clone_socket()?)?;
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    metrics.set_limit(Limit::ApiConnections, MAX_CONNECTIONS as u64);
    loop {
        let stream = match socket.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                // The process is probably out of file descriptors. Retry later; clients wait in the backlog.
                tracing::warn!(%error, "cannot accept a connection on the control socket");
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            }
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            metrics.hit(Limit::ApiConnections);
            tokio::spawn(refuse_connection(stream));
            continue;
        };
        metrics.set_current(Limit::ApiConnections, (MAX_CONNECTIONS - permits.available_permits()) as u64);
        let (backend, metrics, permits) = (Arc::clone(&backend), Arc::clone(&metrics), Arc::clone(&permits));
        tokio::spawn(async move {
            // Clients often disconnect early, for example with `| head`.
            if let Err(error) = handle_connection(stream, &*backend).await {
                tracing::debug!(%error, "a connection on the control socket ended early");
            }
            drop(permit);
            metrics
                .set_current(Limit::ApiConnections, (MAX_CONNECTIONS - permits.available_permits()) as u64);
        });
    }
}

async fn refuse_connection(stream: UnixStream) {
    let (_, writer) = stream.into_split();
    let message = format!(
        "too many clients: {MAX_CONNECTIONS} connections are open on the control socket; try again later"
    );
    let mut writer = ReplyWriter::new(writer);
    // Ignore errors, because the client may already have disconnected.
    let _ = writer.send(&Reply::Error(ApiError::new(ErrorCode::Unavailable, message))).await;
    let _ = writer.flush().await;
}

async fn handle_connection<B: ApiBackend>(stream: UnixStream, backend: &B) -> io::Result<()> {
    let (operator, name) = (audit::OperatorIdentity::of(&stream), OnceCell::new());
    let (reader, writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    let mut writer = ReplyWriter::new(writer);
    let mut line = Vec::new();
    let mut time_limit = CLIENT_TIMEOUT;
    loop {
        line.clear();
        let mut limited = (&mut reader).take(MAX_REQUEST);
        if timeout(time_limit, limited.read_until(b'\n', &mut line)).await?? == 0 {
            return Ok(());
        }
        let oversized = line.len() as u64 == MAX_REQUEST && !line.ends_with(b"\n");
        let request = admit(&line, oversized, backend).await;
        let disconnects = matches!(request, Ok(Request::Shutdown { disconnect: true }));
        let outcome = match request {
            Ok(request) => {
                audit::log_request(operator, &request);
                if matches!(request, Request::Shutdown { .. }) {
                    time_limit = SHUTDOWN_CLIENT_TIMEOUT;
                }
                writer.accessed = audit::AccessedSubscribers::of(operator, &request, backend);
                let name = name.get_or_init(|| audit::operator_name(operator));
                handle_and_record(request, name, backend, &mut writer).await?
            }
            Err(error) => Err(error),
        };
        drop(writer.accessed.take());
        let last = match outcome {
            Ok(count) => Reply::End { count },
            Err(error) => Reply::Error(error),
        };
        writer.send(&last).await?;
        writer.flush().await?;
        if disconnects
            && matches!(last, Reply::End { .. })
            && let Err(error) = backend.disconnect_outcome().await
        {
            writer.send(&Reply::Error(error)).await?;
            writer.flush().await?;
        }
        if oversized {
            return Ok(());
        }
    }
}

/// Parses a request, and refuses a harmful shutdown before the audit log would report the node as stopped.
async fn admit(line: &[u8], oversized: bool, backend: &impl ApiBackend) -> Result<Request, ApiError> {
    let request = parse_request(line, oversized)?;
    let is_forced = || serde_json::from_slice(line).is_ok_and(|options: RequestOptions| options.force);
    if matches!(request, Request::Shutdown { disconnect: false }) && !is_forced() {
        backend.check_shutdown().await?;
    }
    Ok(request)
}

fn parse_request(line: &[u8], oversized: bool) -> Result<Request, ApiError> {
    let bad = |message: String| ApiError::new(ErrorCode::BadRequest, message);
    if oversized {
        return Err(bad(format!("a request can be at most {MAX_REQUEST} bytes long")));
    }
    // Check the version first, because a request of another version may have a different structure.
    #[derive(serde::Deserialize)]
    struct RequestVersion {
        version: u32,
    }
    let RequestVersion { version } =
        serde_json::from_slice(line).map_err(|error| bad(format!("invalid request: {error}")))?;
    if version != VERSION {
        return Err(bad(format!(
            "the request uses API version {version}, but this node supports version {VERSION}; use the same \
             holdfast binary as the running daemon"
        )));
    }
    let envelope: VersionedRequest =
        serde_json::from_slice(line).map_err(|error| bad(format!("invalid request: {error}")))?;
    Ok(envelope.request)
}

/// Sends a complete list, one reply per item.
async fn stream_all<T>(
    items: Result<Vec<T>, ApiError>,
    reply: fn(Box<T>) -> Reply,
    writer: &mut ReplyWriter,
) -> io::Result<Result<u64, ApiError>> {
    let items = match items {
        Ok(items) => items,
        Err(error) => return Ok(Err(error)),
    };
    let count = items.len() as u64;
    for item in items {
        writer.send(&reply(Box::new(item))).await?;
    }
    Ok(Ok(count))
}

/// As [`handle_request`], and records a command in the timeline.
async fn handle_and_record<B: ApiBackend>(
    request: Request,
    operator: impl Future<Output = &String>,
    backend: &B,
    writer: &mut ReplyWriter,
) -> io::Result<Result<u64, ApiError>> {
    let action = match OperatorAction::of(&request, backend) {
        Some(action) => Some(action.by(operator.await)),
        None => None,
    };
    let outcome = handle_request(request, backend, writer).await?;
    if let Some(action) = action {
        backend.record_action(action, outcome.as_ref().err());
    }
    Ok(outcome)
}

/// Sends all replies to a request except the final `End` or `Error`, and returns their number.
async fn handle_request<B: ApiBackend>(
    request: Request,
    backend: &B,
    writer: &mut ReplyWriter,
) -> io::Result<Result<u64, ApiError>> {
    let reply = match request {
        Request::Status { counters } => {
            backend.status(counters).await.map(|report| Reply::Status(Box::new(report)))
        }
        Request::Tunnels => {
            let page = |after| backend.tunnels(after, ITEMS_PER_PAGE);
            return stream_pages(page, |info| Reply::Tunnel(Box::new(info)), writer).await;
        }
        Request::Sites => return stream_all(backend.sites().await, Reply::Site, writer).await,
        Request::Pseudowires => {
            return stream_all(backend.pseudowires().await, Reply::Pseudowire, writer).await;
        }
        Request::Sessions { user } => {
            let page = |after| backend.sessions(user.as_deref(), after, ITEMS_PER_PAGE);
            return stream_pages(page, |info| Reply::Session(Box::new(info)), writer).await;
        }
        Request::Find { who } => return stream_all(backend.find(&who).await, Reply::Session, writer).await,
        Request::Why { who, all } => backend.why(&who, all).await.map(|report| Reply::Why(Box::new(report))),
        Request::HolderInVrf { address, vrf, at_unix_s } => {
            backend.holder_in_vrf(address, vrf, at_unix_s).await.map(|report| Reply::Holder(Box::new(report)))
        }
        Request::Holder { address, at_unix_s } => {
            backend.holder(address, at_unix_s).await.map(|report| Reply::Holder(Box::new(report)))
        }
        Request::Series { of, seconds } => {
            backend.series(of, seconds).await.map(|report| Reply::Series(Box::new(report)))
        }
        Request::Problems => return stream_all(backend.problems().await, Reply::Problem, writer).await,
        Request::Dismiss { subject, code } => {
            let dismissed = backend.dismiss(&subject, code.as_deref()).await;
            return stream_all(dismissed, Reply::Problem, writer).await;
        }
        Request::Timeline(query) => backend.timeline(query).await.map(Box::new).map(Reply::Timeline),
        Request::Lacs => return stream_all(backend.lacs().await, Reply::Lac, writer).await,
        Request::Trace { who, seconds, packets } => {
            let time = Duration::from_secs(seconds);
            return match backend.trace(&who, time, !packets.is_empty()).await {
                Ok(lines) => writer.stream_trace(lines).await.map(Ok),
                Err(error) => Ok(Err(error)),
            };
        }
        Request::Forget { user } => backend.forget(&user).await,
        Request::Disconnect { id } => {
            backend.disconnect(id).await.map(|sessions| Reply::Disconnected { sessions })
        }
        Request::Shutdown { disconnect } => {
            backend.shutdown(disconnect).await.map(|sessions| Reply::ShuttingDown { sessions })
        }
        Request::Reload => backend.reload().await.map(Reply::Reloaded),
        Request::Configuration { operation } => backend.configuration(operation).await,
        Request::Cluster { operation } => {
            backend.cluster(operation).await.map(|status| Reply::Cluster(Box::new(status)))
        }
        Request::Finalize => backend.finalize().await.map(Reply::Finalized),
        Request::Revoke { certificate, node } => {
            backend.revoke(&certificate, node).await.map(|status| Reply::Cluster(Box::new(status)))
        }
        Request::SupportFacts { node, personal_data } => {
            backend.support_facts(node, personal_data).await.map(|facts| Reply::SupportFacts(Box::new(facts)))
        }
        Request::AuditForwarding => backend.audit_forwarding().await,
        Request::Inject { fault } => backend.inject(fault).await.map(|()| Reply::Injected),
    };
    match reply {
        Ok(reply) => writer.send(&reply).await.map(|()| Ok(1)),
        Err(error) => Ok(Err(error)),
    }
}

async fn stream_pages<T, F>(
    mut page: impl FnMut(Option<TunnelOrSessionId>) -> F,
    reply: impl Fn(T) -> Reply,
    writer: &mut ReplyWriter,
) -> io::Result<Result<u64, ApiError>>
where
    F: Future<Output = Result<Page<T>, ApiError>> + Send,
{
    let (mut count, mut after) = (0, None);
    loop {
        let Page { items, after: next } = match page(after).await {
            Ok(page) => page,
            Err(error) => return Ok(Err(error)),
        };
        for item in items {
            writer.send(&reply(item)).await?;
            count += 1;
        }
        // The cursor must advance, or a faulty backend would cause an endless loop.
        if next.is_none() || next <= after {
            return Ok(Ok(count));
        }
        after = next;
    }
}

/// Writes replies as JSON lines. Each write must finish within [`CLIENT_TIMEOUT`].
struct ReplyWriter {
    inner: BufWriter<OwnedWriteHalf>,
    line: Vec<u8>,
    accessed: Option<audit::AccessedSubscribers>,
}

impl ReplyWriter {
    fn new(inner: OwnedWriteHalf) -> Self {
        Self { inner: BufWriter::with_capacity(64 * 1024, inner), line: Vec::new(), accessed: None }
    }

    async fn send(&mut self, reply: &Reply) -> io::Result<()> {
        if let Some(accessed) = &mut self.accessed {
            accessed.add(reply);
        }
        self.line.clear();
        serde_json::to_writer(&mut self.line, reply)?;
        self.line.push(b'\n');
        timeout(CLIENT_TIMEOUT, self.inner.write_all(&self.line)).await?
    }

    /// Sends trace lines as they arrive. While the trace is idle, sends keepalives to detect a disconnected
    /// client.
    async fn stream_trace(&mut self, mut lines: mpsc::Receiver<TraceLine>) -> io::Result<u64> {
        for count in 0.. {
            let line = match timeout(TRACE_KEEPALIVE_INTERVAL, lines.recv()).await {
                Ok(Some(line)) if count < TRACE_LINES_MAX => line,
                Ok(_) => return Ok(count),
                Err(_) => TraceLine::default(),
            };
            self.send(&Reply::Traced(Box::new(line))).await?;
            self.flush().await?;
        }
        Ok(0)
    }

    async fn flush(&mut self) -> io::Result<()> {
        timeout(CLIENT_TIMEOUT, self.inner.flush()).await?
    }
}
