//! Delays a login until RADIUS knows that the user's earlier sessions have ended. Otherwise a session limit would keep
//! the subscriber out. If the wait times out, the traffic in the pending Stops is deducted from the new quota.
//!
//! If the CPE has lost power or the line was interrupted, the earlier session is still open, and keepalives would end
//! it only after minutes. Its owner therefore probes it first, and ends it after 2 s without a reply.
//!
//! ```text
//!   new call --> open session on this line? probe it --> terminating sessions? wait for their end
//!            --> pending Stops? wait for the server's reply --> authenticate
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::table::PendingRecord;
use holdfast_lns::admission::redial_throttle::ActiveCallGuard;
use holdfast_lns::rows::quota::Usage;
use holdfast_lns::rows::session_kind::{PppRole, SessionKind};
use holdfast_lns::session::LIVENESS_TIMEOUT;
use holdfast_members::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::Counter;

use crate::engine::{ControlPlaneState, session_commands};

/// How long a probe and the end of an unresponsive session usually take, also through another node.
const PROBE_TIMEOUT: Duration = LIVENESS_TIMEOUT.saturating_add(Duration::from_millis(500));
/// How long the RADIUS server may take to confirm the Stop. After an outage its database has much to write.
const ACCOUNTING_STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The limit for the whole wait. It covers the cluster's own delays: a PPP termination that the CPE does not answer, a
/// failover, or a member that does not report its counters.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);
/// A name with this many open sessions is shared by many subscribers. Its logins do not wait for the PPP termination
/// or the Stops of other lines.
const SHARED_NAME_SESSIONS: u32 = 8;
/// A login looks at this many of its user's Stops. If there are more, their traffic is unknown.
const STOPS_MAX: usize = 256;
/// The first and the longest polling interval. The interval grows because thousands of logins wait at once after an
/// outage.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a call waits before it is authenticated. The delay is zero unless its line redials too often.
pub(crate) fn throttle_login(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    row: &SessionRow,
    name: &[u8],
) -> (ActiveCallGuard, Duration) {
    let lac = shared.lac(tunnel);
    shared.gate.redials.lock().dial(shared.now().monotonic, lac, row, name)
}

/// A login that waits for the user's earlier sessions to answer, or to end and have their Stops confirmed.
#[derive(Debug)]
pub(crate) struct StaleSessionCheck {
    shared: Arc<ControlPlaneState>,
    call: SessionIds,
    spellings: Vec<Vec<u8>>,
    phase: Phase,
    began_at: Duration,
    /// The end of the current phase.
    until: Duration,
    pause: Duration,
    /// Whether an earlier session was still terminating when the wait for it ended.
    lacks_stop: bool,
    /// The traffic in the Stops that were pending at the last query.
    pending: Option<Usage>,
}

#[derive(Debug)]
enum Phase {
    Probing(SessionIds, Arc<SessionRow>),
    Terminating(Vec<SessionIds>),
    /// The sequence numbers of the Stops.
    Stops(BTreeSet<u64>),
}

/// What the login does next.
pub(crate) enum StaleSessionAction {
    /// Call [`StaleSessionCheck::poll`] again after this long.
    Wait(Duration),
    /// Run the query on the session table, and pass its result to [`StaleSessionCheck::handle_stop`].
    CheckStops(StopQuery),
    /// Authenticate the subscriber.
    Settled,
}

/// Returns the traffic in the awaited Stops, or `None` if none is pending.
pub(crate) type StopQuery = Box<dyn FnOnce(&Table) -> Option<Usage> + Send>;

