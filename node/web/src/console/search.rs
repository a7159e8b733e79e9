//! The console's search by user name, phone number, circuit ID, address or LAC. A single match redirects to
//! its page.

use axum::response::{IntoResponse, Redirect, Response};
use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::{Explanation, LocalTimeFormatter};
use holdfast_api::{Subscriber, TunnelOrSessionId, WhyReport};
use holdfast_daemon::queries::web_queries::SEARCH_PAGE;
use holdfast_telemetry::names::printable;
use maud::{Html, html};

use super::layout::PageLayout;
use super::parameters::{Paging, Parameters};
use super::widgets::Column::{MoreText, Text};
use super::widgets::{link, sentence, state_badge, table, text};
use super::{WebStateExtractor, advice, first_non_empty, lacs, line_url, url, user_url};
use crate::error::Result;

pub(super) async fn page(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Response> {
    // Trim surrounding spaces, which usually come from pasting. The search still finds a name that really has
    // them.
    let (searched, skip) = (parameters.text("q").trim(), frame.or_default(parameters.skip()));
    let go = |url: String| Ok(Redirect::to(&url).into_response());
    if searched.is_empty() {
        return go("/".to_owned());
    }
    let (report, mut lacs) = tokio::try_join!(web.backend().search(searched, skip), web.backend().lacs())?;
    lacs.extend(lacs::gone(&web));
    frame.audit(&report);
    lacs.retain(|lac| lacs::matches(lac, searched));
    match (&report.subscribers[..], &lacs[..]) {
        _ if report.site.is_some() || report.pseudowire.is_some() => {
            return go(url("/line", &[("who", searched)]));
        }
        ([only], [])
            if !name(only).is_empty() && report.subscribers_total == 1 && !report.subscribers_more =>
        {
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
    let paging = Paging { skip, size: SEARCH_PAGE, total: lacs.len() };
    let content = html! {
        h1 { "Results for “" (text(searched)) "”" }
        @if !paging.rows().is_empty() {
            section.card {
                h2 { (human::count(lacs.len() as u64, "LAC")) }
                (lacs::table_of(&lacs[paging.rows()]))
                (paging.links("/search", &[("q", searched)]))
            }
        }
        @if report.subscribers_total > 1 || report.subscribers.iter().any(|it| !name(it).is_empty()) {
            section.card { (subscribers(&report, searched, skip, frame.clock)) }
        } @else {
            @let story = Explanation::new(searched, report, frame.clock).story;
            section.card {
                h2 { (printable(&story.headline)) }
                @for note in &story.notes { p { (advice::linked(&printable(note), "")) } }
                p { (advice::linked(&printable(&story.remedy), "")) }
            }
        }
    };
    Ok(frame.searching(searched).page("Search", content).into_response())
}

/// Renders the table of matching subscribers, with a heading.
pub(super) fn subscribers(
    report: &WhyReport,
    searched: &str,
    skip: usize,
    clock: LocalTimeFormatter,
) -> Html {
    let row = |it: &Subscriber| {
        let last = it.over_unix_s.map(|over| format!("{}: {}", clock.at(over), sentence(&it.cause)));
        let line = first_non_empty(&[&it.circuit_id, &it.remote_id]);
        [
            link(&url_of(it, searched), name(it)),
            state_badge(&it.state, it.unverified.is_some()),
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
        (Paging { skip, size: SEARCH_PAGE, total: report.subscribers_total as usize }.links("/search", &[("q", searched)]))
        @if report.subscribers_more { p.legend { "The search has stopped early. Type more of the name or number." } }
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
