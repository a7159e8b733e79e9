//! `holdfast why`: which subscribers are online, connecting or offline, and why.

mod export_and_forget;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use crate::watchers::fitness_poll;
use crate::watchers::readiness::ServiceProblem;
use holdfast_api::support::{
    AccessLineIds, MatchQuality, RealmFilter, SearchableCallFields, SubscriberQuery, disconnect_reasons,
};
use holdfast_api::{
    ApiError, ErrorCode, EthernetInfo, HolderReport, PastCall, SessionInfo, SiteInfo, UnverifiedLogin,
    WhyReport,
};
use holdfast_cluster::NodeId;
use holdfast_cluster::records::TunnelState;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_lns::rows::ethernet::display_name;
use holdfast_lns::rows::session_kind::is_connecting;
use holdfast_lns::rows::terminating;
use holdfast_members::diagnostic_queries::DiagnosticQuery;
use holdfast_members::fitness::MissingCapability;
use holdfast_monitoring::history::{CallRecord, HistoryReader, MatchingCalls};
use holdfast_table::indexes::directory::{SessionIndexEntry, TunnelIndexEntry};
use holdfast_telemetry::names;

use super::local_diagnosis::SESSIONS_MAX as SHOWN;
use super::search::{self, ConnectingUserNames, FOUND_MAX as COUNTED, FoundSession};
use super::status_warnings::vrfs_down;
use super::subscriber_grouping::{self, MatchedCall};
use super::{diagnosis, session_info, sites};
use crate::backend::{ProcessState, find_session};
use export_and_forget::of_user;
pub(crate) use export_and_forget::{export, forget};

/// Parses an operator's search text.
pub(crate) fn parse_search_text(query: &str) -> Result<SubscriberQuery, ApiError> {
    query.parse().map_err(ApiError::bad_request)
}

/// Builds the report for `why`: searches the current sessions and the history, and adds all nodes' diagnosis
/// of the sessions.
pub(crate) async fn build_report(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    text: &str,
    query: SubscriberQuery,
) -> Result<WhyReport, ApiError> {
    let names = find_connecting_calls(shared, text).await?;
    let mut report = search(shared, process, query, names).await?;
    diagnosis::add_to_sessions(shared, process, &mut report.sessions).await;
    diagnosis::add_to_sessions(shared, process, report.unnamed_session.as_mut_slice()).await;
    // Drop the unnamed call if it has a name by now: the search did not match that name, so the call is
    // another user's.
    report.unnamed_session.take_if(|session| !session.user.is_empty());
    Ok(report)
}

/// Builds a report from this node's sessions and history, without asking other members.
pub(crate) async fn search(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    query: SubscriberQuery,
    names: ConnectingUserNames,
) -> Result<WhyReport, ApiError> {
    let attempt = async || {
        let (node, own, query, names) = (shared.clone(), process.clone(), query.clone(), names.clone());
        let mut history = process.history.reader().await;
        blocking(move || search_locally(&node, &own, &mut history, &query, &names).map_err(unreadable)).await
    };
    let (is_behind, report) = (process.history.is_behind(), attempt().await?);
    // A call that has just ended is neither a session nor in the history.
    if is_behind && report.sessions.is_empty() {
        process.history.flush().await;
        return attempt().await;
    }
    Ok(report)
}

/// The calls of all nodes that are not online yet and whose user name matches.
pub(crate) async fn find_connecting_calls(
    shared: &Arc<NodeHandles>,
    query: &str,
) -> Result<ConnectingUserNames, ApiError> {
    let node = shared.clone();
    if blocking(move || Ok(node.directory.select(1, |_, facts| facts.is_connecting))).await?.is_empty() {
        return Ok(ConnectingUserNames::new());
    }
    let question = DiagnosticQuery { who: query.to_owned(), ..DiagnosticQuery::default() };
    let calls = diagnosis::query_all_nodes(shared, &question).await.observations;
    Ok(calls.into_iter().map(|call| (call.session, call.user)).collect())
}

