//! Access control for every HTTP route: rate and size limits, authentication, CSRF protection, the role check
//! and the audit log.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{self, Bytes};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, COOKIE, HOST, ORIGIN};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use holdfast_config::{AccountConfig, Role};
use holdfast_io::clock;
use holdfast_management::api::ErrorCode;
use holdfast_monitoring::http::connections::CLIENT_TIMEOUT;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use holdfast_telemetry::throttled;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::{RequestFailure, Result};
use super::keyring::SignableClaim;
use super::server::Connection;
use super::throttle::{Rate, Throttle};
use super::{WebState, audit, credentials};

const LOG_TARGET: &str = "holdfast::web::guard";

/// The cookie of a console login.
pub const LOGIN_COOKIE: &str = "holdfast_login";
/// The form field with the CSRF token, which proves that the form comes from the console.
pub const CSRF_FIELD: &str = "csrf";

const BODY_BYTES_MAX: usize = 8 * 1024;
/// The maximum number of concurrent requests of each kind: queries, commands and signed links. Further
/// requests wait.
const RUNNING_MAX: usize = 8;
const STREAMS_MAX: usize = 32;
/// The limit on failed logins for one account name from one address.
const FAILED_LOGIN_RATE: Rate = Rate {
    interval: Duration::from_secs(60),
    burst: 5,
};
/// The limit on failed logins per account name, and also per address. It is high enough that a single address
/// cannot lock out an account.
const TOTAL_FAILED_LOGIN_RATE: Rate = Rate {
    interval: Duration::from_secs(10),
    burst: 30,
};

/// The rate limiters and concurrency limits for HTTP requests.
#[derive(Debug)]
pub struct RequestLimits {
    /// The rate limiter for authenticated accounts. Signed links (`links`), unauthenticated clients
    /// (`strangers`) and failed logins (`failures`) have their own, so that they cannot use up an account's
    /// quota.
    accounts: Throttle,
    links: Throttle,
    anonymous: Throttle,
    failures: Throttle,
    queries: Arc<Semaphore>,
    commands: Arc<Semaphore>,
    link_queries: Arc<Semaphore>,
    streams: Arc<Semaphore>,
    password_checks: Arc<Semaphore>,
}

/// The access rule of a route.
#[derive(Clone, Copy, Debug)]
pub struct AccessRule {
    /// The minimum role. `None` if the route needs no account.
    pub role: Option<Role>,
    /// Whether each request is written to the audit log.
    pub is_logged: bool,
    pub client: ClientKind,
}

/// The kind of client that a route serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    /// A browser that requests a page of the console.
    Browser,
    /// A program that calls the API.
    Program,
    /// An ISP's customer who follows a signed link, which shows one graph without a login. The route's
    /// handler checks the signature, limits the rate and writes the audit log.
    Customer,
}

/// The authenticated account of a request. Handlers read it from the request's extensions.
#[derive(Clone, Debug)]
pub struct AuthenticatedAccount {
    pub account: AccountConfig,
    /// The console login. `None` if the request used an API token.
    pub login: Option<LoginCookie>,
    /// The value of [`CSRF_FIELD`].
    pub csrf_token: String,
}

/// The content of [`LOGIN_COOKIE`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LoginCookie {
    /// The account's logout count at the time of this login. A later logout invalidates the login.
    pub logouts: u64,
}

impl SignableClaim for LoginCookie {
    const PURPOSE: &str = "login";
}

impl RequestLimits {
    pub fn new(metrics: &Metrics) -> Self {
        metrics.set_limit(Limit::WebRequestSize, BODY_BYTES_MAX as u64);
        metrics.set_limit(Limit::WebLoginFailures, FAILED_LOGIN_RATE.burst.into());
        metrics.set_limit(Limit::WebStreams, STREAMS_MAX as u64);
        Self {
            accounts: Throttle::default(),
            links: Throttle::default(),
            anonymous: Throttle::default(),
            failures: Throttle::default(),
            queries: Arc::new(Semaphore::new(RUNNING_MAX)),
            commands: Arc::new(Semaphore::new(RUNNING_MAX)),
            link_queries: Arc::new(Semaphore::new(RUNNING_MAX)),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            password_checks: Arc::new(Semaphore::new(1)),
        }
    }
}

