//! Rejects requests that another site has made a browser send (cross-site request forgery).

use axum::http::HeaderMap;
use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;
use holdfast_api::ErrorCode;
use holdfast_telemetry::metrics::Counter;
use subtle::ConstantTimeEq;

use super::{AccessRule, AuthenticatedAccount, CSRF_FIELD, ClientKind, Credential, fields};
use crate::WebState;
use crate::error::{RequestFailure, Result};

impl WebState {
    /// Refuses a cross-site request, based on the Sec-Fetch-Site or Origin header.
    pub(super) fn check_same_origin(&self, headers: &HeaderMap) -> Result<()> {
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let is_own = match (text("sec-fetch-site"), text(ORIGIN.as_str())) {
            (Some(site), _) => matches!(site, "same-origin" | "none"),
            (None, Some(origin)) => origin.split_once("://").map(|(_, host)| host) == text(HOST.as_str()),
            (None, None) => true,
        };
        is_own.ok_or_else(|| self.csrf_error())
    }

    /// Protects against CSRF. A browser adds a login or sign-on automatically, so a command must prove that it
    /// comes from the console. A request with an API token needs no proof.
    pub(super) fn check_csrf(
        &self,
        access: AccessRule,
        parts: &Parts,
        caller: &AuthenticatedAccount,
        body: &[u8],
    ) -> Result<()> {
        let is_query = parts.method.is_safe();
        // Viewing a console page needs no check, because another website may link to it.
        if matches!(caller.credential, Credential::Token)
            || (is_query && access.client == ClientKind::Browser)
        {
            return Ok(());
        }
        let is_token = |(name, value): &(String, String)| {
            name == CSRF_FIELD && bool::from(value.as_bytes().ct_eq(caller.csrf_token.as_bytes()))
        };
        // The token of an older tab is that of an earlier login. A forged logout gains nothing, so the browser's word is enough.
        let needs_token = !is_query
            && !(parts.uri.path() == "/logout"
                && ["sec-fetch-site", "origin"].iter().any(|it| parts.headers.contains_key(*it)));
        if needs_token && !fields(body).iter().any(is_token) {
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
}
