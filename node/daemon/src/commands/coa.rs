//! Handles CoA and Disconnect requests from RADIUS servers (RFC 5176), for any session on any node.
//!
//! Every node has all rows, so the receiving node identifies the session itself, and the session's owner executes the
//! request. The receiving node replies once its own copy of the table shows the change. If the owner dies meanwhile,
//! the request goes to the next owner. A request whose outcome stays unknown gets no reply.

mod intercepts;
mod line_settings;
mod resend_to_owner;
mod route_tags;
mod session_count_and_kind;
mod vrfs;

use std::cell::RefCell;
use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::server_group;
use holdfast_aaa::coa::acl_merge::ReplacedFilterScopes;
use holdfast_aaa::coa::{
    CoaAction, CoaDropReason, ErrorCause, NakReason, Request, Server, SessionSelector, change, server,
    session_match,
};
use holdfast_aaa::radius::attribute_results::AttributeResult;
use holdfast_aaa::radius::classification::{ClassifiedAttribute, items};
use holdfast_aaa::radius::rates_and_filters::AttributeContext;
use holdfast_aaa::radius::request::NasIdentity;
use holdfast_cluster::records::{SessionRow, Why};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_config::values::duration;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::login::ignored_attribute_log;
use holdfast_control::engine::session_commands;
use holdfast_io::clock;
use holdfast_io::coa_socket::{CoaSocket, Datagram};
use holdfast_io::tasks::Task;
use holdfast_lns::rows::multi_line::LineSettings;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use vrfs::RequestedVrfs;

use intercepts::InterceptRequest;
use resend_to_owner::send_to_owners_and_wait;
use session_count_and_kind::{SESSIONS_MAX, plan};

const TASK: Task = Task::essential("coa");

/// The maximum number of concurrent requests. Further requests are rejected.
const REQUESTS_MAX: usize = 256;

/// How long a request may take, including a failover. RADIUS servers retransmit in the meantime.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to check whether a request has taken effect.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The pause after a socket error, which prevents a busy loop.
const SOCKET_ERROR_DELAY: Duration = Duration::from_millis(10);

/// Spawns the tasks that listen on `sockets`, and the task that executes requests forwarded by other nodes.
pub fn start(shared: &Arc<NodeHandles>, sockets: Vec<CoaSocket>) -> Vec<JoinHandle<()>> {
    let metrics = &shared.metrics;
    for (limit, bound) in [
        (Limit::CoaRequests, REQUESTS_MAX),
        (Limit::CoaRemembered, server::DUPLICATE_CACHE_MAX),
        (Limit::CoaSessions, SESSIONS_MAX),
    ] {
        metrics.set_limit(limit, bound as u64);
    }
    let listener = Rc::new(CoaListener {
        shared: shared.clone(),
        server: RefCell::default(),
        permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
    });
    let mut tasks = vec![actix::spawn(execute_forwarded_requests(shared.clone()))];
    tasks.extend(sockets.into_iter().map(|socket| {
        tracing::info!(address = %socket.address(), "listening for CoA and Disconnect requests");
        actix::spawn(listen(listener.clone(), socket))
    }));
    tasks
}

/// The state that all CoA sockets share.
struct CoaListener {
    shared: Arc<NodeHandles>,
    server: RefCell<Server>,
    permits: Arc<Semaphore>,
}

