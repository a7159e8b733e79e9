//! The console page of one subscriber line: the diagnosis that `holdfast why` gives, the graph, the sessions
//! and the past calls.

use axum::response::Redirect;
use holdfast_api::frontend::timeline::outage_noun;
use holdfast_api::frontend::why_summary::{
    Explanation, LocalTimeFormatter, has_several_customers, is_disconnecting, is_online, session_of_verdict,
};
use holdfast_api::frontend::{customer_lines, human, session_details};
use holdfast_api::{
    CustomerLine, ErrorCode, LineRole, Measurement, PastCall, QualityQueryTarget, SeriesReport, Service,
    SessionInfo, TunnelOrSessionId, WhyReport,
};
use holdfast_config::Role;
use holdfast_telemetry::names::printable;
use maud::{Html, html};
use serde::Deserialize;

use super::layout::{Page, PageLayout};
use super::parameters::Parameters;
use super::widgets::Column::{MoreNumber, MoreText, Number, Text};
use super::widgets::{
    GraphCard, GraphPeriod, StatusColour, card, link, sentence, table, text, trace_card, value_or_dash,
};
use super::{
    Audit, WebStateExtractor, advice, first_non_empty, lacs, line_url, login, search, timeline, url,
};
use crate::WebState;
use crate::error::{Form, RequestFailure, Result};
use crate::graph::SessionEventMarker;

/// The period of the graph if the fault began before the default period.
const BASELINE_PERIOD: &str = "30d";

#[derive(Deserialize)]
pub(crate) struct DisconnectForm {
    session: TunnelOrSessionId,
    /// Guards against a stale page, because another subscriber may have the session's IDs by now.
    acct_session_id: String,
    #[serde(default)]
    user: String,
    /// The page to return to.
    #[serde(default)]
    next: String,
}

pub(super) async fn page(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Page> {
    let who = parameters.required("who", "a user name, calling number, line ID or address")?;
    let [line, last] = ["line", "last"].map(|name| parameters.text(name));
    let (mut period, clock) = (frame.or_default(GraphPeriod::parse(last)), frame.clock);
    let (report, line) = find(&web, &mut frame, who, line).await?;
    let (is_period_chosen, is_pinned) = (last == period.text, !line.is_empty());
    frame.audit(&report);
    if has_several_customers(&report) && report.pseudowire.is_none() {
        let content =
            html! { h1 { (text(who)) } section.card { (search::subscribers(&report, who, 0, clock)) } };
        return Ok(frame.page(who, content));
    }
    let explained = Explanation::new(who, report, clock);
    let report = &explained.report;
    let session = session_of_verdict(report, clock);
    let shown_since = report.now_unix_s.saturating_sub(period.seconds);
    if !is_period_chosen && session.and_then(fault_start).is_some_and(|start| start < shown_since) {
        period = GraphPeriod::parse(BASELINE_PERIOD)?;
    }
    let (user, id) = measured_line(report, session);
    let (series, is_of_one_id) =
        series(&web, (user, id), session, is_pinned || report.sessions_total > 1, &period).await?;
    let own_url =
        url("/line", &[("who", who), ("line", line), ("last", if is_period_chosen { last } else { "" })]);
    let graph = GraphCard {
        report: &series,
        period: &period,
        marks: &marks(report, clock),
        events: &web.graph_events(period.seconds, &lac_of(report, session)).await?,
        page: ("/line", &[("who", who), ("line", line)]),
        in_api: &[("user", user), ("line", if is_of_one_id { id } else { "" })],
    };
    // Prefer the user name as the title, because the search text may be only a number or an address.
    let title = first_non_empty(&[report.site.as_ref().map_or("", |site| &site.name), user, who]);
    let content = html! {
        div.heading #title data-live {
            h1 { (text(title)) @if !id.is_empty() && id != title { " " small { (text(id)) } } }
            @if is_pinned { a href=(url("/line", &[("who", who)])) { "All lines of this user" } }
            @if report.subscribers.is_empty() { a href=(url("/search", &[("q", who)])) { "Search for similar names" } }
        }
        (summary_card(&explained))
        div #lines data-live { (lines_card(&customer_lines::of_report(report))) }
        (graph.draw(clock))
        div #sessions data-live { @for session in &report.sessions { (session_card(session, report, &frame, &own_url)) } }
        (trace_card(&frame, &[("who", who), ("line", line)], "subscriber"))
        (card("calls", "Past calls", past_calls(report, clock)))
    };
    Ok(frame.page(title, content))
}

