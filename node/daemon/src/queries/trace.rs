//! The daemon's side of `holdfast trace`: streams a subscriber's negotiation live, whichever node handles it.

mod target;

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::support::{ACTIVE_TRACES_MAX, SubscriberQuery, TraceEvent, TraceTarget};
use holdfast_api::{ApiError, ErrorCode, TraceLine};
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::trace_events::{report_missed_packets, trace_packet};
use holdfast_io::packet_capture::CapturedPacket;
use holdfast_io::tasks::Task;
use holdfast_members::peers::Frame;
use holdfast_members::trace_messages;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::Counter;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::search::{self, ConnectingUserNames};
use super::why;
use crate::ProcessState;
pub use target::TraceRequest;

/// The maximum number of trace lines queued for the operator. Further lines are dropped.
const QUEUED_LINES_MAX: usize = 4_096;
/// How often the trace request is resent to the other members.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum duration of a trace.
const TIME_MAX: Duration = Duration::from_secs(3_600);
/// The maximum number of sessions in a packet trace. A trace that matches more is refused.
const SESSIONS_MAX: usize = 16;
/// How often the set of traced sessions is updated.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A new session triggers an earlier update, but updates are at least this far apart.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Starts a trace. It ends after `time`, or when the receiver is dropped.
pub(crate) async fn begin(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    request: TraceRequest<'_>,
    time: Duration,
) -> Result<mpsc::Receiver<TraceLine>, ApiError> {
    let with_packets = request.with_packets;
    if with_packets {
        may_show_packets(shared, &why::parse_search_text(request.who)?)?;
    }
    let target = target::resolve(shared, process, request).await?;
    let time = time.min(TIME_MAX);
    let (lines, events) = mpsc::channel(QUEUED_LINES_MAX);
    let number = rand::random();
    let tracer = &shared.table.published().tracer;
    tracer.begin(number, &target, time, lines).ok_or_else(|| {
        let text = format!("{ACTIVE_TRACES_MAX} traces are already running; stop one of them");
        ApiError::unavailable(text)
    })?;
    if with_packets {
        tracer.add_packets(number);
    }
    let (operator, output) = mpsc::channel(1);
    let shared = shared.clone();
    tokio::spawn(async move {
        tokio::select! {
            () = forward_to_operator(events, &operator) => {}
            () = sleep(time) => {}
            () = operator.closed() => {}
            never = request_from_members(&shared, number, &target, with_packets) => never,
        }
        shared.table.published().tracer.end(number);
    });
    Ok(output)
}

fn may_show_packets(shared: &NodeHandles, query: &SubscriberQuery) -> Result<(), ApiError> {
    if !shared.config.load().history.trace_packets {
        return Err(ApiError::new(
            ErrorCode::NotAllowed,
            "tracing of subscriber packets is disabled: set trace_packets = true in [history] on each node \
             and reload",
        ));
    }
    match search::best_matches(shared, query, &ConnectingUserNames::new()).len() {
        0..=SESSIONS_MAX => Ok(()),
        fit => Err(ApiError::bad_request(format!(
            "{fit} sessions match, but packets can be traced for at most {SESSIONS_MAX}: specify a \
             single subscriber"
        ))),
    }
}

async fn forward_to_operator(mut events: mpsc::Receiver<TraceEvent>, operator: &mpsc::Sender<TraceLine>) {
    while let Some(line) = events.recv().await {
        let datagram = hex::encode(&line.datagram);
        let line = TraceLine {
            at_unix_us: line.at_us,
            node: line.node,
            tunnel_id: line.tunnel as u16,
            session_id: line.session as u16,
            who: line.who,
            text: line.text,
            came: line.came,
            datagram,
            lac: line.lac,
            local: line.local,
        };
        if operator.send(line).await.is_err() {
            return;
        }
    }
}

async fn request_from_members(
    shared: &NodeHandles,
    number: u64,
    target: &TraceTarget,
    with_packets: bool,
) -> ! {
    loop {
        if let Some(members) = &shared.members {
            members.peers().broadcast(&trace_messages::encode_trace(number, target));
            if with_packets {
                members.peers().broadcast(&trace_messages::encode_packets(number));
            }
        }
        sleep(RESEND_INTERVAL).await;
    }
}

/// Sends trace lines to the members on which the traces were started. Spawn it as a task.
pub(crate) async fn serve(shared: Arc<NodeHandles>) {
    let (Some(members), Some(mut outbox)) = (&shared.members, shared.table.published().tracer.outbox())
    else {
        return;
    };
    while let Some(output) = outbox.recv().await {
        Task::optional("trace-lines").catch(|| {
            let order = trace_messages::encode_event(output.number, &output.line);
            members.peers().send_at_leisure(output.member, Frame::Message(order));
        });
    }
}

/// Selects the sessions whose packets the packet threads copy, and adds the copies to the traces and to the samples of floods. Spawn it as
/// a task.
pub(crate) async fn serve_packets(shared: Arc<NodeHandles>) {
    let Some(mut copies) = shared.dataplane.tap().copies() else { return };
    while Task::optional("trace-packets").must_restart(trace_copies(&shared, &mut copies)).await {}
}

async fn trace_copies(shared: &Arc<NodeHandles>, copies: &mut mpsc::Receiver<CapturedPacket>) {
    let tap = shared.dataplane.tap();
    loop {
        let (traced, floods) = (traced_sessions(shared).await, &shared.table.published().floods);
        let (is_traced, sampled) =
            (traced.is_some(), floods.lock().sampled(holdfast_io::clock::since_boot()));
        let chosen = traced.into_iter().flatten().chain(sampled);
        tap.choose((is_traced || sampled.is_some()).then(|| chosen.collect()));
        let missed = tap.take_missed();
        if missed > 0 && is_traced {
            shared.metrics.add(Counter::TracedMissed, missed);
            report_missed_packets(&shared.engine, missed);
        }
        let wait = async {
            sleep(POLL_INTERVAL_MIN).await;
            let _ = timeout(POLL_INTERVAL, tap.changed()).await;
        };
        tokio::pin!(wait);
        loop {
            tokio::select! {
                () = &mut wait => break,
                Some(copy) = copies.recv() => {
                    if is_traced {
                        trace_packet(&shared.engine, &copy);
                    }
                    if !copy.came && floods.lock().add_packet(copy.session, &copy.packet) {
                        break;
                    }
                }
            }
        }
    }
}

/// Returns the active sessions that match a packet trace, or `None` if there is no such trace or packet
/// tracing is disabled.
async fn traced_sessions(shared: &Arc<NodeHandles>) -> Option<Vec<SessionIds>> {
    let tracer = &shared.table.published().tracer;
    if !tracer.is_active() || !shared.config.load().history.trace_packets {
        return None;
    }
    let queries = tracer.whose_packets();
    if queries.is_empty() {
        return None;
    }
    let shared = shared.clone();
    let find_sessions = move || {
        let found = queries.iter().flat_map(|query| {
            let found = search::best_matches(&shared, query, &ConnectingUserNames::new()).into_iter();
            found.take(SESSIONS_MAX)
        });
        found.map(|(ids, _)| ids).collect()
    };
    tokio::task::spawn_blocking(find_sessions).await.ok()
}
