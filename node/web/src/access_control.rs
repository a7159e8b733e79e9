//! Access control for every HTTP route: rate and size limits, authentication, CSRF protection, the role check
//! and the audit log.

mod csrf;
mod failed_login_limit;
mod fair_shares;
pub(crate) mod limited_tokens;
mod password_check;
mod request_limits;
mod single_sign_on;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::Response;
use holdfast_api::ErrorCode;
use holdfast_config::{AccountConfig, Role};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;
use serde::{Deserialize, Serialize};

use super::error::{RequestFailure, Result};
use super::login_and_link_keys::SignableClaim;
use super::server::Connection;
use super::{WebState, audit, credentials, now_unix_s};
pub(crate) use fair_shares::StreamSlot;
pub(crate) use password_check::{BROWSER_COOKIE, KnownBrowser};
pub(crate) use request_limits::{AnonymousRequest, RequestLimits};

/// The cookie of a console login.
pub(crate) const LOGIN_COOKIE: &str = "holdfast_login";
/// The form field with the CSRF token, which proves that the form comes from the console.
pub(crate) const CSRF_FIELD: &str = "csrf";

/// The access rule of a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccessRule {
    /// The minimum role. `None` if the route needs no account.
    pub role: Option<Role>,
    /// Whether each request is written to the audit log.
    pub is_logged: bool,
    pub client: ClientKind,
}

/// The kind of client that a route serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientKind {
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
pub(crate) struct AuthenticatedAccount {
    pub account: AccountConfig,
    pub credential: Credential,
    /// The value of [`CSRF_FIELD`].
    pub csrf_token: String,
}

/// How a request was authenticated.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Credential {
    Token,
    Login(LoginCookie),
    /// A trusted proxy has named the user, who has no `[[account]]`.
    SingleSignOn,
}

/// The content of [`LOGIN_COOKIE`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LoginCookie {
    /// The account's logout count at the time of this login. A later logout invalidates the login.
    pub logouts: u64,
    /// Whether the cookie has the attribute `Secure`. `None` if an earlier release has set it.
    pub is_secure: Option<bool>,
}

impl SignableClaim for LoginCookie {
    const PURPOSE: &str = "login";
}

impl WebState {
    /// Runs the handler of a request that `access` permits.
    pub(crate) async fn admit(&self, access: AccessRule, request: Request, next: Next) -> Result<Response> {
        let (mut parts, body) = request.into_parts();
        let connection = connection(&parts);
        let caller = self.authenticate(&parts.headers);
        self.limit_request_rate(access, &parts, caller.as_ref().ok())?;
        let (body, is_query) = (self.read_body(body).await?, parts.method.is_safe());
        let Some(role) = access.role else {
            if !is_query {
                self.check_same_origin(&parts.headers)?;
            }
            return Ok(next.run(Request::from_parts(parts, body.into())).await);
        };
        let caller = caller.inspect_err(|failure| self.note_failed_authentication(&parts, failure))?;
        // Not even a refused intercept order may put its target into the log.
        let logged_body = if role == Role::Intercept { &[][..] } else { &body };
        let mut entry = audit::AuditRecord::of(&caller.account.name, &parts, logged_body);
        entry.page_lines =
            (is_query && access.client == ClientKind::Browser).then(|| self.page_lines.clone());
        let verdict = self
            .check_csrf(access, &parts, &caller, &body)
            .and_then(|()| self.check_token_limits(&caller, &parts))
            .and_then(|()| self.require(&caller, role, &entry.request));
        verdict.inspect_err(|failure| entry.refused(&failure.error.message))?;
        if access.is_logged {
            entry.accepted();
        }
        let queue = if is_query { &self.limits.queries } else { &self.limits.commands };
        let name = caller.account.name.clone();
        parts.extensions.insert(caller);
        parts.extensions.insert(entry);
        let handler = next.run(Request::from_parts(parts, body.into()));
        queue.run(&name, &connection, handler).await
    }