/// Returns the report, and the line that it is limited to. If the subscriber has no such line, the page says so, and
/// shows all lines.
async fn find<'a>(
    web: &WebState,
    frame: &mut PageLayout,
    who: &str,
    line: &'a str,
) -> Result<(WhyReport, &'a str)> {
    let report = web.backend().why_exactly(who, Some(line).filter(|line| !line.is_empty())).await?;
    if line.is_empty() || !report.subscribers.is_empty() {
        return Ok((report, line));
    }
    let all = web.backend().why_exactly(who, None).await?;
    let unknown =
        RequestFailure::bad_request(format!("no call of this subscriber came from the line \"{line}\""));
    frame.or_default(all.subscribers.is_empty().ok_or(unknown));
    Ok((all, ""))
}

pub(super) async fn disconnect(
    web: WebStateExtractor,
    audit: Audit,
    Form(form): Form<DisconnectForm>,
) -> Result<Redirect> {
    let session = web.backend().session(form.session).await.ok();
    audit.accessed(session.as_slice());
    let outcome = match session.filter(|it| it.acct_session_id == form.acct_session_id) {
        Some(_) => web.disconnect(&audit, form.session).await.map(drop),
        None => Err(RequestFailure::new(
            ErrorCode::NotFound,
            "that session has already ended, so nothing was disconnected",
        )),
    };
    if let Err(failure) = outcome {
        // The first click of a double click has done the work.
        let past = web.backend().why_exactly(&form.user, None).await.map(|it| it.past).unwrap_or_default();
        past.iter()
            .any(|it| it.acct_session_id == form.acct_session_id && it.why == "operator")
            .ok_or(failure)?;
    }
    Ok(Redirect::to(login::safe_redirect_target(&form.next)))
}

/// Returns a user's measurements, and whether they are limited to the line `id`. By default all line IDs are
/// merged, because some LACs change the ID at each redial.
async fn series(
    web: &WebState,
    (user, id): (&str, &str),
    session: Option<&SessionInfo>,
    wants_one_id: bool,
    period: &GraphPeriod,
) -> Result<(SeriesReport, bool)> {
    if user.is_empty() && id.is_empty() {
        return Ok(Default::default());
    }
    let of = |target| web.backend().series(target, period.seconds);
    let line = |line| QualityQueryTarget::Line { user: user.to_owned(), line };
    let ids = session.and_then(|it| format!("{}/{}", it.tunnel_id, it.session_id).parse().ok());
    let joined = match wants_one_id {
        true => None,
        // This fails if many lines share the user name, or if the session has just ended.
        false => of(ids.map_or_else(|| line(None), QualityQueryTarget::Session)).await.ok(),
    };
    let own = of(line(Some(id.to_owned()))).await?;
    // Without a session, the joined series is that of the user's newest line, which may be another one.
    let extends_own = |joined: &SeriesReport| {
        let [all, one] = [joined, &own].map(|series| Measurement::sum(&series.bins).seconds);
        let has_own_bins = own.bins.is_empty() || own.bins.last() == joined.bins.last();
        all > one && (session.is_some() || has_own_bins)
    };
    Ok(joined.filter(extends_own).map_or((own, true), |joined| (joined, false)))
}

/// When the measured fault of a session's line began, unless it is over.
fn fault_start(session: &SessionInfo) -> Option<u64> {
    let trouble = *session.diagnosis.as_ref()?.quality.as_ref()?.troubles().first()?;
    trouble.until_unix_s.is_none().then_some(trouble.measured.from_unix_s)
}

/// Returns the user name and line ID of the session, or else of the last call that was online.
fn measured_line<'a>(report: &'a WhyReport, current: Option<&'a SessionInfo>) -> (&'a str, &'a str) {
    let current = current.map(|it| (&it.user, [&it.site, &it.circuit_id, &it.remote_id, &it.calling_number]));
    let past = report.past.iter().find(|it| it.online_seconds.is_some()).or(report.past.first());
    let past = past.map(|it| (&it.user, [&it.site, &it.circuit_id, &it.remote_id, &it.calling_number]));
    current.or(past).map_or(("", ""), |(user, ids)| (user, first_non_empty(&ids.map(String::as_str))))
}

