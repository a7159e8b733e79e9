//! Throttles the logins of access lines that redial in a loop, such as a rejected CPE, a faulty line, or all
//! lines of a flapping LAC.
//!
//! Each login costs several table changes on all nodes, a RADIUS request, two accounting records and two log
//! lines. A line may therefore log in a few times in a burst, as CPEs do after a power cut, and then once per
//! interval. A throttled subscriber waits in its own call and does not delay others.
//!
//! Some LACs send one calling number for all lines, and some providers use one user name for all subscribers.
//! A line is therefore identified by all known attributes together, and its burst size is multiplied by its
//! number of concurrent calls. A call's delay does not grow with that number.
//!
//! The state is only in memory, so a restart or failover resets it.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::SessionRow;

use crate::token_bucket::TokenBucket;

/// Logins per line that are processed without delay.
pub const LOGIN_BURST: u32 = 5;

/// The interval between logins after the burst, which is also the maximum delay. Clients wait for 10 s or
/// more.
pub const LOGIN_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum lines in each of the two maps, `recent` and `earlier`. Beyond that, the least recently seen lines
/// are evicted and get a new burst.
pub const LINES_MAX: usize = 65_536;

/// The login rate limits of all access lines. Lines are keyed by a hash that an attacker cannot predict.
#[derive(Debug, Default)]
pub struct LoginThrottle {
    recent: HashMap<u64, RecentLineCalls>,
    earlier: HashMap<u64, RecentLineCalls>,
}

/// The recent calls of one access line.
#[derive(Debug, Default)]
struct RecentLineCalls {
    pace: TokenBucket,
    /// Each active call holds a clone, so the reference count gives the number of calls.
    calls: Arc<()>,
}

/// A guard that counts a call towards its line until it is dropped.
#[derive(Debug)]
pub struct ActiveCallGuard(#[expect(dead_code, reason = "it is counted, not read")] Arc<()>);

impl LoginThrottle {
    /// Registers a login attempt. Returns the call's guard, and how long to delay authentication.
    pub fn dial(
        &mut self,
        now: Duration,
        lac: Option<IpAddr>,
        row: &SessionRow,
        name: &[u8],
    ) -> (ActiveCallGuard, Duration) {
        // Use only the circuit and remote IDs, because the line's speed varies.
        let circuit = row.line.iter().filter(|attribute| attribute.number <= 2);
        let circuit: Vec<&[u8]> = circuit.map(|attribute| &attribute.value[..]).collect();
        self.register_login((lac, &row.calling_number, circuit, name), now)
    }

    fn register_login(&mut self, line: impl Hash, now: Duration) -> (ActiveCallGuard, Duration) {
        let digest = self.recent.hasher().hash_one(line);
        if self.recent.len() >= LINES_MAX && !self.recent.contains_key(&digest) {
            // Move the entries instead of swapping the maps, because the hasher of `recent` produces the
            // keys.
            self.earlier.clear();
            self.earlier.extend(self.recent.drain());
        }
        let known = self.earlier.remove(&digest);
        let line = self.recent.entry(digest).or_insert_with(|| known.unwrap_or_default());
        // Ignore one other call, because the previous call may still be clearing.
        let others = Arc::strong_count(&line.calls).saturating_sub(2);
        let at_once =
            u32::try_from(others.max(1)).map_or(u32::MAX, |calls| calls.saturating_mul(LOGIN_BURST));
        let call = ActiveCallGuard(line.calls.clone());
        (call, line.pace.wait(now, at_once, LOGIN_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns the login times of a line that redials as soon as it is rejected.
    fn login_times(
        redials: &mut LoginThrottle,
        line: &str,
        from: Duration,
        until: Duration,
    ) -> Vec<Duration> {
        let mut now = from;
        let mut attempts = Vec::new();
        while now < until {
            let (_call, wait) = redials.register_login(line, now);
            now += wait + Duration::from_millis(20);
            attempts.push(now);
        }
        attempts
    }

    #[test]
    fn redial_loop_is_throttled_without_delaying_other_subscribers() {
        let mut redials = LoginThrottle::default();
        let of_one = login_times(&mut redials, "broken", s(100), s(200));
        assert!(of_one[4] < s(101), "{of_one:?}");
        assert_eq!(of_one.len(), 5 + 20);
        assert_eq!(redials.register_login("other", s(200)).1, Duration::ZERO);
        assert_eq!(
            redials.register_login("broken", s(300)).1,
            Duration::ZERO,
            "the delay resets after a quiet period"
        );
    }

    #[test]
    fn subscribers_sharing_one_throttle_key_can_reconnect_together() {
        let mut redials = LoginThrottle::default();
        for wave in 0..LOGIN_BURST {
            let now = s(u64::from(wave));
            let calls: Vec<_> = (0..10_000).map(|_| redials.register_login("all", now)).collect();
            let waiting = calls.iter().filter(|(_, wait)| !wait.is_zero());
            assert!(waiting.count() <= 3, "wave {wave}");
        }
        let calls: Vec<_> = (0..10_000).map(|_| redials.register_login("all", s(10))).collect();
        assert!(calls.iter().all(|(_, wait)| *wait <= LOGIN_INTERVAL));
    }

    #[test]
    fn throttle_key_uses_circuit_id_and_user_but_not_line_speed() {
        let mut redials = LoginThrottle::default();
        let row = |circuit: &[u8], speed: u8| SessionRow {
            line: [(1, circuit), (129, &[speed])]
                .map(|(number, value)| holdfast_cluster::records::LineAttribute {
                    number,
                    value: value.to_vec(),
                })
                .to_vec(),
            ..SessionRow::default()
        };
        for speed in 0..5 {
            let (_, wait) = redials.dial(s(1), None, &row(b"port 1", speed), b"ann");
            assert_eq!(wait, Duration::ZERO);
        }
        assert_eq!(redials.dial(s(1), None, &row(b"port 1", 9), b"ann").1, s(5));
        assert_eq!(redials.dial(s(1), None, &row(b"port 2", 9), b"ann").1, s(0));
        assert_eq!(redials.dial(s(1), None, &row(b"port 1", 9), b"bob").1, s(0));
    }

    #[test]
    fn throttle_table_is_bounded_and_keeps_active_subscribers() {
        let mut redials = LoginThrottle::default();
        for line in 0..3 * LINES_MAX {
            redials.register_login(line, s(1));
            if line % 1_000 == 0 {
                redials.register_login("busy", s(1));
            }
        }
        assert!(redials.recent.len() <= LINES_MAX && redials.earlier.len() <= LINES_MAX);
        assert_eq!(redials.register_login("busy", s(1)).1, LOGIN_INTERVAL);
    }
}
