//! The console's overview page: current problems, and the state of nodes, LACs, pools and RADIUS servers.

use holdfast_api::frontend::{aggregates, finalization, human};
use holdfast_api::{
    ClusterOperation, ClusterStatus, ConditionCode, LacInfo, NodeStatus, Service, StateCount, StatusReport,
    TimelineQuery, TimelineSample,
};
use maud::{Html, html};

use super::layout::{Page, PageLayout};
use super::widgets::Column::{MoreNumber, MoreText, Number, Text};
use super::widgets::{StatusColour, card, event_legend, sentence, stat_tiles, table, text, value_or_dash};
use super::{WebStateExtractor, lacs, problems};
use crate::error::Result;
use crate::graph;

const LACS_SHOWN: usize = 8;
/// The period of the graph.
const GRAPH_S: u64 = 25 * 3_600;
/// The current traffic comes from a sample of this period. Samples keep the traffic of members that have failed.
const TRAFFIC_S: u64 = 100;

pub(super) async fn page(web: WebStateExtractor, frame: PageLayout) -> Result<Page> {
    let backend = web.backend();
    let (status, mut lacs) = tokio::try_join!(backend.status(false), backend.lacs())?;
    let problems = backend.current_problems().await?;
    let cluster = match web.config().cluster {
        Some(_) => Some(backend.cluster(ClusterOperation::Show).await?),
        None => None,
    };
    let query = TimelineQuery {
        since_unix_s: frame.clock.now_unix_s.saturating_sub(GRAPH_S),
        limit: Some(TimelineQuery::LIMIT_MAX),
        samples: true,
        ..TimelineQuery::default()
    };
    let history = backend.timeline(query.clone()).await?;
    let now_s = frame.clock.now_unix_s;
    let recent = backend
        .timeline(TimelineQuery {
            since_unix_s: now_s.saturating_sub(TRAFFIC_S),
            limit: Some(1),
            ..query.clone()
        })
        .await?;
    // A sample that has just begun has too little data.
    let traffic = recent
        .samples
        .iter()
        .rfind(|it| it.from_unix_s + recent.sample_seconds / 10 <= now_s)
        .or(recent.samples.last());
    lacs::sort(&mut lacs);
    let content = html! {
        h1.unseen { "Overview" }
        (problems::list(&problems, status.service, &frame))
        @if let Some(pending) = &status.finalization {
            (card("upgrade", if pending.is_new_cluster { "Setup" } else { "Upgrade" }, html! {
                @for line in finalization::lines(pending, frame.clock) { p { (sentence(&line)) } }
            }))
        }
        section.card #totals data-live aria-label="Totals" {
            @if status.service.is_last_known() {
                p.notice.doubtful { "Without a quorum, the numbers of sessions, tunnels and addresses on this page are the last known ones." }
            }
            (totals(&status, cluster.as_ref(), &lacs, traffic))
            (graph::sessions(&history, &query, frame.clock))
            p.legend { (event_legend()) span.downloads { a href="/timeline" { "Show the timeline" } } }
        }
        @if let Some(cluster) = &cluster { (card("nodes", "Nodes", nodes(cluster))) }
        (card("lacs", "LACs", html! {
            (lacs::table_of(&lacs[..lacs.len().min(LACS_SHOWN)]))
            @if lacs.len() > LACS_SHOWN { p { a href="/lacs" { "All " (human::number(lacs.len() as u64)) " LACs" } } }
        }))
        @if !status.aggregates.is_empty() { (card("aggregates", "Aggregate rates", aggregates(&status))) }
        div.pair { (card("pools", "Pools", pools(&status))) (card("radius", "RADIUS servers", radius(&status))) }
    };
    Ok(frame.within("/").page("Overview", content))
}

fn totals(
    status: &StatusReport,
    cluster: Option<&ClusterStatus>,
    lacs: &[LacInfo],
    traffic: Option<&TimelineSample>,
) -> Html {
    let count = |counts: &[StateCount], states: &[&str]| -> u64 {
        counts.iter().filter(|it| states.contains(&it.state.as_str())).map(|it| it.count).sum()
    };
    let online = count(&status.sessions, &["open", "forwarded"]);
    let of_lacs = |of: fn(&LacInfo) -> Option<u64>| lacs.iter().filter_map(of).sum();
    let [down, up] = match traffic {
        _ if status.service == Service::Nobody => [0; 2],
        Some(sample) => [sample.down_bits_per_second, sample.up_bits_per_second],
        // The timeline is switched off.
        None => [of_lacs(|lac| lac.down_bits_per_second), of_lacs(|lac| lac.up_bits_per_second)],
    }
    .map(human::throughput);
    let connecting = count(&status.sessions, &["wait_connect", "negotiating"]);
    let (sessions, remark) = match status.service {
        Service::Nobody => ("Sessions, last known", "none is served here".to_owned()),
        service if service.is_last_known() => ("Sessions, last known", "no new calls".to_owned()),
        _ => ("Sessions online", format!("{} connecting", human::number(connecting))),
    };
    let (nodes, quorum) = match cluster {
        None => ("1".to_owned(), format!("standalone, up {}", human::duration(status.uptime_seconds))),
        Some(cluster) => {
            let alive = cluster.nodes.iter().filter(|node| node.state == "alive").count();
            let no_quorum = cluster.conditions.iter().any(|it| it.code == ConditionCode::NoQuorum.name());
            let quorum = match cluster.leader.get() {
                leader if leader == 0 || no_quorum => "no quorum".to_owned(),
                leader => format!("quorum, node {leader} leads"),
            };
            (format!("{alive} of {}", cluster.nodes.len()), quorum)
        }
    };
    stat_tiles([
        (sessions, human::number(online), remark),
        (
            "Tunnels",
            human::number(count(&status.tunnels, &["established"])),
            format!("from {}", human::count(lacs.len() as u64, "LAC")),
        ),
        ("Download", down, format!("upload {up}")),
        ("Nodes up", nodes, quorum),
    ])
}