/// Why a request is not acknowledged.
enum RequestError {
    Refused(NakReason),
    /// The outcome is unknown. The request may still take effect, through this copy or through one that
    /// another node has received.
    Unknown(&'static str),
}

const NO_QUORUM: RequestError = RequestError::Unknown("this node has no contact with a quorum");

impl From<NakReason> for RequestError {
    fn from(refusal: NakReason) -> Self {
        Self::Refused(refusal)
    }
}

/// A reply that is queued for sending.
struct QueuedReply {
    to: SocketAddr,
    from: IpAddr,
    octets: Arc<[u8]>,
}

async fn execute_forwarded_requests(shared: Arc<NodeHandles>) {
    let inbox = shared.members.as_ref().and_then(|members| members.remote_commands().inbox());
    let Some(mut inbox) = inbox else { return };
    while let Some(command) = inbox.recv().await {
        TASK.catch(|| session_commands::execute(&shared.engine, &command));
    }
}

async fn listen(listener: Rc<CoaListener>, mut socket: CoaSocket) {
    while TASK.must_restart(serve_socket(&listener, &mut socket)).await {}
}

async fn serve_socket(listener: &Rc<CoaListener>, socket: &mut CoaSocket) {
    let (answers, mut ready) = mpsc::channel::<QueuedReply>(REQUESTS_MAX);
    loop {
        tokio::select! {
            Some(QueuedReply { to, from, octets }) = ready.recv() => socket.answer(to, from, &octets),
            heard = socket.receive() => match heard {
                Ok(datagrams) => {
                    for datagram in datagrams {
                        if let Some(octets) = listener.on_datagram(&datagram, &answers) {
                            socket.answer(datagram.from, datagram.to, &octets);
                        }
                    }
                }
                Err(error) => {
                    throttled!(warn, %error, "cannot read from the CoA socket");
                    sleep(SOCKET_ERROR_DELAY).await;
                }
            },
        }
    }
}

impl CoaListener {
    /// Handles a datagram, and returns the reply if it is available immediately. Otherwise the reply arrives
    /// later through `answers`, or the datagram is dropped.
    fn on_datagram(
        self: &Rc<Self>,
        datagram: &Datagram,
        answers: &mpsc::Sender<QueuedReply>,
    ) -> Option<Arc<[u8]>> {
        let metrics = &self.shared.metrics;
        metrics.count(Counter::CoaReceived);
        let config = self.shared.config.load();
        let policy = &config.coa.policy;
        let (from, octets) = (datagram.from, &datagram.octets);
        let (now, unix_s) = (clock::since_boot(), clock::unix().as_secs());
        let arrival = self.server.borrow_mut().handle_input(policy, now, unix_s, from, octets);
        let remembered = self.server.borrow().remembered() as u64;
        metrics.set_current(Limit::CoaRemembered, remembered);
        match arrival {
            CoaAction::Drop(why) => {
                self.on_dropped(from, why);
                None
            }
            CoaAction::Again(answer) => {
                metrics.count(Counter::CoaRepeated);
                Some(answer)
            }
            CoaAction::Full(nak) => {
                metrics.hit(Limit::CoaRemembered);
                metrics.count(Counter::CoaRefused);
                let window = duration::format(policy.window);
                throttled!(warn, %from, "CoA or Disconnect request rejected: too many requests within {window}");
                Some(nak.into())
            }
            CoaAction::Work(request) => self.start_request(request, datagram, answers),
        }
    }

    fn on_dropped(&self, from: SocketAddr, why: CoaDropReason) {
        let counter = match why {
            CoaDropReason::UnknownClient => Counter::CoaUnknownClient,
            CoaDropReason::Malformed => Counter::CoaMalformed,
            CoaDropReason::Unverified | CoaDropReason::MessageAuthenticatorMissing => Counter::CoaUnverified,
            CoaDropReason::TimestampMissing | CoaDropReason::OutOfWindow => Counter::CoaOutOfWindow,
            CoaDropReason::UnderWay => return self.shared.metrics.count(Counter::CoaRepeated),
        };
        self.shared.metrics.count(counter);
        throttled!(warn, %from, "packet on the CoA socket dropped: {why}");
    }

    fn start_request(
        self: &Rc<Self>,
        mut request: Request,
        &Datagram { from, to, .. }: &Datagram,
        answers: &mpsc::Sender<QueuedReply>,
    ) -> Option<Arc<[u8]>> {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            self.shared.metrics.hit(Limit::CoaRequests);
            let why = "too many requests are in progress";
            let not_done = match has_quorum(&self.shared) {
                true => NakReason::new(ErrorCause::ResourcesUnavailable, why).into(),
                false => NO_QUORUM,
            };
            return self.finish_request(&request, from, Err(not_done));
        };
        let (listener, answers) = (self.clone(), answers.clone());
        actix::spawn(async move {
            let outcome =
                TASK.catch_async(execute_request(&listener.shared, &mut request, (from.ip(), to))).await;
            let outcome = outcome.unwrap_or_else(|| {
                Err(NakReason::new(ErrorCause::ResourcesUnavailable, "internal error").into())
            });
            if let Some(octets) = listener.finish_request(&request, from, outcome) {
                let answer = QueuedReply { to: from, from: to, octets };
                // This fails only if the socket is closed, and then no reply can be sent.
                let _ = answers.send(answer).await;
            }
            drop(permit);
        });
        None
    }

