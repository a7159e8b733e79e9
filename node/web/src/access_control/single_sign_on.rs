//! Authenticates the user whom a trusted proxy names.
//!
//! The node sets no cookie and checks each request, so access ends as soon as the proxy ends it.

use axum::http::HeaderMap;
use holdfast_api::ErrorCode;
use holdfast_config::sections::web::SSO_NAME_PREFIX;
use holdfast_config::{AccountConfig, AccountLimits, Config, Secret};
use holdfast_telemetry::names;

use super::{AuthenticatedAccount, Credential};
use crate::credentials;
use crate::error::{RequestFailure, Result};
use crate::reverse_proxy::SECRET_HEADER;

const USER_HEADER: &str = "x-forwarded-user";
const GROUPS_HEADER: &str = "x-forwarded-groups";
/// The length of the longest e-mail address.
const USER_BYTES_MAX: usize = 254;

/// Whether a trusted proxy has sent a secret and a user.
pub(crate) fn is_attempted(headers: &HeaderMap) -> bool {
    headers.contains_key(SECRET_HEADER) && headers.get(USER_HEADER).is_some_and(|user| !user.is_empty())
}

/// Returns `None` if the request does not attempt a single sign-on.
pub(super) fn authenticate(config: &Config, headers: &HeaderMap) -> Result<Option<AuthenticatedAccount>> {
    let Some(web) = config.web.as_ref().filter(|_| is_attempted(headers)) else {
        return Ok(None);
    };
    let sent = Secret::new(only_value(headers, SECRET_HEADER)?);
    let Some(secret) = web.sso.secret.as_ref().filter(|secret| **secret == sent) else {
        let text = "single sign-on is off, or the proxy has sent a wrong secret; check [web] sso_secret";
        return Err(RequestFailure::new(ErrorCode::Unauthenticated, text));
    };
    let user = only_value(headers, USER_HEADER)?;
    if user.len() > USER_BYTES_MAX || user.contains(names::is_unprintable) {
        return Err(RequestFailure::bad_request(format!(
            "the proxy must send at most {USER_BYTES_MAX} bytes of printable text in {USER_HEADER}"
        )));
    }
    let groups = only_value(headers, GROUPS_HEADER)?.split(',');
    let Some(role) = groups
        .filter_map(|group| web.sso.role_of(group.trim()))
        .reduce(|a, b| if a.includes(b) { a } else { b })
    else {
        let text = format!(
            "no group of the user {user} has a role; ask your administrator for access, or use a local account at /login"
        );
        return Err(RequestFailure::new(ErrorCode::NotAllowed, text));
    };
    let name = format!("{SSO_NAME_PREFIX}{user}");
    Ok(Some(AuthenticatedAccount {
        credential: Credential::SingleSignOn,
        csrf_token: credentials::hmac_sha256(secret, &name),
        account: AccountConfig {
            name,
            role,
            password_hash: None,
            token_hash: None,
            limits: AccountLimits::default(),
        },
    }))
}

/// A repeated header is an error, because the proxy has then added its value to one that the client has sent.
fn only_value<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str> {
    let mut values = headers.get_all(name).iter();
    match (values.next().map_or(Ok(""), |value| str::from_utf8(value.as_bytes())), values.next()) {
        (Ok(value), None) => Ok(value),
        _ => Err(RequestFailure::bad_request(format!(
            "the header {name} is repeated or is not UTF-8; make the proxy replace that header"
        ))),
    }
}
