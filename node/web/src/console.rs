//! The web console: pages that the node renders, and one script that keeps them current.
//!
//! `maud` escapes every value in a template. Names from peers also pass through
//! [`holdfast_telemetry::names::printable`], so that they cannot reorder the text around them.

mod advice;
mod blackholes;
mod cookies;
mod lac_lines;
mod lacs;
mod layout;
mod line;
mod login;
mod overview;
mod parameters;
pub(crate) mod problems;
mod search;
pub(crate) mod timeline;
mod widgets;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, REFRESH, SET_COOKIE};
use axum::http::{Method, Uri};
use axum::middleware::{self, Next};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get, post};
use holdfast_api::ErrorCode;
use holdfast_config::Role;

use self::layout::PageLayout;
use super::WebState;
use super::access_control::{self, AccessRule, ClientKind};
use super::error::RequestFailure;

type WebStateExtractor = axum::extract::State<Arc<WebState>>;
type Audit = axum::Extension<crate::audit::AuditRecord>;

/// The path, the media type and the content of each static file.
const ASSETS: [(&str, &str, &str); 3] = [
    ("/assets/console.css", "text/css; charset=utf-8", include_str!("console/console.css")),
    ("/assets/console.js", "text/javascript; charset=utf-8", include_str!("console/console.js")),
    ("/assets/icon.svg", "image/svg+xml", include_str!("console/icon.svg")),
];

pub(crate) fn router(web: &Arc<WebState>) -> Router<Arc<WebState>> {
    let guarded = |role, is_logged, route: MethodRouter<Arc<WebState>>| {
        let (web, access) = (web.clone(), AccessRule { role, is_logged, client: ClientKind::Browser });
        route.layer(middleware::from_fn(move |request, next| admit(web.clone(), access, request, next)))
    };
    let (read, support) = (Some(Role::Read), Some(Role::Support));
    let unknown = async || RequestFailure::new(ErrorCode::NotFound, "there is no such page");
    let pages = Router::new()
        .route("/", guarded(read, false, get(overview::page)))
        .route("/search", guarded(read, true, get(search::page)))
        .route("/line", guarded(read, true, get(line::page)))
        .route("/lacs", guarded(read, false, get(lacs::list)))
        .route("/lac", guarded(read, true, get(lacs::page)))
        .route("/lines", guarded(read, true, get(lac_lines::page)))
        .route("/timeline", guarded(read, true, get(timeline::page)))
        .route("/disconnect", guarded(support, true, post(line::disconnect)))
        .route("/blackhole", guarded(Some(Role::Operate), true, post(blackholes::change)))
        .route("/dismiss", guarded(Some(Role::Operate), true, post(problems::dismiss)))
        .route("/logout", guarded(read, true, post(login::log_out)))
        .route("/login", guarded(None, false, get(login::page).post(login::log_in)))
        .fallback_service(guarded(None, false, axum::routing::any(unknown)).with_state(web.clone()));
    with_assets(pages)
}

/// Answers every request with the `reason` why the node has not started yet.
pub(crate) fn while_starting(reason: String) -> Router {
    with_assets(Router::new()).fallback(async move |uri: Uri| {
        let failure = RequestFailure::new(ErrorCode::Unavailable, reason);
        match uri.path().starts_with("/api/") {
            true => failure.into_response(),
            false => failure.with_body(([(REFRESH, "5")], PageLayout::starting(&failure.error.message))),
        }
    })
}

fn with_assets<S: Clone + Send + Sync + 'static>(pages: Router<S>) -> Router<S> {
    ASSETS.into_iter().fold(pages, |pages, (path, kind, content)| {
        // Caching is safe, because the URLs in the pages contain a digest of the files.
        let headers = [(CONTENT_TYPE, kind), (CACHE_CONTROL, "max-age=86400")];
        pages.route(path, get(async move || (headers, content)))
    })
}

/// Applies access control. Redirects an unauthenticated visitor to the login page, and renders any other
/// error as a page.
async fn admit(web: Arc<WebState>, access: AccessRule, request: Request, next: Next) -> Response {
    let caller = web.authenticate(request.headers()).ok();
    let caller = caller.filter(|it| !it.account.limits.restricts_routes());
    let viewer = caller.as_ref().filter(|_| request.method() == Method::GET);
    let cookie = viewer.and_then(|it| cookies::for_new_browser(&web, request.headers(), it));
    let typed = access_control::fields(request.uri().query().unwrap_or_default().as_bytes());
    let typed = typed.into_iter().find(|(name, _)| ["q", "who", "name", "lac"].contains(&name.as_str()));
    let frame = PageLayout::new(&web, request.headers(), caller).searching(&typed.unwrap_or_default().1);
    let wanted = match *request.method() {
        Method::GET => request.uri().path_and_query().map_or("/", |it| it.as_str()).to_owned(),
        _ => "/".to_owned(),
    };
    let response = web.admit(access, request, next).await.into_response();
    match response.extensions().get::<RequestFailure>() {
        Some(failure) if failure.error.code == ErrorCode::Unauthenticated => {
            Redirect::to(&url("/login", &[("next", &wanted)])).into_response()
        }
        Some(failure) => failure.with_body(frame.failure(&failure.error)),
        None => (AppendHeaders(cookie.map(|it| (SET_COOKIE, it))), response).into_response(),
    }
}

/// Builds a URL from a path and query parameters. Empty parameters are omitted.
fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    let parameters: Vec<_> = parameters.iter().filter(|(_, value)| !value.is_empty()).collect();
    match serde_urlencoded::to_string(parameters).expect("pairs of strings can be encoded") {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// Returns the URL of the page for all lines of a user. For a call without a user name, the line's ID is
/// used.
fn user_url(names: [&str; 2], ids: [&str; 3]) -> String {
    url("/line", &[("who", first_non_empty(&[names[1], names[0], first_non_empty(&ids)]))])
}

/// Returns the URL of the page for one access line of a user. `names` are the user name and, for a
/// site-to-site tunnel, the name of its `[[site]]`. `ids` are the circuit ID, the remote ID and the calling
/// number.
fn line_url(names: [&str; 2], ids: [&str; 3]) -> String {
    match names {
        [user, ""] if !user.is_empty() => url("/line", &[("who", user), ("line", first_non_empty(&ids))]),
        _ => user_url(names, ids),
    }
}

fn first_non_empty<'a>(texts: &[&'a str]) -> &'a str {
    texts.iter().copied().find(|text| !text.is_empty()).unwrap_or_default()
}
