//! Warns when a member's heartbeats arrive over TCP but not over UDP. Every heartbeat is sent over both. If
//! only the datagrams are missing, the network drops UDP, and the cluster relies on TCP, which stalls after a
//! packet loss.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_management::api::{Condition, ConditionCode};
use parking_lot::Mutex;

const LOG_TARGET: &str = "holdfast::members::probe_ways";

/// UDP is considered blocked when heartbeats have arrived only over TCP for this long.
const UDP_TIMEOUT: Duration = Duration::from_secs(3);

/// When each member's heartbeats last arrived over UDP and over TCP, as time since boot.
#[derive(Debug, Default)]
pub struct HeartbeatArrivalTimes(Mutex<BTreeMap<NodeId, LastHeartbeats>>);

#[derive(Clone, Copy, Debug)]
struct LastHeartbeats {
    /// The time of the last UDP heartbeat. It starts at the first TCP heartbeat.
    datagram: Duration,
    stream: Duration,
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
        arrivals.datagram = now;
        if std::mem::take(&mut arrivals.is_missed) {
            tracing::info!(target: LOG_TARGET, node = from.get(), "receiving UDP from a member again");
        }
    }

    /// Records a heartbeat that arrived over TCP.
    pub fn record_tcp(&self, now: Duration, from: NodeId) {
        let mut members = self.0.lock();
        let arrivals =
            members.entry(from).or_insert(LastHeartbeats { datagram: now, stream: now, is_missed: false });
        // Restart the timeout if TCP heartbeats were missing too.
        if now > arrivals.stream + UDP_TIMEOUT {
            arrivals.datagram = now;
        }
        arrivals.stream = now;
        if !arrivals.is_missed && now > arrivals.datagram + UDP_TIMEOUT {
            arrivals.is_missed = true;
            tracing::warn!(target: LOG_TARGET, "{}", warning_text(from));
        }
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
}
