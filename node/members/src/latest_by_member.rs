//! Keeps the latest report of each member, for as long as its [`Retention`] says.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;

/// How long a report counts if no newer one arrives.
#[derive(Clone, Copy, Debug)]
pub enum Retention {
    /// For this time, even if the member is dead or removed.
    For(Duration),
    /// For this time, but no longer than the member is alive.
    WhileAlive(Duration),
    /// For this time if the member is alive. The report of a dead member stays until the member is removed.
    UntilRemoved(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Alive,
    Dead,
    Removed,
}

/// Each report has the time since which a newer one is expected.
#[derive(Debug)]
pub struct LatestByMember<T>(BTreeMap<NodeId, (Duration, T)>);

impl<T> Default for LatestByMember<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> LatestByMember<T> {
    pub fn insert(&mut self, now: Duration, from: NodeId, report: T) {
        self.0.insert(from, (now, report));
    }

    pub fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Drops the reports that no longer count.
    pub fn prune(
        &mut self,
        now: Duration,
        rule: Retention,
        state: impl Fn(NodeId) -> MemberState,
    ) -> &mut Self {
        self.0.retain(|node, (since, _)| match (rule, state(*node)) {
            (Retention::For(lifetime), _)
            | (Retention::WhileAlive(lifetime) | Retention::UntilRemoved(lifetime), MemberState::Alive) => {
                now < *since + lifetime
            }
            (Retention::UntilRemoved(_), MemberState::Dead) => {
                *since = now;
                true
            }
            (Retention::WhileAlive(_), MemberState::Dead) | (_, MemberState::Removed) => false,
        });
        self
    }

    /// The reports that count under [`Retention::For`].
    pub fn recent(&mut self, now: Duration, lifetime: Duration) -> impl Iterator<Item = (NodeId, &mut T)> {
        self.prune(now, Retention::For(lifetime), |_| MemberState::Alive).iter_mut()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut T)> {
        self.0.iter_mut().map(|(node, (_, report))| (*node, report))
    }
}

#[cfg(test)]
mod tests {
    use super::MemberState::{Alive, Dead, Removed};
    use super::*;

    const LIFETIME: Duration = Duration::from_secs(3);

    /// The member has this state for ten seconds, and is alive afterwards.
    fn second_of_removal(rule: Retention, state: MemberState) -> Option<u64> {
        let mut reports = LatestByMember::default();
        reports.insert(Duration::ZERO, NodeId::new(2), ());
        (0..20).find(|second| {
            let state = |_| if *second <= 10 { state } else { Alive };
            reports.prune(Duration::from_secs(*second), rule, state).iter_mut().count() == 0
        })
    }

    #[test]
    fn each_rule_ends_the_report_of_a_live_dead_or_removed_member_in_time() {
        let ends = |rule| [Alive, Dead, Removed].map(|state| second_of_removal(rule, state));
        assert_eq!(ends(Retention::For(LIFETIME)), [3, 3, 3].map(Some));
        assert_eq!(ends(Retention::WhileAlive(LIFETIME)), [3, 0, 0].map(Some));
        assert_eq!(ends(Retention::UntilRemoved(LIFETIME)), [3, 13, 0].map(Some));
    }
}
