//! API routes that stream server-sent events: cluster events, traces, and the progress of disconnecting a
//! LAC's sessions at a limited rate.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use holdfast_api::frontend::LocalNode;
use holdfast_api::frontend::paced_bulk_disconnect::{BulkDisconnect, DisconnectRate, Progress, Scope};
use holdfast_api::{
    ApiBackend, ApiError, Condition, ErrorCode, OperatorAction, PastCall, SessionInfo, SessionSelection,
    TraceLine,
};
use holdfast_config::Role;
use holdfast_daemon::queries::call_events::{CallEvents, CallNotification, EventId};
use holdfast_daemon::queries::search_pages::Search;
use holdfast_telemetry::metrics::Counter;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::access_control::limited_tokens::Realms;
use crate::access_control::{self, AuthenticatedAccount, Credential, StreamSlot};
use crate::error::{Body, Query, RequestFailure, Result};
use crate::server::Connection;
use crate::{WebState, now_unix_s};

/// The maximum number of events that are queued for one client.
const QUEUED_EVENTS_MAX: usize = 64;
/// How often an idle stream sends a keepalive, and how often the account is checked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const TRACE_DEFAULT_S: u64 = 300;
const TRACE_MAX_S: u64 = 3_600;
/// How many subscribers a trace remembers having logged. Beyond that, it logs them again.
const AUDITED_MAX: usize = 1_000;
const RATE_DEFAULT: &str = "20/s";

/// Problems by their [`Condition::identity`].
type Problems = BTreeMap<(u64, String, String), Condition>;

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new()
        .routes(routes!(events))
        .routes(routes!(trace))
        .routes(routes!(disconnect_lac))
        .routes(routes!(disconnect_sessions))
}

/// The `data` of a server-sent event: an object with one key, which is also the event's name.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum StreamEvent {
    /// A subscriber has come online.
    SessionOnline(Timed<SessionInfo>),
    /// A session has ended, or a call has failed.
    CallEnded(Timed<PastCall>),
    /// A problem has begun, or it existed when the stream began.
    ProblemRaised(Timed<Condition>),
    /// A problem has ended.
    ProblemCleared(Timed<Condition>),
    /// There is a gap: at least this many events cannot be replayed.
    Missed(u64),
    /// A line of a trace.
    Trace(Box<TraceLine>),
    /// A paced disconnection is under way.
    Progress(Progress),
    /// A paced disconnection is complete.
    Done(Progress),
    /// The stream ends because of an error.
    Failed(ApiError),
    /// The trace has reached its time limit.
    End {},
}

#[derive(Serialize, ToSchema)]
struct Timed<T> {
    /// When it happened.
    time_unix_s: u64,
    #[serde(flatten)]
    about: Box<T>,
}

/// Permission to run one event stream. The stream ends if the account loses its role.
struct StreamPermit {
    web: Arc<WebState>,
    caller: AuthenticatedAccount,
    headers: HeaderMap,
    connection: Connection,
}

#[derive(Clone)]
struct EventSender(mpsc::Sender<std::result::Result<Event, !>>);

impl FromRequestParts<Arc<WebState>> for StreamPermit {
    type Rejection = RequestFailure;

    async fn from_request_parts(parts: &mut axum::http::request::Parts, web: &Arc<WebState>) -> Result<Self> {
        Ok(Self {
            web: web.clone(),
            caller: parts.extensions.get::<AuthenticatedAccount>().expect("the route has a role").clone(),
            headers: parts.headers.clone(),
            connection: access_control::connection(parts),
        })
    }
}

