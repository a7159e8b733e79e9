//! API routes for lawful intercept orders. They write to neither the log nor the timeline.

use axum::Json;
use holdfast_api::{InterceptLogEntry, InterceptOrder, NewIntercept};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::error::{Body, Path, Query, Result};

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new().routes(routes!(list)).routes(routes!(give)).routes(routes!(end)).routes(routes!(log))
}

/// List the intercept orders in force
#[utoipa::path(get, path = "/intercepts", operation_id = "intercepts", tag = "intercepts", security(("token" = ["intercept"])),
    responses((status = 200, description = "The orders.", body = [InterceptOrder])))]
async fn list(web: WebStateExtractor) -> Result<Json<Vec<InterceptOrder>>> {
    Ok(Json(web.backend().intercepts(None).await?))
}

/// Copy the packets of a user, a line or the holder of an address to a mediation device
#[utoipa::path(post, path = "/intercepts", operation_id = "give_intercept", tag = "intercepts", security(("token" = ["intercept"])), request_body = NewIntercept,
    responses((status = 200, description = "The orders with this ID.", body = [InterceptOrder])))]
async fn give(
    web: WebStateExtractor,
    audit: Audit,
    Body(order): Body<NewIntercept>,
) -> Result<Json<Vec<InterceptOrder>>> {
    Ok(Json(web.backend().give_intercept(order, &operator(&audit)).await?))
}

/// End the orders with an intercept ID, whoever has given them
#[utoipa::path(delete, path = "/intercepts/{id}", operation_id = "end_intercept", tag = "intercepts", security(("token" = ["intercept"])),
    params(("id" = u32, Path, description = "The intercept ID.")),
    responses((status = 200, description = "The orders that have ended.", body = [InterceptOrder])))]
async fn end(web: WebStateExtractor, audit: Audit, Path(id): Path<u32>) -> Result<Json<Vec<InterceptOrder>>> {
    Ok(Json(web.backend().end_intercept(id, &operator(&audit)).await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct LogQuery {
    /// Only the entries with this intercept ID.
    id: Option<u32>,
}

/// Read the audit log of the intercept orders, oldest first
#[utoipa::path(get, path = "/intercept-log", operation_id = "intercept_log", tag = "intercepts", security(("token" = ["intercept"])), params(LogQuery),
    responses((status = 200, description = "The latest entries of all members.", body = [InterceptLogEntry])))]
async fn log(web: WebStateExtractor, Query(query): Query<LogQuery>) -> Result<Json<Vec<InterceptLogEntry>>> {
    Ok(Json(web.backend().intercept_log(query.id).await?))
}

fn operator(audit: &Audit) -> String {
    format!("account {} from {}", audit.operator, audit.client)
}
