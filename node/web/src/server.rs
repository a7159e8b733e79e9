//! The thread that serves the HTTP API and the console. No other work of the node runs on it, so a flood of
//! requests or TLS handshakes delays nothing else.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::response::Response;
use holdfast_config::WebConfig;
use holdfast_daemon::cluster::member_rpc::MemberRpc;
use holdfast_monitoring::http::connections::{self, Stream};
use holdfast_monitoring::http::{ConnectionSlot, ConnectionSlots, ReloadingCertificate};
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::runtime::{Builder, Handle};

use super::reverse_proxy::Scheme;
use super::{WebState, console, with_security_headers};

/// Threads for searches, disk reads and password checks. With the server's own thread, they bound its CPU use.
const BLOCKING_THREADS: usize = 3;

/// Why the server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen for the HTTP API on {0}: {1}; check [web] listen")]
    Listen(SocketAddr, io::Error),
    #[error("cannot serve the HTTP API over TLS: {0}; check [web] certificate and key")]
    Certificate(String),
    #[error("cannot start the thread of the HTTP API: {0}")]
    Thread(#[from] io::Error),
}

/// Handle of the web server, which runs until the process exits.
#[derive(Debug)]
pub struct Server {
    runtime: Handle,
    certificate: Option<Arc<ReloadingCertificate>>,
    slots: Arc<ConnectionSlots>,
    handler: Arc<RequestHandler>,
}

/// The connection on which a request has arrived.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    /// The peer's address, or the client's address that a trusted proxy has reported.
    pub client: IpAddr,
    pub scheme: Scheme,
    pub slot: Arc<ConnectionSlot>,
}

struct RequestHandler {
    /// Empty while the node starts.
    router: OnceLock<Router>,
    starting: Box<dyn Fn() -> String + Send + Sync>,
    metrics: Arc<Metrics>,
}

impl Server {
    /// Starts the server's thread. Until [`Self::hand_over`], every request is refused with the text that
    /// `starting` returns.
    pub fn start(
        config: &WebConfig,
        metrics: Arc<Metrics>,
        starting: impl Fn() -> String + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        let certificate = config.tls.clone().map(|files| ReloadingCertificate::read("[web]", files));
        let certificate = certificate.transpose().map_err(StartError::Certificate)?;
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(BLOCKING_THREADS)
            .thread_name("web-blocking")
            .build()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("web".into());
        thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(Self {
            runtime: handle,
            certificate: certificate.map(Arc::new),
            slots: ConnectionSlots::new(metrics.clone(), Limit::WebConnections),
            handler: Arc::new(RequestHandler {
                router: OnceLock::new(),
                starting: Box::new(starting),
                metrics,
            }),
        })
    }

    /// Starts listening on `address`.
    pub fn listen(&self, address: SocketAddr) -> Result<(), StartError> {
        let _on_own_thread = self.runtime.enter();
        let listener = connections::listen(address).map_err(|error| StartError::Listen(address, error))?;
        let handler = self.handler.clone();
        let scheme = if self.certificate.is_some() { Scheme::Https } else { Scheme::Http };
        let serve = move |stream, client: SocketAddr, slot| {
            let client = client.ip().to_canonical();
            handler.clone().serve_connection(stream, Connection { client, scheme, slot })
        };
        tokio::spawn(connections::accept(listener, self.certificate.clone(), self.slots.clone(), serve));
        tracing::info!(%address, tls = self.certificate.is_some(), "serving the console and the HTTP API");
        Ok(())
    }

    /// Enables the routes. Call it when the node is ready.
    pub fn hand_over(&self, members: Arc<MemberRpc>) {
        let handler = self.handler.clone();
        self.runtime.spawn(async move { _ = handler.router.set(WebState::start(members)) });
    }
}

impl RequestHandler {
    async fn serve_connection(self: Arc<Self>, stream: Box<dyn Stream>, connection: Connection) {
        let service = service_fn(|mut request: Request<Incoming>| {
            request.extensions_mut().insert(connection.clone());
            async { Ok::<_, !>(with_security_headers(self.handle_request(request).await)) }
        });
        if let Err(error) = connections::http1().serve_connection(TokioIo::new(stream), service).await {
            tracing::debug!(%error, "an HTTP connection ended early");
        }
    }

    async fn handle_request(&self, request: Request<Incoming>) -> Response {
        self.metrics.count(Counter::WebRequests);
        // Yield, so that pipelined requests cannot starve other connections.
        tokio::task::yield_now().await;
        let Some(router) = self.router.get() else {
            let Ok(response) =
                TowerToHyperService::new(console::while_starting((self.starting)())).call(request).await;
            return response;
        };
        let Ok(response) = TowerToHyperService::new(router.clone()).call(request).await;
        let is_bad = response.status() == hyper::StatusCode::BAD_REQUEST;
        self.metrics.add(Counter::WebBadRequests, is_bad.into());
        response
    }
}

impl std::fmt::Debug for RequestHandler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestHandler").finish_non_exhaustive()
    }
}
