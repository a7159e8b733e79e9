//! The server side of the control socket.
//!
//! A connection carries one request after another, and each response is a series of lines that ends with `End` or
//! `Error`. Lists are fetched from the backend and written page by page, so 100,000 sessions need no more memory than
//! one page. The number of connections, the size of a request, and the time to send or receive a line are all limited.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_telemetry::metrics::{Limit, Metrics};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OnceCell, Semaphore, mpsc};
use tokio::time::timeout;

use super::types::{ApiError, Page, Reply, Request, TunnelOrSessionId, VERSION, VersionedRequest};
use super::why_report::TraceLine;
use super::{Listener, OperatorAction, RequestOptions, audit};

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

/// What a node answers to a request.
#[derive(Debug)]
pub enum Answer {
    /// All replies, or one page of a long list.
    Replies(Page<Reply>),
    /// The lines of a trace, as they occur.
    Trace(mpsc::Receiver<TraceLine>),
}

impl Answer {
    /// A complete list, with one reply for each item.
    pub fn list<T>(items: Vec<T>, reply: fn(Box<T>) -> Reply) -> Self {
        Self::page(Page { items, after: None }, reply)
    }

    pub fn page<T>(page: Page<T>, reply: fn(Box<T>) -> Reply) -> Self {
        let items = page.items.into_iter().map(|item| reply(Box::new(item))).collect();
        Self::Replies(Page { items, after: page.after })
    }
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Self {
        Self::Replies(Page { items: vec![reply], after: None })
    }
}

/// The node behind the control socket. It runs on the API's own runtime, so a slow answer delays only its own
/// connection.
pub trait ApiBackend: Send + Sync + 'static {
    /// Answers a request. A long list comes in pages of [`ITEMS_PER_PAGE`]: the server repeats the request with
    /// the cursor of the previous page in `after`.
    fn handle(
        &self,
        request: Request,
        after: Option<TunnelOrSessionId>,
    ) -> impl Future<Output = Result<Answer, ApiError>> + Send;

    /// Fails if a shutdown that is meant to keep the sessions would lose them.
    fn check_shutdown(&self) -> impl Future<Output = Result<(), ApiError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Waits until a node that disconnects its sessions has finished, and fails if Stops are left.
    fn disconnect_outcome(&self) -> impl Future<Output = Result<(), ApiError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Records a command in the timeline. `failure` is its error.
    fn record_action(&self, _action: OperatorAction, _failure: Option<&ApiError>) {}

    /// Returns the user name of a session, for the audit log.
    fn user_of(&self, _session: TunnelOrSessionId) -> Option<String> {
        None
    }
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
    let _ = writer.send(&Reply::Error(ApiError::unavailable(message))).await;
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
    if oversized {
        return Err(ApiError::bad_request(format!("a request can be at most {MAX_REQUEST} bytes long")));
    }
    // Check the version first, because a request of another version may have a different structure.
    #[derive(serde::Deserialize)]
    struct RequestVersion {
        version: u32,
    }
    let RequestVersion { version } = serde_json::from_slice(line)
        .map_err(|error| ApiError::bad_request(format!("invalid request: {error}")))?;
    if version != VERSION {
        return Err(ApiError::bad_request(format!(
            "the request uses API version {version}, but this node supports version {VERSION}; use the same \
             holdfast binary as the running daemon"
        )));
    }
    let envelope: VersionedRequest = serde_json::from_slice(line)
        .map_err(|error| ApiError::bad_request(format!("invalid request: {error}")))?;
    Ok(envelope.request)
}

/// As [`handle_request`], and records a command in the timeline.
async fn handle_and_record<B: ApiBackend>(
    mut request: Request,
    operator: impl Future<Output = &String>,
    backend: &B,
    writer: &mut ReplyWriter,
) -> io::Result<Result<u64, ApiError>> {
    // Intercepts have their own audit log.
    if let Request::Intercept { operator: name, .. } = &mut request {
        *name = format!("Unix user {}", operator.await);
        return handle_request(request, backend, writer).await;
    }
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
    let (mut count, mut after) = (0, None);
    loop {
        let page = match backend.handle(request.clone(), after).await {
            Ok(Answer::Replies(page)) => page,
            Ok(Answer::Trace(lines)) => return writer.stream_trace(lines).await.map(Ok),
            Err(error) => return Ok(Err(error)),
        };
        for reply in &page.items {
            writer.send(reply).await?;
            count += 1;
        }
        // The cursor must advance, or a faulty backend would cause an endless loop.
        if page.after <= after {
            return Ok(Ok(count));
        }
        after = page.after;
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