/// Returns the LAC of the session, or else of the last call.
fn lac_of(report: &WhyReport, session: Option<&SessionInfo>) -> String {
    let past = || report.past.first().map(|it| lacs::full_name(&it.lac, &it.lac_address));
    session.map(|it| lacs::full_name(&it.lac, &it.lac_address)).or_else(past).unwrap_or_default()
}

fn summary_card(Explanation { story, report }: &Explanation) -> Html {
    let is_up = report.sessions.iter().any(is_online)
        || report.site.as_ref().is_some_and(|site| site.state == "called");
    let (tone, state) = match () {
        () if report.service == Service::Nobody => (StatusColour::Bad, "Unknown"),
        () if is_up && story.has_fault => (StatusColour::Doubtful, "Online, with a fault"),
        () if is_up => (StatusColour::Good, "Online"),
        () if report.sessions.first().is_some_and(is_disconnecting) => {
            (StatusColour::Doubtful, "Disconnecting")
        }
        () if !report.sessions.is_empty() => (StatusColour::Doubtful, "Connecting"),
        () if report.past.is_empty() && !story.has_fault => (StatusColour::Plain, "No calls"),
        () => (StatusColour::Bad, "Offline"),
    };
    html! {
        section.card.verdict.(tone.class()) #verdict data-live aria-labelledby="verdict-heading" {
            p data-announce { (tone.badge(state)) }
            h2 #verdict-heading { (printable(&story.headline)) }
            @if !story.notes.is_empty() { ul { @for note in &story.notes { li { (advice::linked(&printable(note.trim()), "")) } } } }
            @if let Some(link) = report.outages.first() {
                p { a href=(timeline::url_of(&link.event)) { "Show the " (outage_noun(&link.event)) " in the timeline" } }
            }
            p.remedy { strong { "Where to look: " } (printable(&story.fault)) ". " (advice::linked(&printable(&story.remedy), "")) }
        }
    }
}

/// Shows the lines of a customer that has several.
fn lines_card(lines: &[CustomerLine]) -> Html {
    let row = |line: &CustomerLine| {
        let colour = match line.role {
            LineRole::Active => StatusColour::Good,
            LineRole::Silent => StatusColour::Bad,
            LineRole::Standby | LineRole::Negotiating | LineRole::Unknown => StatusColour::Plain,
        };
        [
            link(&url("/line", &[("who", &line.user)]), &line.user),
            colour.badge(customer_lines::role(line)),
            text(&customer_lines::ids(line)),
            text(&line.lac),
            html! { (line.metric) },
            text(&customer_lines::reason(line, lines)),
        ]
    };
    let columns = [
        Text("User"),
        Text("State"),
        Text("Session"),
        MoreText("LAC"),
        MoreNumber("Metric"),
        MoreText("Reason"),
    ];
    html! {
        @if !lines.is_empty() {
            section.card aria-label="Lines" { h2 { "Lines of this customer" } (table(columns, lines.iter().map(row))) }
        }
    }
}

fn marks(report: &WhyReport, clock: LocalTimeFormatter) -> Vec<SessionEventMarker> {
    let login = |at_unix_s| SessionEventMarker {
        at_unix_s,
        is_login: true,
        text: format!("{}: logged in", clock.at(at_unix_s)),
    };
    let current = report
        .sessions
        .iter()
        .filter_map(|it| Some(login(report.now_unix_s.saturating_sub(it.connected_seconds?))));
    let past = report.past.iter().filter_map(|call| {
        let end = SessionEventMarker {
            at_unix_s: call.over_unix_s,
            is_login: false,
            text: format!("{}: {}", clock.at(call.over_unix_s), call.cause),
        };
        Some([login(call.over_unix_s.saturating_sub(call.online_seconds?)), end])
    });
    current.chain(past.flatten()).collect()
}

