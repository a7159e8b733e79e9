//! Limits the rate and size of requests, and the number of streams.

use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{self, Bytes};
use holdfast_api::ErrorCode;
use holdfast_api::support::ACTIVE_TRACES_MAX;
use holdfast_config::AccountConfig;
use holdfast_io::clock;
use holdfast_monitoring::http::connections::CLIENT_TIMEOUT;
use holdfast_telemetry::metrics::{Limit, Metrics};
use tokio::time::timeout;

use super::failed_login_limit::FAILED_LOGIN_RATE;
use super::fair_shares::FairShares;
use super::password_check::PasswordChecks;
use crate::WebState;
use crate::error::{RequestFailure, Result};
use crate::token_buckets::{Rate, Throttle};

const BODY_BYTES_MAX: usize = 8 * 1024;
/// The maximum number of concurrent requests of each kind: queries, commands and signed links. Further
/// requests wait.
const RUNNING_MAX: usize = 8;
const RUNNING_PER_ACCOUNT_MAX: usize = 4;
const EVENT_STREAMS_MAX: usize = 32;
const LAC_DISCONNECTS_MAX: usize = 32;
const STREAMS_PER_ACCOUNT_MAX: usize = 8;
/// The rest is left for the command line.
const TRACES_MAX: usize = ACTIVE_TRACES_MAX - 2;
const TRACES_PER_ACCOUNT_MAX: usize = 4;
/// The links to one subscriber get this fraction of the rate that all links of their account share.
const LINK_RATE_DIVISOR: u32 = 4;

/// The rate limiters and concurrency limits for HTTP requests. Each kind of use has its own, so that it cannot
/// displace another.
#[derive(Debug)]
pub(crate) struct RequestLimits {
    accounts: Throttle,
    links: Throttle,
    linked_graphs: Throttle,
    anonymous: Throttle,
    pub(super) passwords: PasswordChecks,
    pub(super) queries: FairShares,
    pub(super) commands: FairShares,
    pub link_queries: FairShares,
    pub event_streams: FairShares,
    pub traces: FairShares,
    pub lac_disconnects: FairShares,
}

/// Divides the requests of one address, so that a script with a revoked token cannot block the login page of a
/// whole office.
#[derive(Debug, Hash)]
pub(crate) enum AnonymousRequest {
    Api,
    InvalidLink,
    Page { last_account: Option<String> },
}

impl RequestLimits {
    pub(crate) fn new(metrics: &Arc<Metrics>) -> Self {
        metrics.set_limit(Limit::WebRequestSize, BODY_BYTES_MAX as u64);
        metrics.set_limit(Limit::WebLoginFailures, FAILED_LOGIN_RATE.burst.into());
        metrics.set_limit(Limit::WebAccountRequests, RUNNING_PER_ACCOUNT_MAX as u64);
        let requests =
            || FairShares::new(metrics, Limit::WebAccountRequests, RUNNING_MAX, RUNNING_PER_ACCOUNT_MAX);
        let streams = |limit, total, share| {
            metrics.set_limit(limit, total as u64);
            FairShares::new(metrics, limit, total, share)
        };
        Self {
            accounts: Throttle::default(),
            links: Throttle::default(),
            linked_graphs: Throttle::default(),
            anonymous: Throttle::default(),
            passwords: PasswordChecks::new(metrics),
            queries: requests(),
            commands: requests(),
            link_queries: requests(),
            event_streams: streams(Limit::WebStreams, EVENT_STREAMS_MAX, STREAMS_PER_ACCOUNT_MAX),
            traces: streams(Limit::WebTraces, TRACES_MAX, TRACES_PER_ACCOUNT_MAX),
            lac_disconnects: streams(Limit::WebLacDisconnects, LAC_DISCONNECTS_MAX, STREAMS_PER_ACCOUNT_MAX),
        }
    }
}

impl WebState {
    /// Rate-limits a request through a signed link to the graph of `subject`. All links of an account share one
    /// limit, which is separate from the account's own.
    pub(crate) fn limit_link_rate(&self, account: &AccountConfig, subject: impl Hash) -> Result<()> {
        let per_graph = self.requests_per_second().div_ceil(LINK_RATE_DIVISOR);
        self.limit_rate(&self.limits.linked_graphs, (&account.name, subject), per_graph)?;
        self.limit_rate(&self.limits.links, &account.name, self.requests_per_second())
    }

    /// Rate-limits an unauthenticated request by its source address.
    pub(crate) fn limit_unauthenticated(&self, client: IpAddr, kind: AnonymousRequest) -> Result<()> {
        self.limit_rate(&self.limits.anonymous, (client_network(client), kind), self.requests_per_second())
    }

    pub(super) fn limit_account_rate(&self, account: &AccountConfig) -> Result<()> {
        self.limit_rate(&self.limits.accounts, &account.name, self.requests_per_second())
    }

    fn requests_per_second(&self) -> u32 {
        let per_second = self.config().web.as_ref().map_or(1, |web| web.requests_per_second);
        self.metrics().set_limit(Limit::WebRequestRate, per_second.into());
        per_second
    }

    fn limit_rate(&self, throttle: &Throttle, key: impl Hash, per_second: u32) -> Result<()> {
        let rate = Rate { interval: Duration::from_secs(1) / per_second, burst: 2 * per_second };
        throttle.take(clock::since_boot(), key, rate).map_err(|wait| {
            self.metrics().hit(Limit::WebRequestRate);
            RequestFailure::rate_limited(
                &format!("the limit is {per_second} requests per second ([web] requests_per_second)"),
                wait,
            )
        })
    }

    pub(super) async fn read_body(&self, body: body::Body) -> Result<Bytes> {
        match timeout(CLIENT_TIMEOUT, body::to_bytes(body, BODY_BYTES_MAX)).await {
            Ok(Ok(bytes)) => Ok(bytes),
            Ok(Err(_)) => {
                self.metrics().hit(Limit::WebRequestSize);
                Err(RequestFailure::new(
                    ErrorCode::TooLarge,
                    format!("the body of a request can have at most {BODY_BYTES_MAX} bytes"),
                ))
            }
            Err(_) => Err(RequestFailure::bad_request("the body of the request did not arrive in time")),
        }
    }
}

/// Returns the key for rate-limiting a client: its IPv4 address, or its IPv6 /64, because a host usually has
/// a whole /64.
pub(super) fn client_network(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V4(_) => client,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}
