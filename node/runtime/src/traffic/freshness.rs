//! Up to which time the other members have reported their traffic. A counter that does not move shows that a session
//! is idle only up to that time.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use holdfast_cluster::NodeId;

use super::exchange::Peer;

/// The last report of a process may arrive this long after the news that it has exited.
const LAST_REPORT_DELAY: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug, Default)]
pub struct Freshness {
    /// Sessions read it without a lock. It is 0 until the members are known.
    reported_until_ms: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    members: BTreeMap<NodeId, Member>,
    /// The members that may be forwarding, unless they have exited.
    expected: Option<Vec<NodeId>>,
}

#[derive(Debug, Default)]
struct Member {
    /// Its last report, also through another member.
    reported_at: Duration,
    reported_directly_at: Option<Duration>,
    exited_at: Option<Duration>,
    /// Its silence counts from this time at the earliest.
    seen_at: Option<Duration>,
}

impl Freshness {
    /// Every member that may be forwarding has reported at or after this time. It is in the far future if there is none.
    pub fn reported_until(&self) -> Duration {
        Duration::from_millis(self.reported_until_ms.load(Acquire))
    }

    /// The members that may be forwarding and have been silent since before this time.
    pub fn silent_since(&self, time: Duration) -> Vec<NodeId> {
        self.with(|state| {
            state
                .awaited()
                .filter(|(_, member)| member.reported_at < time)
                .map(|(node, _)| node)
                .collect()
        })
    }

    /// Sets the members. One that has been silent for `silence_max` has stopped forwarding, even if it still runs.
    pub fn expect(&self, now: Duration, peers: &[Peer], silence_max: Duration) {
        self.with(|state| {
            state
                .members
                .retain(|node, _| peers.iter().any(|peer| peer.node == *node));
            let expected = peers.iter().filter(|peer| peer.forwards).filter(|peer| {
                let member = state.members.entry(peer.node).or_default();
                // The previous release sends no reports while its disk is full.
                let seen_at = member
                    .seen_at
                    .filter(|_| !(peer.is_legacy && peer.is_heard))
                    .unwrap_or(now);
                member.seen_at = Some(seen_at);
                now < seen_at.max(member.reported_at) + silence_max
            });
            state.expected = Some(expected.map(|peer| peer.node).collect());
        });
    }

    /// A member's periodic report is complete.
    pub fn note_report(&self, now: Duration, node: NodeId) {
        self.with(|state| {
            let member = state.members.entry(node).or_default();
            (member.reported_at, member.reported_directly_at) = (now, Some(now));
        });
    }

    /// A member's host refuses connections, so its process is gone.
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

    /// Only these are passed on. Otherwise the transit times would add up to make a dead member look recent.
    pub(super) fn direct_reports(&self) -> Vec<(NodeId, Duration)> {
        self.with(|state| {
            state
                .members
                .iter()
                .filter_map(|(node, member)| Some((*node, member.reported_directly_at?)))
                .collect()
        })
    }

    fn with<R>(&self, work: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let result = work(&mut state);
        if state.expected.is_some() {
            let oldest = state
                .awaited()
                .map(|(_, member)| member.reported_at.as_millis() as u64)
                .min();
            self.reported_until_ms.store(oldest.unwrap_or(u64::MAX), Release);
        }
        result
    }
}

impl State {
    fn awaited(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        let expected = self
            .expected
            .iter()
            .flatten()
            .map(|node| (*node, &self.members[node]));
        expected.filter(|(_, member)| !member.has_exited())
    }
}

impl Member {
    fn has_exited(&self) -> bool {
        self.exited_at
            .is_some_and(|at| self.reported_at <= at + LAST_REPORT_DELAY)
    }
}