impl StreamPermit {
    /// Runs `work` until it ends, the client disconnects, or the account loses its role.
    fn run<F: Future<Output = ()> + Send + 'static>(
        self,
        slot: StreamSlot,
        work: impl FnOnce(EventSender) -> F,
    ) -> Response {
        let (sender, receiver) = mpsc::channel(QUEUED_EVENTS_MAX);
        let (events, work) = (EventSender(sender.clone()), work(EventSender(sender)));
        tokio::spawn(async move {
            let watched = async {
                tokio::select! {
                    () = work => {}
                    () = events.0.closed() => {}
                    error = self.wait_until_revoked() => events.try_send(StreamEvent::Failed(error)),
                }
            };
            self.connection.slot.protecting(watched).await;
            drop(slot);
        });
        let stream =
            Sse::new(ReceiverStream::new(receiver)).keep_alive(KeepAlive::new().interval(CHECK_INTERVAL));
        // nginx would otherwise buffer the events.
        ([("x-accel-buffering", "no")], stream).into_response()
    }

    async fn wait_until_revoked(&self) -> ApiError {
        let (before, config) = (&self.caller.account, self.web.config());
        let end_unix_s = match (self.caller.credential, &config.web) {
            // The proxy checks a user only when a request begins.
            (Credential::SingleSignOn, Some(web)) => now_unix_s() + web.login_duration.as_secs(),
            _ => before.limits.end_unix_s(),
        };
        let is_same = |AuthenticatedAccount { account, .. }| {
            let has_same_users = account.limits.realms.is_none()
                || self.web.config().login.default_realm == config.login.default_realm;
            account.name == before.name
                && account.role.includes(before.role)
                && account.limits == before.limits
                && has_same_users
        };
        while now_unix_s() < end_unix_s && self.web.authenticate(&self.headers).is_ok_and(is_same) {
            let left = Duration::from_secs(end_unix_s).saturating_sub(holdfast_io::clock::unix());
            tokio::time::sleep(CHECK_INTERVAL.min(left)).await;
        }
        ApiError::new(
            ErrorCode::Unauthenticated,
            "the login has ended, or the account has expired or changed",
        )
    }
}

impl EventSender {
    async fn send(&self, event: StreamEvent) {
        // Ignore the error: if the client has disconnected, the stream's task cancels the work.
        let _ = self.0.send(Ok(encoded(&event))).await;
    }

    /// Queues the event, or drops it if the client's queue is full.
    fn try_send(&self, event: StreamEvent) {
        let _ = self.0.try_send(Ok(encoded(&event)));
    }

    /// The ID comes last, so that a script that reads line by line saves it after it has handled the event.
    async fn send_with_id(&self, event: Option<StreamEvent>, id: EventId) {
        let _ = self.0.send(Ok(event.as_ref().map(encoded).unwrap_or_default().id(id.to_string()))).await;
    }

    async fn send_changes(&self, before: &Problems, now: &Problems, id: EventId) {
        let only_in = |one: &Problems, other: &Problems| {
            Vec::from_iter(
                one.iter().filter(|(key, _)| !other.contains_key(key)).map(|(_, it)| Box::new(it.clone())),
            )
        };
        for about in only_in(before, now) {
            self.send_with_id(
                Some(StreamEvent::ProblemCleared(Timed { time_unix_s: now_unix_s(), about })),
                id,
            )
            .await;
        }
        for about in only_in(now, before) {
            self.send_with_id(
                Some(StreamEvent::ProblemRaised(Timed { time_unix_s: about.since_unix_s, about })),
                id,
            )
            .await;
        }
    }
}

fn encoded(event: &StreamEvent) -> Event {
    let data = json!(event);
    let name = data.as_object().and_then(|object| object.keys().next());
    Event::default().event(name.expect("each variant has data")).data(data.to_string())
}

/// Follow the logins, ended calls and problems of the whole cluster
///
/// The events are `session_online`, `call_ended`, `problem_raised`, `problem_cleared` and `missed`. With `Last-Event-ID`,
/// the stream first replays the starts and ends since that event. Every stream reports the current problems.
#[utoipa::path(get, path = "/events", tag = "subscribers", security(("token" = ["read"])),
    params(("Last-Event-ID" = Option<String>, Header, description = "The `id` of the last event that was handled, from any member.")),
    responses((status = 200, description = "Server-sent events.", body = StreamEvent, content_type = "text/event-stream")))]