impl StaleSessionCheck {
    /// Probes the user's open session on the line of `call`, if there is one.
    pub(crate) fn begin(
        shared: &Arc<ControlPlaneState>,
        call: SessionIds,
        row: &SessionRow,
        name: &[u8],
    ) -> Self {
        let began_at = shared.now().monotonic;
        let mut check = Self {
            shared: shared.clone(),
            call,
            spellings: shared.subscribers.users.load().same_user().spellings(name),
            phase: Phase::Stops(BTreeSet::new()),
            began_at,
            until: began_at + PROBE_TIMEOUT,
            pause: MIN_POLL_INTERVAL,
            lacks_stop: false,
            pending: None,
        };
        let earlier = find_earlier_session(shared, call, row, &check.spellings);
        // With `strip_realm`, the server counts the sessions under all realms for one account.
        let account = shared.config.load().login.radius_name(name);
        if !check.spellings.contains(&account) {
            check.spellings.push(account);
        }
        match earlier.filter(|_| !is_planted(Bug::RedialNotSettled)) {
            Some((earlier, row)) => {
                shared.table.published().signs.expect(earlier);
                session_commands::send(shared, &RemoteSessionCommand::probe(earlier, &row));
                check.phase = Phase::Probing(earlier, row);
            }
            None => check.enter(Phase::Terminating(check.terminating_sessions())),
        }
        check
    }

    pub(crate) fn poll(&mut self) -> StaleSessionAction {
        let (directory, published) = (&self.shared.directory, self.shared.table.published());
        let has_time = self.shared.now().monotonic < self.until;
        let next = match &self.phase {
            Phase::Probing(earlier, row) => {
                let entry = directory.session(earlier.0, earlier.1);
                match entry.filter(|entry| entry.row.acct_session_id == row.acct_session_id) {
                    None => self.shared.metrics.count(Counter::RedialsSettled),
                    Some(entry) => {
                        let received_here = entry.shared.last_received().is_some_and(|at| at > self.began_at)
                            && !published.signs.is_cleared(*earlier);
                        let may_repeat = self.until == self.began_at + PROBE_TIMEOUT;
                        if (has_time || may_repeat) && !received_here && !published.signs.has_come(*earlier) {
                            if !has_time {
                                // A restart or a failover may have lost the probe, or the table may be slow.
                                session_commands::send(
                                    &self.shared,
                                    &RemoteSessionCommand::probe(*earlier, row),
                                );
                                self.until += 2 * PROBE_TIMEOUT;
                            }
                            return self.back_off();
                        }
                    }
                }
                Phase::Terminating(self.terminating_sessions())
            }
            Phase::Terminating(sessions) => {
                self.lacks_stop = sessions.iter().any(|ids| directory.session(ids.0, ids.1).is_some());
                if has_time && self.lacks_stop {
                    return self.back_off();
                }
                let stops = self
                    .spellings
                    .iter()
                    .flat_map(|name| published.accounting.pending_stops.stops(name, STOPS_MAX));
                Phase::Stops(stops.collect())
            }
            Phase::Stops(stops) if stops.is_empty() => return StaleSessionAction::Settled,
            Phase::Stops(stops) => return StaleSessionAction::CheckStops(self.stop_query(stops.clone())),
        };
        self.enter(next);
        self.poll()
    }

    /// The traffic of the user's earlier sessions that RADIUS may not know of, or `None` if it has all their Stops.
    pub(crate) fn unbilled(&self) -> Option<Usage> {
        self.lacks_stop.then_some(Usage::UNKNOWN).or(self.pending)
    }

    pub(crate) fn handle_stop(&mut self, pending: Option<Usage>) -> StaleSessionAction {
        let (now, is_pending) = (self.shared.now().monotonic, pending.is_some());
        self.pending = pending;
        // Once all Stops have their final counters, only RADIUS is awaited.
        if pending != Some(Usage::UNKNOWN) {
            self.until = self.until.min(now + ACCOUNTING_STOP_TIMEOUT);
        }
        if is_pending && now < self.until {
            return self.back_off();
        }
        self.shared.metrics.add(Counter::LoginsBeforeStop, is_pending.into());
        StaleSessionAction::Settled
    }

    fn terminating_sessions(&self) -> Vec<SessionIds> {
        let (directory, index) =
            (&self.shared.directory, &self.shared.table.published().accounting.pending_stops);
        let matters = |ids: &SessionIds| {
            let entry = directory.session(ids.0, ids.1).filter(|_| *ids != self.call);
            entry.is_some_and(|entry| concerns(&self.shared, self.call, *ids, &entry.row))
        };
        self.spellings.iter().flat_map(|name| index.terminating(name)).filter(matters).collect()
    }

