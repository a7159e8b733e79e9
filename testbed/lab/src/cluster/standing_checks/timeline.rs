//! The faults that the lab has caused over time, and what the cluster can be expected to do despite them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// A period, measured from the start of the lab.
pub(crate) type TimeSpan = Range<Duration>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessStatus {
    /// With its process ID, which reveals a restart between two samples.
    Running(u32),
    Frozen,
    Crashed,
    /// It was asked to stop, so it has had time to report its counters.
    Stopped,
}

/// The lab at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabSnapshot {
    pub members: BTreeMap<u8, ProcessStatus>,
    /// Members with an injected process fault, such as a stalled or full disk.
    pub faulty: BTreeSet<u8>,
    /// Partitioned (sender, receiver) pairs.
    pub partitions: BTreeSet<(u8, u8)>,
    pub is_radius_down: bool,
    /// A static route sends all LACs to this node, whatever the nodes announce.
    pub pinned: Option<u8>,
}

impl LabSnapshot {
    pub fn is_running(&self, node: u8) -> bool {
        matches!(self.members.get(&node), Some(ProcessStatus::Running(_)))
    }

    /// Whether the node cannot report its traffic counters: it is down, or is partitioned from a majority
    /// that can send accounting Stops without it.
    pub(crate) fn cannot_report(&self, node: u8) -> bool {
        let has_majority = |node| self.has_majority(node, |node| self.is_running(node));
        !self.is_running(node) || (!has_majority(node) && self.members.keys().copied().any(has_majority))
    }

    /// Whether the LACs can reach a quorum of healthy nodes, and RADIUS answers.
    pub fn must_accept_logins(&self) -> bool {
        let is_healthy = |node| self.is_running(node) && !self.faulty.contains(&node);
        !self.is_radius_down
            && self
                .members
                .keys()
                .filter(|node| self.pinned.is_none_or(|pinned| pinned == **node))
                .any(|node| self.has_majority(*node, is_healthy))
    }

    fn has_majority(&self, node: u8, counts: impl Fn(u8) -> bool) -> bool {
        let is_linked =
            |other| !self.partitions.contains(&(node, other)) && !self.partitions.contains(&(other, node));
        let reached = self.members.keys().filter(|other| counts(**other) && is_linked(**other));
        counts(node) && reached.count() > self.members.len() / 2
    }
}

/// Each state with the time at which it began.
#[derive(Clone, Debug, Default)]
pub struct Timeline(Vec<(Duration, LabSnapshot)>);

impl Timeline {
    pub fn record(&mut self, now: Duration, state: LabSnapshot) {
        if self.0.last().is_none_or(|(_, last)| *last != state) {
            self.0.push((now, state));
        }
    }

    /// The periods in which a condition held, each lengthened by `tail`. Periods that then touch are joined.
    pub fn spans(&self, tail: Duration, holds: impl Fn(&LabSnapshot) -> bool) -> Vec<TimeSpan> {
        let ends = self.0.iter().skip(1).map(|(at, _)| *at + tail).chain([Duration::MAX]);
        let mut spans: Vec<TimeSpan> = Vec::new();
        for ((start, _), end) in self.0.iter().zip(ends).filter(|((_, state), _)| holds(state)) {
            match spans.last_mut() {
                Some(last) if last.end >= *start => last.end = end,
                _ => spans.push(*start..end),
            }
        }
        spans
    }

    /// When a running process of the node crashed, froze or was replaced.
    pub fn failures(&self, node: u8) -> Vec<Duration> {
        let has_failed = |pair: &&[(Duration, LabSnapshot)]| {
            let [before, after] = [0, 1].map(|at| pair[at].1.members.get(&node));
            pair[0].1.is_running(node) && after != before && after != Some(&ProcessStatus::Stopped)
        };
        self.0.windows(2).filter(has_failed).map(|pair| pair[1].0).collect()
    }
}
