//! Creates and serves signed links, which show a graph without a token.

use axum::response::Response;
use axum::{Extension, Json};
use holdfast_api::{ErrorCode, SeriesReport};
use holdfast_telemetry::metrics::Counter;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Format, GraphChoice, period};
use crate::access_control::limited_tokens::Realms;
use crate::access_control::{AnonymousRequest, AuthenticatedAccount, Credential};
use crate::api::{Audit, PREFIX, WebStateExtractor};
use crate::error::{Body, Path, RequestFailure, Result};
use crate::server::Connection;
use crate::{audit, now_unix_s};

const LINK_DEFAULT: &str = "1h";
const LINK_MAX_S: u64 = 30 * 86_400;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LinkRequest {
    graph: GraphChoice,
    /// How long the link is valid, such as `10m` or `7d`; at most `30d`. The default is `1h`.
    valid_for: Option<String>,
}

/// The paths of a graph that need no token. Every node of the cluster serves them.
#[derive(Serialize, ToSchema)]
pub(super) struct Link {
    svg: String,
    csv: String,
    json: String,
    /// When they expire, in seconds since 1970. They never outlast the token.
    expires_unix_s: u64,
}

/// Create an expiring link to one graph, for a customer portal
#[utoipa::path(post, path = "/links", tag = "subscribers", security(("token" = ["read"])), request_body = LinkRequest,
    responses((status = 200, description = "The link in each format.", body = Link)))]
pub(super) async fn create_link(
    web: WebStateExtractor,
    Extension(caller): Extension<AuthenticatedAccount>,
    audit: Audit,
    realms: Realms,
    Body(request): Body<LinkRequest>,
) -> Result<Json<Link>> {
    let valid_s = period("valid_for", request.valid_for.as_deref().unwrap_or(LINK_DEFAULT))?;
    if valid_s > LINK_MAX_S {
        return Err(RequestFailure::bad_request("valid_for can be at most 30d"));
    }
    if matches!(caller.credential, Credential::SingleSignOn) {
        let text = "a link ends with its [[account]], and a user of single sign-on has none; use a token";
        return Err(RequestFailure::new(ErrorCode::NotAllowed, text));
    }
    request.graph.authorize(&web, &realms, &audit)?;
    // Fetch the graph once, so that the portal sees any error before its customer does.
    request.graph.fetch(&web).await?;
    let expires_unix_s = (now_unix_s() + valid_s).min(caller.account.limits.end_unix_s());
    let signed = web.keyring.sign(&caller.account, expires_unix_s, &request.graph);
    let [svg, csv, json] = ["svg", "csv", "json"].map(|format| format!("{PREFIX}/links/{signed}/{format}"));
    Ok(Json(Link { svg, csv, json, expires_unix_s }))
}

/// Get a graph through a signed link
#[utoipa::path(get, path = "/links/{link}/{format}", tag = "subscribers", security(()),
    params(("link" = String, Path), ("format" = Format, Path)),
    responses((status = 200, description = "The graph, up to the time of this request.",
        content((SeriesReport = "application/json"), (String = "image/svg+xml"), (String = "text/csv")))))]
pub(super) async fn follow_link(
    web: WebStateExtractor,
    Extension(connection): Extension<Connection>,
    Path((link, format)): Path<(String, Format)>,
) -> Result<Response> {
    let config = web.config();
    let Some((account, choice)) = web.keyring.verify::<GraphChoice>(&config, &link) else {
        web.metrics().count(Counter::WebLoginsFailed);
        web.limit_unauthenticated(connection.client, AnonymousRequest::InvalidLink)?;
        return Err(RequestFailure::new(
            ErrorCode::NotAllowed,
            "this link has expired or is invalid; get a new one",
        ));
    };
    web.limit_link_rate(account, (&choice.user, &choice.line, &choice.lac))?;
    // Do not log the path, because the link is a secret.
    let entry = audit::AuditRecord {
        page_lines: None,
        is_update: false,
        operator: account.name.clone(),
        client: connection.client,
        scheme: connection.scheme,
        request: "GET signed link".to_owned(),
        parameters: serde_json::json!(choice).to_string(),
    };
    entry.accepted();
    // The account may have lost the realm since it created the link.
    choice.authorize(&web, &Realms::of(&web, account), &entry)?;
    let state = web.0.clone();
    let render = async move { choice.render(&state, format, &[]).await };
    web.limits.link_queries.run(&account.name, &connection, render).await?
}
