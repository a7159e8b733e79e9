//! Access control for every HTTP route: rate and size limits, authentication, CSRF protection, the role check
//! and the audit log.

mod csrf;
mod failed_login_limit;
mod request_limits;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use holdfast_config::{AccountConfig, Role};
use holdfast_management::api::ErrorCode;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use holdfast_telemetry::throttled;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::error::{RequestFailure, Result};
use super::login_and_link_keys::SignableClaim;
use super::server::Connection;
use super::token_buckets::Throttle;
use super::{WebState, audit, credentials};
use failed_login_limit::FAILED_LOGIN_RATE;
use request_limits::{BODY_BYTES_MAX, RUNNING_MAX, STREAMS_MAX, client_network};

const LOG_TARGET: &str = "holdfast::web::guard";

/// The cookie of a console login.
pub const LOGIN_COOKIE: &str = "holdfast_login";
/// The form field with the CSRF token, which proves that the form comes from the console.
pub const CSRF_FIELD: &str = "csrf";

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
