//! The layout that all console pages share: header, navigation and footer.

use std::sync::{Arc, LazyLock};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{ApiError, ErrorCode, ShowsSubscribers};
use holdfast_config::Role;
use holdfast_telemetry::names::printable;
use maud::{DOCTYPE, Html, html};
use time::UtcOffset;

use super::widgets::sentence;
use super::{ASSETS, advice};
use crate::access_control::{self, AuthenticatedAccount, CSRF_FIELD, Credential};
use crate::audit::AuditRecord;
use crate::{WebState, credentials, now_unix_s};

/// The cookie in which the console's script stores the browser's time zone, in minutes east of UTC.
const ZONE_COOKIE: &str = "holdfast_utc_offset";

static ASSET_DIGEST: LazyLock<String> =
    LazyLock::new(|| credentials::sha256(&ASSETS.map(|(_, _, content)| content).concat())[..12].to_owned());

pub(super) type Page = (StatusCode, response::Html<String>);

/// The context for rendering a page: the operator's account and time zone, and the navigation state.
#[derive(Debug)]
pub(crate) struct PageLayout {
    pub clock: LocalTimeFormatter,
    caller: Option<AuthenticatedAccount>,
    audit: Option<AuditRecord>,
    node: String,
    /// The path of the navigation's current entry.
    section: &'static str,
    /// The text in the search field.
    searched: String,
    /// What is wrong with the page's parameters.
    errors: Vec<String>,
}

impl FromRequestParts<Arc<WebState>> for PageLayout {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, web: &Arc<WebState>) -> Result<Self, !> {
        Ok(Self {
            audit: parts.extensions.get().cloned(),
            ..Self::new(web, &parts.headers, parts.extensions.get().cloned())
        })
    }
}

impl PageLayout {
    pub(crate) fn new(web: &WebState, headers: &HeaderMap, caller: Option<AuthenticatedAccount>) -> Self {
        let minutes = access_control::cookie(headers, ZONE_COOKIE).and_then(|text| text.parse::<i16>().ok());
        let offset = minutes.and_then(|minutes| UtcOffset::from_whole_seconds(i32::from(minutes) * 60).ok());
        let node = &web.config().node;
        Self {
            caller,
            node: format!("node {} ({})", node.id, node.name),
            ..Self::anonymous(offset.unwrap_or(UtcOffset::UTC))
        }
    }

    fn anonymous(offset: UtcOffset) -> Self {
        Self {
            clock: LocalTimeFormatter { now_unix_s: now_unix_s(), offset },
            caller: None,
            audit: None,
            node: String::new(),
            section: "",
            searched: String::new(),
            errors: Vec::new(),
        }
    }

    /// The page of a node that cannot show anything yet.
    pub(crate) fn starting(reason: &str) -> Page {
        let content = html! {
            section.card.verdict.bad {
                h1 { "This node is starting, and serves nobody yet" }
                p #failure { (sentence(reason)) }
                p.legend { "This page keeps trying." }
            }
        };
        Self::anonymous(UtcOffset::UTC).page("Starting", content)
    }

    /// Returns the value of a parameter. If it is wrong, the page says so, and uses the default.
    pub(crate) fn or_default<T: Default>(&mut self, value: crate::error::Result<T>) -> T {
        value.map_err(|failure| self.errors.push(failure.error.message)).unwrap_or_default()
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    pub(crate) fn within(self, section: &'static str) -> Self {
        Self { section, ..self }
    }

    pub(crate) fn searching(self, searched: &str) -> Self {
        let searched = searched.to_owned();
        Self { searched, ..self }
    }

    /// Writes the subscribers that the page shows to the audit log.
    pub(crate) fn audit(&self, shown: &(impl ShowsSubscribers + ?Sized)) {
        if let Some(audit) = &self.audit {
            audit.accessed(shown);
        }
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.account.role.includes(role))
    }

    /// Returns the hidden CSRF field, which every POST form must contain.
    pub(crate) fn csrf_field(&self) -> Html {
        html! { input type="hidden" name=(CSRF_FIELD) value=[self.caller.as_ref().map(|caller| &caller.csrf_token)]; }
    }

    /// Renders a complete HTML document. The console's script refreshes the elements of `content` that have
    /// an ID and the attribute `data-live`.
    pub(crate) fn page(&self, title: &str, content: Html) -> Page {
        let [style, script, icon] = ASSETS.map(|(path, ..)| format!("{path}?{}", *ASSET_DIGEST));
        let page = html! {
            (DOCTYPE)
            html lang="en" data-utc-offset=(self.clock.offset.whole_minutes()) {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (printable(title)) " · Holdfast" }
                    link rel="stylesheet" href=(style);
                    link rel="icon" href=(icon);
                    script src=(script) defer {}
                }
                body {
                    a.skip href="#main" { "Skip to the content" }
                    (self.header(&icon))
                    div #connection role="status" {}
                    main #main {
                        @if !self.errors.is_empty() { div #failure .notice.bad role="alert" { @for error in &self.errors { p { (sentence(error)) } } } }
                        (content)
                    }
                    @if self.caller.is_some() { (self.footer()) }
                }
            }
        };
        (
            if self.errors.is_empty() { StatusCode::OK } else { StatusCode::BAD_REQUEST },
            response::Html(page.into_string()),
        )
    }

    pub(crate) fn failure(&self, error: &ApiError) -> Page {
        let title = match error.code {
            ErrorCode::NotFound => "Not found",
            ErrorCode::NotAllowed => "Not allowed",
            ErrorCode::BadRequest | ErrorCode::TooLarge => "Invalid request",
            ErrorCode::RateLimited => "Too many requests",
            _ => "The request failed",
        };
        let content = html! {
            section.card { h1 { (title) } p #failure { (advice::linked(&sentence(&error.message), "")) } p { a href="/" { "Go to the overview" } } }
        };
        self.page(title, content)
    }

    fn header(&self, icon: &str) -> Html {
        html! {
            header {
                a.brand href="/" { img src=(icon) alt="" width="24" height="24"; "Holdfast" }
                @if let Some(AuthenticatedAccount { account, credential, .. }) = &self.caller {
                    nav aria-label="Main" {
                        @for (path, name) in [("/", "Overview"), ("/lacs", "LACs"), ("/timeline", "Timeline")] {
                            a href=(path) aria-current=[(path == self.section).then_some("page")] { (name) }
                        }
                    }
                    form.search role="search" action="/search" {
                        input #search type="search" name="q" value=(self.searched) required autocomplete="off" autocapitalize="none"
                            spellcheck="false" aria-label="Search for a subscriber or a LAC" aria-keyshortcuts="/"
                            placeholder="User, phone number, circuit ID, address or LAC";
                        button { "Search" }
                    }
                    form.account method="post" action="/logout" {
                        span { (printable(&account.name)) " " small { (account.role.name()) } }
                        (self.csrf_field())
                        // Only the proxy can end a single sign-on.
                        @if !matches!(credential, Credential::SingleSignOn) { button { "Log out" } }
                    }
                }
            }
        }
    }

    fn footer(&self) -> Html {
        let (hours, minutes, _) = self.clock.offset.as_hms();
        let zone = format!(
            "UTC{}{:02}:{:02}",
            if self.clock.offset.is_negative() { '-' } else { '+' },
            hours.abs(),
            minutes.abs()
        );
        html! {
            footer {
                span { "Holdfast " (env!("CARGO_PKG_VERSION")) " on " (printable(&self.node)) ". Times are " (zone) "." }
                button #pause type="button" hidden { "Pause updates" }
            }
        }
    }
}