async fn events(web: WebStateExtractor, Realms(realms): Realms, stream: StreamPermit) -> Result<Response> {
    let last = stream.headers.get("last-event-id").filter(|id| !id.is_empty());
    let last = last.map(|id| id.to_str().unwrap_or_default().parse::<EventId>()).transpose();
    let last = last.map_err(RequestFailure::bad_request)?;
    let slot = web.limits.event_streams.open_stream(&stream.caller.account.name)?;
    let (mut calls, mut problems) =
        (CallEvents::follow(web.backend().clone(), last).await?, web.backend().follow_problems());
    problems.mark_changed();
    Ok(stream.run(slot, |events| async move {
        let (mut known, mut last, mut id_sent_at) = (Problems::new(), last, now_unix_s());
        let mut cut_off = std::pin::pin!(web.backend().until_cut_off());
        loop {
            // It must not be cancelled while it catches up.
            let mut next = std::pin::pin!(calls.next());
            let next = loop {
                tokio::select! {
                    next = &mut next => break next,
                    error = &mut cut_off => return events.send(StreamEvent::Failed(error)).await,
                    Ok(()) = problems.changed(), if realms.is_none() && last.is_some() => {
                        let now = problems.borrow_and_update().iter().map(|it| (it.identity(), it.clone())).collect();
                        events.send_changes(&known, &now, last.unwrap_or_default()).await;
                        known = now;
                    }
                }
            };
            let Some((change, id)) = next else { return };
            last = Some(id);
            if let Some(CallNotification::Missed(count)) = change {
                web.metrics().add(Counter::WebEventsMissed, count);
            }
            let change = match (change, &realms) {
                (Some(change), Some(view)) => match view.notification(change) {
                    // The ID of a quiet realm must advance too, but not reveal each call of the others.
                    None if now_unix_s() < id_sent_at + CHECK_INTERVAL.as_secs() * 12 => continue,
                    own => own,
                },
                (change, _) => change,
            };
            id_sent_at = now_unix_s();
            events.send_with_id(change.map(StreamEvent::from), id).await;
        }
    }))
}

