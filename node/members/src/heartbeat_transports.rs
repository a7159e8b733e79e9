//! Detects that a member's heartbeats arrive over TCP but not over UDP. Every heartbeat is sent over both. If
//! only the datagrams are missing, the network drops UDP, and the cluster relies on TCP, which stalls after a
//! packet loss. This module warns of the former, and asks for a longer failure timeout during the latter.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use holdfast_api::{Condition, ConditionCode};
use holdfast_cluster::{NodeId, Timers};
use parking_lot::Mutex;

/// UDP is considered blocked when heartbeats have arrived only over TCP for this long.
const UDP_TIMEOUT: Duration = Duration::from_secs(3);

/// A longer pause between heartbeats can let the shortest lease expire. A TCP retransmission takes 200 ms or more.
const PAUSE_MAX: Duration = Duration::from_millis(150);

/// How long a pause counts. The leader keeps the longer timeout for another 30 seconds.
const PAUSE_MEMORY: Duration = Duration::from_secs(5);

/// When each member's heartbeats last arrived over UDP and over TCP, as time since boot.
#[derive(Debug, Default)]
pub struct HeartbeatArrivalTimes(Mutex<BTreeMap<NodeId, LastHeartbeats>>);

#[derive(Debug)]
struct LastHeartbeats {
    /// The time of the last UDP heartbeat. It starts at the first TCP heartbeat.
    datagram: Duration,
    stream: Duration,
    /// The ends of the first and the last pause since the last UDP heartbeat.
    pauses: Option<Range<Duration>>,
    /// Whether the warning about missing UDP is active.
    is_missed: bool,
}

impl HeartbeatArrivalTimes {
    /// Records a heartbeat that arrived over UDP.
    pub fn record_udp(&self, now: Duration, from: NodeId) {
        let mut members = self.0.lock();
        let Some(arrivals) = members.get_mut(&from) else {
            return;
        };
        (arrivals.datagram, arrivals.pauses) = (now, None);
        if std::mem::take(&mut arrivals.is_missed) {
            tracing::info!(node = from.get(), "receiving UDP from a member again");
        }
    }

    /// Records a heartbeat that arrived over TCP.
    pub fn record_tcp(&self, now: Duration, from: NodeId) {
        let mut members = self.0.lock();
        let first = LastHeartbeats { datagram: now, stream: now, pauses: None, is_missed: false };
        let arrivals = members.entry(from).or_insert(first);
        // Restart the timeout if TCP heartbeats were missing too.
        if now > arrivals.stream + UDP_TIMEOUT {
            arrivals.datagram = now;
        }
        if now > arrivals.stream.max(arrivals.datagram) + PAUSE_MAX {
            arrivals.pauses.get_or_insert(now..now).end = now;
        }
        arrivals.stream = now;
        if !arrivals.is_missed && now > arrivals.datagram + UDP_TIMEOUT {
            arrivals.is_missed = true;
            tracing::warn!("{}", warning_text(from));
        }
    }

    /// The failure timeout that the transports need, or zero. Retransmissions can delay each of the four trips
    /// that renew a follower's lease, so only the longest timeout covers them.
    pub fn needed_timeout(&self, now: Duration) -> Duration {
        // After a pause of a whole node or path, TCP may resume a moment before UDP.
        let depends_on_lossy_tcp = |arrivals: &LastHeartbeats| {
            (arrivals.pauses.as_ref())
                .is_some_and(|it| arrivals.stream > it.start + PAUSE_MAX && now < it.end + PAUSE_MEMORY)
        };
        if self.0.lock().values().any(depends_on_lossy_tcp) { Timers::TIMEOUT_MAX } else { Duration::ZERO }
    }

    /// Returns a warning for each member whose UDP heartbeats are missing.
    pub fn warnings(&self) -> Vec<Condition> {
        let members = self.0.lock();
        let missed = members.iter().filter(|(_, arrivals)| arrivals.is_missed);
        missed.map(|(node, _)| ConditionCode::MemberNoUdp.about(node, warning_text(*node))).collect()
    }
}

fn warning_text(node: NodeId) -> String {
    format!(
        "no UDP arrives from node {node}, only TCP, so a failure of either node may be detected late; allow \
         UDP between the members on the [cluster] listen port"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_when_heartbeats_arrive_only_over_tcp() {
        let (arrivals, node) = (HeartbeatArrivalTimes::default(), NodeId::new(2));
        let at = Duration::from_secs;
        arrivals.record_udp(at(1), node);
        for second in 2..=5 {
            arrivals.record_tcp(at(second), node);
            assert!(arrivals.warnings().is_empty(), "{second}");
        }
        arrivals.record_tcp(at(6), node);
        assert!(arrivals.warnings()[0].text.contains("node 2"));
        arrivals.record_udp(at(7), node);
        assert!(arrivals.warnings().is_empty());
        // An outage of both transports causes no warning.
        arrivals.record_tcp(at(60), node);
        assert!(arrivals.warnings().is_empty());
    }

    /// The needed timeout at the end, with heartbeats every 20 ms in these periods, in milliseconds.
    fn needed_timeout(tcp: [Range<u64>; 2], udp: [Range<u64>; 2]) -> Duration {
        let (arrivals, node, end) = (HeartbeatArrivalTimes::default(), NodeId::new(2), tcp[1].end);
        for at in (0..end).step_by(20) {
            if tcp.iter().any(|period| period.contains(&at)) {
                arrivals.record_tcp(Duration::from_millis(at), node);
            }
            if udp.iter().any(|period| period.contains(&at)) {
                arrivals.record_udp(Duration::from_millis(at), node);
            }
        }
        arrivals.needed_timeout(Duration::from_millis(end))
    }

    #[test]
    fn only_a_recent_pause_of_tcp_without_udp_needs_a_longer_timeout() {
        assert_eq!(needed_timeout([0..1_000, 1_200..1_400], [0..900, 0..0]), Timers::TIMEOUT_MAX);
        for (tcp, udp, case) in [
            ([0..1_000, 1_000..1_400], [0..900, 0..0], "TCP loses nothing"),
            ([0..1_000, 1_200..1_400], [0..1_400, 0..0], "UDP works"),
            ([0..1_000, 1_200..1_300], [0..1_000, 0..0], "UDP may be about to resume"),
            ([0..1_000, 1_200..1_500], [0..900, 1_400..1_420], "UDP has resumed"),
            ([0..1_000, 1_200..6_300], [0..900, 0..0], "the pause is old"),
            ([0..1_000, 5_000..5_400], [0..900, 0..0], "the member was down"),
        ] {
            assert_eq!(needed_timeout(tcp, udp), Duration::ZERO, "{case}");
        }
    }
}
