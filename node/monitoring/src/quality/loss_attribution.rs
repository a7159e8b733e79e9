//! Decides whether an unanswered probe (an LCP echo) was lost on the subscriber's line, or may have been lost
//! inside the cluster. This module does no I/O.
//!
//! With anycast, a reply can arrive at any member, which forwards it to the node that sent the probe. Loss is
//! therefore certain only if the members that receive the tunnel's packets are working and reachable. If no
//! member receives them, that must hold for all members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;

/// If no packet of a tunnel arrives for this long, its packets may be arriving at another node. This is longer than
/// the gap between two probes. A node must still notice the silence within the probe timeout of 4 seconds, although
/// the fast path reports its last packet a second late and this check runs only once per second.
const TUNNEL_IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long loss counting stays suspended after a fault has ended. The packet threads check each line only
/// once per second, and must not miss the suspension.
const SUSPENSION_HOLD_TIME: Duration = Duration::from_millis(1_500);
/// How long loss counting is suspended after a route change in a partition. Partitioned members change their
/// announcements one after the other, and in between one of them receives all tunnels. A longer detour is
/// detected because no packets arrive.
const DETOUR_MAX: Duration = Duration::from_millis(3_500);
/// How long loss counting is suspended after a tunnel has moved to another member. The former receiver stays the prober
/// for up to that long, and meanwhile gets its replies in datagrams from the new one, whose loss it cannot detect.
const PROBER_CHANGE_MAX: Duration = Duration::from_millis(5_500);

/// Why another member may fail to forward probe replies to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberFault {
    /// The member's process has exited, so the routers send it no more tunnels.
    Down,
    /// The member is unreachable, stalls or drops packets. The routers may still use it.
    Unreliable,
}

/// This node's view of the cluster's faults in one second.
#[derive(Debug, Default)]
pub(crate) struct ClusterFaults {
    pub faults: BTreeMap<NodeId, MemberFault>,
    /// This node has no route to the LACs, or the BGP announcement of this node or of an unreachable member
    /// is changing.
    pub is_unsettled: bool,
    /// The kernel has refused to send datagrams, perhaps because this node's own link is down.
    pub has_send_errors: bool,
}

/// Tracks for one tunnel whether unanswered probes can be counted as loss.
#[derive(Debug, Default)]
pub(crate) struct ProbeLossClassifier {
    /// The members that last received the tunnel's packets.
    receivers: BTreeSet<NodeId>,
    uncertain_until: Duration,
}

/// Returns whether this node still receives a tunnel, given the time of its last packet.
pub(crate) fn is_receiving(now: Duration, last_received: Option<Duration>) -> bool {
    last_received.is_some_and(|at| now < at + TUNNEL_IDLE_TIMEOUT)
}