/// Which subscriber had an address at a time.
pub(crate) async fn holder(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    address: (IpAddr, Option<String>),
    at_unix_s: u64,
    realms: Option<RealmFilter>,
) -> Result<HolderReport, ApiError> {
    if at_unix_s > clock::unix().as_secs() + 1 {
        let text = "that time is in the future; check the date and the time zone";
        return Err(ApiError::bad_request(text));
    }
    let (shared, mut history) = (shared.clone(), process.history.reader().await);
    blocking(move || {
        super::address_history::find(&shared, &mut history, address, at_unix_s, realms).map_err(unreadable)
    })
    .await
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(ApiError::new(ErrorCode::Internal, error.to_string())))
}

fn unreadable(error: io::Error) -> ApiError {
    let text = format!("cannot read the call history: {error}");
    ApiError::new(ErrorCode::Internal, text)
}

/// Returns the sessions and past calls that match best. `is_configured` is true if the text names a site or a
/// pseudowire.
fn best_sessions_and_calls(
    shared: &NodeHandles,
    history: &mut HistoryReader,
    (query, names): (&SubscriberQuery, &ConnectingUserNames),
    is_configured: bool,
) -> io::Result<(Vec<FoundSession>, MatchingCalls)> {
    for quality in MatchQuality::BEST_FIRST {
        let found = search::matching(shared, query, names, quality);
        let past = history.matching(query, quality, SHOWN)?;
        if is_configured || !found.is_empty() || !past.records.is_empty() {
            return Ok((search::sort_and_limit(found), past));
        }
    }
    Ok(Default::default())
}

fn search_locally(
    shared: &NodeHandles,
    process: &ProcessState,
    history: &mut HistoryReader,
    query: &SubscriberQuery,
    names: &ConnectingUserNames,
) -> io::Result<WhyReport> {
    let site = site(shared, query);
    let pseudowire = pseudowire(shared, process, query);
    let (found, past) =
        best_sessions_and_calls(shared, history, (query, names), site.is_some() || pseudowire.is_some())?;
    let vrfs = Vec::from_iter(found.iter().map(|(ids, _)| shared.directory.vrfs().name(*ids)));
    let current = found.iter().zip(&vrfs).map(|((ids, row), vrf)| {
        let call = SearchableCallFields { vrf, ..search::identity(*ids, row, names) };
        match row.grant.unverified.as_deref().cloned() {
            _ if terminating::terminate_cause(row).is_some() => MatchedCall::Disconnecting(call),
            _ if is_connecting(row) => MatchedCall::Connecting(call),
            Some(mark) => MatchedCall::Unverified(call, mark),
            None => MatchedCall::Online(call),
        }
    });
    let calls = current.chain(past.subscribers.values().map(MatchedCall::Past));
    let (subscribers, subscribers_total) =
        subscriber_grouping::group_calls(calls.collect(), query.skipped..query.skipped.saturating_add(SHOWN));
    let newest = past.records.first();
    let together = newest.map(|newest| history.together(newest)).transpose()?;
    let sessions: Vec<SessionInfo> =
        found.iter().take(SHOWN).map(session_info_builder(shared, process)).collect();
    let last = newest.filter(|newest| found.is_empty() && !newest.user.is_empty());
    let other_sessions = last.map_or_else(Vec::new, |last| of_user(shared, &last.user, SHOWN));
    let unnamed = last.and_then(|last| connecting_on(shared, last.line()));
    let later = last.map(|last| history.later_unnamed(last)).transpose()?.flatten();
    let turned_away = history.turned_away()?;
    let turned_away = turned_away.iter().filter(|lac| !has_tunnel(shared, lac));
    Ok(WhyReport {
        now_unix_s: clock::unix().as_secs(),
        subscribers,
        subscribers_total,
        subscribers_more: past.has_more_subscribers || found.len() == COUNTED.min(query.enough()),
        site,
        pseudowire,
        unnamed_session: unnamed.as_ref().map(session_info_builder(shared, process)),
        unnamed_call: later.as_ref().map(past_call),
        sessions_total: found.len() as u64,
        elsewhere: other_sessions.iter().map(session_info_builder(shared, process)).collect(),
        hindrances: node_problems(shared, process, &sessions),
        mass_redial: shared.table.published().mass_redial.current().map(|redial| redial.to_string()),
        sessions,
        past: past.records.iter().map(past_call).collect(),
        past_more: past.more,
        failed_in_a_row: past.failed_in_a_row,
        service: process.service(shared),
        outages: process.history.outages().outages_of(&past.records),
        together: together.unwrap_or_default(),
        since_unix_s: history.since_ms(|_| true)?.map(|since| since / 1_000),
        turned_away: turned_away.map(past_call).collect(),
        ..WhyReport::default()
    })
}

