//! Decides when a node automatically asks for a rebalance that gives it its share of the 256 tunnel groups,
//! and when it retries or gives up.
//!
//! This module does no I/O. The caller moves the groups, and reports the result before it calls
//! `handle_timeout` again.

mod sick_node_backoff;
#[cfg(test)]
mod tests;

use std::time::Duration;

use holdfast_cluster::liveness::Health;

use self::sick_node_backoff::FailbackState;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often to check whether all groups have an owner. It is short, so that a new cluster is balanced before
/// the first LACs connect.
const DISTRIBUTION_POLL_INTERVAL: Duration = Duration::from_millis(10);
const REJOIN_INTERVAL: Duration = Duration::from_secs(1);
/// Failures are expected for this long after a restart, because routes to the LACs and the core may still be missing.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// The condition of this node at a periodic check.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeState {
    /// The health of the node's threads.
    pub health: Health,
    /// The node lacks a filter or RADIUS.
    pub is_unfit: bool,
    /// The node must not ask for groups, because a member that lacks fewer filters or RADIUS servers is
    /// available, or may be absent only briefly.
    pub is_held_down: bool,
    pub is_resetting_links: bool,
    pub owns_groups: bool,
    /// Some group has no owner yet.
    pub has_unowned_groups: bool,
}

/// The members over which the groups are divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceScope {
    /// All voters that serve subscribers, whether they run or not.
    AllMembers,
    /// The members that can own groups now.
    FitMembers,
}

/// The retry state of one node.
#[derive(Debug)]
pub struct TunnelGroupReclaimer {
    state: State,
    poll_at: Duration,
}

#[derive(Debug)]
enum State {
    /// Waits until every group of a new cluster has an owner, and continues with `Founding`.
    AwaitingOwners,
    /// A founding member of a new cluster asks for its share until no group moves or it is drained, and
    /// continues with `Monitoring`.
    Founding,
    /// Asks whenever the node is healthy again after it lost its groups through stalls, or for lack of a
    /// filter or RADIUS. Never ends.
    Monitoring(FailbackState),
    /// Asks until the first success or the `deadline`. With `[cluster] automatic`, a missed deadline becomes
    /// `None`, and the node keeps asking.
    Rejoining {
        among: RebalanceScope,
        is_automatic: bool,
        deadline: Option<Duration>,
    },
    Done,
}

impl TunnelGroupReclaimer {
    /// Creates the reclaimer that runs for the life of the process. A founding member of a new cluster first
    /// asks for its share, because the leader distributes the groups only over the nodes that run at that
    /// moment, and unevenly if the table has not reached its newest version yet.
    pub fn monitor(now: Duration, is_founder: bool) -> Self {
        let (state, poll_at) = match is_founder {
            true => (State::AwaitingOwners, now),
            false => (State::Monitoring(FailbackState::default()), now + POLL_INTERVAL),
        };
        Self { state, poll_at }
    }

    /// Creates a reclaimer that gets the node its share once, after a restart, a link reset or a change of
    /// role. With `is_automatic` (`[cluster] automatic`), it never gives up.
    pub fn rejoin(now: Duration, among: RebalanceScope, is_automatic: bool) -> Self {
        Self {
            state: State::Rejoining { among, is_automatic, deadline: Some(now + REJOIN_TIMEOUT) },
            poll_at: now + REJOIN_INTERVAL,
        }
    }

    /// The time of the next check, or `None` if the node has its share or has given up.
    pub fn poll_timeout(&self) -> Option<Duration> {
        (!matches!(self.state, State::Done)).then_some(self.poll_at)
    }

    /// Calls `take_notice` to learn whether an operator has drained this node, except while rejoining.
    /// Returns whether the drain cancels the automatic return of groups after a fault.
    pub fn handle_drain(&mut self, now: Duration, take_notice: impl FnOnce() -> bool) -> bool {
        if matches!(self.state, State::Rejoining { .. } | State::Done) || !take_notice() {
            return false;
        }
        let State::Monitoring(failback) = &mut self.state else {
            *self = Self::monitor(now, false);
            return false;
        };
        failback.is_drained = true;
        true
    }

    /// If the node should ask for a rebalance now, returns the members over which to divide the groups.
    pub fn handle_timeout(&mut self, now: Duration, node: NodeState) -> Option<RebalanceScope> {
        if now < self.poll_at {
            return None;
        }
        let request = match &mut self.state {
            State::AwaitingOwners if node.has_unowned_groups => None,
            State::AwaitingOwners | State::Founding => {
                self.state = State::Founding;
                Some(RebalanceScope::AllMembers)
            }
            State::Monitoring(failback) => {
                let is_due = failback.is_due(now, node.overall_health(), node.owns_groups);
                is_due.then_some(RebalanceScope::FitMembers)
            }
            State::Rejoining { deadline, .. } if node.is_held_down => {
                *deadline = deadline.and(Some(now + REJOIN_TIMEOUT));
                None
            }
            State::Rejoining { among, .. } => Some(*among),
            State::Done => None,
        };
        self.poll_at = now + self.interval();
        request.filter(|_| !node.is_resetting_links)
    }

    /// Takes the number of groups that have moved, or `None` after a failure. Returns whether to log the result.
    pub fn handle_result(&mut self, now: Duration, moved: Option<u32>) -> bool {
        self.poll_at = now + self.interval();
        match (&mut self.state, moved) {
            (State::Founding, Some(0)) => {
                *self = Self::monitor(now, false);
                return false;
            }
            (State::Founding, Some(_)) => self.poll_at = now,
            (State::Rejoining { deadline, .. }, None) if deadline.is_none_or(|at| now < at) => return false,
            (State::Rejoining { deadline, is_automatic: true, .. }, None) => *deadline = None,
            (State::Rejoining { .. }, _) => self.state = State::Done,
            (State::AwaitingOwners | State::Founding | State::Monitoring(_) | State::Done, _) => {}
        }
        true
    }

    fn interval(&self) -> Duration {
        match self.state {
            State::AwaitingOwners => DISTRIBUTION_POLL_INTERVAL,
            State::Founding | State::Monitoring(_) | State::Done => POLL_INTERVAL,
            State::Rejoining { .. } => REJOIN_INTERVAL,
        }
    }
}

impl NodeState {
    /// Treats a node that lacks a filter or RADIUS like one whose threads stall, so that both get their
    /// groups back by the same rules, including the backoff.
    fn overall_health(self) -> Health {
        self.health.max(match () {
            () if self.is_unfit => Health::Stalling,
            () if self.is_held_down => Health::Unsteady,
            () => Health::Well,
        })
    }
}
