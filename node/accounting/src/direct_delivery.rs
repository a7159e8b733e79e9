//! Sends accounting requests to the currently configured servers, through the node's RADIUS client.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_aaa::accounting::Request;
use holdfast_aaa::radius::client::{AuthOrAccounting, RadiusRequest, SubmitError};
use holdfast_aaa::radius::request::{AttemptLog, RequestContent};
use holdfast_config::Config;
use tokio::sync::oneshot;

use super::client::{AccountingClient, AccountingFuture, AccountingOutcome};
use super::request_content;
use holdfast_radius_client::{RadiusFailure, RadiusHandle, RadiusOutcome};
use holdfast_table::indexes::directory::TunnelSessionIndex;

/// How long a Start or Stop is retried across the servers before it is queued again.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long an Interim-Update is retried.
const INTERIM_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an Accounting-On is retried. It is short, because a copy that arrived after the first session's
/// Start would end that session.
const ACCOUNTING_ON_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an Accounting-Off is retried. The shutdown waits for it.
const ACCOUNTING_OFF_TIMEOUT: Duration = Duration::from_secs(5);

/// A token identifies a request to the RADIUS client. Those of accounting start here, above all tokens of
/// Access-Requests.
const FIRST_TOKEN: u64 = 1 << 63;

/// The first token of the requests sent at shutdown, above all other accounting tokens.
const FIRST_SHUTDOWN_TOKEN: u64 = FIRST_TOKEN | 1 << 62;

/// The accounting client that sends directly to this node's configured servers.
#[derive(Debug)]
pub struct DirectAccountingClient {
    config: Arc<ArcSwap<Config>>,
    radius: Arc<RadiusHandle>,
    directory: Option<Arc<TunnelSessionIndex>>,
    next_token: AtomicU64,
}

impl DirectAccountingClient {
    /// Creates the client for normal operation.
    pub fn new(config: Arc<ArcSwap<Config>>, radius: Arc<RadiusHandle>) -> Self {
        Self { config, radius, directory: None, next_token: AtomicU64::new(FIRST_TOKEN) }
    }

    /// Creates a second client, with its own token range, for the requests at shutdown.
    pub(crate) fn for_the_end(config: Arc<ArcSwap<Config>>, radius: Arc<RadiusHandle>) -> Self {
        Self { config, radius, directory: None, next_token: AtomicU64::new(FIRST_SHUTDOWN_TOKEN) }
    }

    /// The attributes of a request, or the outcome of one that cannot be sent.
    pub(super) fn content(&self, request: &Request) -> Result<RequestContent, AccountingOutcome> {
        request_content::build(&self.config.load(), self.directory.as_deref(), request)
    }

    /// Makes each session's records carry the NAS attributes and the VRF that `directory` has for it.
    pub(super) fn with_directory(self, directory: Arc<TunnelSessionIndex>) -> Self {
        directory.nas().set_source_lookup(request_content::source_address);
        Self { directory: Some(directory), ..self }
    }

    /// Sends a request until it is answered, times out, or `wanted` is gone. `done` must not block.
    pub(super) fn send_request(
        &self,
        group: &str,
        content: RequestContent,
        timeout: Duration,
        wanted: Weak<()>,
        done: impl FnOnce(AccountingOutcome) + Send + 'static,
    ) {
        let request = RadiusRequest {
            token: self.next_token.fetch_add(1, Relaxed),
            groups: vec![group.into()],
            purpose: AuthOrAccounting::Accounting,
            content,
            timeout,
            wanted: Some(wanted),
            lac: None,
        };
        let on_outcome = move |given: RadiusOutcome| {
            done(match given {
                RadiusOutcome::Reply { .. } => AccountingOutcome::Confirmed,
                RadiusOutcome::None(RadiusFailure::NotAsked(SubmitError::TooLong(why))) => {
                    AccountingOutcome::Impossible(why)
                }
                RadiusOutcome::None(_) => AccountingOutcome::Unanswered,
            });
        };
        self.radius.ask(request, Box::new(on_outcome));
    }
}

fn timeout_for(request: &Request) -> Duration {
    match request {
        Request::On { .. } => ACCOUNTING_ON_TIMEOUT,
        Request::Off { .. } => ACCOUNTING_OFF_TIMEOUT,
        Request::Pending(..) => RECORD_TIMEOUT,
        Request::Interim(_) => INTERIM_TIMEOUT,
    }
}

/// Seconds between the interim updates of a session that has no interval of its own; 0: none.
pub fn interim_interval_s(config: &Config) -> u32 {
    match config.radius.iter().any(|server| server.acct_port != 0) {
        true => u32::try_from(config.accounting.interim_interval.as_secs()).unwrap_or(u32::MAX),
        false => 0,
    }
}

impl AccountingClient for DirectAccountingClient {
    fn groups(&self) -> Vec<String> {
        let config = self.config.load();
        let mut groups: Vec<_> = config
            .radius
            .iter()
            .filter(|server| server.acct_port != 0)
            .map(|server| server.group.clone())
            .collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    fn accounts(&self, group: &str) -> bool {
        holdfast_aaa::accounting::stored_nas::has_accounting(&self.config.load(), group)
    }

    fn interim_interval_s(&self) -> u32 {
        interim_interval_s(&self.config.load())
    }

    /// Dropping the delivery stops its retransmissions.
    fn deliver(&self, group: &str, request: Request, log: Arc<AttemptLog>) -> AccountingFuture {
        let content = match self.content(&request) {
            Ok(content) => content.with_log(log),
            Err(outcome) => return Box::pin(async move { outcome }),
        };
        let (wanted, (answer, answered)) = (Arc::new(()), oneshot::channel());
        self.send_request(group, content, timeout_for(&request), Arc::downgrade(&wanted), move |outcome| {
            let _ = answer.send(outcome);
        });
        Box::pin(async move {
            let _wanted = wanted;
            answered.await.unwrap_or(AccountingOutcome::Unanswered)
        })
    }
}