impl From<CallNotification> for StreamEvent {
    fn from(change: CallNotification) -> Self {
        match change {
            CallNotification::Online(about, time_unix_s) => Self::SessionOnline(Timed { time_unix_s, about }),
            CallNotification::Ended(about) => {
                Self::CallEnded(Timed { time_unix_s: about.over_unix_s, about })
            }
            CallNotification::Missed(count) => Self::Missed(count),
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct TraceQuery {
    /// A user name or part of it, a calling number, a circuit ID, a remote ID, an address or a LAC.
    who: String,
    /// Whether a part of a name never matches. By default it does, unless a known subscriber matches as a whole.
    #[serde(default)]
    exact: bool,
    /// Selects one of the user's lines by its circuit ID, remote ID or calling number.
    line: Option<String>,
    /// How long the trace runs.
    #[param(minimum = 1, maximum = 3600, default = 300)]
    seconds: Option<u64>,
    /// The reason for also tracing the subscriber's own packets, for the audit log. This requires the role
    /// `operate` and `[history] trace_packets`.
    packets: Option<String>,
}

/// Follow a subscriber's L2TP and PPP negotiation on all nodes
///
/// The events are `trace` and, at the time limit, `end`.
#[utoipa::path(get, path = "/trace", tag = "subscribers", security(("token" = ["support"])), params(TraceQuery),
    responses((status = 200, description = "Server-sent events.", body = StreamEvent, content_type = "text/event-stream")))]
async fn trace(
    web: WebStateExtractor,
    Extension(caller): Extension<AuthenticatedAccount>,
    audit: Audit,
    Query(query): Query<TraceQuery>,
    stream: StreamPermit,
) -> Result<Response> {
    if let Some(reason) = &query.packets {
        web.require(&caller, Role::Operate, "a trace with packets")?;
        if reason.trim().is_empty() {
            return Err(RequestFailure::bad_request(
                "packets must state the reason, such as a ticket number",
            ));
        }
    }
    let seconds @ 1..=TRACE_MAX_S = query.seconds.unwrap_or(TRACE_DEFAULT_S) else {
        return Err(RequestFailure::bad_request(format!("seconds must be from 1 to {TRACE_MAX_S}")));
    };
    let slot = web.limits.traces.open_stream(&caller.account.name)?;
    let request = holdfast_daemon::TraceRequest {
        who: &query.who,
        is_exact: query.exact,
        line: query.line.as_deref(),
        with_packets: query.packets.is_some(),
    };
    let mut lines = web.backend().trace(request, Duration::from_secs(seconds)).await?;
    // A quiet session adds no line to the trace, but it is being watched.
    let search = Search { find: Some(query.who.clone()), ..Search::default() };
    audit.accessed(&web.backend().search_page(search, None, AUDITED_MAX).await?.items[..]);
    Ok(stream.run(slot, |events| async move {
        let mut audited = HashSet::new();
        while let Some(line) = lines.recv().await {
            if audited.len() == AUDITED_MAX {
                audited.clear();
            }
            if audited.insert(line.who.clone()) {
                audit.accessed(&line.who);
            }
            events.send(StreamEvent::Trace(line.into())).await;
        }
        events.send(StreamEvent::End {}).await;
    }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct LacDisconnect {
    /// The host name or address of a LAC, or `HOST@ADDRESS`, or the name of a `[[lac]]` section.
    lac: String,
    /// Such as `600/min` or `5000/h`; at most `50/s`. The default is `20/s`.
    rate: Option<String>,
    /// Only count the sessions, as `left` of the event `done`.
    #[serde(default)]
    dry_run: bool,
}

/// Disconnect the sessions of a LAC one by one, and then close its tunnels
///
/// The events are `progress`, and finally `done` or `failed`. Closing the connection stops the work, and
/// leaves the tunnels open.
#[utoipa::path(post, path = "/disconnect-lac", tag = "network", security(("token" = ["operate"])), request_body = LacDisconnect,
    responses((status = 200, description = "Server-sent events.", body = StreamEvent, content_type = "text/event-stream")))]
async fn disconnect_lac(
    web: WebStateExtractor,
    stream: StreamPermit,
    Body(request): Body<LacDisconnect>,
) -> Result<Response> {
    disconnect_paced(&web, stream, Scope::Lac(request.lac), request.rate, request.dry_run).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SelectionDisconnect {
    /// At least one condition.
    select: SessionSelection,
    /// As for `/disconnect-lac`.
    rate: Option<String>,
    /// Only count the sessions, as `left` of the event `done`.
    #[serde(default)]
    dry_run: bool,
}

/// Disconnect selected sessions one by one
///
/// The events are those of `/disconnect-lac`. `GET /sessions` takes the same conditions.
#[utoipa::path(post, path = "/disconnect-sessions", tag = "subscribers", security(("token" = ["operate"])), request_body = SelectionDisconnect,
    responses((status = 200, description = "Server-sent events.", body = StreamEvent, content_type = "text/event-stream")))]
async fn disconnect_sessions(
    web: WebStateExtractor,
    stream: StreamPermit,
    Body(request): Body<SelectionDisconnect>,
) -> Result<Response> {
    disconnect_paced(&web, stream, Scope::Selection(request.select.into()), request.rate, request.dry_run)
        .await
}

async fn disconnect_paced(
    web: &WebState,
    stream: StreamPermit,
    scope: Scope,
    rate: Option<String>,
    is_dry_run: bool,
) -> Result<Response> {
    let rate: DisconnectRate =
        rate.as_deref().unwrap_or(RATE_DEFAULT).parse().map_err(RequestFailure::bad_request)?;
    let slot = web.limits.lac_disconnects.open_stream(&stream.caller.account.name)?;
    let mut node = LocalNode(web.backend().clone());
    let selection = BulkDisconnect::of(&mut node, scope, drop).await?;
    let before = Progress { left: selection.sessions.len() as u64, ..Progress::default() };
    if is_dry_run {
        return Ok(stream.run(slot, |events| async move { events.send(StreamEvent::Done(before)).await }));
    }
    let action = match &selection.scope {
        Scope::Lac(lac) => OperatorAction::disconnect_lac(lac),
        Scope::Selection(selection) => OperatorAction::disconnect_selection(selection),
    };
    web.backend().record_action(action.by(&stream.caller.account.name), None);
    Ok(stream.run(slot, |events| async move {
        let report = |progress| events.try_send(StreamEvent::Progress(progress));
        report(before);
        let outcome = selection.disconnect(&mut node, rate, std::future::pending(), report).await;
        events.send(outcome.map_or_else(StreamEvent::Failed, StreamEvent::Done)).await;
    }))
}
