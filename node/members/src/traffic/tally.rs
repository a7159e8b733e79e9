//! The traffic counters of one session (its *tally*), in a form that members can merge in any order.
//!
//! Each process counts from zero, and has its own *part* of the tally, a [`ProcessTraffic`]. A part also has
//! a *base*: a lower bound of what the node's earlier processes forwarded. A node's total is found by going
//! through its parts from the oldest:
//!
//! ```text
//! total = max(total, base) + counted
//! ```
//!
//! Merging takes the maximum of each number, so a total never decreases and never exceeds the real traffic. A
//! process that has lost its files starts with a base that is too low, and the parts that other members hold
//! make up for that. Folding a part into the base of the next one leaves the total unchanged, which keeps the
//! size bounded.

use holdfast_cluster::NodeId;
use holdfast_planted_bugs::{Bug, is_planted};
use prost::encoding::{decode_varint, encode_varint};

use super::TrafficTotals;

/// Maximum parts per node. Beyond that, the oldest part is folded, although an absent member may have newer
/// values for it.
pub(crate) const NODE_PARTS_MAX: usize = 4;

/// Parts per session, including those of removed members. The tally must fit into a frame.
const PARTS_MAX: usize = 256;

/// Identifies one process of a node, and sorts in the order of their starts. Both numbers come from the
/// session table, so they survive the loss of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessIncarnation {
    /// Rises with each recovery from a lost quorum, after which the table may hand out a `number` again.
    pub recovery_id: u64,
    pub number: u64,
}

impl ProcessIncarnation {
    /// Marks a total that may include any of the node's processes. It sorts last, so nothing is added to it.
    pub const UNKNOWN: Self = Self { recovery_id: u64::MAX, number: 0 };
}

/// The traffic that one process has forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessTraffic {
    pub node: NodeId,
    pub incarnation: ProcessIncarnation,
    pub base: TrafficTotals,
    pub counted: TrafficTotals,
}

impl ProcessTraffic {
    /// Creates a total without details, that is, not broken down by process. The keeper process and the
    /// previous release provide only such totals.
    pub fn at_least(node: NodeId, total: TrafficTotals) -> Self {
        Self {
            node,
            incarnation: ProcessIncarnation::UNKNOWN,
            base: total,
            counted: TrafficTotals::default(),
        }
    }

    fn key(&self) -> (NodeId, ProcessIncarnation) {
        (self.node, self.incarnation)
    }
}

/// The total of one node's parts. Drops are those of the last process.
pub fn total(parts: &[ProcessTraffic]) -> TrafficTotals {
    parts.iter().fold(TrafficTotals::default(), |total, part| {
        total.without_drops().highest(part.base).plus(part.counted)
    })
}

/// One session's traffic counters, with one part for each process that has forwarded its packets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionTrafficByProcess {
    /// Sorted by node and incarnation.
    parts: Vec<ProcessTraffic>,
    /// The highest counters that any node has chosen for an Interim-Update.
    pub billed: TrafficTotals,
}

impl SessionTrafficByProcess {
    /// The parts of each node. No slice is empty.
    pub fn by_node(&self) -> impl Iterator<Item = &[ProcessTraffic]> {
        self.parts.chunk_by(|a, b| a.node == b.node)
    }

    /// The parts of one node.
    pub fn of(&self, node: NodeId) -> &[ProcessTraffic] {
        &self.parts[self.range(node)]
    }

    /// The traffic of all nodes.
    pub fn sum(&self) -> TrafficTotals {
        self.by_node().map(total).fold(TrafficTotals::default(), TrafficTotals::plus)
    }

    /// Returns a copy with only the parts of `node`.
    pub fn only(&self, node: NodeId) -> Self {
        Self { parts: self.of(node).to_vec(), billed: TrafficTotals::default() }
    }