    /// Authenticates a request by its bearer token, or else by its login cookie, or else by single sign-on.
    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Result<AuthenticatedAccount> {
        let config = self.config();
        let refusal = |text| RequestFailure::new(ErrorCode::Unauthenticated, text);
        let caller = |account: &AccountConfig, credential, csrf_token| AuthenticatedAccount {
            account: account.clone(),
            credential,
            csrf_token,
        };
        if let Some(token) = bearer_token(headers) {
            return match credentials::by_token(&config.accounts, token) {
                Some(account) if now_unix_s() < account.limits.end_unix_s() => {
                    Ok(caller(account, Credential::Token, String::new()))
                }
                Some(_) => Err(refusal(
                    "this token has expired; create one with \"holdfast account token\" and reload",
                )),
                None => Err(refusal(
                    "no [[account]] has this token; create one with \"holdfast account token\" and reload",
                )),
            };
        }
        let cookie = cookie(headers, LOGIN_COOKIE).unwrap_or_default();
        match self.keyring.verify::<LoginCookie>(&config, cookie) {
            Some((account, login)) if login.logouts >= self.keyring.logouts(&account.name) => {
                Ok(caller(account, Credential::Login(login), credentials::sha256(cookie)))
            }
            _ => single_sign_on::authenticate(&config, headers)?.ok_or_else(|| {
                refusal("log in, or send a token in the header \"Authorization: Bearer TOKEN\"")
            }),
        }
    }

    /// Returns an error that names `action` unless the caller's role includes `role`.
    pub(crate) fn require(&self, caller: &AuthenticatedAccount, role: Role, action: &str) -> Result<()> {
        let AccountConfig { name, role: own, .. } = &caller.account;
        if own.includes(role) {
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

    fn limit_request_rate(
        &self,
        access: AccessRule,
        parts: &Parts,
        caller: Option<&AuthenticatedAccount>,
    ) -> Result<()> {
        let kind = match (caller, access.client) {
            (Some(caller), _) => return self.limit_account_rate(&caller.account),
            // Many customers' requests come from the one IP address of the ISP's portal, so only invalid
            // links count against that address's rate limit.
            (None, ClientKind::Customer) => return Ok(()),
            (None, ClientKind::Program) => AnonymousRequest::Api,
            // The limit on failed logins applies instead, which tells the users of one address apart.
            (None, ClientKind::Browser) if parts.method == Method::POST && parts.uri.path() == "/login" => {
                return Ok(());
            }
            (None, ClientKind::Browser) => AnonymousRequest::Page {
                last_account: self.accounts_of_browser(&parts.headers).next().map(|(name, _)| name),
            },
        };
        self.limit_unauthenticated(connection(parts).client, kind)
    }

    fn note_failed_authentication(&self, parts: &Parts, failure: &RequestFailure) {
        let (client, reason) = (connection(parts).client, failure.error.message.as_str());
        if bearer_token(&parts.headers).is_some() {
            self.metrics().count(Counter::WebLoginsFailed);
            throttled!(warn, %client, reason, "a request to the HTTP API had a wrong token");
        } else if single_sign_on::is_attempted(&parts.headers) {
            self.metrics().count(Counter::WebLoginsFailed);
            throttled!(warn, %client, reason, "a single sign-on failed");
        }
    }
}

/// Returns the connection on which a request arrived.
pub(crate) fn connection(parts: &Parts) -> Connection {
    parts.extensions.get::<Connection>().expect("the server adds it to every request").clone()
}

/// Returns the value of the cookie `name`.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Another application on this host may have set a cookie that is not ASCII.
    let pairs =
        headers.get_all(COOKIE).iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('=')).next()
}

/// Decodes a URL-encoded query or form.
pub(crate) fn fields(encoded: &[u8]) -> Vec<(String, String)> {
    serde_urlencoded::from_bytes(encoded).unwrap_or_default()
}

/// Other schemes are ignored, because a proxy with Basic or Kerberos authentication passes its header on.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.as_bytes().split_at_checked("bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| str::from_utf8(token).unwrap_or_default().trim())
}
