//! Collects what all nodes observe about some sessions, for `why` and `session`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::support::disconnect_reasons;
use holdfast_api::{Diagnosis, DropCount, Flood, LineQuality, Problem, SessionInfo, Unserved};
use holdfast_cluster::NodeId;
use holdfast_cluster::records::Reason;
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::filter::FilterSet;
use holdfast_dataplane::filter::walled_garden::denies_by_default;
use holdfast_lns::rows;
use holdfast_members::diagnostic_queries::{DiagnosticQuery, SessionDiagnostics};
use holdfast_ppp::Ncp;
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_telemetry::names;
use ipnet::IpNet;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::quality::evidence;
use super::{local_diagnosis, service_sources};
use crate::backend::ProcessState;
use crate::commands::blackholes;

/// How long the other members may take to answer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Line quality is read for at most this many sessions. A search with more results does not identify a single
/// subscriber.
const MEASURED_MAX: usize = 4;

/// The replies of all nodes to one query.
#[derive(Debug, Default)]
pub(crate) struct CollectedDiagnostics {
    pub observations: Vec<SessionDiagnostics>,
    /// The members that were queried but did not reply.
    missing: BTreeSet<NodeId>,
    answered: BTreeSet<NodeId>,
}

/// Queries this node and all connected members.
pub(crate) async fn query_all_nodes(
    shared: &Arc<NodeHandles>,
    question: &DiagnosticQuery,
) -> CollectedDiagnostics {
    let mut all = CollectedDiagnostics::default();
    let deadline = Instant::now() + MEMBER_TIMEOUT;
    let others = shared.members.as_ref().map(|members| {
        let number = rand::random();
        let answers = members.inquiries().expect(number);
        all.missing.extend(members.peers().connected());
        members.peers().broadcast(&question.encode_as(number));
        answers
    });
    all.observations = local_diagnosis::answer(shared, question).await.sessions;
    all.answered.insert(shared.config.load().node.id);
    let Some(mut others) = others else { return all };
    while !all.missing.is_empty() {
        let Ok(Some((node, answer))) = timeout_at(deadline, others.recv()).await else {
            break;
        };
        all.missing.remove(&node);
        if all.answered.insert(node) {
            all.observations.extend(answer.sessions);
        }
    }
    all
}

/// Fills in [`SessionInfo::diagnosis`] of at most [`local_diagnosis::SESSIONS_MAX`] sessions.
pub(crate) async fn add_to_sessions(
    shared: &Arc<NodeHandles>,
    process: &ProcessState,
    sessions: &mut [SessionInfo],
) {
    if sessions.is_empty() {
        return;
    }
    let ids = |info: &SessionInfo| local_diagnosis::pack_ids(info.tunnel_id, info.session_id);
    let question =
        DiagnosticQuery { sessions: sessions.iter().map(ids).collect(), ..DiagnosticQuery::default() };
    let (answers, mut lines) =
        tokio::join!(query_all_nodes(shared, &question), measure(shared, process, sessions));
    for (info, ids) in sessions.iter_mut().zip(question.sessions) {
        let observed: Vec<_> = answers.observations.iter().filter(|one| one.session == ids).collect();
        if let Some(named) = observed.iter().find(|one| !one.user.is_empty()) {
            info.user = names::text(&named.user);
        }
        let mut diagnosis = merged(info, &observed);
        let owner =
            Some(&info.owner).filter(|owner| **owner != NodeId::NONE && !answers.answered.contains(owner));
        let missing: BTreeSet<_> = answers.missing.iter().chain(owner).map(|node| node.get()).collect();
        diagnosis.missing_nodes = missing.into_iter().collect();
        diagnosis.quality = lines.remove(&ids).map(Box::new);
        examine_filters(process, info, &mut diagnosis);
        let own = TunnelId::new(info.tunnel_id).zip(SessionId::new(info.session_id));
        let facts = own.and_then(|(tunnel, session)| shared.directory.session(tunnel, session));
        if let Some(facts) = &facts {
            diagnosis.ipv6 = super::ipv6::diagnosis(shared, &facts.row, &observed);
            diagnosis.blackholes = blackholes::of_session(shared, &facts.row);
        }
        diagnosis.wants_multilink = observed.iter().any(|one| one.wants_multilink);
        diagnosis.is_ipcp_down =
            info.address.is_some() && facts.is_some_and(|facts| !rows::is_ncp_open(&facts.row, Ncp::Ipcp));
        if let Some(own) = own {
            diagnosis.sources = service_sources::report(shared, own, info);
        }
        info.drops = diagnosis.dropped.iter().map(|count| count.packets).sum();
        info.diagnosis = Some(diagnosis);
    }
}

