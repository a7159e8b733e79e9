//! Who dials again and again without end, such as a router that is refused or whose link fails, or all lines of a LAC that flaps.
//!
//! Each call that is judged costs all nodes some changes, the RADIUS servers a question and two records, and the log two lines. So a line may call
//! some times at once, as routers do after a power cut; from then on its subscriber is judged once in an interval. He waits in his call, and
//! nobody waits for him.
//!
//! Some LACs send one number for all lines, and some providers have one user name for all. So a line is whoever has the same of all that is known, and
//! as many calls as there are under that at a time may each dial as often. What one of them waits does not grow with the others.
//!
//! Pure. It is forgotten with the process, and a takeover begins it anew.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::SessionRow;

use super::pace::Pace;

/// Calls of a line that are judged at once.
pub const CALLS_AT_ONCE: u32 = 5;

/// From then on one is judged in this time, which is also the longest that one waits. Clients wait for 10 s and more.
pub const CALL_INTERVAL: Duration = Duration::from_secs(5);

/// Lines that are remembered; twice as many, in two generations. Beyond it the longest unheard are forgotten, and may call at once again.
pub const LINES_MAX: usize = 65_536;

/// See the module. Lines are known by a digest that nobody outside can foresee.
#[derive(Debug, Default)]
pub struct Redials {
    recent: HashMap<u64, RedialState>,
    earlier: HashMap<u64, RedialState>,
}

/// The recent calls of one access line.
#[derive(Debug, Default)]
struct RedialState {
    pace: Pace,
    /// Held by each of its calls too.
    calls: Arc<()>,
}

/// A call of a line, as long as it is there.
#[derive(Debug)]
pub struct Call(#[expect(dead_code, reason = "it is counted, not read")] Arc<()>);

impl Redials {
    /// A call whose subscriber is to be judged, and how long he has to wait for that.
    pub fn dial(
        &mut self,
        now: Duration,
        lac: Option<IpAddr>,
        row: &SessionRow,
        name: &[u8],
    ) -> (Call, Duration) {
        // Of the line itself only what names it: its speed changes with the weather.
        let circuit = row.line_attributes().filter(|attribute| attribute.number <= 2);
        let circuit: Vec<&[u8]> = circuit.map(|attribute| &attribute.value[..]).collect();
        self.dial_by((lac, &row.calling_number, circuit, name), now)
    }

    fn dial_by(&mut self, line: impl Hash, now: Duration) -> (Call, Duration) {
        let digest = self.recent.hasher().hash_one(line);
        if self.recent.len() >= LINES_MAX && !self.recent.contains_key(&digest) {
            // Moved one by one: the map that names the lines stays.
            self.earlier.clear();
            self.earlier.extend(self.recent.drain());
        }
        let known = self.earlier.remove(&digest);
        let line = self
            .recent
            .entry(digest)
            .or_insert_with(|| known.unwrap_or_default());
        // One before this may still be there, as it is being cleared.
        let others = Arc::strong_count(&line.calls).saturating_sub(2);
        let at_once =
            u32::try_from(others.max(1)).map_or(u32::MAX, |calls| calls.saturating_mul(CALLS_AT_ONCE));
        let call = Call(line.calls.clone());
        (call, line.pace.wait(now, at_once, CALL_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// When the calls of a line are judged that dials again as soon as it was refused.
    fn judged(redials: &mut Redials, line: &str, from: Duration, until: Duration) -> Vec<Duration> {
        let mut now = from;
        let mut judged = Vec::new();
        while now < until {
            let (_call, wait) = redials.dial_by(line, now);
            now += wait + Duration::from_millis(20);
            judged.push(now);
        }
        judged
    }

    #[test]
    fn who_dials_without_end_is_judged_once_in_an_interval_and_others_at_once() {
        let mut redials = Redials::default();
        let of_one = judged(&mut redials, "broken", s(100), s(200));
        assert!(of_one[4] < s(101), "{of_one:?}");
        assert_eq!(of_one.len(), 5 + 20);
        assert_eq!(redials.dial_by("other", s(200)).1, Duration::ZERO);
        assert_eq!(
            redials.dial_by("broken", s(300)).1,
            Duration::ZERO,
            "he has been quiet"
        );
    }

    #[test]
    fn lines_that_look_the_same_all_come_at_once_again_and_again() {
        let mut redials = Redials::default();
        for wave in 0..CALLS_AT_ONCE {
            let now = s(u64::from(wave));
            let calls: Vec<_> = (0..10_000).map(|_| redials.dial_by("all", now)).collect();
            let waiting = calls.iter().filter(|(_, wait)| !wait.is_zero());
            assert!(waiting.count() <= 3, "wave {wave}");
        }
        let calls: Vec<_> = (0..10_000).map(|_| redials.dial_by("all", s(10))).collect();
        assert!(calls.iter().all(|(_, wait)| *wait <= CALL_INTERVAL));
    }

    #[test]
    fn what_names_a_line_counts_and_its_speed_does_not() {
        let mut redials = Redials::default();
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
    fn no_more_lines_are_remembered_than_the_limit_and_the_busy_ones_stay() {
        let mut redials = Redials::default();
        for line in 0..3 * LINES_MAX {
            redials.dial_by(line, s(1));
            if line % 1_000 == 0 {
                redials.dial_by("busy", s(1));
            }
        }
        assert!(redials.recent.len() <= LINES_MAX && redials.earlier.len() <= LINES_MAX);
        assert_eq!(redials.dial_by("busy", s(1)).1, CALL_INTERVAL);
    }
}