impl WebState {
    /// Runs the handler of a request that `access` permits.
    pub async fn admit(&self, access: AccessRule, request: Request, next: Next) -> Result<Response> {
        let (mut parts, body) = request.into_parts();
        let connection = connection(&parts);
        let caller = self.authenticate(&parts.headers);
        match &caller {
            Ok(caller) => self.limit_rate(&self.limits.accounts, &caller.account.name)?,
            // Many customers' requests come from the one IP address of the ISP's portal, so only invalid
            // links count against that address's rate limit.
            Err(_) if access.client == ClientKind::Customer => {}
            Err(_) => self.limit_unauthenticated(connection.client)?,
        }
        let (body, is_query) = (self.read_body(body).await?, parts.method.is_safe());
        let Some(role) = access.role else {
            if !is_query {
                self.check_same_origin(&parts.headers)?;
            }
            let handler = next.run(Request::from_parts(parts, body.into()));
            return match access.client {
                ClientKind::Customer => run_to_completion(&self.limits.link_queries, handler).await,
                ClientKind::Browser | ClientKind::Program => Ok(handler.await),
            };
        };
        let caller = caller.inspect_err(|_| self.note_wrong_token(&parts))?;
        let entry = audit::AuditRecord::of(&caller, &parts, &body);
        let verdict = self.check_csrf(access, &parts, &caller, &body);
        let verdict = verdict.and_then(|()| self.require(&caller, role, &entry.request));
        verdict.inspect_err(|failure| entry.refused(&failure.error.message))?;
        if access.is_logged {
            entry.accepted();
        }
        let permits = if is_query {
            &self.limits.queries
        } else {
            &self.limits.commands
        };
        parts.extensions.insert(caller);
        let handler = next.run(Request::from_parts(parts, body.into()));
        connection
            .slot
            .protecting(run_to_completion(permits, handler))
            .await
    }

