//! Collects this node's diagnostic data on sessions, such as drops and the setup phase, for `why` on this
//! node and on other members (see [`holdfast_members::diagnostic_queries`]).

mod drop_sampling;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::support::{SearchableCallFields, SubscriberQuery};
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::rate::Direction;
use holdfast_dataplane::rate::division::RatePart;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_lns::ipv6::CpeRequests;
use holdfast_lns::rows::session_kind::{SessionKind, is_connecting};
use holdfast_lns::session::CallSetupProgress;
use holdfast_members::diagnostic_queries::{
    DiagnosticQuery, DiagnosticReply, DroppedPacketCount, ReceivedQuery, SessionDiagnostics,
    UnservedSessionReport,
};
use holdfast_members::peers::Frame;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_table::messages::{SessionCommand, TunnelCommand};
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout_at};

pub(crate) use drop_sampling::sample_drops;

/// The maximum number of sessions in one query.
pub(crate) const SESSIONS_MAX: usize = 20;
/// The maximum number of calls whose user name one search queries, and the maximum number that it reports.
/// The reply must fit into one frame.
const CALLS_ASKED_MAX: usize = 10_000;
const CALLS_REPORTED_MAX: usize = 100;
/// The maximum number of concurrent queries from other members.
const CONCURRENT_QUERIES_MAX: usize = 16;
/// How long actors may take to answer.
const ACTOR_TIMEOUT: Duration = Duration::from_secs(1);
/// A control message that stays unacknowledged for this long is overdue, and not merely in flight.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_millis(700);

/// Packs a tunnel ID and a session ID into the 32-bit form that queries use.
pub(crate) fn pack_session_ids((tunnel, session): SessionIds) -> u32 {
    pack_ids(tunnel.get(), session.get())
}

pub(crate) fn pack_ids(tunnel: u16, session: u16) -> u32 {
    u32::from(tunnel) << 16 | u32::from(session)
}

pub(crate) fn unpack_ids(ids: u32) -> Option<SessionIds> {
    TunnelId::new((ids >> 16) as u16).zip(SessionId::new(ids as u16))
}

/// Handles the queries of other members. Spawn it as a task.
pub(crate) async fn serve(shared: Arc<NodeHandles>) {
    let inbox = shared.members.as_ref().and_then(|members| members.inquiries().inbox());
    let Some(mut inbox) = inbox else { return };
    while Task::optional("diagnosis").must_restart(answer_queries(&shared, &mut inbox)).await {}
}

async fn answer_queries(shared: &Arc<NodeHandles>, inbox: &mut Receiver<ReceivedQuery>) {
    let mut answering = JoinSet::new();
    while let Some((from, number, question)) = inbox.recv().await {
        if answering.len() >= CONCURRENT_QUERIES_MAX {
            answering.join_next().await;
        }
        let shared = shared.clone();
        answering.spawn(async move {
            let answer = answer(&shared, &question).await.encode_as(number);
            if let Some(members) = &shared.members {
                members.peers().send(from, Frame::Message(answer));
            }
        });
    }
}

/// Returns this node's reply to a query.
pub(crate) async fn answer(shared: &Arc<NodeHandles>, question: &DiagnosticQuery) -> DiagnosticReply {
    let sessions = match question.who.parse() {
        Ok(query) => find_connecting_calls(shared, &query).await,
        Err(_) if !question.streaks.is_empty() => super::quality::streaks::local(shared, &question.streaks),
        Err(_) => {
            let queried = question.sessions.iter().take(SESSIONS_MAX);
            observe(shared, &queried.filter_map(|ids| unpack_ids(*ids)).collect::<Vec<_>>()).await
        }
    };
    DiagnosticReply { sessions }
}

