//! Records when something physical has kept the cluster from serving. These are the only excuses that the invariants
//! accept for a lost tunnel, a late answer or a failed call, and each use is counted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

/// A physical cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Excuse {
    NoPath,
    MembersCut,
    Reordered,
    NoQuorum,
    NodeFailed,
    OwnerChanged,
    SurvivorGone,
    DiskFull,
    SlowNode,
    NoTrunk,
    PoolEmpty,
    RadiusFailed,
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPath => "no path: a packet was lost between the peer and the nodes",
            Self::MembersCut => "no path between the receiving node, the owner and the leader",
            Self::Reordered => "the path has reordered the frames of a PPP link",
            Self::NoQuorum => "no node could answer: no connected majority",
            Self::NodeFailed => "no node could answer: one had failed within the time allowed for a failover",
            Self::OwnerChanged => "each copy that arrived met a forced change of the owner",
            Self::SurvivorGone => "the node that had discarded messages was dead or cut off",
            Self::SlowNode => "a disk or the network between the nodes was slow",
            Self::DiskFull => "the owner's disk was full",
            Self::NoTrunk => "no faultless node had a working trunk",
            Self::PoolEmpty => "the pool had no free address",
            Self::RadiusFailed => "RADIUS lost, delayed or rejected a request",
        })
    }
}

/// A LAC or a remote LNS, by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    Lac(usize),
    Remote(usize),
}

/// What an obstacle affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All control traffic.
    Cluster,
    /// How fast the cluster works, but not whether it does.
    Speed,
    /// Whether an owner can hand its groups to any other node.
    Handovers,
    /// Whether a node is a good owner.
    Node(u64),
    /// Whether a node can end a session for another member.
    Streams(u64),
    /// A peer's control messages.
    Control(Peer),
    /// A peer's PPP frames.
    Data(Peer),
    /// Whether the owner can know that a peer's messages were discarded.
    Gap(Peer),
    /// Whether the owner can accept a peer's calls.
    Admission(Peer),
    /// The logins that need an address from a pool.
    Pool,
    /// The logins of one user.
    User(u32),
}

/// How often each excuse was used.
pub(crate) type ExcuseCounts = BTreeMap<Excuse, u64>;

/// The obstacles of one run.
#[derive(Debug, Default)]
pub struct Obstacles {
    /// Sorted periods that do not overlap.
    periods: BTreeMap<Scope, BTreeMap<Excuse, Vec<Range<Duration>>>>,
    used: RefCell<ExcuseCounts>,
}

impl Obstacles {
    /// Adds a period that begins no earlier than the last one.
    pub(super) fn add(&mut self, scope: Scope, cause: Excuse, period: Range<Duration>) {
        let periods = self.periods.entry(scope).or_default().entry(cause).or_default();
        match periods.last_mut().filter(|last| last.end >= period.start) {
            Some(last) => last.end = last.end.max(period.end),
            None => periods.push(period),
        }
    }

    /// An obstacle in one of these scopes at any time of the period.
    pub fn find(&self, scopes: &[Scope], period: Range<Duration>) -> Option<Excuse> {
        let mut causes = scopes.iter().filter_map(|scope| self.periods.get(scope)).flatten();
        causes.find(|(_, periods)| overlaps(periods, &period)).map(|(cause, _)| *cause)
    }

    /// Like [`Self::find`], for one cause.
    pub fn has(&self, scope: Scope, cause: Excuse, period: Range<Duration>) -> bool {
        self.periods.get(&scope).and_then(|causes| causes.get(&cause)).is_some_and(|it| overlaps(it, &period))
    }

    /// Counts the use of an excuse.
    pub fn count(&self, excuse: Excuse) {
        *self.used.borrow_mut().entry(excuse).or_default() += 1;
    }

    pub(crate) fn used(&self) -> ExcuseCounts {
        self.used.borrow().clone()
    }
}

fn overlaps(sorted: &[Range<Duration>], period: &Range<Duration>) -> bool {
    sorted.get(sorted.partition_point(|it| it.end < period.start)).is_some_and(|it| it.start <= period.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_obstacle_excuses_only_its_own_scope_and_period() {
        let (mut obstacles, at) = (Obstacles::default(), Duration::from_secs);
        for (from, to) in [(2, 6), (3, 4), (10, 10)] {
            obstacles.add(Scope::User(1), Excuse::RadiusFailed, at(from)..at(to));
        }
        let found =
            [0, 5, 7, 9, 11].map(|from| obstacles.find(&[Scope::User(1)], at(from)..at(from + 1)).is_some());
        assert_eq!(found, [false, true, false, true, false]);
        assert_eq!(obstacles.find(&[Scope::User(2), Scope::Cluster], at(0)..at(20)), None);
    }
}
