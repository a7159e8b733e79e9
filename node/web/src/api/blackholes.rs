//! API routes that stop the downloads of a flooded address.

use std::net::IpAddr;

use axum::Json;
use holdfast_api::BlackholeInfo;
use holdfast_api::frontend::human::parse_period;
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::error::{Body, Path, RequestFailure, Result};

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new().routes(routes!(list)).routes(routes!(begin)).routes(routes!(end))
}

/// List the blackholes
#[utoipa::path(get, path = "/blackholes", operation_id = "blackholes", tag = "network", security(("token" = ["read"])),
    responses((status = 200, description = "The blackholes.", body = [BlackholeInfo])))]
async fn list(web: WebStateExtractor, audit: Audit) -> Json<Vec<BlackholeInfo>> {
    let all = web.backend().blackholes().await;
    audit.accessed(all.as_slice());
    Json(all)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewBlackhole {
    /// The subscriber's address. For IPv6, any address in the prefix.
    #[schema(value_type = String)]
    address: IpAddr,
    /// How long it lasts from now on, such as `30m`; at most `7d`.
    #[serde(rename = "for")]
    duration: String,
}

/// Drop the downloads of a subscriber's address for a while, on all nodes and at the routers
#[utoipa::path(post, path = "/blackholes", operation_id = "begin_blackhole", tag = "network", security(("token" = ["operate"])), request_body = NewBlackhole,
    responses((status = 200, description = "The blackhole.", body = BlackholeInfo)))]
async fn begin(
    web: WebStateExtractor,
    audit: Audit,
    Body(it): Body<NewBlackhole>,
) -> Result<Json<BlackholeInfo>> {
    let seconds =
        parse_period(&it.duration).map_err(|why| RequestFailure::bad_request(format!("for: {why}")))?;
    Ok(Json(web.blackhole(&audit, it.address, seconds).await?))
}

/// End a blackhole
#[utoipa::path(delete, path = "/blackholes/{address}", operation_id = "end_blackhole", tag = "network", security(("token" = ["operate"])),
    params(("address" = String, Path, description = "An address in the blackhole.")),
    responses((status = 200, description = "The blackhole that has ended.", body = BlackholeInfo)))]
async fn end(
    web: WebStateExtractor,
    audit: Audit,
    Path(address): Path<IpAddr>,
) -> Result<Json<BlackholeInfo>> {
    Ok(Json(web.blackhole(&audit, address, 0).await?))
}
