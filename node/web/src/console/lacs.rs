//! The list of LACs, and the page of one LAC with its graph and its worst lines.

use std::cmp::Reverse;

use holdfast_api::frontend::human;
use holdfast_api::{LacInfo, QualityQueryTarget, Service, WorstLine};
use holdfast_monitoring::history::outages::GoneLac;
use holdfast_telemetry::names;
use maud::{Html, html};

use super::layout::{Page, PageLayout};
use super::parameters::{Paging, Parameters};
use super::widgets::Column::{MoreNumber, MoreText, Number, Text};
use super::widgets::{GraphCard, GraphPeriod, card, link, loss, table, text, trace_card, value_or_dash};
use super::{WebStateExtractor, first_non_empty, line_url, problems, url};
use crate::error::Result;

const LACS_PER_PAGE: usize = 100;

pub(super) async fn list(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Page> {
    let mut lacs = web.backend().lacs().await?;
    sort(&mut lacs);
    let gone = web.backend().gone_lacs();
    let paging = Paging { skip: frame.or_default(parameters.skip()), size: LACS_PER_PAGE, total: lacs.len() };
    let content = html! {
        h1 { "LACs" }
        (card("lacs", &format!("{} connected", human::number(lacs.len() as u64)), html! {
            @if lacs.is_empty() || !paging.rows().is_empty() { (table_of(&lacs[paging.rows()])) }
            p.legend { "The figures cover the last five minutes. LACs with lossy lines come first." }
            (paging.links("/lacs", &[]))
        }))
        (card("gone", "Disconnected in the last 30 days", gone_table(&gone, &frame)))
    };
    Ok(frame.within("/lacs").page("LACs", content))
}

pub(super) async fn page(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Page> {
    let period = frame.or_default(GraphPeriod::parse(parameters.text("last")));
    let name = web
        .backend()
        .qualify_gone_lac(parameters.required("name", "the name or address of a LAC")?.to_owned());
    let mut problems = web.backend().current_problems().await?;
    problems.retain(|it| {
        let is_part = |(host, address): (&str, &str)| host.eq_ignore_ascii_case(&name) || address == name;
        it.is_any(&problems::OF_LACS)
            && (it.subject == name || it.subject.rsplit_once('@').is_some_and(is_part))
    });
    let series = web.backend().series(QualityQueryTarget::Lac(name.clone()), period.seconds);
    let (report, worst) = tokio::try_join!(series, web.members.worst_lines(&name))?;
    frame.audit(&worst[..]);
    let graph = GraphCard {
        report: &report,
        period: &period,
        marks: &[],
        events: &web.graph_events(period.seconds, &name).await?,
        page: ("/lac", &[("name", &name)]),
        in_api: &[("lac", &name)],
    };
    let is_profile = web.config().lac_named(&name).is_some();
    let (title, remark) = match name.rsplit_once('@') {
        _ if is_profile => (name.as_str(), "all LACs of this profile".to_owned()),
        Some((host, address)) => (host, format!("LAC at {address}")),
        None => (name.as_str(), "LAC".to_owned()),
    };
    let content = html! {
        div.heading { h1 { (text(title)) " " small { (text(&remark)) } } a href=(url("/lines", &[("lac", &name)])) { "List its lines" } }
        @if problems.is_empty() { section #problems data-live hidden {} } @else { (problems::list(&problems, Service::Normal, &frame)) }
        (graph.draw(frame.clock))
        (card("worst", "Worst lines", worst_lines(&worst)))
        @if !is_profile { (trace_card(&frame, &[("who", name.rsplit('@').next().unwrap_or_default())], "LAC")) }
    };
    Ok(frame.within("/lacs").page(title, content))
}

/// Returns the LACs that have gone, for a search.
pub(super) fn gone(web: &crate::WebState) -> impl Iterator<Item = LacInfo> {
    web.backend().gone_lacs().into_iter().map(|lac| LacInfo {
        host_name: lac.host_name,
        address: lac.address,
        ..LacInfo::default()
    })
}

/// Sorts LACs by their number of lossy lines and then of sessions, the highest first.
pub(super) fn sort(lacs: &mut [LacInfo]) {
    lacs.sort_by_key(|lac| Reverse((lac.lossy_lines.unwrap_or(0), lac.sessions)));
}

/// Returns the URL of a LAC's page. `address` may include a port.
pub(crate) fn url_of(host_name: &str, address: &str) -> String {
    url("/lac", &[("name", &full_name(host_name, address))])
}

/// Returns `HOST@ADDRESS`. `address` may include a port.
pub(crate) fn full_name(host_name: &str, address: &str) -> String {
    let without_port = address.parse().map(|address: std::net::SocketAddr| address.ip().to_string());
    format!("{host_name}@{}", without_port.as_deref().unwrap_or(address))
}

/// Whether the search text is this LAC's address or profile, or part of its host name.
pub(super) fn matches(lac: &LacInfo, searched: &str) -> bool {
    let folded = |text: &str| names::text(&names::folded(text.as_bytes()));
    lac.address == searched || lac.profile == searched || folded(&lac.host_name).contains(&folded(searched))
}

pub(crate) fn table_of(lacs: &[LacInfo]) -> Html {
    let columns = [
        Text("LAC"),
        MoreText("Address"),
        MoreText("Profile"),
        Number("Sessions"),
        Number("Loss"),
        MoreNumber("Lossy lines"),
        Number("Latency"),
        MoreNumber("Download"),
        MoreNumber("Upload"),
    ];
    let row = |lac: &LacInfo| {
        [
            link(&url_of(&lac.host_name, &lac.address), first_non_empty(&[&lac.host_name, &lac.address])),
            text(&lac.address),
            link(&url("/lac", &[("name", &lac.profile)]), &lac.profile),
            value_or_dash(Some(lac.sessions), human::number),
            loss(lac.loss_percent),
            value_or_dash(lac.lossy_lines, human::number),
            value_or_dash(lac.latency_mean_us, human::latency),
            value_or_dash(lac.down_bits_per_second, human::throughput),
            value_or_dash(lac.up_bits_per_second, human::throughput),
        ]
    };
    html! { @if lacs.is_empty() { p.empty { "No LAC is connected." } } @else { (table(columns, lacs.iter().map(row))) } }
}

fn gone_table(lacs: &[GoneLac], frame: &PageLayout) -> Html {
    let rows = lacs.iter().take(LACS_PER_PAGE).map(|lac| {
        [
            link(&url_of(&lac.host_name, &lac.address), first_non_empty(&[&lac.host_name, &lac.address])),
            text(&lac.address),
            text(&frame.clock.at(lac.since_unix_s)),
        ]
    });
    html! {
        @if lacs.is_empty() { p.empty { "No LAC has gone." } }
        @else { (table([Text("LAC"), Text("Address"), Text("Since")], rows)) }
        @if lacs.len() > LACS_PER_PAGE { p.legend { "The latest " (LACS_PER_PAGE) " of " (lacs.len()) "." } }
    }
}

fn worst_lines(lines: &[WorstLine]) -> Html {
    let columns = [
        Text("User"),
        MoreText("Line"),
        Number("Loss"),
        Number("Latency"),
        MoreNumber("Highest latency"),
        MoreNumber("Download"),
    ];
    let row = |WorstLine { user, line, recent, .. }: &WorstLine| {
        [
            link(&line_url([user, ""], [line, "", ""]), first_non_empty(&[user, line])),
            text(line),
            loss(recent.loss_percent()),
            value_or_dash(recent.latency_mean_us, human::latency),
            value_or_dash(recent.latency_max_us, human::latency),
            value_or_dash(Some(recent.rates()[0]), human::throughput),
        ]
    };
    html! {
        @if lines.is_empty() { p.empty { "No line of this LAC has been probed lately." } }
        @else { (table(columns, lines.iter().map(row))) p.legend { "By loss and then latency, over the last five minutes." } }
    }
}
