//! Handles CoA and Disconnect requests from RADIUS servers (RFC 5176), for any session on any node.
//!
//! Every node has all rows, so the receiving node identifies the session itself, and the session's owner executes the
//! request. The receiving node replies once its own copy of the table shows the change. If the owner dies meanwhile,
//! the request goes to the next owner. A request whose outcome stays unknown gets no reply.

use std::cell::RefCell;
use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::coa::acl_merge::Replaced;
use holdfast_aaa::coa::{
    Arrival, Dropped, ErrorCause, Refusal, Request, Server, Wanted, change, immutable_attributes, server,
    session_match,
};
use holdfast_aaa::radius::attribute_results::Finding;
use holdfast_aaa::radius::items::Item;
use holdfast_aaa::radius::request::NasIdentity;
use holdfast_aaa::radius::service::Context;
use holdfast_cluster::limits::{EXPIRY_FROM, ORDERS_FROM};
use holdfast_cluster::records::SessionRow;
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_config::values::duration;
use holdfast_control::actors::context::Shared;
use holdfast_control::engine::login::ignored_attributes;
use holdfast_control::engine::session_commands;
use holdfast_io::clock;
use holdfast_io::coa_socket::{CoaSocket, Datagram};
use holdfast_lns::coa_replay::ORDERS_REMEMBERED;
use holdfast_lns::rows::session_kind::{Leg, SessionKind};
use holdfast_lns::rows::{expiry, grant_row};
use holdfast_lns::session_change::Change;
use holdfast_lns::switching::relayed_avps;
use holdfast_protocol::SessionIds;
use holdfast_runtime::members::remote_session_commands::{Outcome, RemoteOrder};
use holdfast_telemetry::logging::Escaped;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const LOG_TARGET: &str = "holdfast::operator::coa";

/// The maximum number of concurrent requests. Further requests are rejected.
const REQUESTS_MAX: usize = 256;

/// The maximum number of sessions that one Disconnect-Request may end.
const SESSIONS_MAX: usize = 16;

/// How long a request may take, including a failover. RADIUS servers retransmit in the meantime.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often to check whether a request has taken effect.
const LOOK: Duration = Duration::from_millis(10);

/// How often the request is resent to the session's owner.
const REPEAT: Duration = Duration::from_millis(500);

/// The pause after a socket error, which prevents a busy loop.
const AFTER_ERROR: Duration = Duration::from_millis(10);

/// Spawns the tasks that listen on `sockets`, and the task that executes requests forwarded by other nodes.
pub fn start(shared: &Arc<Shared>, sockets: Vec<CoaSocket>) -> Vec<JoinHandle<()>> {
    let metrics = &shared.metrics;
    for (limit, bound) in [
        (Limit::CoaRequests, REQUESTS_MAX),
        (Limit::CoaRemembered, server::REMEMBERED_MAX),
        (Limit::CoaSessions, SESSIONS_MAX),
    ] {
        metrics.set_limit(limit, bound as u64);
    }
    let listener = Rc::new(Listener {
        shared: shared.clone(),
        server: RefCell::default(),
        room: Arc::new(Semaphore::new(REQUESTS_MAX)),
    });
    let mut tasks = vec![actix::spawn(carry_out_others(shared.clone()))];
    tasks.extend(sockets.into_iter().map(|socket| {
        tracing::info!(target: LOG_TARGET, address = %socket.address(), "listening for CoA and Disconnect requests");
        actix::spawn(listen(listener.clone(), socket))
    }));
    tasks
}

/// The state that all CoA sockets share.
struct Listener {
    shared: Arc<Shared>,
    server: RefCell<Server>,
    room: Arc<Semaphore>,
}

