//! The HTTP API and the web console. See `docs/design/web.md`.
//!
//! ```text
//!   server (its own thread) -> access control and audit log -> api or console -> service -> operator
//! ```

mod access_control;
mod api;
mod audit;
mod console;
pub mod credentials;
mod error;
mod graph;
mod login_and_link_keys;
mod reverse_proxy;
mod server;
mod timeline;
mod token_buckets;

use std::sync::Arc;

use axum::Router;
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::response::Response;

pub use self::server::{Server, StartError};
use holdfast_config::Config;
use holdfast_daemon::NodeBackend;
use holdfast_daemon::cluster::member_rpc::MemberRpc;
use holdfast_telemetry::metrics::Metrics;

/// The Content-Security-Policy: no inline script or style, nothing from another origin, and no framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The state that all request handlers share.
#[derive(Debug)]
struct WebState {
    members: Arc<MemberRpc>,
    keyring: Arc<login_and_link_keys::Keyring>,
    limits: access_control::RequestLimits,
    page_lines: Arc<audit::RecentLines>,
}

impl WebState {
    /// Starts the background tasks on the current runtime, and returns all routes.
    fn start(members: Arc<MemberRpc>) -> Router {
        let web = Arc::new(Self {
            keyring: login_and_link_keys::Keyring::start(members.common().clone()),
            limits: access_control::RequestLimits::new(&members.common().metrics),
            page_lines: Arc::default(),
            members,
        });
        api::router(&web)
            .merge(console::router(&web))
            .layer(axum::middleware::map_request_with_state(web.clone(), reverse_proxy::apply_headers))
            .with_state(web)
    }

    fn backend(&self) -> &Arc<NodeBackend> {
        self.members.backend()
    }

    fn config(&self) -> Arc<Config> {
        self.members.common().config.load_full()
    }

    fn metrics(&self) -> &Metrics {
        &self.members.common().metrics
    }
}

/// Adds the security headers that every response has.
fn with_security_headers(mut response: Response) -> Response {
    let headers = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in headers {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

fn now_unix_s() -> u64 {
    holdfast_io::clock::unix().as_secs()
}