fn session_card(session: &SessionInfo, report: &WhyReport, frame: &PageLayout, page: &str) -> Html {
    let ids = format!("{}/{}", session.tunnel_id, session.session_id);
    let lines = session_details::lines(session);
    // A line without a label continues the one before it.
    let rows = lines.chunk_by(|_, (label, _)| label.is_empty());
    let rows = rows.filter(|row| {
        !["session", "lines"].contains(&row[0].0) && row.iter().any(|(_, value)| !value.is_empty())
    });
    html! {
        section.card aria-label={ "Session " (ids) } {
            div.heading {
                h2 { "Session " (ids) }
                @if report.sessions_total > 1 { a href=(url_of(session)) { "Show only this line" } }
                @if frame.has_role(Role::Support) { (disconnect_form(session, &ids, frame, page)) }
                @if frame.has_role(Role::Operate) { (super::blackholes::form(session, frame, page)) }
            }
            dl.details {
                @for row in rows {
                    div {
                        dt { (row[0].0) }
                        dd {
                            @for (label, value) in row.iter().filter(|(_, value)| !value.is_empty()) {
                                @if *label == "LAC" && session.site.is_empty() {
                                    p { (link(&lacs::url_of(&session.lac, &session.lac_address), value)) }
                                } @else { p { (text(value)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn disconnect_form(session: &SessionInfo, ids: &str, frame: &PageLayout, page: &str) -> Html {
    html! {
        details.confirm {
            summary { "Disconnect…" }
            form method="post" action="/disconnect" {
                p { "End this session of " strong { (text(first_non_empty(&[&session.site, &session.user, &session.calling_number]))) } " now? The CPE normally redials automatically." }
                input type="hidden" name="next" value=(page);
                input type="hidden" name="session" value=(ids);
                input type="hidden" name="acct_session_id" value=(session.acct_session_id);
                input type="hidden" name="user" value=(first_non_empty(&[&session.user, &session.circuit_id, &session.remote_id, &session.calling_number]));
                (frame.csrf_field())
                button.danger { "Disconnect" }
            }
        }
    }
}

fn past_calls(report: &WhyReport, clock: LocalTimeFormatter) -> Html {
    let columns = [
        Text("Ended"),
        Number("Online"),
        Text("What happened"),
        MoreText("Address"),
        MoreText("LAC"),
        MoreNumber("Down"),
        MoreNumber("Up"),
    ];
    let is_repeated = |one: &PastCall, next: &PastCall| {
        one.online_seconds.or(next.online_seconds).is_none() && one.cause == next.cause
    };
    let row = |calls: &[PastCall]| {
        let call = &calls[0];
        // The list may end within these calls. The report counts the latest failures in full.
        let is_cut = report.past_more > 0
            && calls.len() < report.past.len()
            && calls.as_ptr_range().end == report.past.as_ptr_range().end;
        let times =
            if calls.len() == report.past.len() { report.failed_in_a_row } else { calls.len() as u64 };
        let outage =
            report.outages.iter().find(|it| report.past.get(it.call) == Some(call)).map(|it| &it.event);
        let bytes = |bytes| value_or_dash(call.online_seconds.map(|_| bytes), human::octets);
        [
            html! { span.nowrap { (clock.at(call.over_unix_s)) } },
            value_or_dash(call.online_seconds, human::duration),
            html! {
                @if call.unverified.is_some() { "Unverified name. " }
                (sentence(&call.cause))
                @if times > 1 { " " span.quiet { @if is_cut { "At least " } (times) " times in a row." } }
                @if let Some(event) = outage { " " a href=(timeline::url_of(event)) { "Show the " (outage_noun(event)) } }
            },
            text(call.address.as_ref().or(call.link_prefix.as_ref()).map_or("", String::as_str)),
            text(first_non_empty(&[&call.lac, &call.lac_address])),
            bytes(call.tx_octets),
            bytes(call.rx_octets),
        ]
    };
    html! {
        @if report.past.is_empty() { p.empty { "No earlier call is recorded." } }
        @else { (table(columns, report.past.chunk_by(is_repeated).map(row))) }
        @if report.past_more > 0 { p.legend { "Not shown here or in the graph: " (human::count(report.past_more, "older call")) "." } }
    }
}

fn url_of(it: &SessionInfo) -> String {
    line_url([&it.user, &it.site], [&it.circuit_id, &it.remote_id, &it.calling_number])
}
