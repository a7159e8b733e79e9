//! Limits the rate and size of requests, and the number of streams.

use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use axum::body::{self, Bytes};
use holdfast_config::AccountConfig;
use holdfast_io::clock;
use holdfast_management::api::ErrorCode;
use holdfast_monitoring::http::connections::CLIENT_TIMEOUT;
use holdfast_telemetry::metrics::Limit;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::WebState;
use crate::error::{RequestFailure, Result};
use crate::token_buckets::{Rate, Throttle};

pub(super) const BODY_BYTES_MAX: usize = 8 * 1024;
/// The maximum number of concurrent requests of each kind: queries, commands and signed links. Further
/// requests wait.
pub(super) const RUNNING_MAX: usize = 8;
pub(super) const STREAMS_MAX: usize = 32;

impl WebState {
    /// Rate-limits a request through a signed link. All links of an account share one limit, which is
    /// separate from the account's own.
    pub fn limit_link_rate(&self, account: &AccountConfig) -> Result<()> {
        self.limit_rate(&self.limits.links, &account.name)
    }

    /// Rate-limits an unauthenticated request by its source address.
    pub fn limit_unauthenticated(&self, client: IpAddr) -> Result<()> {
        self.limit_rate(&self.limits.anonymous, client_network(client))
    }

    pub(super) fn limit_rate(&self, throttle: &Throttle, key: impl std::hash::Hash) -> Result<()> {
        let per_second = self
            .config()
            .web
            .as_ref()
            .map_or(1, |web| web.requests_per_second);
        self.metrics().set_limit(Limit::WebRequestRate, per_second.into());
        let rate = Rate {
            interval: Duration::from_secs(1) / per_second,
            burst: 2 * per_second,
        };
        throttle.take(clock::since_boot(), key, rate).map_err(|wait| {
            self.metrics().hit(Limit::WebRequestRate);
            RequestFailure::rate_limited(
                &format!("the limit is {per_second} requests per second ([web] requests_per_second)"),
                wait,
            )
        })
    }

    /// Acquires one of the limited permits for event streams.
    pub fn acquire_stream_permit(&self) -> Result<OwnedSemaphorePermit> {
        self.limits.streams.clone().try_acquire_owned().map_err(|_| {
            self.metrics().hit(Limit::WebStreams);
            RequestFailure::new(
                ErrorCode::Unavailable,
                format!("{STREAMS_MAX} streams are open on this node; close one, or use another node"),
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
            Err(_) => Err(RequestFailure::bad_request(
                "the body of the request did not arrive in time",
            )),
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
