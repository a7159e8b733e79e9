//! The routes that accept a token with `links_only` or `realms`. Every other route and every page refuses it.

use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath};
use axum::http::Method;
use axum::http::request::Parts;
use holdfast_api::ErrorCode;
use holdfast_config::AccountConfig;
use holdfast_daemon::queries::realm_view::RealmView;
use holdfast_telemetry::metrics::Counter;

use super::AuthenticatedAccount;
use crate::WebState;
use crate::error::{RequestFailure, Result};

const LINKS_ONLY_ROUTES: &[(&str, &str)] = &[("POST", "/api/v1/links")];
/// List a route only if its handler applies [`Realms`] to everything that it reads or changes.
const REALM_ROUTES: &[(&str, &str)] = &[
    ("GET", "/api/v1/account"),
    ("GET", "/api/v1/sessions"),
    ("GET", "/api/v1/sessions/{tunnel_id}/{session_id}"),
    ("DELETE", "/api/v1/sessions/{tunnel_id}/{session_id}"),
    ("POST", "/api/v1/disconnect-user"),
    ("GET", "/api/v1/why"),
    ("GET", "/api/v1/holder"),
    ("GET", "/api/v1/graph/{format}"),
    ("POST", "/api/v1/links"),
    ("GET", "/api/v1/events"),
];

/// The subscribers that the caller may see. `None` means all.
#[derive(Debug)]
pub(crate) struct Realms(pub Option<RealmView>);

impl Realms {
    pub(crate) fn of(web: &WebState, account: &AccountConfig) -> Self {
        let realms = account.limits.realms.clone();
        Self(realms.map(|realms| RealmView::new(web.backend().clone(), realms)))
    }

    /// Refuses a user of another realm, whether or not that user exists.
    pub(crate) fn require_user(&self, web: &WebState, user: &str) -> Result<()> {
        match &self.0 {
            Some(view) if !view.includes_user(user) => {
                Err(refusal(web, "this token is limited to realms; name a user of one of these realms"))
            }
            _ => Ok(()),
        }
    }
}

impl FromRequestParts<Arc<WebState>> for Realms {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, web: &Arc<WebState>) -> std::result::Result<Self, !> {
        let caller = parts.extensions.get::<AuthenticatedAccount>();
        Ok(Self::of(web, &caller.expect("the route has a role").account))
    }
}

impl WebState {
    pub(super) fn check_token_limits(&self, caller: &AuthenticatedAccount, parts: &Parts) -> Result<()> {
        let method = if parts.method == Method::HEAD { "GET" } else { parts.method.as_str() };
        let route = (method, parts.extensions.get().map_or("", MatchedPath::as_str));
        let limits = &caller.account.limits;
        if limits.links_only && !LINKS_ONLY_ROUTES.contains(&route) {
            return Err(refusal(self, "this token is limited to creating graph links; use another token"));
        }
        if limits.realms.is_some() && !REALM_ROUTES.contains(&route) {
            return Err(refusal(
                self,
                "this token is limited to realms, and this route is not; use another token",
            ));
        }
        Ok(())
    }
}

fn refusal(web: &WebState, text: &str) -> RequestFailure {
    web.metrics().count(Counter::WebForbidden);
    RequestFailure::new(ErrorCode::NotAllowed, text)
}
