//! Finds the sessions of a tunnel that the peer has cleared while its control messages were being discarded.
//!
//! Each silent session gets LCP echoes, even if keepalives are off, and ends if it answers none of them.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_cluster::records::{AuditDue, SessionRow};
use holdfast_protocol::{SessionId, TunnelId};

use crate::kind::{PppRole, SessionKind};

/// A packet proves that a session has outlived the outage only if it arrives this long after the audit has begun. The
/// table's clock and the fast path's arrival times each have a resolution of one second.
const MARGIN: Duration = Duration::from_secs(2);

/// The echo interval if keepalives are off or slower.
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// How long an audit waits for a lease before it tries again.
const POSTPONEMENT: Duration = Duration::from_millis(500);

/// The audit that covers both.
pub fn merge(one: AuditDue, other: AuditDue) -> AuditDue {
    AuditDue::new(one.since_ms.min(other.since_ms), one.begun_ms.max(other.begun_ms))
}

/// Whether a session that was heard at this elapsed time of the table has outlived the outage.
pub fn has_outlived(audit: AuditDue, heard_ms: u64) -> bool {
    Duration::from_millis(heard_ms.saturating_sub(audit.begun_ms)) >= MARGIN
}

/// Whether the audit checks this session. A switched session relies on the keepalives of its endpoints, and a session
/// that is not open has its own timeout.
pub fn gets_echoes(row: &SessionRow) -> bool {
    match SessionKind::of(row).ppp_role() {
        PppRole::Server | PppRole::Client => row.is_open(),
        PppRole::Relay | PppRole::Absent => false,
    }
}

/// What is known about a session's subscriber.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    /// When this node last received anything from the subscriber.
    pub heard_at: Option<Duration>,
    /// The subscriber's packets that other nodes have reported.
    pub packets_elsewhere: u64,
}

/// What the tunnel has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send an LCP Echo-Request.
    Echo(SessionId),
    /// End the session.
    Clear(SessionId),
    /// The audit is over.
    Finish,
}

/// The audit of one tunnel.
#[derive(Debug)]
pub struct Audit {
    /// A session that was heard from this time on is alive.
    proof_from: Duration,
    interval: Duration,
    echoes: u32,
    /// By ascending due time.
    silent: VecDeque<Silent>,
    /// The audit outlasts its last action, so that accounting still sees it when the session's removal is applied.
    ends_at: Duration,
}

#[derive(Debug)]
struct Silent {
    due: Duration,
    session: SessionId,
    echoes: u32,
    packets_elsewhere: u64,
}

impl Audit {
    /// `keepalive` and `failures` are `[ppp] echo_interval` and `echo_failures`. The echoes of all sessions and tunnels
    /// are spread evenly over one interval.
    pub fn new(
        now: Duration,
        tunnel: TunnelId,
        sessions: &[SessionId],
        keepalive: Duration,
        failures: u32,
    ) -> Self {
        let interval = if keepalive.is_zero() {
            INTERVAL_MAX
        } else {
            keepalive.min(INTERVAL_MAX)
        };
        let spacing = interval / sessions.len().max(1) as u32;
        let phase = spacing * u32::from(tunnel.get().wrapping_mul(0x9e37)) / 0x1_0000;
        let proof_from = now + 2 * MARGIN;
        let silent = (0..).zip(sessions).map(|(index, session)| Silent {
            due: proof_from + MARGIN + phase + spacing * index,
            session: *session,
            echoes: 0,
            packets_elsewhere: 0,
        });
        Self {
            proof_from,
            interval,
            echoes: failures.max(2),
            silent: silent.collect(),
            ends_at: proof_from,
        }
    }

    /// Delays the next action a little.
    pub fn postpone(&mut self, now: Duration) {
        if let Some(next) = self.silent.front_mut() {
            next.due = next.due.max(now + POSTPONEMENT);
        }
    }

    /// When [`Self::poll_output`] has something.
    pub fn poll_timeout(&self) -> Duration {
        self.silent.front().map_or(self.ends_at, |silent| silent.due)
    }

    /// The next action that is due. `activity` returns `None` for a session that needs no audit.
    pub fn poll_output(
        &mut self,
        now: Duration,
        activity: impl Fn(SessionId) -> Option<Activity>,
    ) -> Option<Action> {
        while let Some(mut silent) = self.silent.pop_front_if(|silent| silent.due <= now) {
            self.ends_at = now + MARGIN;
            let Some(seen) = activity(silent.session).filter(|seen| seen.heard_at < Some(self.proof_from))
            else {
                continue;
            };
            // Until the second echo, the other nodes may still report packets from the time of the outage.
            if silent.echoes >= 2 && seen.packets_elsewhere > silent.packets_elsewhere {
                continue;
            }
            let session = silent.session;
            if silent.echoes >= self.echoes {
                return Some(Action::Clear(session));
            }
            silent.echoes += 1;
            (silent.due, silent.packets_elsewhere) = (now + self.interval, seen.packets_elsewhere);
            self.silent.push_back(silent);
            return Some(Action::Echo(session));
        }
        (self.poll_timeout() <= now).then_some(Action::Finish)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId::new(1).expect("not zero");

    /// All actions with their times, for keepalives that are off and three failures.
    fn run(sessions: &[SessionId], activity: impl Fn(Duration) -> Activity) -> Vec<(Duration, Action)> {
        let tunnel = TunnelId::new(5).expect("not zero");
        let mut audit = Audit::new(Duration::ZERO, tunnel, sessions, Duration::ZERO, 3);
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
            let (heard_at, packets_elsewhere) = activity(now);
            Activity {
                heard_at: Some(heard_at),
                packets_elsewhere,
            }
        });
        actions.into_iter().map(|(_, action)| action).collect()
    }

    #[test]
    fn a_session_that_was_last_active_during_the_outage_is_cleared() {
        let late_report = |now: Duration| (Duration::from_secs(1), now.as_secs().min(20));
        let echo = Action::Echo(SESSION);
        assert_eq!(actions(late_report), [echo, echo, echo, Action::Clear(SESSION)]);
    }

    #[test]
    fn traffic_at_any_node_keeps_a_session_that_ignores_echoes() {
        assert_eq!(actions(|now| (now, 0)), []);
        assert_eq!(
            actions(|now| (Duration::ZERO, now.as_secs())),
            [Action::Echo(SESSION); 2]
        );
    }

    #[test]
    fn the_echoes_of_a_large_tunnel_are_evenly_spaced() {
        let sessions: Vec<_> = (1..=3_000).filter_map(SessionId::new).collect();
        let actions = run(&sessions, |_| Activity::default());
        assert_eq!(actions.len(), 4 * 3_000);
        assert!(
            actions
                .windows(2)
                .all(|pair| pair[1].0 - pair[0].0 == Duration::from_millis(10))
        );
    }
}