/// Returns this node's calls in setup whose user name matches, best match first. The actors are queried,
/// because the table stores the name only at the end of the setup.
async fn find_connecting_calls(
    shared: &Arc<NodeHandles>,
    query: &SubscriberQuery,
) -> Vec<SessionDiagnostics> {
    let node = shared.clone();
    let select = move || {
        let is_ours = |tunnel| node.table.published().owns(tunnel);
        node.directory.select(CALLS_ASKED_MAX, |ids, facts| facts.is_connecting && is_ours(ids.0))
    };
    let calls = spawn_blocking(select).await.unwrap_or_default();
    let calls = progress(shared, calls.into_iter().map(|(ids, _)| ids).collect()).await;
    let matching = calls.into_iter().filter_map(|(ids, CallSetupProgress { user, .. })| {
        let quality =
            query.matches(&SearchableCallFields { user: &user, ..SearchableCallFields::default() })?;
        Some((
            quality,
            SessionDiagnostics { session: pack_session_ids(ids), user, ..SessionDiagnostics::default() },
        ))
    });
    let mut matching: Vec<_> = matching.collect();
    matching.sort_by_key(|(quality, _)| Reverse(*quality));
    matching.into_iter().take(CALLS_REPORTED_MAX).map(|(_, call)| call).collect()
}

async fn observe(shared: &NodeHandles, sessions: &[SessionIds]) -> Vec<SessionDiagnostics> {
    let directory = &shared.directory;
    let is_ours = |tunnel: &TunnelId| shared.table.published().owns(*tunnel);
    let is_pending =
        |ids: &SessionIds| directory.session(ids.0, ids.1).is_some_and(|facts| is_connecting(&facts.row));
    let has_actor = |ids: &SessionIds| {
        let is_asked =
            |row: &_| is_connecting(row) || matches!(SessionKind::of(row), SessionKind::Terminated);
        is_ours(&ids.0) && directory.session(ids.0, ids.1).is_some_and(|facts| is_asked(&facts.row))
    };
    let mut progress = progress(shared, sessions.iter().copied().filter(has_actor).collect()).await;
    let both_legs = sessions.iter().flat_map(|ids| [Some(*ids), directory.other_leg(*ids)]);
    let overdue = overdue(shared, both_legs.flatten().map(|ids| ids.0).filter(is_ours).collect()).await;
    let overdue = |ids: SessionIds| overdue.get(&ids.0).copied().map_or(0, u32::from);
    let ipsec = |(tunnel, _): SessionIds| {
        let state = super::ipsec::of_tunnel(shared, tunnel);
        state.filter(|_| is_ours(&tunnel)).map(Into::into)
    };
    let observe = |ids: &SessionIds| {
        let (next, progress) = (directory.other_leg(*ids), progress.remove(ids));
        let wants_multilink = progress.as_ref().is_some_and(|known| known.wants_multilink);
        let (ipv6, progress) =
            (progress.as_ref().map(|known| known.ipv6), progress.filter(|_| is_pending(ids)));
        // Include a switched session's call to the next LNS, because packets from that LNS are counted there.
        let legs = [Some(*ids), next].into_iter().flatten();
        let undecodable = legs.clone().find_map(|leg| directory.undecodable().of_session(leg));
        SessionDiagnostics {
            streak: None,
            wants_multilink,
            flood: shared
                .table
                .published()
                .floods
                .lock()
                .flood_of(*ids)
                .map(|it| serde_json::json!(it).to_string()),
            asked_for: ipv6.iter().flat_map(CpeRequests::keys).map(str::to_owned).collect(),
            dhcpv6: ipv6.map_or("", |asked| asked.dhcp.key()).to_owned(),
            unrequested_option: ipv6.and_then(|asked| asked.unrequested_option).map(u32::from),
            session: pack_session_ids(*ids),
            unserved: undecodable.map(|what| UnservedSessionReport {
                node: shared.table.published().me().get(),
                undecodable: what.to_string(),
            }),
            drops: legs.flat_map(|leg| drops(shared, leg)).collect(),
            is_shaped: is_shaped(shared, *ids),
            hears_peer: directory.read_tunnel(ids.0, super::moved_peers::is_heard).unwrap_or(false),
            unexpected_source: super::moved_peers::new_source(shared, ids.0).map(|it| it.to_string()),
            divides_down: own_id_if_divided(shared, *ids, Direction::Down),
            divides_up: own_id_if_divided(shared, *ids, Direction::Up),
            phase: progress.as_ref().map_or("", |known| known.phase.key()).to_owned(),
            problem: progress.as_ref().and_then(|known| known.problem.clone()),
            user: progress.map(|known| known.user).unwrap_or_default(),
            unacknowledged: overdue(*ids),
            unacknowledged_by_next_lns: next.map_or(0, overdue),
            ipsec: ipsec(*ids),
            ipsec_to_next_lns: next.and_then(ipsec),
        }
    };
    sessions.iter().map(observe).collect()
}