impl ProbeLossClassifier {
    /// Updates the state with the members that now receive the tunnel's packets. Returns whether unanswered
    /// probes are counted as loss.
    pub(super) fn update(
        &mut self,
        now: Duration,
        view: &ClusterFaults,
        receivers: BTreeSet<NodeId>,
    ) -> bool {
        let is_any_unreliable = view.faults.values().any(|fault| *fault == MemberFault::Unreliable);
        let is_known = !self.receivers.is_empty();
        let has_faulty_receiver = receivers.union(&self.receivers).any(|node| view.faults.contains_key(node));
        let is_path_unsure = receivers.is_empty()
            && (view.has_send_errors || is_any_unreliable || (!is_known && !view.faults.is_empty()));
        let suspension = if is_known && !receivers.is_subset(&self.receivers) {
            PROBER_CHANGE_MAX
        } else if view.is_unsettled && is_any_unreliable {
            DETOUR_MAX
        } else if view.is_unsettled || has_faulty_receiver || is_path_unsure {
            SUSPENSION_HOLD_TIME
        } else {
            Duration::ZERO
        };
        self.uncertain_until = self.uncertain_until.max(now + suspension);
        if !receivers.is_empty() {
            self.receivers = receivers;
        }
        now >= self.uncertain_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one second per character of `receivers`: the member that receives the tunnel, or `-` for
    /// none. Member 3 has the fault from the third second on. The result has `L` for each second in which
    /// loss is counted.
    fn loss_timeline(fault: Option<MemberFault>, receivers: &str) -> String {
        let mut trust = ProbeLossClassifier::default();
        let verdict = |(second, receiver): (u64, char)| {
            let mut view = ClusterFaults::default();
            view.faults.extend(fault.filter(|_| second >= 2).map(|fault| (NodeId::new(3), fault)));
            let receivers = receiver.to_digit(10).map(|node| NodeId::new(node.into())).into_iter().collect();
            if trust.update(Duration::from_secs(second), &view, receivers) { 'L' } else { '?' }
        };
        (0..).zip(receivers.chars()).map(verdict).collect()
    }

    #[test]
    fn outage_counts_as_packet_loss_unless_a_member_is_unreliable() {
        assert_eq!(loss_timeline(None, "111---111"), "LLLLLLLLL");
        assert_eq!(loss_timeline(Some(MemberFault::Down), "111---111"), "LLLLLLLLL");
        assert_eq!(loss_timeline(Some(MemberFault::Unreliable), "111---111"), "LLL????LL");
    }

    #[test]
    fn loss_is_not_counted_until_traffic_of_a_failed_member_is_rerouted() {
        for fault in [MemberFault::Down, MemberFault::Unreliable] {
            assert_eq!(loss_timeline(Some(fault), "333---11111111"), "LL??????????LL");
            assert_eq!(loss_timeline(Some(fault), "------1111"), "LL?????LLL");
            assert_eq!(loss_timeline(Some(fault), "2222222222"), "LLLLLLLLLL");
        }
    }

    /// The routers send the tunnel to member 3 from the time 10 s on, so a probe from then is final at 14 s.
    #[test]
    fn detour_of_fast_path_traffic_is_noticed_before_its_first_probe_is_lost() {
        let ms = Duration::from_millis;
        // The fast path's poll is due after a second, and its thread wakes up every 200 ms.
        let reported_last_packet = ms(11_200);
        let mut view = ClusterFaults::default();
        view.faults.insert(NodeId::new(3), MemberFault::Unreliable);
        for phase in (0..1_000).step_by(50) {
            let mut trust = ProbeLossClassifier::default();
            let counts = |now: Duration| {
                let is_here = is_receiving(now, Some(now.min(reported_last_packet)));
                trust.update(now, &view, is_here.then_some(NodeId::new(1)).into_iter().collect())
            };
            let verdicts = Vec::from_iter((9_000 + phase..14_000).step_by(1_000).map(ms).map(counts));
            assert_eq!((verdicts[0], verdicts[4]), (true, false), "with checks at {phase} ms of each second");
        }
    }

    #[test]
    fn route_change_in_a_partition_suspends_loss_counting() {
        let (mut trust, mut view) = (ProbeLossClassifier::default(), ClusterFaults::default());
        view.faults.insert(NodeId::new(3), MemberFault::Unreliable);
        let counts = [0, 1, 4, 5].map(|second| {
            view.is_unsettled = second == 1;
            trust.update(Duration::from_secs(second), &view, [NodeId::new(1)].into())
        });
        assert_eq!(counts, [true, false, false, true]);
    }

    #[test]
    fn route_change_or_local_fault_suspends_loss_counting() {
        assert_eq!(loss_timeline(None, "1122222222"), "LL??????LL");
        for (is_unsettled, has_send_errors) in [(true, false), (false, true)] {
            let view = ClusterFaults { is_unsettled, has_send_errors, ..ClusterFaults::default() };
            assert!(!ProbeLossClassifier::default().update(Duration::ZERO, &view, BTreeSet::new()));
        }
    }
}
