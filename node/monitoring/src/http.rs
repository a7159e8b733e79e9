//! The HTTP server for health checks and metrics, which Prometheus, Kubernetes and load balancers use.
//!
//! | Path | Status | Body |
//! |---|---|---|
//! | `/live` | 200, or 503 if this process should be restarted | The reason for a 503 |
//! | `/ready` | 200 if this node would serve a new subscriber, otherwise 503 | The reasons for a 503, one per line |
//! | `/metrics` | 200 | All metrics, for Prometheus |
//!
//! The caller supplies the content through [`MonitoringSource`]. This module handles the connections, and limits their
//! number and duration. All endpoints are read-only. No client can lock out a health probe: at the connection
//! limit an old connection is closed for each new one, and connections take turns to have their requests
//! served.

mod connection_limit;
pub mod connections;
pub mod exposition;
mod tls;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};

pub use self::connection_limit::{ConnectionSlot, ConnectionSlots};
use self::connections::{CONNECTION_LIFETIME_MAX, Stream, listen};
pub use self::tls::ReloadingCertificate;
use holdfast_config::sections::http::HttpConfig;

/// The minimum pause between two renderings of `/metrics`, so that scrapes leave time for probes and for the
/// other tasks of this thread.
const METRICS_PAUSE: Duration = Duration::from_millis(20);

const TEXT: &str = "text/plain; charset=utf-8";
const OVERVIEW: &str = "holdfast\n\n\
    /live     liveness: fails if the process should be restarted\n\
    /ready    readiness: fails if this node cannot accept calls\n\
    /metrics  Prometheus metrics\n";

/// Supplies the content of the health and metrics endpoints.
pub trait MonitoringSource: Send + Sync + 'static {
    /// Returns the reasons why this process should be restarted. Empty if it is healthy.
    fn unwell(&self) -> impl Future<Output = Vec<String>> + Send;

    /// Returns the reasons why this node would not serve a new subscriber. Empty if it is ready.
    fn unready(&self) -> impl Future<Output = Vec<String>> + Send;

    /// Whether the node can become ready only if a rolling update goes on to the next member.
    fn awaits_next_restart(&self) -> bool {
        false
    }

    /// Returns all metrics in the format that [`exposition`] writes.
    fn metrics(&self) -> impl Future<Output = String> + Send;
}

/// Why the HTTP server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The listen address cannot be bound.
    #[error("cannot listen for HTTP on {0}: {1}; check [http] listen")]
    Listen(SocketAddr, io::Error),
    /// The certificate or its key cannot be loaded.
    #[error("cannot serve HTTPS: {0}; check [http] certificate")]
    Certificate(String),
}

/// Listening sockets that do not accept connections yet.
pub struct Sockets {
    listeners: Vec<TcpListener>,
    certificate: Option<ReloadingCertificate>,
}

impl std::fmt::Debug for Sockets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Sockets").field(&self.listeners).finish()
    }
}

impl Sockets {
    /// Opens all configured listeners. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Returns the first error, and leaves no socket open.
    pub async fn open(config: Option<&HttpConfig>) -> Result<Self, HttpError> {
        let mut listeners = Vec::new();
        for address in config.iter().flat_map(|config| &config.listen) {
            listeners.push(listen(*address).map_err(|error| HttpError::Listen(*address, error))?);
        }
        let files = config.and_then(|config| config.tls.clone());
        let certificate = files.map(|files| ReloadingCertificate::read("[http]", files)).transpose();
        Ok(Self { listeners, certificate: certificate.map_err(HttpError::Certificate)? })
    }

    /// Returns one future per listener, which serves requests until it is dropped.
    pub fn serve<P: MonitoringSource>(
        self,
        pages: &Arc<P>,
        slots: &Arc<ConnectionSlots>,
    ) -> Vec<impl Future<Output = ()> + Send + use<P>> {
        let server =
            Arc::new(MonitoringServer { pages: pages.clone(), next_scrape: Mutex::new(Instant::now()) });
        let handler = move |stream, _, slot: Arc<ConnectionSlot>| {
            let server = server.clone();
            async move {
                tokio::select! {
                    biased;
                    () = server.serve_connection(stream, &slot) => {}
                    () = sleep(CONNECTION_LIFETIME_MAX) => {}
                }
            }
        };
        let certificate = self.certificate.map(Arc::new);
        let accept =
            |listener| connections::accept(listener, certificate.clone(), slots.clone(), handler.clone());
        self.listeners.into_iter().map(accept).collect()
    }
}

/// What the listeners and their connections share.
struct MonitoringServer<P> {
    pages: Arc<P>,
    /// When `/metrics` may be rendered again; locked while it is rendered.
    next_scrape: Mutex<Instant>,
}

impl<P: MonitoringSource> MonitoringServer<P> {
    async fn serve_connection(&self, stream: Box<dyn Stream>, slot: &ConnectionSlot) {
        let service = service_fn(move |request: Request<Incoming>| async move {
            let mut response = self.handle_request(request.method(), request.uri(), slot).await;
            match slot.may_keep_alive() {
                // Yield, so that one client's pipelined requests cannot starve other connections.
                true => yield_now().await,
                false => drop(response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"))),
            }
            Ok::<_, !>(response)
        });
        let connection = connections::http1()
            // A client may shut down its sending side once its request is out.
            .half_close(true)
            .serve_connection(TokioIo::new(stream), service);
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an HTTP connection ended early");
        }
    }

    async fn handle_request(
        &self,
        method: &Method,
        uri: &Uri,
        slot: &ConnectionSlot,
    ) -> Response<Full<Bytes>> {
        if method != Method::GET && method != Method::HEAD {
            let mut refusal =
                page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD are allowed\n".to_owned());
            refusal.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        match uri.path() {
            "/live" => probe_response("live", &slot.protecting(self.pages.unwell()).await),
            // This is a query parameter because older releases ignore it, and the Helm chart must work with
            // their images too.
            "/ready" if uri.query() == Some("rollout") && self.pages.awaits_next_restart() => {
                probe_response("waiting for the restart of a frozen member", &[])
            }
            "/ready" => probe_response("ready", &slot.protecting(self.pages.unready()).await),
            "/metrics" => page(StatusCode::OK, exposition::CONTENT_TYPE, self.scrape().await),
            "/" => page(StatusCode::OK, TEXT, OVERVIEW.to_owned()),
            _ => page(StatusCode::NOT_FOUND, TEXT, format!("page not found\n\n{OVERVIEW}")),
        }
    }

    async fn scrape(&self) -> String {
        let mut next = self.next_scrape.lock().await;
        sleep_until(*next).await;
        let text = self.pages.metrics().await;
        *next = Instant::now() + METRICS_PAUSE;
        text
    }
}

fn probe_response(ok_text: &str, problems: &[String]) -> Response<Full<Bytes>> {
    match problems.is_empty() {
        true => page(StatusCode::OK, TEXT, format!("{ok_text}\n")),
        false => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, problems.join("\n") + "\n"),
    }
}

fn page(status: StatusCode, kind: &'static str, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests;
