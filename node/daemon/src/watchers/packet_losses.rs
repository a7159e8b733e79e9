//! Reports a node that keeps working below its capacity: much traffic misses the fast path, or a NIC's receive ring
//! overflows. A short burst of either is no problem.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{Condition, ConditionCode};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::xdp::XdpPacketCounters;

use crate::ProcessState;
use crate::queries::fast_path;

const INTERVAL: Duration = Duration::from_secs(60);
/// So many bad intervals in a row are a problem.
const BAD_INTERVALS: u32 = 3;
/// Fewer packets per interval cost the slow path little: 10,000 per second.
const MISSED_MIN: u64 = 600_000;
/// A ring that loses fewer frames per interval has seen only bursts.
const OVERFLOWS_MIN: u64 = 60;
/// The outcomes that a change of the host would prevent.
const AVOIDABLE: [&str; 5] = ["port", "room", "split", "no_queue", "lease"];
/// The counters in which drivers report a full ring.
const OVERFLOW_COUNTERS: [&str; 3] = ["rx_missed_errors", "rx_fifo_errors", "rx_over_errors"];

/// Packets since the start, or within one interval.
#[derive(Clone, Copy, Debug, Default)]
struct Packets {
    fast: u64,
    slow: u64,
    /// The XDP program has passed them on by design.
    by_design: u64,
}

/// Counts bad intervals in a row.
#[derive(Debug, Default)]
struct Streak(u32);

pub(super) async fn run(node: Arc<NodeHandles>, process: Arc<ProcessState>) {
    let (mut before, mut missing) = (Packets::of(&node), Streak::default());
    let mut rings = BTreeMap::<String, (u64, Streak)>::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = Packets::of(&node);
        let share = now.since(std::mem::replace(&mut before, now)).missed_percent(eligible_share(&node));
        let is_lasting = missing.add(share.is_some());
        let mut problems = Vec::from_iter(share.filter(|_| is_lasting).and_then(|it| missed(&node, it)));
        for (nic, total) in holdfast_io::tasks::blocking(overflows).await {
            let (before, streak) = rings.entry(nic.clone()).or_insert_with(|| (total, Streak::default()));
            let lost = total.saturating_sub(std::mem::replace(before, total));
            problems.extend(streak.add(lost >= OVERFLOWS_MIN).then(|| overflowing(&nic, lost)));
        }
        process.packet_losses.store(Arc::new(problems));
    }
}

impl Packets {
    fn of(node: &NodeHandles) -> Self {
        let counted = node.dataplane.fast().map(|fast| fast.counted()).unwrap_or_default();
        Self::new(&counted, fast_path::slow_packets(&node.dataplane))
    }

    fn new(counted: &XdpPacketCounters, slow: u64) -> Self {
        let by_design =
            fast_path::slow_path_outcomes(counted).filter(|(outcome, _)| !AVOIDABLE.contains(outcome));
        Self { fast: counted.up + counted.down, slow, by_design: by_design.map(|(_, packets)| packets).sum() }
    }

    fn since(self, before: Self) -> Self {
        Self {
            fast: self.fast.saturating_sub(before.fast),
            slow: self.slow.saturating_sub(before.slow),
            by_design: self.by_design.saturating_sub(before.by_design),
        }
    }

    /// The percentage of all packets that have missed the fast path, if that is much. `eligible` is the share of the
    /// sessions that could use it, which stands in for the share of the packets that the program has not classified.
    fn missed_percent(self, eligible: f64) -> Option<u64> {
        let missed = (self.slow.saturating_sub(self.by_design) as f64 * eligible) as u64;
        let percent = (100 * missed).checked_div(self.fast + self.slow)?;
        (missed >= MISSED_MIN && percent >= 25).then_some(percent)
    }
}

impl Streak {
    /// Returns whether the streak is long enough for a problem.
    fn add(&mut self, is_bad: bool) -> bool {
        self.0 = if is_bad { self.0.saturating_add(1) } else { 0 };
        self.0 >= BAD_INTERVALS
    }
}

/// A program that was not loaded has no sessions, so all count.
fn eligible_share(node: &NodeHandles) -> f64 {
    let loaded = node.dataplane.fast().filter(|fast| fast.maps().is_some());
    loaded.map_or(1.0, |fast| (fast.sessions() as f64 / node.directory.sessions().max(1) as f64).min(1.0))
}

/// Returns `None` if the operator has switched the fast path off.
fn missed(node: &NodeHandles, percent: u64) -> Option<Condition> {
    let status = fast_path::build_status(&node.dataplane, None)?.text;
    Some(ConditionCode::FastPathMissed.with(format!(
        "{percent} % of the packets miss the fast path, so this node carries less traffic than it could (fast path: \
         {status}); remove the cause, or set [tun] fast_path = []"
    )))
}

fn overflowing(nic: &str, lost: u64) -> Condition {
    let text = format!(
        "the receive ring of {nic} keeps overflowing, and has lost {lost} frames in a minute, which may include BFD and L2TP \
         control messages; enlarge it with \"ethtool -G {nic} rx SIZE\", and spread its queues over more CPUs"
    );
    ConditionCode::NicOverflow.about(nic, text)
}

/// The frames that each NIC has lost since the boot.
fn overflows() -> Vec<(String, u64)> {
    let nics = fs::read_dir("/sys/class/net")
        .into_iter()
        .flatten()
        .flatten()
        .filter(|it| it.path().join("device").exists());
    let lost = |nic: fs::DirEntry| {
        let read =
            |name| fs::read_to_string(nic.path().join("statistics").join(name)).ok()?.trim().parse().ok();
        // Some drivers count a frame in more than one.
        Some((nic.file_name().into_string().ok()?, OVERFLOW_COUNTERS.into_iter().filter_map(read).max()?))
    };
    nics.filter_map(lost).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_io::xdp::OUTCOMES;

    use super::*;

    #[test]
    fn only_much_traffic_that_could_take_the_fast_path_misses_it() {
        let percent = |fast, slow, outcome: &str, eligible| {
            let outcomes = OUTCOMES.map(|name| if name == outcome { slow } else { 0 }).into();
            Packets::new(&XdpPacketCounters { outcomes, up: fast, down: 0 }, slow).missed_percent(eligible)
        };
        const MANY: u64 = 1_000_000;
        assert_eq!(percent(0, MANY, "", 1.0), Some(100), "the program sees no frames");
        assert_eq!(percent(MANY, MANY, "split", 1.0), Some(50));
        assert_eq!(percent(MANY, MANY, "rate", 1.0), None, "shaping");
        assert_eq!(percent(0, MANY, "", 0.0), None, "all sessions have IPsec");
        assert_eq!(percent(0, 1_000, "port", 1.0), None, "little traffic");
        assert_eq!(percent(9 * MANY, MANY, "port", 1.0), None, "a small part");
        assert_eq!(percent(0, 0, "", 1.0), None);
    }

    #[test]
    fn problem_needs_three_bad_intervals_in_a_row() {
        let mut streak = Streak::default();
        let problems = [1, 1, 0, 1, 1, 1, 1, 0].map(|is_bad| u8::from(streak.add(is_bad == 1)));
        assert_eq!(problems, [0, 0, 0, 0, 0, 1, 1, 0]);
    }
}
