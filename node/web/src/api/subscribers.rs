//! API routes for a single subscriber: diagnosis, disconnect, and export or deletion of personal data.

use std::net::IpAddr;

use axum::Json;
use holdfast_api::frontend::why_summary::{Explanation, LocalTimeFormatter, is_online};
use holdfast_api::frontend::{LocalNode, paced_bulk_disconnect};
use holdfast_api::{
    ApiBackend, ApiError, ErrorCode, HolderReport, OperatorAction, PastCall, Reply, Request, SeriesReport,
    SessionInfo, TimelineEvent, TunnelOrSessionId,
};
use serde::{Deserialize, Serialize};
use time::UtcOffset;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::access_control::limited_tokens::Realms;
use crate::error::{Body, Path, Query, RequestFailure, Result};

const REALM_NOTE: &str = "This token is limited to realms, so the answer does not consider the LAC, the nodes, or \
                          the line's loss and latency.";

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new()
        .routes(routes!(why))
        .routes(routes!(holder))
        .routes(routes!(session, disconnect_session))
        .routes(routes!(disconnect_tunnel))
        .routes(routes!(disconnect_user))
        .routes(routes!(export))
        .routes(routes!(forget))
}

/// Validates the parameter `utc_offset_minutes`, and converts it to a time zone offset.
pub(crate) fn utc_offset(minutes: Option<i16>) -> Result<UtcOffset> {
    let minutes = Some(minutes.unwrap_or(0)).filter(|minutes| (-840..=840).contains(minutes));
    let offset = minutes.and_then(|minutes| UtcOffset::from_whole_seconds(i32::from(minutes) * 60).ok());
    offset.ok_or_else(|| RequestFailure::bad_request("utc_offset_minutes must be from -840 to 840"))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct WhyQuery {
    /// A user name or part of it, a calling number, a circuit ID, a remote ID, a current or past address, a
    /// LAC or a site.
    who: String,
    /// The time zone of the times in the verdict, in minutes east of UTC.
    #[param(minimum = -840, maximum = 840, default = 0)]
    utc_offset_minutes: Option<i16>,
}

/// Explain why a subscriber is offline, or what is wrong with the session
#[utoipa::path(get, path = "/why", tag = "subscribers", security(("token" = ["read"])), params(WhyQuery),
    responses((status = 200, description = "The same as `holdfast why --json`.", body = Explanation)))]
async fn why(
    web: WebStateExtractor,
    audit: Audit,
    Realms(realms): Realms,
    Query(query): Query<WhyQuery>,
) -> Result<Json<Explanation>> {
    let offset = utc_offset(query.utc_offset_minutes)?;
    let report = match &realms {
        Some(view) => view.why(&query.who).await?,
        None => web.backend().why(&query.who, false).await?,
    };
    audit.accessed(&report);
    let now_unix_s = report.now_unix_s;
    let mut explanation = Explanation::new(&query.who, report, LocalTimeFormatter { now_unix_s, offset });
    if realms.is_some() {
        let story = &mut explanation.story;
        story.notes.push(REALM_NOTE.to_owned());
        // The line may be lossy, so the answer must not clear it.
        if !story.has_fault && explanation.report.sessions.iter().any(is_online) {
            story.fault = "the line's graph".to_owned();
            story.remedy = "Check it for loss and latency.".to_owned();
        }
    }
    Ok(Json(explanation))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct HolderQuery {
    /// An IPv4 or IPv6 address.
    #[param(value_type = String, example = "100.64.0.7")]
    address: IpAddr,
    /// The name of a VRF, or `default`. Without it, all VRFs are searched.
    vrf: Option<String>,
    /// The time, in seconds since 1970.
    at_unix_s: u64,
}

/// Show which subscriber had an address at a time
#[utoipa::path(get, path = "/holder", tag = "subscribers", security(("token" = ["read"])), params(HolderQuery),
    responses((status = 200, description = "The sessions that had the address.", body = HolderReport)))]
async fn holder(
    web: WebStateExtractor,
    audit: Audit,
    Realms(realms): Realms,
    Query(query): Query<HolderQuery>,
) -> Result<Json<HolderReport>> {
    let report = match realms {
        Some(view) => view.holder((query.address, query.vrf), query.at_unix_s).await?,
        None => web.backend().holder(query.address, query.vrf, query.at_unix_s).await?,
    };
    audit.accessed(&report);
    Ok(Json(report))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct SessionPath {
    #[param(minimum = 1, maximum = 65535)]
    tunnel_id: u16,
    #[param(minimum = 1, maximum = 65535)]
    session_id: u16,
}

impl SessionPath {
    fn target(&self) -> Result<TunnelOrSessionId> {
        TunnelOrSessionId::session(self.tunnel_id, self.session_id)
            .ok_or_else(|| RequestFailure::bad_request("IDs start at 1"))
    }
}

/// Show one session with its diagnosis
#[utoipa::path(get, path = "/sessions/{tunnel_id}/{session_id}", tag = "subscribers", security(("token" = ["read"])), params(SessionPath),
    responses((status = 200, description = "The session.", body = SessionInfo)))]
async fn session(
    web: WebStateExtractor,
    audit: Audit,
    Realms(realms): Realms,
    Path(ids): Path<SessionPath>,
) -> Result<Json<SessionInfo>> {
    let session = match realms {
        Some(view) => view.session(ids.target()?).await?,
        None => web.backend().session(ids.target()?).await?,
    };
    audit.accessed(&session);
    Ok(Json(session))
}

