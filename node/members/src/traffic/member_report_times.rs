//! Tracks up to which time the other members have reported their traffic. An unchanged counter shows that a
//! session was idle only up to that time.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use holdfast_cluster::NodeId;
use parking_lot::Mutex;

use super::exchange::CounterExchangePeer;

/// The last report of a process may arrive this long after its exit was detected.
const LAST_REPORT_DELAY: Duration = Duration::from_secs(1);

/// How long a member that reports once per `interval` may still be forwarding after its last report.
pub fn report_timeout(isolation_limit: Duration, interval: Duration) -> Duration {
    isolation_limit + 2 * interval
}

/// The time of each member's last traffic report.
#[derive(Debug, Default)]
pub struct ReportFreshness {
    /// The value of [`Self::reported_until`], which sessions read without a lock. It is 0 until the members
    /// are known.
    reported_until_ms: AtomicU64,
    state: Mutex<FreshnessState>,
}

#[derive(Debug, Default)]
struct FreshnessState {
    members: BTreeMap<NodeId, MemberReportTimes>,
    /// The members that may be forwarding, unless they have exited.
    expected: Option<Vec<NodeId>>,
}

#[derive(Debug, Default)]
struct MemberReportTimes {
    /// The time of the member's last report, direct or relayed.
    reported_at: Duration,
    reported_directly_at: Option<Duration>,
    exited_at: Option<Duration>,
    /// The earliest time from which the member's report timeout runs.
    seen_at: Option<Duration>,
}

impl ReportFreshness {
    /// Every member that may be forwarding has reported at or after this time. It is in the far future if
    /// there is none.
    pub fn reported_until(&self) -> Duration {
        Duration::from_millis(self.reported_until_ms.load(Acquire))
    }

    /// Returns the members that may be forwarding and whose last report is older than `time`.
    pub fn silent_since(&self, time: Duration) -> Vec<NodeId> {
        self.with(|state| {
            state.awaited().filter(|(_, member)| member.reported_at < time).map(|(node, _)| node).collect()
        })
    }

    /// Sets the members. A member that has not reported for `silence_max` has stopped forwarding, even if it
    /// still runs.
    pub fn set_members(&self, now: Duration, peers: &[CounterExchangePeer], silence_max: Duration) {
        self.with(|state| {
            state.members.retain(|node, _| peers.iter().any(|peer| peer.node == *node));
            let expected = peers.iter().filter(|peer| peer.forwards).filter(|peer| {
                let member = state.members.entry(peer.node).or_default();
                let seen_at = *member.seen_at.get_or_insert(now);
                now < seen_at.max(member.reported_at) + silence_max
            });
            state.expected = Some(expected.map(|peer| peer.node).collect());
        });
    }

    /// Records that a member's periodic report is complete.
    pub fn note_report(&self, now: Duration, node: NodeId) {
        self.with(|state| {
            let member = state.members.entry(node).or_default();
            (member.reported_at, member.reported_directly_at) = (now, Some(now));
        });
    }

    /// Records that a member's process has exited, because its host refuses connections.
    pub fn note_exit(&self, now: Duration, node: NodeId) {
        self.with(|state| state.members.entry(node).or_default().exited_at = Some(now));
    }

    pub(super) fn note_relayed(&self, at: Duration, node: NodeId) {
        self.with(|state| {
            if let Some(member) = state.members.get_mut(&node).filter(|member| !member.has_exited()) {
                member.reported_at = member.reported_at.max(at);
            }
        });
    }

    /// Returns the times of directly received reports. Only these are relayed, because otherwise the transit
    /// times would add up and make a dead member's report look recent.
    pub(super) fn direct_reports(&self) -> Vec<(NodeId, Duration)> {
        self.with(|state| {
            state
                .members
                .iter()
                .filter_map(|(node, member)| Some((*node, member.reported_directly_at?)))
                .collect()
        })
    }

    fn with<R>(&self, work: impl FnOnce(&mut FreshnessState) -> R) -> R {
        let mut state = self.state.lock();
        let result = work(&mut state);
        if state.expected.is_some() {
            let oldest = state.awaited().map(|(_, member)| member.reported_at.as_millis() as u64).min();
            self.reported_until_ms.store(oldest.unwrap_or(u64::MAX), Release);
        }
        result
    }
}

impl FreshnessState {
    fn awaited(&self) -> impl Iterator<Item = (NodeId, &MemberReportTimes)> {
        let expected = self.expected.iter().flatten().map(|node| (*node, &self.members[node]));
        expected.filter(|(_, member)| !member.has_exited())
    }
}

impl MemberReportTimes {
    fn has_exited(&self) -> bool {
        self.exited_at.is_some_and(|at| self.reported_at <= at + LAST_REPORT_DELAY)
    }
}