    fn finish_request(
        &self,
        request: &Request,
        from: SocketAddr,
        outcome: Result<(), RequestError>,
    ) -> Option<Arc<[u8]>> {
        let metrics = &self.shared.metrics;
        let what = match request.is_disconnect() {
            true => "Disconnect-Request",
            false => "CoA-Request",
        };
        let user = request.packet().first(attribute::USER_NAME).map(|a| a.value);
        let user = EscapedText(user.unwrap_or_default());
        let (reply, why) = match outcome {
            Ok(()) => (Some(Ok(())), String::new()),
            Err(RequestError::Refused(refusal)) => {
                (request.reply_to_refusal(refusal.cause), refusal.to_string())
            }
            Err(RequestError::Unknown(why)) => (None, why.to_owned()),
        };
        if reply.is_none() {
            self.server.borrow_mut().leave_unanswered(request);
        }
        match reply {
            // It has its own audit log.
            _ if is_only_intercept(request) => {}
            Some(Ok(())) => metrics.count(Counter::CoaDone),
            Some(Err(_)) => {
                metrics.count(Counter::CoaRefused);
                throttled!(warn, %from, %user, "{what} rejected: {why}");
            }
            None => {
                metrics.count(Counter::CoaUnanswered);
                throttled!(warn, %from, %user, "{what} not answered, because its outcome is unknown: {why}; send it again");
            }
        }
        self.server.borrow_mut().answer(request, reply?)
    }
}

fn has_quorum(shared: &NodeHandles) -> bool {
    let members = shared.members.as_ref();
    members.is_none_or(|members| members.has_lease())
}

/// A session that matches a request.
type MatchedSession = (SessionIds, Arc<SessionRow>);

/// A change, with the attributes that cannot be changed and must equal the session's values.
type RequestedChange<'r> = (SessionSettingsChange, ReplacedFilterScopes, Vec<ClassifiedAttribute<'r>>);

/// Parses the requested change and resolves its policy names. Also returns a policy's `multi_line` settings.
fn parse_requested_change<'r>(
    shared: &NodeHandles,
    request: &'r Request,
) -> Result<(RequestedChange<'r>, LineSettings, RequestedVrfs), NakReason> {
    let packet = request.packet();
    let (config, policies) = (shared.config.load(), shared.engine.subscribers.policies.load());
    let context = AttributeContext {
        policies: &policies,
        settings: &config.aaa.attributes,
        time: shared.engine.wall_time(),
        table_version: shared.table.published().version(),
    };
    let reading = match request.is_disconnect() {
        true => change::parse_disconnect(&packet, context),
        false => change::parse_coa(&packet, context),
    };
    report_attribute_findings(shared, request, &reading.findings);
    let mut change = reading.change?;
    let line = policies.line_settings(&change);
    let vrfs = RequestedVrfs::of(&reading.repeated, &change, &policies);
    change.sources = holdfast_aaa::policy::sources::of_change(&policies, &change);
    policies.complete_change(&mut change).map_err(|unknown| {
        ignored_attribute_log::count_unknown_name(&shared.engine, &unknown.0);
        NakReason::new(ErrorCause::InvalidAttributeValue, unknown.to_string())
    })?;
    Ok(((change, reading.replaced, reading.repeated), line, vrfs))
}