    /// Authenticates a request by its bearer token, or else by its login cookie.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<AuthenticatedAccount> {
        let config = self.config();
        let refusal = |text| RequestFailure::new(ErrorCode::Unauthenticated, text);
        let caller = |account: &AccountConfig, login, csrf_token| AuthenticatedAccount {
            account: account.clone(),
            login,
            csrf_token,
        };
        if let Some(header) = headers.get(AUTHORIZATION) {
            let token = header.to_str().ok().and_then(|text| text.split_once(' '));
            let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
            let account = token.and_then(|(_, token)| credentials::by_token(&config.accounts, token.trim()));
            let wrong =
                "no [[account]] has this token; create one with \"holdfast account token\" and reload";
            return Ok(caller(
                account.ok_or_else(|| refusal(wrong))?,
                None,
                String::new(),
            ));
        }
        let cookie = cookie(headers, LOGIN_COOKIE).unwrap_or_default();
        match self.keyring.verify::<LoginCookie>(&config, cookie) {
            Some((account, login)) if login.logouts >= self.keyring.logouts(&account.name) => {
                Ok(caller(account, Some(login), credentials::sha256(cookie)))
            }
            _ => Err(refusal(
                "log in, or send a token in the header \"Authorization: Bearer TOKEN\"",
            )),
        }
    }

    /// Returns an error that names `action` if the caller's role is below `role`.
    pub fn require(&self, caller: &AuthenticatedAccount, role: Role, action: &str) -> Result<()> {
        let AccountConfig { name, role: own, .. } = &caller.account;
        if *own >= role {
            return Ok(());
        }
        self.metrics().count(Counter::WebForbidden);
        let text = format!(
            "{action} requires the role {}, but the account {name} has the role {}",
            role.name(),
            own.name()
        );
        Err(RequestFailure::new(ErrorCode::NotAllowed, text))
    }

    /// Rate-limits a request through a signed link. All links of an account share one limit, which is
    /// separate from the account's own.
    pub fn limit_link_rate(&self, account: &AccountConfig) -> Result<()> {
        self.limit_rate(&self.limits.links, &account.name)
    }

    /// Rate-limits an unauthenticated request by its source address.
    pub fn limit_unauthenticated(&self, client: IpAddr) -> Result<()> {
        self.limit_rate(&self.limits.anonymous, client_network(client))
    }

    fn limit_rate(&self, throttle: &Throttle, key: impl std::hash::Hash) -> Result<()> {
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

    /// Verifies a login and returns its account. Failed attempts are rate-limited.
    pub async fn check_password(
        &self,
        client: IpAddr,
        name: &str,
        password: String,
    ) -> Result<AccountConfig> {
        let (from, failures) = (Some(client_network(client)), &self.limits.failures);
        let keys = [
            ((from, Some(name)), FAILED_LOGIN_RATE),
            ((from, None), TOTAL_FAILED_LOGIN_RATE),
            ((None, Some(name)), TOTAL_FAILED_LOGIN_RATE),
        ];
        let refund = |keys: &[_]| keys.iter().for_each(|(key, rate)| failures.refund(key, *rate));
        // An attempt counts as a failure until it has succeeded, so that parallel attempts cannot exceed the
        // limit.
        for (taken, (key, rate)) in keys.iter().enumerate() {
            if let Err(wait) = failures.take(clock::since_boot(), key, *rate) {
                refund(&keys[..taken]);
                self.metrics().hit(Limit::WebLoginFailures);
                return Err(RequestFailure::rate_limited(
                    "there were too many failed logins",
                    wait,
                ));
            }
        }
        let account = self.config().account(name).cloned();
        let hash = account.as_ref().and_then(|account| account.password_hash.clone());
        let check = move || credentials::verify_password(hash.as_ref(), password.as_bytes());
        let is_right = run_to_completion(&self.limits.password_checks, async {
            tokio::task::spawn_blocking(check).await
        });
        let is_right = is_right.await?.unwrap_or(false);
        // Do not log an unknown name, because it may be a password typed into the wrong field.
        let operator = EscapedText(if account.is_some() {
            name.as_bytes()
        } else {
            b"(unknown)"
        });
        let Some(account) = account.filter(|_| is_right) else {
            self.metrics().count(Counter::WebLoginsFailed);
            throttled!(warn, target: LOG_TARGET, %operator, %client, "a login to the console failed");
            return Err(RequestFailure::new(
                ErrorCode::Unauthenticated,
                "the name or the password is wrong",
            ));
        };
        refund(&keys);
        audit::logged_in(name, client);
        Ok(account)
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

    /// Refuses a cross-site request, based on the Sec-Fetch-Site or Origin header.
    fn check_same_origin(&self, headers: &HeaderMap) -> Result<()> {
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let is_own = match (text("sec-fetch-site"), text(ORIGIN.as_str())) {
            (Some(site), _) => matches!(site, "same-origin" | "none"),
            (None, Some(origin)) => origin.split_once("://").map(|(_, host)| host) == text(HOST.as_str()),
            (None, None) => true,
        };
        is_own.then_some(()).ok_or_else(|| self.csrf_error())
    }

    /// Protects against CSRF. A browser adds the login cookie automatically, so a command must prove that it
    /// comes from the console. A request with an API token needs no proof.
    fn check_csrf(
        &self,
        access: AccessRule,
        parts: &Parts,
        caller: &AuthenticatedAccount,
        body: &[u8],
    ) -> Result<()> {
        let is_query = parts.method.is_safe();
        // Viewing a console page needs no check, because another website may link to it.
        if caller.login.is_none() || (is_query && access.client == ClientKind::Browser) {
            return Ok(());
        }
        let is_token = |(name, value): &(String, String)| {
            name == CSRF_FIELD && bool::from(value.as_bytes().ct_eq(caller.csrf_token.as_bytes()))
        };
        if !is_query && !fields(body).iter().any(is_token) {
            return Err(self.csrf_error());
        }
        self.check_same_origin(&parts.headers)
    }

    fn csrf_error(&self) -> RequestFailure {
        self.metrics().count(Counter::WebForbidden);
        let text =
            "the request did not come from a current page of the console; reload the page, or use a token";
        RequestFailure::new(ErrorCode::NotAllowed, text)
    }

    async fn read_body(&self, body: body::Body) -> Result<Bytes> {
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

    fn note_wrong_token(&self, parts: &Parts) {
        if parts.headers.contains_key(AUTHORIZATION) {
            self.metrics().count(Counter::WebLoginsFailed);
            throttled!(warn, target: LOG_TARGET, client = %connection(parts).client, "a request to the HTTP API had a wrong token");
        }
    }
}

/// Returns the connection on which a request arrived.
pub fn connection(parts: &Parts) -> Connection {
    parts
        .extensions
        .get::<Connection>()
        .expect("the server adds it to every request")
        .clone()
}

/// Returns the value of the cookie `name`.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another application on this host may have set a cookie that is not ASCII.
    let pairs = headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
    pairs
        .filter_map(|pair| {
            str::from_utf8(pair)
                .ok()?
                .trim()
                .strip_prefix(name)?
                .strip_prefix('=')
        })
        .next()
}

/// Decodes a URL-encoded query or form.
pub fn fields(encoded: &[u8]) -> Vec<(String, String)> {
    serde_urlencoded::from_bytes(encoded).unwrap_or_default()
}

/// Acquires a permit, then runs `work` to completion even if the client disconnects. A command must not stop
/// halfway, and work that has moved to another thread must keep its permit.
async fn run_to_completion<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let permit = permits.clone().acquire_owned().await;
    let done = tokio::spawn(async move { (work.await, permit).0 }).await;
    done.map_err(|_| {
        RequestFailure::new(
            ErrorCode::Internal,
            "the request failed because of a bug; see the node's log",
        )
    })
}

/// Returns the key for rate-limiting a client: its IPv4 address, or its IPv6 /64, because a host usually has
/// a whole /64.
fn client_network(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V4(_) => client,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}
