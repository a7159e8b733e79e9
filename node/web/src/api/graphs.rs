//! API routes for the graphs of lines and LACs as JSON, SVG and CSV, and for signed links to them.

mod signed_links;

use axum::Json;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use holdfast_api::frontend::csv::CsvColumns;
use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{Measurement, QualityQueryTarget, SeriesReport, TimelineEvent};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::subscribers::utc_offset;
use super::{ApiRouter, Audit, WebStateExtractor};
use crate::access_control::limited_tokens::Realms;
use crate::audit::AuditRecord;
use crate::error::{Path, Query, RequestFailure, Result};
use crate::login_and_link_keys::SignableClaim;
use crate::{WebState, graph};

const LAST_DEFAULT: &str = "25h";

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new()
        .routes(routes!(graph))
        .routes(routes!(signed_links::create_link))
        .routes(routes!(signed_links::follow_link))
}

/// The format of a graph.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Format {
    Json,
    Svg,
    Csv,
}

/// Selects a graph. Exactly one of `user` and `lac` is required.
#[derive(Deserialize, Serialize, IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct GraphChoice {
    /// The full name of a user, who need not be online.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Which of the user's lines: its circuit ID, or without one its remote ID, or without both its calling number. The
    /// default is the line that was measured last.
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<String>,
    /// The name of a `[[lac]]` section, or the host name or address of a connected LAC, or `HOST@ADDRESS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    lac: Option<String>,
    /// The period up to now, such as `90m`, `6h` or `30d`. The default is `25h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<String>,
    /// The time zone of the SVG's labels, in minutes east of UTC, from -840 to 840. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    utc_offset_minutes: Option<i16>,
}

impl SignableClaim for GraphChoice {
    const PURPOSE: &str = "graph";
}

impl GraphChoice {
    /// Checks the realm, and logs the subscriber. A LAC's graph has no user, and so is in no realm.
    fn authorize(&self, web: &WebState, realms: &Realms, audit: &AuditRecord) -> Result<()> {
        let user = self.user.as_deref().unwrap_or_default();
        realms.require_user(web, user).inspect_err(|failure| audit.refused(&failure.error.message))?;
        audit.accessed_user(&web.config(), user);
        Ok(())
    }

    fn seconds(&self) -> Result<u64> {
        period("last", self.last.as_deref().unwrap_or(LAST_DEFAULT))
    }

    async fn fetch(&self, web: &WebState) -> Result<(SeriesReport, LocalTimeFormatter, u64)> {
        let subject = match (self.user.clone(), self.line.clone(), self.lac.clone()) {
            (Some(user), line, None) => QualityQueryTarget::Line { user, line },
            (None, None, Some(lac)) => QualityQueryTarget::Lac(lac),
            _ => {
                return Err(RequestFailure::bad_request(
                    "select the graph either with user and optionally line, or with lac",
                ));
            }
        };
        let seconds = self.seconds()?;
        let offset = utc_offset(self.utc_offset_minutes)?;
        let report = web.backend().series(subject, seconds).await?;
        let now_unix_s = report.now_unix_s;
        Ok((report, LocalTimeFormatter { now_unix_s, offset }, seconds))
    }

    async fn render(&self, web: &WebState, format: Format, events: &[TimelineEvent]) -> Result<Response> {
        let (report, clock, seconds) = self.fetch(web).await?;
        Ok(match format {
            Format::Json => Json(report).into_response(),
            Format::Svg => ([(CONTENT_TYPE, "image/svg+xml")], graph::image(&report, clock, seconds, events))
                .into_response(),
            Format::Csv => {
                let csv = CsvColumns::of::<Measurement>();
                let rows: String = report.bins.iter().flat_map(|bin| csv.record(bin)).collect();
                let headers = [
                    (CONTENT_TYPE, "text/csv; charset=utf-8"),
                    (CONTENT_DISPOSITION, "attachment; filename=\"graph.csv\""),
                ];
                (headers, csv.header() + &rows).into_response()
            }
        })
    }
}

/// Get the loss, latency and throughput of a line or a LAC
///
/// A user of whom nothing was measured has an empty graph.
#[utoipa::path(get, path = "/graph/{format}", tag = "subscribers", security(("token" = ["read"])),
    params(("format" = Format, Path), GraphChoice),
    responses((status = 200, description = "The graph.",
        content((SeriesReport = "application/json"), (String = "image/svg+xml"), (String = "text/csv")))))]
async fn graph(
    web: WebStateExtractor,
    audit: Audit,
    realms: Realms,
    Path(format): Path<Format>,
    Query(choice): Query<GraphChoice>,
) -> Result<Response> {
    choice.authorize(&web, &realms, &audit)?;
    let events = match (format, &realms.0) {
        (Format::Svg, None) => {
            web.graph_events(choice.seconds()?, choice.lac.as_deref().unwrap_or_default()).await?
        }
        _ => Vec::new(),
    };
    // The file may be passed on to a customer, so it must not name sites, pseudowires or servers.
    let events = Vec::from_iter(events.into_iter().map(|it| it.without_personal_data()));
    choice.render(&web, format, &events).await
}

pub(super) fn period(name: &str, text: &str) -> Result<u64> {
    human::parse_period(text).map_err(|text| RequestFailure::bad_request(format!("{name} {text}")))
}