/// Returns the loss and latency of the sessions' lines, keyed by [`local_diagnosis::pack_session_ids`].
async fn measure(
    shared: &Arc<NodeHandles>,
    process: &ProcessState,
    sessions: &[SessionInfo],
) -> BTreeMap<u32, LineQuality> {
    let mut reads = JoinSet::new();
    for info in sessions.iter().filter(|_| sessions.len() <= MEASURED_MAX) {
        let (shared, quality) = (shared.clone(), process.quality.clone());
        let packed = local_diagnosis::pack_ids(info.tunnel_id, info.session_id);
        let online_s = info.connected_seconds.unwrap_or(0);
        reads.spawn(async move {
            let ids = local_diagnosis::unpack_ids(packed)?;
            Some((packed, evidence::line_quality(&shared, &quality, ids, online_s).await?))
        });
    }
    reads.join_all().await.into_iter().flatten().collect()
}

fn merged(info: &SessionInfo, observed: &[&SessionDiagnostics]) -> Diagnosis {
    let most = |of: fn(&SessionDiagnostics) -> u32| observed.iter().map(|one| of(one)).max().unwrap_or(0);
    let nodes = |of: fn(&SessionDiagnostics) -> Option<u64>| {
        let mut nodes = Vec::from_iter(observed.iter().filter_map(|one| of(one)));
        nodes.sort_unstable();
        nodes
    };
    let phase = observed.iter().map(|one| one.phase.as_str()).find(|phase| !phase.is_empty());
    let phase = (info.state == "wait_connect").then_some("wait_connect").or(phase);
    let floods = observed.iter().filter_map(|one| serde_json::from_str::<Flood>(one.flood.as_ref()?).ok());
    let unserved = observed.iter().filter_map(|one| one.unserved.clone());
    Diagnosis {
        unserved: unserved
            .map(|entry| Unserved { node: entry.node, undecodable: entry.undecodable })
            .collect(),
        flood: floods.reduce(|one, other| Flood {
            bits_per_second: one.bits_per_second.saturating_add(other.bits_per_second),
            packets_per_second: one.packets_per_second.saturating_add(other.packets_per_second),
            ..if one.traffic.is_empty() { other } else { one }
        }),
        phase: phase.unwrap_or_default().to_owned(),
        problem: observed.iter().find_map(|one| one.problem.as_ref()).map(problem),
        dropped: dropped(info.drops, observed),
        is_shaped: observed.iter().any(|one| one.is_shaped),
        rate_down_nodes: nodes(|one| one.divides_down),
        rate_up_nodes: nodes(|one| one.divides_up),
        unexpected_source: observed
            .iter()
            .find_map(|one| one.unexpected_source.clone())
            .filter(|_| !observed.iter().any(|one| one.hears_peer)),
        unacknowledged: most(|one| one.unacknowledged),
        unacknowledged_by_next_lns: most(|one| one.unacknowledged_by_next_lns),
        ipsec: observed.iter().find_map(|one| one.ipsec.clone()).map(Into::into),
        ipsec_to_next_lns: observed.iter().find_map(|one| one.ipsec_to_next_lns.clone()).map(Into::into),
        ..Diagnosis::default()
    }
}

fn problem(reason: &Reason) -> Problem {
    Problem {
        cause: disconnect_reasons::cause(reason.why(), &reason.detail),
        side_text: disconnect_reasons::fault_location_text(reason.why()).to_owned(),
        remedy: disconnect_reasons::remedy(reason.why(), &reason.detail).to_owned(),
    }
}

