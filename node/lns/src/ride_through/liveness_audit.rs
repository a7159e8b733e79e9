//! The audit after a quorum outage: finds the sessions that the peer cleared while this side was discarding
//! the tunnel's control messages.
//!
//! Each silent session gets LCP echoes, even if keepalives are off, and ends if it answers none of them.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_cluster::records::{AuditDue, SessionRow};
use holdfast_protocol::{SessionId, TunnelId};

use crate::rows::session_kind::{SessionKind, SwitchedCallLeg};

/// A packet proves that a session has outlived the outage only if it arrives this long after the audit has begun. The
/// table's clock and the fast path's arrival times each have a resolution of one second.
const MARGIN: Duration = Duration::from_secs(2);

/// The echo interval if keepalives are off or slower.
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Number of initial checks of a session during which other nodes may still report packets from the time of
/// the outage.
const SETTLING_ROUNDS: u32 = 2;

/// A session gets at least this many echoes before it is cleared.
const ECHOES_MIN: u32 = 2;

/// The delay before a retry while this node lacks its lease, the leader's permission to send control
/// messages.
const LEASE_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Merges two pending audits into one that covers both periods.
pub fn merge(one: AuditDue, other: AuditDue) -> AuditDue {
    AuditDue { since_ms: one.since_ms.min(other.since_ms), begun_ms: one.begun_ms.max(other.begun_ms) }
}

/// Returns whether a packet received at `last_rx_ms` proves that the session has outlived the outage. The time
/// is on the session table's replicated `elapsed_ms` clock.
pub fn has_outlived(audit: AuditDue, last_rx_ms: u64) -> bool {
    Duration::from_millis(last_rx_ms.saturating_sub(audit.begun_ms)) >= MARGIN
}

/// Whether the audit checks this session. It skips a switched session's call to the next LNS, which ends with
/// the call from the LAC, and a session that is not open, which has its own timeout.
pub fn gets_echoes(row: &SessionRow) -> bool {
    match SessionKind::of(row) {
        SessionKind::Terminated
        | SessionKind::Site(_)
        | SessionKind::Switched(SwitchedCallLeg::Inbound(_)) => row.is_open(),
        SessionKind::Switched(SwitchedCallLeg::Outbound(_)) | SessionKind::Ethernet => false,
    }
}

/// The observed traffic of a session's subscriber.
#[derive(Clone, Copy, Debug, Default)]
pub struct SubscriberActivity {
    /// When this node last received anything from the subscriber.
    pub heard_at: Option<Duration>,
    /// The subscriber's packets that other nodes have reported.
    pub packets_elsewhere: u64,
    /// The time up to which all nodes that may be forwarding have reported.
    pub reported_until: Duration,
    /// The session's PPP ends at another LNS.
    pub is_switched: bool,
}

/// An action that the tunnel must perform for the audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send an LCP Echo-Request.
    Echo(SessionId),
    /// End the session.
    Clear(SessionId),
    /// The audit is over.
    Finish,
}

/// Checks with LCP echoes which sessions of one tunnel still exist after an outage.
#[derive(Debug)]
pub struct SessionLivenessAudit {
    /// A packet received from this time on proves that its session is alive.
    proof_from: Duration,
    interval: Duration,
    echoes: u32,
    silent: BTreeSet<UnverifiedSession>,
    postponed_until: Duration,
    /// The audit outlasts its last action, so that accounting still sees it when the session's removal is applied.
    ends_at: Duration,
}

/// A session that has not been proven alive yet. Ordered by the time of its next check.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UnverifiedSession {
    due: Duration,
    session: SessionId,
    rounds: u32,
    /// The subscriber's packets that other nodes have reported, once that count includes all packets from the
    /// time of the outage. A later increase proves that the session is alive.
    baseline: Option<u64>,
    /// When the first echo was sent whose reply would raise the count above `baseline`.
    probed_at: Option<Duration>,
}

impl SessionLivenessAudit {
    /// `keepalive` and `failures` are `[ppp] echo_interval` and `echo_failures`. The echoes of all sessions and tunnels
    /// are spread evenly over one interval.
    pub fn new(
        now: Duration,
        tunnel: TunnelId,
        sessions: &[SessionId],
        keepalive: Duration,
        failures: u32,
    ) -> Self {
        let interval = if keepalive.is_zero() { INTERVAL_MAX } else { keepalive.min(INTERVAL_MAX) };
        let spacing = interval / sessions.len().max(1) as u32;
        let phase = spacing * u32::from(tunnel.get().wrapping_mul(0x9e37)) / 0x1_0000;
        let proof_from = now + 2 * MARGIN;
        let silent = (0..).zip(sessions).map(|(index, session)| UnverifiedSession {
            due: proof_from + MARGIN + phase + spacing * index,
            session: *session,
            rounds: 0,
            baseline: None,
            probed_at: None,
        });
        Self {
            proof_from,
            interval,
            echoes: failures.max(ECHOES_MIN),
            postponed_until: now,
            silent: silent.collect(),
            ends_at: proof_from,
        }
    }

    /// Delays the next action a little.
    pub fn postpone(&mut self, now: Duration) {
        self.postponed_until = now + LEASE_RETRY_INTERVAL;
    }

    /// Returns when the next action of [`Self::poll_output`] is due.
    pub fn poll_timeout(&self) -> Duration {
        let next = self.silent.first().map_or(self.ends_at, |silent| silent.due);
        next.max(self.postponed_until)
    }