/// Returns the `[[site]]` that the search names. It needs its own lookup, because a site that has never come
/// up has no session and no history.
fn site(shared: &NodeHandles, query: &SubscriberQuery) -> Option<SiteInfo> {
    let is_match = |site: &SiteInfo| is_named(query, &site.name);
    sites::list(shared, shared.table.published().elapsed_ms()).into_iter().find(is_match)
}

/// The `[[pseudowire]]` that has this name, with or without the prefix that it has in session lists.
fn pseudowire(shared: &NodeHandles, process: &ProcessState, query: &SubscriberQuery) -> Option<EthernetInfo> {
    let is_match = |name: &str| is_named(query, name) || is_named(query, &display_name(name));
    let config = shared.config.load();
    let wire = config.pseudowires.iter().find(|wire| is_match(&wire.name))?;
    let elapsed_ms = shared.table.published().elapsed_ms();
    Some(super::pseudowires::info(shared, &process.checkpoint, &config, wire, elapsed_ms))
}

/// Returns whether the search text is the name of this site or pseudowire.
fn is_named(query: &SubscriberQuery, site: &str) -> bool {
    query.matches(&SearchableCallFields { site, ..Default::default() }) == Some(MatchQuality::Name)
}

/// A call from this line that is not online yet.
fn connecting_on(shared: &NodeHandles, line: AccessLineIds<'_>) -> Option<FoundSession> {
    let is_match = |_, facts: &SessionIndexEntry| {
        line.is_known() && facts.is_connecting && AccessLineIds::of(&facts.row) == line
    };
    shared.directory.select(1, is_match).pop()
}

/// Returns whether a LAC that was rejected has since established a tunnel.
fn has_tunnel(shared: &NodeHandles, lac: &CallRecord) -> bool {
    let serves = |tunnel: &TunnelIndexEntry| {
        let is_same = Some(tunnel.peer.ip()) == lac.lac_address()
            && (lac.lac.is_empty() || *tunnel.host_name == *lac.lac);
        is_same && tunnel.state == TunnelState::Established
    };
    !shared.directory.tunnels_where(serves).is_empty()
}

/// Returns the problems of the nodes that serve these sessions, or those of this node if there are no
/// sessions.
fn node_problems(shared: &NodeHandles, process: &ProcessState, sessions: &[SessionInfo]) -> Vec<String> {
    let me = shared.config.load().node.id;
    // Without a quorum, the owners that this node lists are outdated.
    let is_ours = process.service(shared).is_last_known()
        || sessions.is_empty()
        || sessions.iter().any(|session| session.owner == me);
    let ours = process.hindrances(shared).into_iter().filter(|_| is_ours);
    let ours = ours.filter(|one| !matches!(one, ServiceProblem::Unfit(_)));
    // Without a quorum, this node serves all sessions, whichever node owns them.
    let riding = crate::watchers::ride_through_status::condition(shared).map(|condition| condition.text);
    let vrfs = vrfs_down::conditions(shared, |vrf| {
        vrf.relay.is_none() && sessions.iter().any(|session| session.vrf == vrf.name)
    });
    // With anycast, any member forwards the packets of any session.
    let host =
        Vec::from_iter(process.host.all().iter().filter(|it| it.stops_traffic).map(|it| it.text.clone()));
    riding
        .into_iter()
        .chain(host)
        .chain(vrfs.map(|condition| condition.text))
        .chain(ours.map(|one| one.text()))
        .chain(reachability_warnings(shared, sessions))
        .chain(process.problems.of_other_owners(me, sessions))
        .chain(missing_resources(shared, sessions))
        .collect()
}

/// Returns the missing resources on any member that affect this subscriber: a filter that the sessions use
/// or, without a session, anything that a login needs.
fn missing_resources(shared: &NodeHandles, sessions: &[SessionInfo]) -> Vec<String> {
    let config = shared.config.load();
    let nodes: BTreeSet<NodeId> =
        config.members.iter().map(|member| member.id).chain([config.node.id]).collect();
    let is_relevant = |missing: &MissingCapability| match missing {
        _ if sessions.is_empty() => missing.affects_tunnels(),
        MissingCapability::Filter { name } => sessions.iter().any(|session| session.filters.contains(name)),
        _ => false,
    };
    let of_node = |node| {
        let deficits = fitness_poll::lacks(shared, node).into_iter().filter(is_relevant);
        deficits.map(move |missing| missing.text(format_args!("node {node}")))
    };
    nodes.into_iter().flat_map(of_node).collect()
}