/// Samples a session's drop counters.
fn drops(shared: &NodeHandles, (tunnel, session): SessionIds) -> Vec<DroppedPacketCount> {
    let Some(facts) = shared.directory.session(tunnel, session) else {
        return Vec::new();
    };
    let now = clock::since_boot();
    let dropped = shared.table.published().drop_times.sample((tunnel, session), &facts.shared.totals(), now);
    let dropped = dropped.iter().map(|dropped| DroppedPacketCount {
        reason: dropped.reason.name().to_owned(),
        packets: dropped.packets,
        last_seconds_ago: now.saturating_sub(dropped.last).as_secs(),
    });
    dropped.collect()
}

/// Whether a packet for the subscriber would have to wait for the rate limit now.
fn is_shaped(shared: &NodeHandles, (tunnel, session): SessionIds) -> bool {
    shared.directory.session(tunnel, session).is_some_and(|facts| {
        let rate = facts.shared.buckets.rate(Direction::Down);
        rate.is_some_and(|(limit, bucket)| bucket.is_exhausted(&limit, clock::since_boot()))
    })
}

/// Returns this node's ID if it leaves a part of the session's rate to other members.
fn own_id_if_divided(
    shared: &NodeHandles,
    (tunnel, session): SessionIds,
    direction: Direction,
) -> Option<u64> {
    let part = shared.directory.session(tunnel, session)?.shared.buckets.part(direction)?;
    (part < RatePart::WHOLE).then(|| shared.table.published().me().get())
}

async fn progress(
    shared: &NodeHandles,
    sessions: Vec<SessionIds>,
) -> BTreeMap<SessionIds, CallSetupProgress> {
    let query = |(tunnel, session), answer| {
        let command = SessionCommand::Describe(answer);
        shared.engine.command_session((tunnel, session), command);
    };
    ask_actors(sessions, query).await
}

/// Returns the number of unacknowledged control messages for each tunnel whose peer is late in acknowledging
/// them.
async fn overdue(shared: &NodeHandles, tunnels: BTreeSet<TunnelId>) -> BTreeMap<TunnelId, u16> {
    let query = |tunnel, answer| {
        let command = TunnelCommand::Describe(answer);
        shared.engine.command_tunnel(tunnel, command);
    };
    let mut before = ask_actors(tunnels.into_iter().collect(), query).await;
    before.retain(|_, (_, count)| *count > 0);
    if !before.is_empty() {
        sleep(ACKNOWLEDGEMENT_TIMEOUT).await;
    }
    let now = ask_actors(before.keys().copied().collect(), query).await;
    let stuck = now.into_iter().filter(|(tunnel, (oldest, _))| before[tunnel].0 == *oldest);
    stuck.map(|(tunnel, (_, count))| (tunnel, count)).collect()
}

/// Queries the actors, and returns the replies that arrive in time.
async fn ask_actors<K: Copy + Ord, T>(
    actors: Vec<K>,
    query: impl Fn(K, oneshot::Sender<T>),
) -> BTreeMap<K, T> {
    let mut queried = Vec::new();
    for actor in actors {
        let (sender, answer) = oneshot::channel();
        query(actor, sender);
        queried.push((actor, answer));
    }
    let deadline = Instant::now() + ACTOR_TIMEOUT;
    let mut answers = BTreeMap::new();
    for (actor, answer) in queried {
        if let Ok(Ok(answer)) = timeout_at(deadline, answer).await {
            answers.insert(actor, answer);
        }
    }
    answers
}