/// Why a request is not acknowledged.
enum NotDone {
    Refused(Refusal),
    /// The outcome is unknown. The request may still take effect, through this copy or through one that
    /// another node has received.
    Unknown(&'static str),
}

const NO_QUORUM: NotDone = NotDone::Unknown("this node has no contact with a quorum");

impl From<Refusal> for NotDone {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// A reply that is queued for sending.
struct Answer {
    to: SocketAddr,
    from: IpAddr,
    octets: Arc<[u8]>,
}

async fn carry_out_others(shared: Arc<Shared>) {
    let inbox = shared
        .members
        .as_ref()
        .and_then(|members| members.remote_orders().inbox());
    let Some(mut inbox) = inbox else { return };
    while let Some(order) = inbox.recv().await {
        session_commands::carry_out(&shared.engine, &order);
    }
}

async fn listen(listener: Rc<Listener>, mut socket: CoaSocket) {
    let (answers, mut ready) = mpsc::channel::<Answer>(REQUESTS_MAX);
    loop {
        tokio::select! {
            Some(Answer { to, from, octets }) = ready.recv() => socket.answer(to, from, &octets),
            heard = socket.receive() => match heard {
                Ok(datagrams) => {
                    for datagram in datagrams {
                        if let Some(octets) = listener.on_datagram(&datagram, &answers) {
                            socket.answer(datagram.from, datagram.to, &octets);
                        }
                    }
                }
                Err(error) => {
                    throttled!(warn, target: LOG_TARGET, %error, "cannot read from the CoA socket");
                    sleep(AFTER_ERROR).await;
                }
            },
        }
    }
}

impl Listener {
    /// Handles a datagram, and returns the reply if it is available immediately. Otherwise the reply arrives
    /// later through `answers`, or the datagram is dropped.
    fn on_datagram(
        self: &Rc<Self>,
        datagram: &Datagram,
        answers: &mpsc::Sender<Answer>,
    ) -> Option<Arc<[u8]>> {
        let metrics = &self.shared.metrics;
        metrics.count(Counter::CoaReceived);
        let config = self.shared.config.load();
        let policy = &config.coa.policy;
        let (from, octets) = (datagram.from, &datagram.octets);
        let (now, unix_s) = (clock::since_boot(), clock::unix().as_secs());
        let arrival = self
            .server
            .borrow_mut()
            .handle_input(policy, now, unix_s, from, octets);
        let remembered = self.server.borrow().remembered() as u64;
        metrics.set_current(Limit::CoaRemembered, remembered);
        match arrival {
            Arrival::Drop(why) => {
                self.on_dropped(from, why);
                None
            }
            Arrival::Again(answer) => {
                metrics.count(Counter::CoaRepeated);
                Some(answer)
            }
            Arrival::Full(nak) => {
                metrics.hit(Limit::CoaRemembered);
                metrics.count(Counter::CoaRefused);
                let window = duration::format(policy.window);
                throttled!(warn, target: LOG_TARGET, %from, "CoA or Disconnect request rejected: too many requests within {window}");
                Some(nak.into())
            }
            Arrival::Work(request) => self.begin(request, datagram, answers),
        }
    }

    fn on_dropped(&self, from: SocketAddr, why: Dropped) {
        let counter = match why {
            Dropped::UnknownClient => Counter::CoaUnknownClient,
            Dropped::Malformed => Counter::CoaMalformed,
            Dropped::Unverified | Dropped::MessageAuthenticatorMissing => Counter::CoaUnverified,
            Dropped::TimestampMissing | Dropped::OutOfWindow => Counter::CoaOutOfWindow,
            Dropped::UnderWay => return self.shared.metrics.count(Counter::CoaRepeated),
        };
        self.shared.metrics.count(counter);
        throttled!(warn, target: LOG_TARGET, %from, "packet on the CoA socket dropped: {why}");
    }

    fn begin(
        self: &Rc<Self>,
        mut request: Request,
        &Datagram { from, to, .. }: &Datagram,
        answers: &mpsc::Sender<Answer>,
    ) -> Option<Arc<[u8]>> {
        let Ok(place) = self.room.clone().try_acquire_owned() else {
            self.shared.metrics.hit(Limit::CoaRequests);
            let why = "too many requests are in progress";
            let not_done = match has_quorum(&self.shared) {
                true => Refusal::new(ErrorCause::ResourcesUnavailable, why).into(),
                false => NO_QUORUM,
            };
            return self.answer(&request, from, Err(not_done));
        };
        let (listener, answers) = (self.clone(), answers.clone());
        actix::spawn(async move {
            let outcome = carry_out(&listener.shared, &mut request, to).await;
            if let Some(octets) = listener.answer(&request, from, outcome) {
                let answer = Answer {
                    to: from,
                    from: to,
                    octets,
                };
                // This fails only if the socket is closed, and then no reply can be sent.
                let _ = answers.send(answer).await;
            }
            drop(place);
        });
        None
    }