    /// The next action that is due. `activity` returns `None` for a session that needs no audit.
    pub fn poll_output(
        &mut self,
        now: Duration,
        activity: impl Fn(SessionId) -> Option<SubscriberActivity>,
    ) -> Option<Action> {
        while self.poll_timeout() <= now {
            let Some(mut silent) = self.silent.pop_first() else {
                return Some(Action::Finish);
            };
            self.ends_at = now + MARGIN;
            let Some(seen) = activity(silent.session).filter(|seen| seen.heard_at < Some(self.proof_from))
            else {
                continue;
            };
            if silent.baseline.is_some_and(|packets| seen.packets_elsewhere > packets) {
                continue;
            }
            // Switched sessions get more time. Another node passes an Echo-Reply on to the next LNS, so this
            // node sees it only in that node's counters. Our echoes also lack the next LNS's magic number, so
            // first wait for the PPP endpoints' own keepalives.
            let (interval, rounds_without_echo) = match seen.is_switched {
                true => (INTERVAL_MAX, SETTLING_ROUNDS),
                false => (self.interval, 0),
            };
            let (session, round) = (silent.session, silent.rounds);
            // A missing report does not prove inactivity: the subscriber's traffic may pass through the node
            // that has not reported.
            let is_reported = silent.probed_at.is_some_and(|at| seen.reported_until >= at + MARGIN);
            if is_reported && round >= self.echoes.max(rounds_without_echo + ECHOES_MIN) {
                return Some(Action::Clear(session));
            }
            silent.rounds += 1;
            silent.due = now + interval;
            if silent.rounds >= SETTLING_ROUNDS && seen.reported_until >= self.proof_from {
                silent.baseline = Some(seen.packets_elsewhere);
                silent.probed_at = silent.probed_at.or((round >= rounds_without_echo).then_some(now));
            }
            self.silent.insert(silent);
            if round >= rounds_without_echo {
                return Some(Action::Echo(session));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId::new(1).expect("not zero");

    /// Runs an audit with keepalives off and `echo_failures` of 3. Returns all actions with their times.
    fn run(
        sessions: &[SessionId],
        activity: impl Fn(Duration) -> SubscriberActivity,
    ) -> Vec<(Duration, Action)> {
        let tunnel = TunnelId::new(5).expect("not zero");
        let mut audit = SessionLivenessAudit::new(Duration::ZERO, tunnel, sessions, Duration::ZERO, 3);
        let mut actions = Vec::new();
        loop {
            let now = audit.poll_timeout();
            match audit.poll_output(now, |_| Some(activity(now))) {
                Some(Action::Finish) => return actions,
                action => actions.extend(action.map(|action| (now, action))),
            }
        }
    }

    fn actions(activity: impl Fn(Duration) -> (Duration, u64)) -> Vec<Action> {
        let actions = run(&[SESSION], |now| {
            let (last_rx, remote_packets) = activity(now);
            SubscriberActivity {
                heard_at: Some(last_rx),
                packets_elsewhere: remote_packets,
                reported_until: now,
                is_switched: false,
            }
        });
        actions.into_iter().map(|(_, action)| action).collect()
    }

    #[test]
    fn session_silent_since_the_outage_is_cleared_after_three_echoes() {
        let late_report = |now: Duration| (Duration::from_secs(1), now.as_secs().min(20));
        let echo = Action::Echo(SESSION);
        assert_eq!(actions(late_report), [echo, echo, echo, Action::Clear(SESSION)]);
    }

    #[test]
    fn traffic_at_any_node_keeps_a_session_that_ignores_echoes() {
        assert_eq!(actions(|now| (now, 0)), []);
        assert_eq!(actions(|now| (Duration::ZERO, now.as_secs())), [Action::Echo(SESSION); 2]);
    }

    #[test]
    fn switched_session_gets_echoes_only_if_no_node_sees_its_traffic() {
        let actions = |packets_per_second: u64| {
            let actions = run(&[SESSION], |now| SubscriberActivity {
                heard_at: None,
                packets_elsewhere: packets_per_second * now.as_secs(),
                reported_until: now,
                is_switched: true,
            });
            actions.into_iter().map(|(_, action)| action).collect::<Vec<_>>()
        };
        let echo = Action::Echo(SESSION);
        assert_eq!(actions(0), [echo, echo, Action::Clear(SESSION)]);
        assert_eq!(actions(1), []);
    }

    #[test]
    fn session_is_cleared_only_after_a_missing_member_has_reported() {
        let back = Duration::from_secs(300);
        let cleared_at = |packets_per_second: u64| {
            let actions = run(&[SESSION], |now| match now < back {
                true => SubscriberActivity::default(),
                // The returning member's first report includes packets from the time of the outage, which
                // prove nothing.
                false => SubscriberActivity {
                    packets_elsewhere: 7 + packets_per_second * now.as_secs(),
                    reported_until: now,
                    ..SubscriberActivity::default()
                },
            });
            actions.into_iter().find(|(_, action)| *action == Action::Clear(SESSION)).map(|(at, _)| at)
        };
        assert!(cleared_at(0) > Some(back));
        assert_eq!(cleared_at(1), None);
    }

    #[test]
    fn the_echoes_of_a_large_tunnel_are_evenly_spaced() {
        let sessions: Vec<_> = (1..=3_000).filter_map(SessionId::new).collect();
        let actions =
            run(&sessions, |now| SubscriberActivity { reported_until: now, ..SubscriberActivity::default() });
        assert_eq!(actions.len(), 4 * 3_000);
        assert!(actions.windows(2).all(|pair| pair[1].0 - pair[0].0 == Duration::from_millis(10)));
    }
}
