//! The API route of the timeline.

use axum::Json;
use holdfast_api::{TimelineQuery, TimelineReport};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::routes;

use super::graphs::period;
use super::{ApiRouter, Audit, WebStateExtractor};
use crate::error::{Query, RequestFailure, Result};
use crate::now_unix_s;

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new().routes(routes!(timeline))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Selection {
    /// The start of the period, in seconds since 1970. The default is the start of the timeline.
    since_unix_s: Option<u64>,
    /// The last second of the period. The default is now.
    until_unix_s: Option<u64>,
    /// The length of the period instead of its start, such as `90m`, `6h` or `30d`.
    last: Option<String>,
    /// Kinds of event, separated by commas. `problem` selects the three kinds that begin with that word.
    kind: Option<String>,
    /// How many of the newest events to return.
    #[param(minimum = 1, maximum = 100000, default = 1000)]
    limit: Option<usize>,
}

/// List past events of the whole cluster, with its session count and traffic
///
/// Problems that began earlier and lasted into the period are included.
#[utoipa::path(get, path = "/timeline", tag = "subscribers", security(("token" = ["read"])), params(Selection),
    responses((status = 200, description = "The events and samples, the oldest first.", body = TimelineReport)))]
async fn timeline(
    web: WebStateExtractor,
    audit: Audit,
    Query(it): Query<Selection>,
) -> Result<Json<TimelineReport>> {
    let since_unix_s = match (it.since_unix_s, &it.last) {
        (since, None) => since.unwrap_or(0),
        (None, Some(last)) => {
            it.until_unix_s.unwrap_or_else(now_unix_s).saturating_sub(period("last", last)?)
        }
        (Some(_), Some(_)) => return Err(RequestFailure::bad_request("use either since_unix_s or last")),
    };
    let query = TimelineQuery {
        since_unix_s,
        until_unix_s: it.until_unix_s,
        kinds: it.kind.iter().flat_map(|kinds| kinds.split(',')).map(str::to_owned).collect(),
        limit: it.limit,
        samples: true,
    };
    let report = web.backend().timeline(query).await?;
    audit.accessed(&report.events[..]);
    Ok(Json(report))
}