/// The result of a disconnect.
#[derive(Serialize, ToSchema)]
struct Disconnected {
    /// The number of sessions that were disconnected.
    sessions: u64,
}

/// Disconnect one session
#[utoipa::path(delete, path = "/sessions/{tunnel_id}/{session_id}", tag = "subscribers", security(("token" = ["support"])), params(SessionPath),
    responses((status = 200, description = "The session has ended.", body = Disconnected)))]
async fn disconnect_session(
    web: WebStateExtractor,
    audit: Audit,
    Realms(realms): Realms,
    Path(ids): Path<SessionPath>,
) -> Result<Json<Disconnected>> {
    let id = ids.target()?;
    if let Some(view) = realms {
        view.require_session(id)?;
    }
    audit.accessed(web.backend().user_of(id).as_slice());
    let sessions = web.disconnect(&audit, id).await?;
    Ok(Json(Disconnected { sessions }))
}

/// Close one tunnel with all its sessions
#[utoipa::path(delete, path = "/tunnels/{tunnel_id}", tag = "network", security(("token" = ["operate"])),
    params(("tunnel_id" = u16, Path, minimum = 1, maximum = 65535)),
    responses((status = 200, description = "The tunnel is closing.", body = Disconnected)))]
async fn disconnect_tunnel(
    web: WebStateExtractor,
    audit: Audit,
    Path(id): Path<std::num::NonZeroU16>,
) -> Result<Json<Disconnected>> {
    let target = id.to_string().parse().map_err(RequestFailure::bad_request)?;
    let sessions = web.disconnect(&audit, target).await?;
    Ok(Json(Disconnected { sessions }))
}

#[derive(Deserialize, IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct User {
    /// The full user name.
    user: String,
}

impl User {
    /// Returns the user name. An empty name is rejected, because it would match all unauthenticated calls.
    fn name(&self) -> Result<&str> {
        Some(self.user.as_str())
            .filter(|name| !name.is_empty())
            .ok_or_else(|| RequestFailure::bad_request("the user name is empty"))
    }
}

/// Disconnect all sessions of a user
#[utoipa::path(post, path = "/disconnect-user", tag = "subscribers", security(("token" = ["support"])), request_body = User,
    responses((status = 200, description = "The sessions have ended. There may have been none.", body = Disconnected)))]
async fn disconnect_user(
    web: WebStateExtractor,
    audit: Audit,
    realms: Realms,
    Body(user): Body<User>,
) -> Result<Json<Disconnected>> {
    let name = user.name()?;
    realms.require_user(&web, name)?;
    audit.accessed_user(&web.config(), name);
    let action = OperatorAction::disconnect_user(name).by(&audit.operator);
    let outcome = match realms.0 {
        Some(view) => view.disconnect_user(name).await,
        None => paced_bulk_disconnect::user(&mut LocalNode(web.backend().clone()), name).await,
    };
    if outcome != Ok(0) {
        web.backend().record_action(action, outcome.as_ref().err());
    }
    Ok(Json(Disconnected { sessions: outcome? }))
}

/// The personal data of a user.
#[derive(Serialize, ToSchema)]
struct Export {
    user: String,
    sessions: Vec<SessionInfo>,
    /// All calls in the history, the newest first.
    past: Vec<PastCall>,
    /// The measurements of the user's lines, in 100-second bins and in hourly bins.
    series: Vec<SeriesReport>,
    /// Whether more than 100 lines share the user name; the series of the others are missing then.
    series_more: bool,
    /// The events of the timeline that name the user.
    events: Vec<TimelineEvent>,
}

/// Export the personal data that is stored about a user
#[utoipa::path(get, path = "/export", tag = "subscribers", security(("token" = ["support"])), params(User),
    responses((status = 200, description = "The data.", body = Export)))]
async fn export(web: WebStateExtractor, audit: Audit, Query(user): Query<User>) -> Result<Json<Export>> {
    audit.accessed_user(&web.config(), user.name()?);
    let report = web.backend().why(user.name()?, true).await?;
    Ok(Json(Export {
        user: user.user,
        sessions: report.sessions,
        past: report.past,
        series: report.series,
        series_more: report.series_more,
        events: report.events,
    }))
}

/// The result of deleting a user's data.
#[derive(Serialize, ToSchema)]
struct Forgotten {
    /// The number of calls that were deleted on the node that answers.
    calls: u64,
    /// The number of the user's current sessions, which will be recorded when they end.
    sessions: u64,
    /// The members that were not reached and still have the data. Repeat the request when they are back.
    missing: Vec<u64>,
}

/// Delete a user's call history and graphs on all nodes
#[utoipa::path(post, path = "/forget", tag = "subscribers", security(("token" = ["operate"])), request_body = User,
    responses((status = 200, description = "What was deleted.", body = Forgotten)))]
async fn forget(web: WebStateExtractor, audit: Audit, Body(user): Body<User>) -> Result<Json<Forgotten>> {
    audit.accessed_user(&web.config(), user.name()?);
    let request = Request::Forget { user: user.user.clone() };
    let Reply::Forgotten { calls, sessions, missing } =
        web.recorded(&audit, request, web.backend().forget(user.name()?)).await?
    else {
        return Err(ApiError::new(ErrorCode::Internal, "the node gave an unexpected answer").into());
    };
    let missing = missing.into_iter().map(|node| node.get()).collect();
    Ok(Json(Forgotten { calls, sessions, missing }))
}
