//! The console's search by user name, phone number, circuit ID, address or LAC. A single match redirects to
//! its page.

use axum::response::{IntoResponse, Redirect, Response};
use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::{Explanation, LocalTimeFormatter};
use holdfast_api::{Subscriber, TunnelOrSessionId, WhyReport};
use holdfast_telemetry::names::printable;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::PageLayout;
use super::widgets::Column::{MoreText, Text};
use super::widgets::{StatusColour, link, sentence, table, text};
use super::{WebStateExtractor, first_non_empty, lacs, line_url, url, user_url};
use crate::error::{Query, Result};

const LACS_SHOWN: usize = 20;

#[derive(Deserialize)]
pub(crate) struct SearchQuery {
    #[serde(default)]
    q: String,
}

pub(super) async fn page(
    web: WebStateExtractor,
    frame: PageLayout,
    Query(SearchQuery { q }): Query<SearchQuery>,
) -> Result<Response> {
    // Trim surrounding spaces, which usually come from pasting. The search still finds a name that really has
    // them.
    let searched = q.trim();
    let go = |url: String| Ok(Redirect::to(&url).into_response());
    if searched.is_empty() {
        return go("/".to_owned());
    }
    let (report, mut lacs) = tokio::try_join!(web.backend().search(searched), web.backend().lacs())?;
    lacs.extend(lacs::gone(&web));
    frame.audit(&report);
    lacs.retain(|lac| lacs::matches(lac, searched));
    match (&report.subscribers[..], &lacs[..]) {
        _ if report.site.is_some() || report.pseudowire.is_some() => {
            return go(url("/line", &[("who", searched)]));
        }
        ([only], []) if !name(only).is_empty() && !report.subscribers_more => {
            return go(url_of(only, searched));
        }
        _ => {}
    }
    // Try `TUNNEL/SESSION` only now, because a circuit ID of the same form takes precedence.
    if let Ok(id @ TunnelOrSessionId::Session(..)) = searched.parse()
        && let Ok(it) = web.backend().session(id).await
    {
        frame.audit(&it);
        return go(line_url([&it.user, &it.site], [&it.circuit_id, &it.remote_id, &it.calling_number]));
    }
    lacs::sort(&mut lacs);
    let content = html! {
        h1 { "Results for “" (text(searched)) "”" }
        @if !lacs.is_empty() {
            section.card { h2 { (human::count(lacs.len() as u64, "LAC")) } (lacs::table_of(&lacs[..lacs.len().min(LACS_SHOWN)])) }
        }
        @if report.subscribers.iter().any(|it| !name(it).is_empty()) {
            section.card { (subscribers(&report, searched, frame.clock)) }
        } @else {
            @let story = Explanation::new(searched, report, frame.clock).story;
            section.card {
                h2 { (printable(&story.headline)) }
                @for note in &story.notes { p { (printable(note)) } }
                p { (printable(&story.remedy)) }
            }
        }
    };
    Ok(frame.searching(searched).page("Search", content).into_response())
}

/// Renders the table of matching subscribers, with a heading.
pub(super) fn subscribers(report: &WhyReport, searched: &str, clock: LocalTimeFormatter) -> Markup {
    let row = |it: &Subscriber| {
        let state = if it.state == "online" && it.unverified.is_some() { "unverified" } else { &it.state };
        let tone = match state {
            "online" => StatusColour::Good,
            "connecting" | "unverified" => StatusColour::Doubtful,
            _ => StatusColour::Bad,
        };
        let last = it.over_unix_s.map(|over| format!("{}: {}", clock.at(over), sentence(&it.cause)));
        let line = first_non_empty(&[&it.circuit_id, &it.remote_id]);
        [
            link(&url_of(it, searched), name(it)),
            tone.badge(state),
            text(&it.calling_number),
            text(line),
            text(&last.unwrap_or_default()),
        ]
    };
    let columns = [
        Text("Subscriber"),
        Text("State"),
        MoreText("Calling number"),
        MoreText("Circuit or remote ID"),
        MoreText("Last call"),
    ];
    let mut named: Vec<_> = report.subscribers.iter().filter(|it| !name(it).is_empty()).collect();
    named.sort_by_key(|it| name(it));
    html! {
        h2 { @if report.subscribers_more { "At least " } (human::count(report.subscribers_total, "subscriber")) }
        (table(columns, named.into_iter().map(row)))
        @if report.subscribers_total > report.subscribers.len() as u64 {
            p.legend { "Only " (report.subscribers.len()) " are shown. Type more of the name or number." }
        }
    }
}

fn name(it: &Subscriber) -> &str {
    first_non_empty(&[&it.site, &it.user, &it.circuit_id, &it.remote_id, &it.calling_number])
}

/// Returns the link for a search result: to all lines of the user if the name matched, and otherwise to the
/// matching line.
fn url_of(it: &Subscriber, searched: &str) -> String {
    let is_by_name = it.user.to_lowercase().contains(&searched.to_lowercase());
    let page = if is_by_name { user_url } else { line_url };
    page([&it.user, &it.site], [&it.circuit_id, &it.remote_id, &it.calling_number])
}
