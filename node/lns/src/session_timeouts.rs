//! Enforces Session-Timeout and Idle-Timeout (RFC 2865 §5.27, §5.28).
//!
//! Both limits are stored in the session's row. The session timeout runs on the cluster's replicated clock
//! from when the session opened, across failovers. The idle timeout restarts when another node takes over.
//! Traffic is polled, so an idle session may last an eighth longer than its limit. In a cluster, it also
//! lasts until the other nodes have reported their traffic for the whole idle period.

use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_ppp::Cause;

use super::Now;

/// Number of traffic polls per idle timeout.
const POLLS_PER_IDLE_TIMEOUT: u32 = 8;
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The session and idle deadlines of one session, on the monotonic clock.
#[derive(Debug, Default)]
pub struct Timeouts {
    ends_at: Option<Duration>,
    idle: Option<IdleTimer>,
}

#[derive(Debug)]
struct IdleTimer {
    limit: Duration,
    /// When a poll last found new traffic, or when the timer started.
    since: Duration,
    next_poll: Duration,
    /// See [`Timeouts::note_reports`].
    reported_until: Duration,
}

impl Timeouts {
    /// Updates the deadlines from the row.
    pub fn follow(&mut self, now: Now, row: &SessionRow) {
        let Some(ppp) = row.ppp.as_ref().filter(|ppp| ppp.is_open()) else {
            *self = Self::default();
            return;
        };
        let seconds = |seconds: u32| (seconds > 0).then(|| Duration::from_secs(seconds.into()));
        self.ends_at = seconds(row.grant.session_timeout_s()).map(|limit| {
            let lasted =
                Duration::from_millis(now.table_ms.saturating_sub(ppp.opened.unwrap_or_default().table_ms));
            now.monotonic + limit.saturating_sub(lasted)
        });
        self.idle = seconds(row.grant.idle_timeout_s()).map(|limit| {
            let since = self.idle.as_ref().map_or(now.monotonic, |idle| idle.since);
            IdleTimer {
                limit,
                since,
                reported_until: self.idle.as_ref().map_or(Duration::MAX, |idle| idle.reported_until),
                next_poll: next_poll_time(now.monotonic, since, limit),
            }
        });
    }

    /// Records user data in either direction since the last poll.
    pub fn note_traffic(&mut self, now: Duration) {
        if let Some(idle) = &mut self.idle {
            idle.since = now;
        }
    }

    /// Sets the time up to which the other nodes have reported their traffic.
    pub fn note_reports(&mut self, until: Duration) {
        if let Some(idle) = &mut self.idle {
            idle.reported_until = until;
        }
    }

    /// Returns the cause if a timeout has expired.
    pub fn expired(&mut self, now: Duration) -> Option<Cause> {
        if self.ends_at.is_some_and(|at| now >= at) {
            self.ends_at = None;
            return Some(Cause::SessionTimeout);
        }
        let idle = self.idle.as_mut()?;
        if now < idle.since + idle.limit {
            idle.next_poll = next_poll_time(now, idle.since, idle.limit);
            return None;
        }
        if idle.reported_until < idle.since + idle.limit {
            // Backs off, because a member can be missing for a long time.
            idle.next_poll =
                now + ((now - idle.since - idle.limit) / POLLS_PER_IDLE_TIMEOUT).max(MIN_POLL_INTERVAL);
            return None;
        }
        self.idle = None;
        Some(Cause::IdleTimeout)
    }

    /// Returns when [`Self::expired`] must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        let next_poll = self.idle.as_ref().map(|idle| idle.next_poll);
        self.ends_at.into_iter().chain(next_poll).min()
    }
}

fn next_poll_time(now: Duration, since: Duration, limit: Duration) -> Duration {
    let pause = (limit / POLLS_PER_IDLE_TIMEOUT).max(MIN_POLL_INTERVAL);
    (now + pause).min((since + limit).max(now))
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Grant, Opened, PppRow};

    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns a time whose replicated clock is 1,000 s behind its monotonic clock.
    fn now(seconds: u64) -> Now {
        Now { monotonic: at(seconds), table_ms: (seconds - 1_000) * 1_000, elapsed_ms: 0 }
    }

    fn row(session_timeout: u32, idle_timeout: u32, open: bool) -> SessionRow {
        let opened = Some(Opened { table_ms: 10_000, elapsed_ms: 0 });
        let ppp = Some(PppRow { passes_frames: open, opened, ..PppRow::default() });
        let grant = Grant {
            session_timeout_s: Some(session_timeout),
            idle_timeout_s: Some(idle_timeout),
            ..Grant::default()
        };
        SessionRow { ppp, grant, ..SessionRow::default() }
    }

    #[test]
    fn session_timeout_runs_from_the_opening_across_failovers() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(1_040), &row(100, 0, true));
        assert_eq!(timeouts.deadline(), Some(at(1_110)));
        assert_eq!(timeouts.expired(at(1_109)), None);
        assert_eq!(timeouts.expired(at(1_110)), Some(Cause::SessionTimeout));
        assert_eq!(timeouts.expired(at(1_111)), None, "once");
        timeouts.follow(now(2_000), &row(100, 0, true));
        assert_eq!(timeouts.deadline(), Some(at(2_000)), "an overdue timer fires at once");
    }

    #[test]
    fn missing_traffic_reports_postpone_only_the_idle_timeout() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(2_000), &row(1_200, 80, true));
        timeouts.note_reports(at(2_079));
        assert_eq!((timeouts.expired(at(2_080)), timeouts.deadline()), (None, Some(at(2_081))));
        assert_eq!(timeouts.expired(at(2_210)), Some(Cause::SessionTimeout));
        timeouts.note_reports(at(2_080));
        assert_eq!(timeouts.expired(at(2_211)), Some(Cause::IdleTimeout));
    }

    #[test]
    fn traffic_resets_the_idle_timeout() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(2_000), &row(0, 80, true));
        let mut ended = None;
        while ended.is_none() {
            let next_poll = timeouts.deadline().expect("idle polling continues");
            if next_poll < at(2_200) {
                timeouts.note_traffic(next_poll);
            }
            ended = timeouts.expired(next_poll).map(|cause| (cause, next_poll));
        }
        assert_eq!(ended, Some((Cause::IdleTimeout, at(2_270))), "80 s after the last poll that saw traffic");
        assert_eq!(timeouts.deadline(), None);
    }

    #[test]
    fn idle_timeout_of_one_second_expires_on_time() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(2_000), &row(0, 1, true));
        assert_eq!(timeouts.deadline(), Some(at(2_001)));
        assert_eq!(timeouts.expired(at(2_001)), Some(Cause::IdleTimeout));
    }

    #[test]
    fn changed_idle_timeout_keeps_its_start_time() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(2_000), &row(0, 80, true));
        timeouts.follow(now(2_050), &row(0, 60, true));
        assert_eq!(timeouts.expired(at(2_059)), None);
        assert_eq!(timeouts.expired(at(2_060)), Some(Cause::IdleTimeout));
    }

    #[test]
    fn closed_or_unlimited_session_has_no_deadline() {
        let mut timeouts = Timeouts::default();
        timeouts.follow(now(2_000), &row(50, 50, true));
        for other in [row(50, 50, false), row(0, 0, true), SessionRow::default()] {
            timeouts.follow(now(2_001), &other);
            assert_eq!(timeouts.deadline(), None);
            assert_eq!(timeouts.expired(at(9_000)), None);
        }
    }
}
