//! API routes that list sessions, tunnels, LACs, sites and pseudowires.

use axum::Json;
use axum::http::Uri;
use holdfast_api::Order;
use holdfast_api::{
    EthernetInfo, LacInfo, Page, SessionInfo, SessionSelection, SiteInfo, TunnelInfo, TunnelOrSessionId,
    WorstLine,
};
use holdfast_daemon::queries::search_pages::Search;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::access_control::limited_tokens::Realms;
use crate::error::{Query, RequestFailure, Result, split_query};

/// The default number of items per page.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new()
        .routes(routes!(sessions))
        .routes(routes!(tunnels))
        .routes(routes!(lacs))
        .routes(routes!(worst_lines))
        .routes(routes!(sites))
        .routes(routes!(pseudowires))
}

/// A part of a list.
#[derive(Serialize, ToSchema)]
struct ListPage<T> {
    items: Vec<T>,
    /// Pass this as `after` to get the next page, which may have no items. Null on the last page.
    next: Option<String>,
}

impl<T> From<Page<T>> for ListPage<T> {
    fn from(Page { items, after }: Page<T>) -> Self {
        let next = after.map(|after| after.to_string());
        Self { items, next }
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct SessionsQuery {
    /// Only the sessions of this user.
    user: Option<String>,
    /// Only the sessions that match this search text: a user name or part of it, a calling number, a circuit
    /// ID, a remote ID, an address, a network or a LAC.
    find: Option<String>,
    /// Only the top sessions by this value, as a single page.
    sort: Option<Order>,
    /// The `next` of the previous page.
    #[param(value_type = Option<String>)]
    after: Option<TunnelOrSessionId>,
    /// The size of the page.
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<usize>,
}

/// List, search and sort sessions
///
/// Without `sort`, the sessions are in the order of their IDs. The conditions from `pool` on select online subscribers, and
/// cannot be combined with `user`, `find`, `sort` or a token that is limited to realms.
#[utoipa::path(get, path = "/sessions", tag = "subscribers", security(("token" = ["read"])), params(SessionsQuery, SessionSelection),
    responses((status = 200, description = "A page of sessions.", body = ListPage<SessionInfo>)))]
async fn sessions(
    web: WebStateExtractor,
    audit: Audit,
    Realms(realms): Realms,
    uri: Uri,
) -> Result<Json<ListPage<SessionInfo>>> {
    let (query, selection): (SessionsQuery, SessionSelection) =
        split_query(&uri, &["user", "find", "sort", "after", "limit"])?;
    let (backend, limit, user) = (web.backend(), limit(query.limit)?, query.user.as_deref());
    if (user.is_some() && query.find.is_some()) || (query.sort.is_some() && query.after.is_some()) {
        return Err(RequestFailure::bad_request("user cannot be combined with find, nor sort with after"));
    }
    let search = Search { find: query.find.clone(), user: query.user.clone(), realms: None };
    let page = match (realms, &query.find, query.sort) {
        (None, None, None) if user.is_none() && !selection.is_empty() => {
            backend.select(&selection, query.after, limit).await?
        }
        _ if !selection.is_empty() => {
            return Err(RequestFailure::bad_request(
                "a selector cannot be combined with user, find, sort or a reseller's token",
            ));
        }
        (Some(view), _, order) => view.sessions(search, order, query.after, limit).await?,
        (None, None, None) => backend.sessions(user, query.after, limit).await?,
        (None, Some(_), None) => backend.search_page(search, query.after, limit).await?,
        (None, _, Some(order)) => Page { items: backend.rank(search, order, limit).await?, after: None },
    };
    // A program that polls the whole list in large pages would flood the log.
    if user.is_some() || query.find.is_some() || page.items.len() <= LIMIT_DEFAULT {
        audit.accessed(&page.items[..]);
    }
    Ok(Json(page.into()))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// The `next` of the previous page.
    #[param(value_type = Option<String>)]
    after: Option<TunnelOrSessionId>,
    /// The size of the page.
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<usize>,
}

/// List L2TP tunnels
#[utoipa::path(get, path = "/tunnels", tag = "network", security(("token" = ["read"])), params(PageQuery),
    responses((status = 200, description = "A page of tunnels, in the order of their IDs.", body = ListPage<TunnelInfo>)))]
async fn tunnels(
    web: WebStateExtractor,
    Query(query): Query<PageQuery>,
) -> Result<Json<ListPage<TunnelInfo>>> {
    Ok(Json(web.backend().tunnels(query.after, limit(query.limit)?).await?.into()))
}

/// List the connected LACs with their recent loss, latency and throughput
#[utoipa::path(get, path = "/lacs", tag = "network", security(("token" = ["read"])),
    responses((status = 200, description = "All connected LACs.", body = [LacInfo])))]
async fn lacs(web: WebStateExtractor) -> Result<Json<Vec<LacInfo>>> {
    Ok(Json(web.backend().lacs().await?))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct LacQuery {
    /// The name of a `[[lac]]` section, or the host name or address of a connected LAC, or `HOST@ADDRESS`.
    lac: String,
}

/// List the ten lines of a LAC with the highest loss, and then the highest latency
#[utoipa::path(get, path = "/worst-lines", tag = "subscribers", security(("token" = ["read"])), params(LacQuery),
    responses((status = 200, description = "The lines, the worst first.", body = [WorstLine])))]
async fn worst_lines(
    web: WebStateExtractor,
    audit: Audit,
    Query(query): Query<LacQuery>,
) -> Result<Json<Vec<WorstLine>>> {
    let lines = web.members.worst_lines(&query.lac).await?;
    audit.accessed(&lines[..]);
    Ok(Json(lines))
}

/// List site-to-site links
#[utoipa::path(get, path = "/sites", tag = "network", security(("token" = ["read"])),
    responses((status = 200, description = "All configured sites.", body = [SiteInfo])))]
async fn sites(web: WebStateExtractor) -> Result<Json<Vec<SiteInfo>>> {
    Ok(Json(web.backend().sites().await?))
}

/// List Ethernet pseudowires
#[utoipa::path(get, path = "/pseudowires", tag = "network", security(("token" = ["read"])),
    responses((status = 200, description = "All configured pseudowires.", body = [EthernetInfo])))]
async fn pseudowires(web: WebStateExtractor) -> Result<Json<Vec<EthernetInfo>>> {
    Ok(Json(web.backend().pseudowires().await?))
}

fn limit(wanted: Option<usize>) -> Result<usize> {
    match wanted.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        _ => Err(RequestFailure::bad_request(format!(
            "limit must be from 1 to {LIMIT_MAX}; use after to get the next page"
        ))),
    }
}