    /// Records what the calling process has counted so far.
    pub fn count(&mut self, node: NodeId, incarnation: ProcessIncarnation, counted: TrafficTotals) {
        if counted == TrafficTotals::default() {
            return;
        }
        let parts = self.of(node);
        let find = |wanted| parts.iter().find(|part| part.incarnation == wanted);
        let earlier = total(
            &parts[..parts
                .partition_point(|part| part.incarnation < incarnation || is_planted(Bug::CountedTwice))],
        );
        // A total without details includes at most the traffic that this process has recorded before. The
        // rest is from earlier processes.
        let recorded = find(incarnation).map_or_else(TrafficTotals::default, |part| part.counted);
        let unexplained = find(ProcessIncarnation::UNKNOWN)
            .map_or_else(TrafficTotals::default, |part| part.base.minus(recorded));
        let base = earlier.highest(unexplained).without_drops();
        self.add(ProcessTraffic { node, incarnation, base, counted });
    }

    /// Merges another tally. Returns `false` if a part was dropped because the tally is full.
    pub fn merge(&mut self, other: &Self) -> bool {
        if !is_planted(Bug::BilledNotShared) {
            self.billed = self.billed.highest(other.billed);
        }
        other.parts.iter().filter(|part| !self.add(**part)).count() == 0
    }

    /// Merges one part. Returns `false` if the tally is full.
    pub fn add(&mut self, part: ProcessTraffic) -> bool {
        match self.parts.binary_search_by_key(&part.key(), ProcessTraffic::key) {
            Ok(at) => {
                let known = &mut self.parts[at];
                known.base = known.base.highest(part.base);
                known.counted = known.counted.highest(part.counted);
            }
            Err(_) if self.parts.len() >= PARTS_MAX => return false,
            Err(at) => self.parts.insert(at, part),
        }
        self.fold_oldest_parts(part.node, NODE_PARTS_MAX);
        true
    }

    /// Folds the parts of each node into its last one.
    pub fn compact(&mut self) {
        let long: Vec<_> =
            self.by_node().filter(|parts| parts.len() > 1).map(|parts| parts[0].node).collect();
        long.into_iter().for_each(|node| self.fold_oldest_parts(node, 1));
    }

    /// Encodes the tally as varints: `billed`, and then the node, generation, number, base and count of each
    /// part.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32 * (1 + self.parts.len()));
        self.billed.encode(&mut bytes);
        for part in &self.parts {
            for number in [part.node.get(), part.incarnation.recovery_id, part.incarnation.number] {
                encode_varint(number, &mut bytes);
            }
            part.base.encode(&mut bytes);
            part.counted.encode(&mut bytes);
        }
        bytes
    }

    /// `None` if the bytes are malformed.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (billed, mut parts) = (TrafficTotals::decode(&mut bytes)?, Vec::new());
        while !bytes.is_empty() {
            let mut next = || decode_varint(&mut bytes).ok();
            parts.push(ProcessTraffic {
                node: NodeId::new(next()?),
                incarnation: ProcessIncarnation { recovery_id: next()?, number: next()? },
                base: TrafficTotals::decode(&mut bytes)?,
                counted: TrafficTotals::decode(&mut bytes)?,
            });
        }
        parts.is_sorted_by(|a, b| a.key() < b.key()).then_some(Self { parts, billed })
    }

    fn range(&self, node: NodeId) -> std::ops::Range<usize> {
        self.parts.partition_point(|part| part.node < node)
            ..self.parts.partition_point(|part| part.node <= node)
    }

    /// Folds a node's oldest parts until `most` remain, and drops a redundant total without details. The node
    /// must have a part.
    fn fold_oldest_parts(&mut self, node: NodeId, most: usize) {
        let mut range = self.range(node);
        let last = self.parts[range.end - 1];
        if last.incarnation == ProcessIncarnation::UNKNOWN {
            range.end -= 1;
            let detailed = total(&self.parts[range.clone()]);
            if detailed.highest(last.base) == detailed {
                self.parts.remove(range.end);
            }
        }
        if range.len() > most {
            let folded = range.start..range.end - most;
            let base = total(&self.parts[folded.clone()]).without_drops();
            self.parts[folded.end].base = self.parts[folded.end].base.highest(base);
            self.parts.drain(folded);
        }
    }
}
