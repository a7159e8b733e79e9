//! The HTTP API under `/api/v1`.
//!
//! Each handler's attribute declares its route, its role and its tag. The OpenAPI description is generated
//! from those attributes, and access control enforces that description, so the two cannot disagree.

mod blackholes;
mod cluster;
mod graphs;
mod intercepts;
mod lists;
mod streams;
mod subscribers;
mod timeline;

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::IntoResponse;
use axum::routing::{any, get};
use axum::{Json, Router};
use holdfast_api::{ApiError, ErrorCode};
use holdfast_config::Role;
use serde_json::{Value, json};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use super::WebState;
use super::access_control::{AccessRule, ClientKind};
use super::error::RequestFailure;

const PREFIX: &str = "/api/v1";
/// The tag of the routes that show personal data.
const SUBSCRIBERS: &str = "subscribers";

type WebStateExtractor = axum::extract::State<Arc<WebState>>;
type Audit = axum::Extension<crate::audit::AuditRecord>;
type ApiRouter = OpenApiRouter<Arc<WebState>>;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Holdfast",
        description = "The management API of the Holdfast L2TP Network Server. Any node answers for the whole cluster. \
                       Each operation names the least role that it requires: read, support or operate, or the separate role intercept."
    ),
    tags(
        (name = "cluster", description = "The state of the nodes, and commands for them."),
        (name = "network", description = "LACs, tunnels, sites and pseudowires."),
        (name = "subscribers", description = "Sessions, calls and graphs. Every request is written to the audit log."),
        (name = "intercepts", description = "Lawful intercept orders, which have their own audit log."),
    ),
    components(schemas(ApiError, holdfast_api::Order, graphs::Format))
)]
struct OpenApiDocument;

pub(crate) fn router(web: &Arc<WebState>) -> Router<Arc<WebState>> {
    let routes = [
        cluster::routes(),
        lists::routes(),
        subscribers::routes(),
        blackholes::routes(),
        intercepts::routes(),
        graphs::routes(),
        streams::routes(),
        timeline::routes(),
    ];
    let routes = routes.into_iter().fold(ApiRouter::new(), ApiRouter::merge);
    let (router, description) =
        ApiRouter::with_openapi(OpenApiDocument::openapi()).nest(PREFIX, routes).split_for_parts();
    let mut description = json!(description);
    let mut rules = complete_description(&mut description);
    let (own_path, text) =
        (format!("{PREFIX}/openapi.json"), axum::body::Bytes::from(description.to_string()));
    let public = AccessRule { role: None, is_logged: false, client: ClientKind::Program };
    rules.insert((Method::GET, own_path.clone()), (public, true));
    let (web, rules) = (web.clone(), Arc::new(rules));
    let guard = move |path: MatchedPath, request: Request, next: Next| {
        let method = if request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
        let (web, access) = (web.clone(), rules.get(&(method, path.as_str().to_owned())).copied());
        let is_described = rules.keys().any(|(_, described)| described == path.as_str());
        async move {
            if !is_described {
                let text = "this route has no access rule because of a bug; please report it";
                return Err(RequestFailure::new(ErrorCode::Internal, text));
            }
            // Without a rule, the route has no handler for this method. The router then replies with the
            // allowed methods.
            let Some((access, takes_query)) = access else {
                return Ok(next.run(request).await);
            };
            // Reject unexpected parameters, because the caller may rely on them as a filter.
            if !takes_query && request.uri().query().is_some_and(|query| !query.is_empty()) {
                return Err(RequestFailure::bad_request("this route takes no parameters in its query"));
            }
            web.admit(access, request, next).await
        }
    };
    let wrong_method = async || {
        let error = ApiError::bad_request("this route has other methods; see the header Allow");
        (StatusCode::METHOD_NOT_ALLOWED, Json(error))
    };
    let unknown = async || {
        RequestFailure::new(ErrorCode::NotFound, format!("there is no such route; see {PREFIX}/openapi.json"))
    };
    router
        .route(&own_path, get(async move || ([(CONTENT_TYPE, "application/json")], text).into_response()))
        .route_layer(middleware::from_fn(guard))
        .method_not_allowed_fallback(wrong_method)
        .route("/api/{*rest}", any(unknown))
}

/// Adds the security scheme and the error response to the OpenAPI description. Returns each operation's
/// access rule, and whether it accepts query parameters.
fn complete_description(description: &mut Value) -> HashMap<(Method, String), (AccessRule, bool)> {
    description["components"]["securitySchemes"] = json!({ "token": { "type": "http", "scheme": "bearer" } });
    let error = json!({
        "description": "The request has failed.",
        "content": { "application/json": { "schema": { "$ref": "#/components/schemas/ApiError" } } },
    });
    let mut rules = HashMap::new();
    for (path, methods) in description["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in methods.as_object_mut().into_iter().flatten() {
            let method: Method = method.to_uppercase().parse().expect("a path item has only operations");
            let role = match &operation["security"][0] {
                Value::Object(schemes) if schemes.is_empty() => None,
                schemes => Some(
                    schemes["token"][0]
                        .as_str()
                        .and_then(Role::named)
                        .expect("each operation names its role"),
                ),
            };
            let is_logged = (method != Method::GET || operation["tags"][0] == SUBSCRIBERS)
                && role != Some(Role::Intercept);
            operation["responses"]["default"] = error.clone();
            let client = if role.is_some() { ClientKind::Program } else { ClientKind::Customer };
            let mut parameters = operation["parameters"].as_array().into_iter().flatten();
            // Signed links accept any query string, because a customer portal may add one to bypass a cache.
            let takes_query = role.is_none() || parameters.any(|parameter| parameter["in"] == "query");
            rules.insert((method, path.clone()), (AccessRule { role, is_logged, client }, takes_query));
        }
    }
    rules
}
