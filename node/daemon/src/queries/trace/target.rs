//! Works out whom a trace follows. A text that names one subscriber stands for that subscriber's line, which a redial
//! may give another address, and on which a CPE may send a wrong name.

use std::sync::Arc;

use holdfast_api::support::{
    MatchQuality, SearchableCallFields, SubscriberQuery, TraceTarget, is_same_user, split_vrf,
};
use holdfast_api::{ApiError, WhyReport};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::ethernet::display_name;
use holdfast_telemetry::names;

use crate::ProcessState;
use crate::queries::search::ConnectingUserNames;
use crate::queries::why;

/// So many matches are enough to see that a text does not name one subscriber.
const COUNTED: usize = 100;

/// What an operator has asked to trace.
#[derive(Clone, Copy, Debug, Default)]
pub struct TraceRequest<'a> {
    pub who: &'a str,
    /// Whether a part of a name never matches. Otherwise it does if nothing is known that matches as a whole.
    pub is_exact: bool,
    /// Selects one of a user's lines by its ID.
    pub line: Option<&'a str>,
    pub with_packets: bool,
}

pub(super) async fn resolve(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    request: TraceRequest<'_>,
) -> Result<TraceTarget, ApiError> {
    let search = async |text: &str, line: Option<&str>| {
        let query = why::parse_search_text(text)?.exactly(line.map(names::bytes)).stopping_at(COUNTED);
        why::search(shared, process, query, ConnectingUserNames::new()).await
    };
    let named = |name: &str| TraceTarget {
        text: Some((name.to_owned(), MatchQuality::Name)),
        ..TraceTarget::default()
    };
    let (report, query) = (search(request.who, request.line).await?, why::parse_search_text(request.who)?);
    let literal = TraceTarget {
        text: Some((request.who.to_owned(), MatchQuality::Whole)),
        line: request.line.map(str::to_owned),
        access_lines: Vec::new(),
    };
    let user = match (&report.site, &report.pseudowire, &report.subscribers[..]) {
        (Some(site), ..) => return Ok(named(&site.name)),
        (_, Some(wire), _) => return Ok(named(&display_name(&wire.name))),
        (.., []) if !request.is_exact && request.line.is_none() => {
            return Ok(TraceTarget::containing(request.who));
        }
        (.., [only]) if !is_lac_or_network(request.who, &query, &report) => &only.user,
        _ => return Ok(literal),
    };
    let mut access_lines = Vec::new();
    for (_, ids) in calls(&report).take(report.sessions.len().max(1)) {
        let Some(id) = [ids[1], ids[2], ids[0]].into_iter().find(|id| !id.is_empty()) else { continue };
        // Some LACs send the same IDs for all their lines.
        let others = search(id, Some(id)).await?;
        let is_shared =
            calls(&others).any(|(other, theirs)| theirs == ids && other.is_some_and(|it| !is_same(it, user)));
        access_lines.extend((!is_shared).then(|| ids.map(String::clone)));
    }
    let has_other_line = shared.directory.of_user(&names::bytes(user)).nth(report.sessions.len()).is_some();
    Ok(match () {
        () if !user.is_empty() && !has_other_line && request.line.is_none() => {
            TraceTarget { access_lines, ..named(user) }
        }
        () if is_same(request.who, user) => TraceTarget { line: literal.line, access_lines, ..named(user) },
        () if access_lines.is_empty() => literal,
        () => TraceTarget { access_lines, ..TraceTarget::default() },
    })
}

fn is_same(one: &str, other: &str) -> bool {
    is_same_user(&names::bytes(one), &names::bytes(other))
}

/// The line of each call, the newest first, with its user if it has been online.
fn calls(report: &WhyReport) -> impl Iterator<Item = (Option<&str>, [&String; 3])> {
    let current = report.sessions.iter().map(|it| {
        (it.connected_seconds.map(|_| &*it.user), [&it.calling_number, &it.circuit_id, &it.remote_id])
    });
    let past = report.past.iter().map(|it| {
        (it.online_seconds.map(|_| &*it.user), [&it.calling_number, &it.circuit_id, &it.remote_id])
    });
    current.chain(past)
}

/// Such a text also stands for the subscribers who have not called yet.
fn is_lac_or_network(text: &str, query: &SubscriberQuery, report: &WhyReport) -> bool {
    let is_lac = |(name, address): (&String, &String)| {
        let address = address.parse().map(|it: std::net::SocketAddr| it.ip()).or_else(|_| address.parse());
        let networks = [address.ok().map(Into::into), None, None, None, None];
        query.matches(&SearchableCallFields { lac: &names::bytes(name), networks, ..Default::default() })
            >= Some(MatchQuality::Whole)
    };
    let lacs = report.sessions.iter().map(|it| (&it.lac, &it.lac_address));
    let network = split_vrf(text.trim()).0.parse::<ipnet::IpNet>().ok().map(|net| net.trunc().to_string());
    let own = report.sessions.iter().map(|it| [&it.link_prefix, &it.delegated_prefix]);
    let mut own = own.chain(report.past.iter().map(|it| [&it.link_prefix, &it.delegated_prefix])).flatten();
    (network.is_some() && !own.any(|prefix| *prefix == network))
        || lacs.chain(report.past.iter().map(|it| (&it.lac, &it.lac_address))).any(is_lac)
}