    fn stop_query(&self, stops: BTreeSet<u64>) -> StopQuery {
        let (shared, call) = (self.shared.clone(), self.call);
        Box::new(move |table| {
            let index = &shared.table.published().accounting.pending_stops;
            let stored = stops.iter().filter_map(|sequence| table.pending_record(*sequence));
            let matters = |stop: &PendingRecord| {
                stop.session.id().is_some_and(|id| concerns(&shared, call, (stop.tunnel, id), &stop.session))
            };
            let pending =
                Vec::from_iter(stored.filter(|stop| matters(stop) && index.wait_for(stop.sequence)));
            let traffic =
                |stop: &&Arc<PendingRecord>| match stop.traffic.filter(|_| pending.len() < STOPS_MAX) {
                    Some(traffic) => Usage { up: traffic.input_octets, down: traffic.output_octets },
                    None => Usage::UNKNOWN,
                };
            pending.iter().map(traffic).reduce(Usage::saturating_add)
        })
    }

    fn enter(&mut self, phase: Phase) {
        self.end_probe();
        (self.phase, self.pause, self.until) = (phase, MIN_POLL_INTERVAL, self.began_at + TOTAL_TIMEOUT);
    }

    fn end_probe(&self) {
        if let Phase::Probing(earlier, _) = self.phase {
            self.shared.table.published().signs.forget(earlier);
        }
    }

    fn back_off(&mut self) -> StaleSessionAction {
        let pause = self.pause;
        self.pause = (pause * 2).min(MAX_POLL_INTERVAL);
        StaleSessionAction::Wait(pause)
    }
}

impl Drop for StaleSessionCheck {
    fn drop(&mut self) {
        self.end_probe();
    }
}

/// Whether the login of `call` must wait for the end of an earlier session of its user.
fn concerns(shared: &ControlPlaneState, call: SessionIds, earlier: SessionIds, row: &SessionRow) -> bool {
    let (directory, name, line) = (&shared.directory, row.user().unwrap_or_default(), &row.calling_number);
    directory.sessions_of_user(name, call) < SHARED_NAME_SESSIONS
        || (!line.is_empty()
            && directory.session(call.0, call.1).is_some_and(|own| own.row.calling_number == *line))
        || directory.quotas().last_ended(name) == Some(earlier)
}

/// Another open session of this user on the same line as the call `ids`.
fn find_earlier_session(
    shared: &ControlPlaneState,
    ids: SessionIds,
    row: &SessionRow,
    spellings: &[Vec<u8>],
) -> Option<(SessionIds, Arc<SessionRow>)> {
    let line = &row.calling_number;
    let counts = spellings.iter().map(|name| shared.directory.sessions_of_user(name, ids));
    // Many lines may share a name. If the LAC does not identify the line, a user's only session is assumed to be on the
    // same line, and so is a silent one.
    let is_only_one = counts.sum::<u32>() == 1;
    let is_same_line = |ids, theirs: &SessionRow| match line.is_empty() || theirs.calling_number.is_empty() {
        true => is_only_one || shared.directory.customer_lines().silent().contains(&ids),
        false => theirs.calling_number == *line,
    };
    let mut sessions = spellings.iter().flat_map(|name| shared.directory.latest_of_user(name, ids));
    let can_be_probed = |theirs: &SessionRow| match SessionKind::of(theirs).ppp_role() {
        PppRole::Server | PppRole::Client => true,
        PppRole::Relay | PppRole::Absent => false,
    };
    let (earlier, facts) =
        sessions.find(|(ids, facts)| can_be_probed(&facts.row) && is_same_line(*ids, &facts.row))?;
    Some((earlier, facts.row))
}

/// Notifies this node and the other members that the subscriber of a probed session has replied.
pub(crate) fn broadcast_liveness(shared: &ControlPlaneState, ids: SessionIds) {
    if let Some(facts) = shared.directory.session(ids.0, ids.1) {
        let now = shared.now().monotonic.as_millis();
        facts.shared.note_received(u64::try_from(now).unwrap_or(u64::MAX));
    }
    if let Some(cluster) = &shared.cluster {
        cluster.broadcast(&EchoReplyNotice(ids).encode());
    }
}