    fn answer(&self, request: &Request, from: SocketAddr, outcome: Result<(), NotDone>) -> Option<Arc<[u8]>> {
        let metrics = &self.shared.metrics;
        let what = match request.is_disconnect() {
            true => "Disconnect-Request",
            false => "CoA-Request",
        };
        let user = request.packet().first(attribute::USER_NAME).map(|a| a.value);
        let user = Escaped(user.unwrap_or_default());
        let (reply, why) = match outcome {
            Ok(()) => (Some(Ok(())), String::new()),
            Err(NotDone::Refused(refusal)) => (request.reply_to_refusal(refusal.cause), refusal.to_string()),
            Err(NotDone::Unknown(why)) => (None, why.to_owned()),
        };
        match reply {
            Some(Ok(())) => metrics.count(Counter::CoaDone),
            Some(Err(_)) => {
                metrics.count(Counter::CoaRefused);
                throttled!(warn, target: LOG_TARGET, %from, %user, "{what} rejected: {why}");
            }
            None => {
                metrics.count(Counter::CoaUnanswered);
                throttled!(warn, target: LOG_TARGET, %from, %user, "{what} not answered, because its outcome is unknown: {why}; send it again");
                self.server.borrow_mut().leave_unanswered(request);
            }
        }
        self.server.borrow_mut().answer(request, reply?)
    }
}

fn has_quorum(shared: &Shared) -> bool {
    let members = shared.members.as_ref();
    members.is_none_or(|members| members.has_lease())
}

/// A session that matches a request.
type Found = (SessionIds, Arc<SessionRow>);

/// Parses the requested change and resolves its policy names. Also returns the attributes that cannot be
/// changed, which must equal the session's values.
fn wanted_change<'r>(
    shared: &Shared,
    request: &'r Request,
) -> Result<(Change, Replaced, Vec<Item<'r>>), Refusal> {
    let packet = request.packet();
    let (config, policies) = (shared.config.load(), shared.engine.subscribers.policies.load());
    let context = Context {
        policies: &policies,
        settings: &config.aaa.attributes,
        time: shared.engine.wall_time(),
    };
    let reading = match request.is_disconnect() {
        true => change::of_disconnect(&packet, context),
        false => change::of_coa(&packet, context),
    };
    report(shared, request, &reading.findings);
    let mut change = reading.change?;
    policies.complete_change(&mut change).map_err(|unknown| {
        ignored_attributes::count_unknown_name(&shared.engine, &unknown.0);
        Refusal::new(ErrorCause::InvalidAttributeValue, unknown.to_string())
    })?;
    Ok((change, reading.replaced, reading.repeated))
}

fn report(shared: &Shared, request: &Request, findings: &[Finding<'_>]) {
    let user = request.packet().first(attribute::USER_NAME).map(|a| a.value);
    ignored_attributes::report(&shared.engine, findings, user.unwrap_or_default(), "CoA client");
}

/// Rejects a request whose unchangeable attributes differ from those of a session.
fn check_repeats(
    shared: &Shared,
    request: &Request,
    repeated: &[Item<'_>],
    has_effect: bool,
    found: &[Found],
) -> Result<(), Refusal> {
    let (packet, config) = (request.packet(), shared.config.load());
    let check = |(_, row): &Found| immutable_attributes::check(&packet, repeated, has_effect, row, &config);
    let Some(finding) = found.iter().find_map(check) else {
        return Ok(());
    };
    let refusal = Refusal::new(ErrorCause::UnsupportedAttribute, finding.to_string());
    report(shared, request, &[finding]);
    Err(refusal)
}

async fn carry_out(shared: &Arc<Shared>, request: &mut Request, addressed: IpAddr) -> Result<(), NotDone> {
    let until = Instant::now() + PATIENCE;
    let change = wanted_change(shared, request)?;
    let nas = NasIdentity::of(&shared.config.load());
    let wanted = session_match::wanted(&request.packet(), &nas, addressed)?;
    // Without a quorum the table may be outdated, and the owner would apply the request long after its client gave up.
    wait_until(until, || has_quorum(shared)).await?;
    let is_exact = wanted.is_exact();
    let mut found = find(shared, wanted, request.is_disconnect()).await;
    if !is_exact {
        drop_later_sessions(shared, request, &mut found, until).await?;
    }
    let (found, change) = plan(shared, request, found, change)?;
    have_done(shared, request, &found, &change, until).await
}

/// Waits for a condition that needs a quorum, and fails at the deadline.
async fn wait_until(deadline: Instant, is_ready: impl Fn() -> bool) -> Result<(), NotDone> {
    while !is_ready() {
        if Instant::now() >= deadline {
            return Err(NO_QUORUM);
        }
        sleep(LOOK).await;
    }
    Ok(())
}

/// Removes the sessions that began after the request was made, so that a replay cannot affect them.
async fn drop_later_sessions(
    shared: &Shared,
    request: &Request,
    found: &mut Vec<Found>,
    deadline: Instant,
) -> Result<(), NotDone> {
    let is_later = |(_, row): &Found| request.is_older_than(age(shared, row), clock::unix().as_secs());
    if !found.iter().any(is_later) {
        return Ok(());
    }
    // The table's elapsed time includes an outage only after its next tick. Until then, all sessions seem
    // younger than they are.
    let published = shared.table.published();
    let before = published.table_ms();
    wait_until(deadline, || {
        published.table_ms() > before && published.caught_up()
    })
    .await?;
    found.retain(|session| !is_later(session));
    if found.is_empty() {
        shared.metrics.count(Counter::CoaReplayed);
        let why = "the request is older than the session: it was replayed, or the clocks differ";
        return Err(Refusal::new(ErrorCause::SessionContextNotFound, why).into());
    }
    Ok(())
}

/// Returns the age of a session. Table time does not advance during an outage. Elapsed time does, but a row
/// records it only once PPP has opened.
fn age(shared: &Shared, row: &SessionRow) -> Duration {
    let now = shared.engine.now();
    let since_call = Duration::from_millis(now.table_ms.saturating_sub(row.created_ms));
    let opened = row.ppp.as_ref().filter(|ppp| ppp.opened().is_some());
    opened.map_or(since_call, |ppp| since_call.max(ppp.lasted(now.elapsed_ms)))
}

/// Validates the request against the matching sessions. Returns the sessions whose owners must act, and the
/// change to apply.
fn plan(
    shared: &Shared,
    request: &Request,
    found: Vec<Found>,
    (mut change, replaced, repeated): (Change, Replaced, Vec<Item<'_>>),
) -> Result<(Vec<Found>, Change), Refusal> {
    let end = request.is_disconnect();
    let has_effect = end || !change.is_empty();
    let most = if end { SESSIONS_MAX } else { 1 };
    if shared.table.published().version() >= ORDERS_FROM && !end {
        change.order = request.mark();
    }
    if found.is_empty() {
        let why = "no session matches all identification attributes";
        return Err(Refusal::new(ErrorCause::SessionContextNotFound, why));
    }
    if found.len() > most {
        shared.metrics.hit(Limit::CoaSessions);
        let why = format!("the number of matching sessions exceeds the limit of {most}");
        let cause = ErrorCause::MultipleSessionSelectionUnsupported;
        return Err(Refusal::new(cause, why));
    }
    if !end && found.iter().any(|(_, row)| row.is_ethernet()) {
        let why = "the session is an Ethernet pseudowire, whose rates only its [[pseudowire]] section sets";
        return Err(Refusal::new(ErrorCause::UnsupportedService, why));
    }
    let can_apply = |row: &SessionRow| match SessionKind::of(row) {
        SessionKind::Terminated
        | SessionKind::Site(_)
        | SessionKind::Ethernet
        | SessionKind::Switched(Leg::Outbound(_)) => true,
        SessionKind::Switched(Leg::Inbound(_)) => relayed_avps::can_apply(&change),
    };
    if !end && !found.iter().all(|(_, row)| can_apply(row)) {
        let why =
            "the session is switched to another LNS, and only that LNS can apply rate limits and filters";
        return Err(Refusal::new(ErrorCause::UnsupportedAttribute, why));
    }
    if change.order.is_some() && found.iter().all(|(_, row)| change.is_in(row)) {
        // Another node has received the same request, and it is already applied.
        shared.metrics.count(Counter::CoaRepeated);
        return Ok((Vec::new(), change));
    }
    check_repeats(shared, request, &repeated, has_effect, &found)?;
    if !has_effect {
        return Ok((Vec::new(), change));
    }
    let current = found[0].1.ppp.as_ref().and_then(|ppp| ppp.service.as_ref());
    replaced.keep_rest(
        &mut change,
        &grant_row::service(current),
        &shared.engine.subscribers.policies.load(),
    )?;
    make_expiry_storable(shared, &mut change, &found[0].1);
    change.omit_needless(found.iter().map(|(_, row)| &**row));
    Ok((found, change))
}

/// Converts an expiry date to a session timeout while the table cannot store dates.
fn make_expiry_storable(shared: &Shared, change: &mut Change, row: &SessionRow) {
    if shared.table.published().version() < EXPIRY_FROM
        && let Some(date) = change.expires_unix_s.take()
    {
        let current = row.ppp.as_ref().map_or(0, |ppp| ppp.session_timeout);
        let timeout_s = change.session_timeout_s.unwrap_or(current);
        let left_s = date.saturating_sub(clock::unix().as_secs());
        change.session_timeout_s = Some(expiry::as_timeout(left_s, timeout_s, row, shared.engine.now()));
    }
}

/// Finds the matching sessions, up to one more than the limit. A session that is not open yet matches only a
/// Disconnect-Request (`end`).
async fn find(shared: &Arc<Shared>, wanted: Wanted, end: bool) -> Vec<Found> {
    let directory = shared.directory.clone();
    let spellings = wanted.spellings(shared.engine.subscribers.users.load().same_user());
    let search = move || {
        let candidates = spellings
            .iter()
            .flat_map(|wanted| match (wanted.ids(), wanted.address()) {
                (Some(ids), _) => vec![ids],
                (None, Some(address)) => directory.holder(address).into_iter().collect(),
                (None, None) => directory.named(&wanted.names()),
            });
        let mut seen = HashSet::new();
        let found = candidates.filter_map(|ids| {
            let row = directory.session(ids.0, ids.1)?.row;
            let fits = (end || row.is_open()) && spellings.iter().any(|wanted| wanted.fits(ids.0, &row));
            (fits && seen.insert(ids)).then_some((ids, row))
        });
        found.take(SESSIONS_MAX + 1).collect()
    };
    // Search on a blocking thread so that other requests are not delayed: hundreds of thousands of sessions
    // may share a name.
    tokio::task::spawn_blocking(search).await.unwrap_or_default()
}

/// Sends the request to the owners of these sessions, and waits until the table shows all changes.
async fn have_done(
    shared: &Shared,
    request: &mut Request,
    found: &[Found],
    change: &Change,
    until: Instant,
) -> Result<(), NotDone> {
    let end = request.is_disconnect();
    let mut waiting = Vec::new();
    for (ids, row) in found {
        let order = RemoteOrder::new(*ids, row, change.clone(), end);
        waiting.push((*ids, row, order));
    }
    let mut next = Instant::now();
    loop {
        let mut still = Vec::new();
        for (ids, row, order) in waiting {
            match session_commands::outcome(&shared.engine, &order) {
                Some(Outcome::Done) => log(ids, row, end),
                Some(Outcome::Gone) if has_expired(shared, row, change) => log(ids, row, end),
                Some(Outcome::Gone) => {
                    let why = "the session ended before the change was applied";
                    return Err(Refusal::new(ErrorCause::SessionContextNotFound, why).into());
                }
                Some(Outcome::Outdated) => {
                    shared.metrics.count(Counter::CoaReplayed);
                    let why = format!(
                        "the request is older than the last {ORDERS_REMEMBERED} requests applied to the \
                         session: it was replayed, or too many were sent at once"
                    );
                    return Err(Refusal::new(ErrorCause::ResourcesUnavailable, why).into());
                }
                None => still.push((ids, row, order)),
            }
        }
        waiting = still;
        if waiting.is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        if now >= until {
            let why = "the node that owns the session has not applied it yet";
            return Err(NotDone::Unknown(why));
        }
        if now >= next {
            next = now + REPEAT;
            request.note_passed_on();
            waiting
                .iter()
                .for_each(|(_, _, order)| session_commands::send(&shared.engine, order));
        }
        sleep(LOOK).await;
    }
}

/// Whether the change sets a Session-Timeout or expiry date that has passed, and so ends the session at once.
fn has_expired(shared: &Shared, row: &SessionRow, change: &Change) -> bool {
    let lasted = row
        .ppp
        .as_ref()
        .map(|ppp| ppp.lasted(shared.engine.now().elapsed_ms));
    let timeout = change.session_timeout_s.filter(|seconds| *seconds > 0);
    timeout.is_some_and(|seconds| lasted >= Some(Duration::from_secs(seconds.into())))
        || change
            .expires_unix_s
            .is_some_and(|date| date <= clock::unix().as_secs())
}

fn log((tunnel, session): SessionIds, row: &SessionRow, end: bool) {
    let user = Escaped(row.user().unwrap_or_default());
    let (what, request) = match end {
        true => ("ended", "Disconnect-Request"),
        false => ("changed", "CoA-Request"),
    };
    tracing::info!(target: LOG_TARGET, %tunnel, %session, %user, "session {what} by a RADIUS {request}");
}