/// Sums the nodes' drop counters by reason. `total` is the count that they reported earlier, without reasons.
/// Any excess is listed as "unknown".
fn dropped(total: u64, observed: &[&SessionDiagnostics]) -> Vec<DropCount> {
    let mut by_reason: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for drops in observed.iter().flat_map(|one| &one.drops) {
        let (packets, ago) = by_reason.entry(&drops.reason).or_insert((0, u64::MAX));
        *packets = packets.saturating_add(drops.packets);
        *ago = drops.last_seconds_ago.min(*ago);
    }
    let count = |reason: &str, packets, last_seconds_ago| DropCount {
        reason: reason.to_owned(),
        packets,
        last_seconds_ago,
    };
    let unexplained = by_reason.values().fold(total, |left, (packets, _)| left.saturating_sub(*packets));
    let known = by_reason.into_iter().map(|(reason, (packets, ago))| count(reason, packets, Some(ago)));
    let mut all: Vec<_> =
        known.chain((unexplained > 0).then(|| count("unknown", unexplained, None))).collect();
    all.sort_by_key(|count| Reverse(count.packets));
    all
}

fn examine_filters(process: &ProcessState, info: &SessionInfo, diagnosis: &mut Diagnosis) {
    let filters = match process.filters.load().set(&info.filters, &info.filter_rules) {
        Ok(FilterSet::Filters(filters)) => filters,
        Ok(FilterSet::Closed) => return,
        Err(unknown) => return unknown.clone_into(&mut diagnosis.unknown_filter),
    };
    let own = [&info.address, &info.delegated_prefix, &info.link_prefix].into_iter().flatten();
    let address = |text: &String| text.parse().ok().or_else(|| Some(text.parse::<IpNet>().ok()?.addr()));
    // Test only one address, IPv4 if there is one. Testing IPv6 too would make a filter that was written only
    // for IPv4 look like a walled garden.
    let own: Option<IpAddr> = own.filter_map(address).next();
    for filter in filters {
        if filter.has_portal() {
            diagnosis.portals.push(filter.name().to_owned());
        } else if own.is_some_and(|own| denies_by_default(&filter, own)) {
            diagnosis.denying_by_default.push(filter.name().to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_aaa::radius::VerifyError;
    use holdfast_aaa::radius::client::DiscardedReply;
    use holdfast_cluster::records::Why;
    use holdfast_lns::reason;
    use holdfast_members::diagnostic_queries::DroppedPacketCount;
    use holdfast_radius_client::RadiusFailure;

    use super::*;

    #[test]
    fn drops_are_summed_over_nodes_and_the_remainder_is_unknown() {
        let at_node = |reason: &str, packets, last_seconds_ago| SessionDiagnostics {
            drops: vec![DroppedPacketCount { reason: reason.to_owned(), packets, last_seconds_ago }],
            ..SessionDiagnostics::default()
        };
        let all =
            dropped(10, &[&at_node("filter", 2, 90), &at_node("filter", 3, 5), &at_node("too_big", 1, 0)]);
        let all: Vec<_> = all.iter().map(|one| (&*one.reason, one.packets, one.last_seconds_ago)).collect();
        assert_eq!(all, [("filter", 5, Some(5)), ("unknown", 4, None), ("too_big", 1, Some(0))]);
    }

    #[test]
    fn discarded_radius_replies_are_not_reported_as_a_timeout() {
        for (why, cause, remedy) in [
            (
                VerifyError::MessageAuthenticatorMissing,
                "discarded as unsigned",
                "require_message_authenticator",
            ),
            (VerifyError::Authenticator, "discarded as wrongly signed", "same secret"),
            (VerifyError::MessageAuthenticator, "discarded as wrongly signed", "same secret"),
        ] {
            let server = ([192, 0, 2, 1], 1812).into();
            let detail = RadiusFailure::Discarded(DiscardedReply { server, why }).to_string();
            let text = problem(&reason::of(Why::RadiusSilent, detail));
            assert!(text.cause.contains(cause) && !text.cause.contains("no RADIUS server"), "{text:?}");
            assert!(text.remedy.contains(remedy), "{text:?}");
        }
        assert_eq!(problem(&reason::of(Why::RadiusSilent, "")).cause, "no RADIUS server answered");
    }
}
