//! Handles a subscriber who redials while an earlier session is still open, because the CPE has lost power or the line
//! was interrupted.
//!
//! Keepalives would end the earlier session only after minutes, and until then a session limit would keep the
//! subscriber out. So before the new call is authenticated, the earlier session's owner probes that session. If there
//! is no reply, the session ends, and RADIUS gets its Stop first.
//!
//! ```text
//!   new call --> earlier session of this user on this line? --Probe--> its owner: LCP Echo-Request
//!                    | answered: authenticate at once                      |
//!                    '- ended: wait for its Stop, then authenticate <------' 2 s of silence
//! ```

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_lns::admission::redial_throttle::ActiveCallGuard;
use holdfast_lns::rows::session_kind::{PppRole, SessionKind};
use holdfast_lns::rows::terminating;
use holdfast_lns::session::LIVENESS_TIMEOUT;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_runtime::members::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use holdfast_telemetry::metrics::Counter;

use crate::engine::{ControlPlaneState, session_commands};

/// How long it may take to end an unresponsive session through another node.
const SESSION_END_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the RADIUS server may take to confirm the Stop. After an outage its database has much to write.
const ACCOUNTING_STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The first and the longest polling interval. The interval grows because thousands of logins wait at once after an
/// outage.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a call waits before it is authenticated. The delay is zero unless its line redials too often.
pub fn throttle_login(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    row: &SessionRow,
    name: &[u8],
) -> (ActiveCallGuard, Duration) {
    let lac = shared.lac(tunnel);
    let redials = shared.gate.redials.lock();
    let mut redials = redials.expect("lock is not poisoned");
    redials.dial(shared.now().monotonic, lac, row, name)
}

/// A login that waits for the subscriber's earlier session to answer, or to end and have its Stop confirmed. That takes
/// at most 5.5 s.
#[derive(Debug)]
pub(crate) struct StaleSessionCheck {
    shared: Arc<ControlPlaneState>,
    earlier: SessionIds,
    row: Arc<SessionRow>,
    checked_at: Duration,
    /// The earlier session has ended, and its Stop is awaited.
    has_ended: bool,
    until: Duration,
    pause: Duration,
}

/// What the login does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StaleSessionAction {
    /// Call [`StaleSessionCheck::poll`] again after this long.
    Wait(Duration),
    /// Ask the session table whether the accounting Stop with this sequence number is still pending, and call
    /// [`StaleSessionCheck::handle_stop`].
    CheckStop(u64),
    /// Authenticate the subscriber.
    Settled,
}

impl StaleSessionCheck {
    /// Probes the user's earlier session on the line of the call `ids`. `None` if there is none.
    pub(crate) fn begin(
        shared: &Arc<ControlPlaneState>,
        ids: SessionIds,
        row: &SessionRow,
        name: &[u8],
    ) -> Option<Self> {
        let (earlier, row) =
            find_earlier_session(shared, ids, row, name).filter(|_| !is_planted(Bug::RedialNotSettled))?;
        let checked_at = shared.now().monotonic;
        shared.table.published().signs.expect(earlier);
        session_commands::send(shared, &RemoteSessionCommand::probe(earlier, &row));
        Some(Self {
            shared: shared.clone(),
            earlier,
            row,
            checked_at,
            has_ended: false,
            until: checked_at + LIVENESS_TIMEOUT + SESSION_END_TIMEOUT,
            pause: MIN_POLL_INTERVAL,
        })
    }

    /// Waits for the Stop of the user's last session with a quota. Without that Stop, RADIUS would grant the same
    /// volume again. `None` if there was no such session.
    pub(crate) fn after_quota(shared: &Arc<ControlPlaneState>, name: &[u8]) -> Option<Self> {
        let is_ending = |ids: SessionIds| {
            shared
                .directory
                .session(ids.0, ids.1)
                .is_some_and(|entry| terminating::cause(&entry.row).is_some())
        };
        let spellings = shared.subscribers.users.load().same_user().spellings(name);
        let earlier = spellings
            .iter()
            .filter_map(|name| shared.directory.quotas().last_ended(name))
            .find(|ids| is_ending(*ids) || shared.table.published().accounting.stop_of(*ids).is_some())?;
        let checked_at = shared.now().monotonic;
        Some(Self {
            shared: shared.clone(),
            earlier,
            row: Arc::default(),
            checked_at,
            has_ended: true,
            until: checked_at + ACCOUNTING_STOP_TIMEOUT,
            pause: MIN_POLL_INTERVAL,
        })
    }

    pub(crate) fn poll(&mut self) -> StaleSessionAction {
        let published = self.shared.table.published();
        if self.has_ended {
            let stop = published.accounting.stop_of(self.earlier);
            return stop.map_or_else(|| self.back_off(), StaleSessionAction::CheckStop);
        }
        let facts = self.shared.directory.session(self.earlier.0, self.earlier.1);
        let Some(facts) = facts.filter(|facts| facts.row.acct_session_id == self.row.acct_session_id) else {
            self.shared.metrics.count(Counter::RedialsSettled);
            (self.has_ended, self.pause) = (true, MIN_POLL_INTERVAL);
            self.until = self.shared.now().monotonic + MIN_POLL_INTERVAL + ACCOUNTING_STOP_TIMEOUT;
            return StaleSessionAction::Wait(MIN_POLL_INTERVAL);
        };
        let received_here = facts.shared.last_received().is_some_and(|at| at > self.checked_at);
        match received_here || published.signs.has_come(self.earlier) {
            true => StaleSessionAction::Settled,
            false => self.back_off(),
        }
    }

    pub(crate) fn handle_stop(&mut self, is_pending: bool) -> StaleSessionAction {
        if is_pending { self.back_off() } else { StaleSessionAction::Settled }
    }

    fn back_off(&mut self) -> StaleSessionAction {
        if self.shared.now().monotonic >= self.until {
            return StaleSessionAction::Settled;
        }
        let pause = self.pause;
        self.pause = (pause * 2).min(MAX_POLL_INTERVAL);
        StaleSessionAction::Wait(pause)
    }
}

impl Drop for StaleSessionCheck {
    fn drop(&mut self) {
        self.shared.table.published().signs.forget(self.earlier);
    }
}

/// Another open session of this user on the same line as the call `ids`.
fn find_earlier_session(
    shared: &ControlPlaneState,
    ids: SessionIds,
    row: &SessionRow,
    name: &[u8],
) -> Option<(SessionIds, Arc<SessionRow>)> {
    let line = &row.calling_number;
    let spellings = shared.subscribers.users.load().same_user().spellings(name);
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
pub fn broadcast_liveness(shared: &ControlPlaneState, ids: SessionIds) {
    if let Some(facts) = shared.directory.session(ids.0, ids.1) {
        let now = shared.now().monotonic.as_millis();
        facts.shared.note_received(u64::try_from(now).unwrap_or(u64::MAX));
    }
    if let Some(cluster) = &shared.cluster {
        cluster.order_all(&EchoReplyNotice(ids).encode());
    }
}