fn nodes(cluster: &ClusterStatus) -> Html {
    let columns = [
        Text("Node"),
        Text("State"),
        Text("Role"),
        MoreText("Address"),
        MoreText("Version"),
        MoreNumber("Groups"),
        MoreNumber("Tunnels"),
        Number("Sessions"),
    ];
    let row = |node: &NodeStatus| {
        let state = match (node.state.as_str(), node.health.as_str()) {
            ("alive", _) if node.maintenance => StatusColour::Doubtful.badge("maintenance"),
            _ if node.maintenance => StatusColour::Doubtful.badge("maintenance, down"),
            ("alive", "well" | "unsteady" | "") => StatusColour::Good.badge("up"),
            ("alive", health) => StatusColour::Doubtful.badge(health),
            ("frozen", _) => StatusColour::Bad.badge("frozen"),
            _ => StatusColour::Bad.badge("down"),
        };
        let role = match node.membership.as_str() {
            _ if node.leader && node.state != "silent" => "leader",
            "voter" if node.witness => "witness",
            "voter" => "follower",
            "none" => "not a member",
            other => other,
        };
        let [groups, tunnels, sessions] = [node.groups.into(), node.tunnels, node.sessions]
            .map(|count| value_or_dash(Some(count), human::number));
        [
            text(&node.id.to_string()),
            state,
            text(role),
            text(&node.address),
            text(&node.program),
            groups,
            tunnels,
            sessions,
        ]
    };
    table(columns, cluster.serving().iter().map(row))
}

fn meter(percent: f64) -> Html {
    html! { meter max="100" low="80" high="95" optimum="0" value=(format!("{percent:.1}")) aria-label="Percent in use" {} }
}

fn aggregates(status: &StatusReport) -> Html {
    let rows = status.aggregates.iter().flat_map(aggregates::rows).map(|row| {
        let meter = row.percent.map(meter).unwrap_or_default();
        [
            text(&format!("{}, {}", row.name, row.direction)),
            meter,
            text(&row.used),
            text(&row.limit),
            text(&row.state),
        ]
    });
    table([Text("Aggregate"), MoreText("Use"), Number("In use"), MoreNumber("Limit"), Text("State")], rows)
}

fn pools(status: &StatusReport) -> Html {
    let addresses = status.pools.iter().map(|pool| (&pool.name, "IPv4", pool.in_use, pool.size));
    let prefixes = status.prefix_pools.iter();
    let prefixes = prefixes.map(|pool| {
        (&pool.pool, if pool.delegated { "IPv6 delegated" } else { "IPv6 link" }, pool.in_use, pool.size)
    });
    let row = |(name, kind, in_use, size): (&String, &str, u64, u64)| {
        let count = format!("{} of {}", human::number(in_use), human::number(size));
        [text(name), text(kind), meter(100.0 * in_use as f64 / size.max(1) as f64), text(&count)]
    };
    html! {
        @if status.pools.is_empty() && status.prefix_pools.is_empty() { p.empty { "No pool is configured." } }
        @else { (table([Text("Pool"), Text("Kind"), MoreText("Use"), Number("In use")], addresses.chain(prefixes).map(row))) }
    }
}

fn radius(status: &StatusReport) -> Html {
    let rows = status.radius.iter().map(|server| {
        let tone = match server.state.as_str() {
            "alive" => StatusColour::Good,
            "untested" => StatusColour::Plain,
            "dead" => StatusColour::Bad,
            _ => StatusColour::Doubtful,
        };
        let wait = Some(server.last_wait_us).filter(|wait| *wait > 0);
        [
            text(&server.address),
            text(&server.purpose),
            tone.badge(&server.state),
            value_or_dash(wait, human::latency),
            value_or_dash(Some(server.timeouts), human::number),
        ]
    });
    html! {
        @if status.radius.is_empty() { p.empty { "No RADIUS server is configured." } }
        @else {
            (table([Text("Server"), Text("Purpose"), Text("State"), MoreNumber("Last reply"), MoreNumber("Timeouts")], rows))
            p.legend { "As node " (status.node_id) " sees them." }
        }
    }
}