/// Returns a warning for each other node that owns one of these sessions but has no route to the core or the
/// LACs.
fn reachability_warnings(shared: &NodeHandles, sessions: &[SessionInfo]) -> Vec<String> {
    let Some(members) = &shared.members else {
        return Vec::new();
    };
    let me = shared.config.load().node.id;
    let owners: BTreeSet<NodeId> = sessions.iter().map(|session| session.owner).collect();
    let others = owners.into_iter().filter(|owner| *owner != me);
    let report = |owner: NodeId| {
        let reach = members.reachability(owner);
        let ends = [(reach.core, "core"), (reach.lacs, "LACs")];
        let lost = ends.into_iter().find(|(route, _)| !route.is_sure());
        lost.map(|(_, end)| {
            format!(
                "node {owner}, which serves the session, has no route to the {end}: check its routing table \
                 (ip route)"
            )
        })
    };
    others.filter_map(report).collect()
}

/// One session by its IDs, or the sessions that match best. A single session comes with its diagnosis.
pub(crate) async fn find(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    text: &str,
) -> Result<Vec<SessionInfo>, ApiError> {
    let query = parse_search_text(text)?;
    // A calling number or a circuit ID may look like IDs, too.
    let by_ids = text.parse().ok().and_then(|id| find_session(shared, id)).map(|found| vec![found]);
    let names = match by_ids {
        Some(_) => ConnectingUserNames::new(),
        None => find_connecting_calls(shared, text).await?,
    };
    let (node, own) = (shared.clone(), process.clone());
    let search = move || {
        let active = by_ids.unwrap_or_else(|| search::best_matches(&node, &query, &names));
        Ok(active.iter().map(session_info_builder(&node, &own)).collect())
    };
    let mut found: Vec<SessionInfo> = blocking(search).await?;
    if found.len() == 1 {
        diagnosis::add_to_sessions(shared, process, &mut found).await;
    }
    Ok(found)
}

pub(crate) fn session_info_builder(
    shared: &NodeHandles,
    process: &ProcessState,
) -> impl Fn(&FoundSession) -> SessionInfo {
    let published = shared.table.published();
    let now = (published.table_ms(), published.elapsed_ms());
    move |(ids, row)| session_info::build(shared, &process.checkpoint, *ids, row, now)
}

pub(crate) fn past_call(record: &CallRecord) -> PastCall {
    let why = record.why();
    let [link_prefix, delegated_prefix] = record.prefixes().map(|net| net.map(|net| net.to_string()));
    PastCall {
        vrf: record.vrf.clone(),
        unverified: record.unverified.as_deref().map(UnverifiedLogin::of),
        over_unix_s: record.over_ms / 1_000,
        lasted_seconds: record.lasted_ms / 1_000,
        online_seconds: record.was_online().then_some(record.online_ms / 1_000),
        user: names::text(&record.user),
        calling_number: names::text(&record.calling_number),
        circuit_id: names::text(&record.circuit_id),
        remote_id: names::text(&record.remote_id),
        site: record.site.clone(),
        lac: names::text(&record.lac),
        lac_address: record.lac_address().map_or_else(String::new, |address| address.to_string()),
        address: record.address().map(|address| address.to_string()),
        link_prefix,
        delegated_prefix,
        ipv6_address: record.ipv6_address().map(|address| address.to_string()),
        rx_octets: record.rx_octets,
        tx_octets: record.tx_octets,
        mru: record.mru,
        policy: record.policy.clone(),
        acct_session_id: record.session.clone(),
        why: disconnect_reasons::key(why, &record.detail),
        cause: record.cause(),
        side: disconnect_reasons::describe_reason(why).side.key().to_owned(),
        side_text: disconnect_reasons::fault_location_text(why).to_owned(),
        remedy: disconnect_reasons::remedy(why, &record.detail).to_owned(),
    }
}