fn report_attribute_findings(shared: &NodeHandles, request: &Request, findings: &[AttributeResult<'_>]) {
    let user = request.packet().first(attribute::USER_NAME).map(|a| a.value);
    ignored_attribute_log::report(&shared.engine, findings, user.unwrap_or_default(), "CoA client");
}

async fn execute_request(
    shared: &Arc<NodeHandles>,
    request: &mut Request,
    parties: (IpAddr, IpAddr),
) -> Result<(), RequestError> {
    let until = Instant::now() + REQUEST_TIMEOUT;
    if let Some(order) = InterceptRequest::of(shared, request, parties.0) {
        let policies = shared.engine.subscribers.policies.load_full();
        let vrfs = RequestedVrfs::of(&items(&request.packet()), &SessionSettingsChange::default(), &policies);
        let found = match_sessions(shared, request, parties, &vrfs, until).await;
        let outcome = async { order.carry_out(shared, &found?).await }.await;
        order.note(shared, &outcome);
        // The other changes of a request apply in any case, so that an order never affects the service.
        if is_only_intercept(request) {
            return outcome;
        }
    }
    let (change, line, vrfs) = parse_requested_change(shared, request)?;
    let found = match_sessions(shared, request, parties, &vrfs, until).await?;
    if let [(ids, _)] = found[..] {
        line_settings::check(shared, ids, &line, &change.2)?;
        if !request.is_disconnect() {
            route_tags::check(shared, ids, &change.2)?;
        }
    }
    let (found, change) = plan(shared, request, found, change)?;
    send_to_owners_and_wait(shared, request, &found, &change, until).await
}

fn is_only_intercept(request: &Request) -> bool {
    !request.is_disconnect() && change::is_only_intercept(&request.packet())
}

/// Finds the sessions that a request identifies.
async fn match_sessions(
    shared: &Arc<NodeHandles>,
    request: &Request,
    (client, addressed): (IpAddr, IpAddr),
    vrfs: &RequestedVrfs,
    until: Instant,
) -> Result<Vec<MatchedSession>, RequestError> {
    let parse = |nas: &NasIdentity| session_match::parse_selector(&request.packet(), nas, addressed);
    // A client takes the NAS attributes from accounting, where a session keeps those of an earlier configuration.
    let wanted = parse(&NasIdentity::of(&shared.config.load())).or_else(|error| {
        shared.directory.nas().in_use().iter().find_map(|nas| parse(nas).ok()).ok_or(error)
    })?;
    // Without a quorum, the owner would apply the request long after its client gave up.
    wait_until(until, || has_quorum(shared)).await?;
    // An outdated table could lack the session, or match the user's previous one.
    if !super::catch_up::wait(&shared.table, until).await {
        return Err(RequestError::Unknown("this node has not caught up with the session table"));
    }
    let (is_exact, has_network) = (wanted.is_exact(), wanted.has_network());
    let repeated = wanted.with_repeated_ipv6(shared.config.load().login.ipv6);
    let find = |wanted| find_sessions(shared, client, wanted, vrfs.clone(), request.is_disconnect());
    let mut found = find(wanted).await;
    if let Some(wanted) = repeated.filter(|_| found.is_empty()) {
        found = find(wanted).await;
    }
    vrfs.check(shared.directory.vrfs(), &found, has_network)?;
    if !is_exact {
        drop_later_sessions(shared, request, &mut found, until).await?;
    }
    Ok(found)
}

/// Waits for a condition that needs a quorum, and fails at the deadline.
async fn wait_until(deadline: Instant, is_ready: impl Fn() -> bool) -> Result<(), RequestError> {
    while !is_ready() {
        if Instant::now() >= deadline {
            return Err(NO_QUORUM);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Removes the sessions that began after the request was made, so that a replay cannot affect them.
async fn drop_later_sessions(
    shared: &NodeHandles,
    request: &Request,
    found: &mut Vec<MatchedSession>,
    deadline: Instant,
) -> Result<(), RequestError> {
    let is_later =
        |(_, row): &MatchedSession| request.is_older_than(age(shared, row), clock::unix().as_secs());
    if !found.iter().any(is_later) {
        return Ok(());
    }
    // Wait for the next tick of the replicated clock, which adds the duration of any outage. Until then, all
    // sessions seem younger than they are.
    let published = shared.table.published();
    let before = published.table_ms();
    wait_until(deadline, || published.table_ms() > before && published.caught_up()).await?;
    found.retain(|session| !is_later(session));
    if found.is_empty() {
        shared.metrics.count(Counter::CoaReplayed);
        let why = "the request is older than the session: it was replayed, or the clocks differ";
        return Err(NakReason::new(ErrorCause::SessionContextNotFound, why).into());
    }
    Ok(())
}

/// Returns the age of a session by the two replicated clocks. `table_ms` stops while the cluster has no
/// leader. `elapsed_ms` includes that time, but a row records it only once PPP has opened.
fn age(shared: &NodeHandles, row: &SessionRow) -> Duration {
    let now = shared.engine.now();
    let since_call = Duration::from_millis(now.table_ms.saturating_sub(row.created_ms));
    let opened = row.ppp.as_ref().filter(|ppp| ppp.opened.is_some());
    opened.map_or(since_call, |ppp| since_call.max(ppp.lasted(now.elapsed_ms)))
}

/// Finds the matching sessions, up to one more than the limit. A session that is not open yet matches only a
/// Disconnect-Request (`end`).
async fn find_sessions(
    shared: &Arc<NodeHandles>,
    client: IpAddr,
    wanted: SessionSelector,
    vrfs: RequestedVrfs,
    end: bool,
) -> Vec<MatchedSession> {
    let directory = shared.directory.clone();
    // A change that is meant for a user must not reach a line that only claims the name.
    let may_be_unverified = end && (wanted.is_exact() || wanted.has_network());
    let spellings = wanted.realm_variants(shared.engine.subscribers.users.load().same_user());
    let config = shared.config.load_full();
    let search = move || {
        let foreign = config.groups_of_foreign_client(client);
        let is_clients = |ids: SessionIds, row: &SessionRow| {
            let Some(own) = &foreign else { return true };
            // A backup group of the realm or the LAC may have accepted the login.
            let user = row.user().unwrap_or_default();
            let asked = directory.read_tunnel(ids.0, |it| config.radius_groups(it.profile_in(&config), user));
            let mut groups = asked.into_iter().flatten().map(String::as_str).chain(server_group(row));
            groups.any(|group| own.iter().any(|it| it == group))
        };
        let candidates = spellings.iter().flat_map(|wanted| match (wanted.ids(), wanted.address()) {
            (Some(ids), _) => vec![ids],
            (None, Some(address)) => {
                directory.holders(address).into_iter().chain(directory.vrfs().holders(address)).collect()
            }
            (None, None) => directory.named(&wanted.names()),
        });
        let mut seen = HashSet::new();
        let (candidates, claims): (Vec<_>, Vec<_>) =
            candidates.partition(|ids| may_be_unverified || !directory.unverified().contains(*ids));
        let mut matching = |ids: SessionIds| {
            let row = directory.session(ids.0, ids.1)?.row;
            let fits = (end || row.is_open())
                && is_clients(ids, &row)
                && spellings.iter().any(|wanted| wanted.fits(ids.0, &row));
            (fits && vrfs.fit(&directory.vrfs().name(ids)) && seen.insert(ids)).then_some((ids, row))
        };
        let mut found =
            Vec::from_iter(candidates.into_iter().filter_map(&mut matching).take(SESSIONS_MAX + 1));
        // Billing knows a rejected login only by its name or line. Such logins take only the room that is left, so they can
        // neither make a request fail nor shield a verified session.
        let is_rejected = |(_, row): &MatchedSession| {
            row.grant.unverified.as_ref().is_some_and(|it| it.why() != Why::RadiusSilent)
        };
        let room = if end { SESSIONS_MAX.saturating_sub(found.len()) } else { 0 };
        found.extend(claims.into_iter().filter_map(matching).filter(is_rejected).take(room));
        found
    };
    // Search on a blocking thread so that other requests are not delayed: hundreds of thousands of sessions
    // may share a name.
    tokio::task::spawn_blocking(search).await.unwrap_or_default()
}
