//! Sequence numbers of data messages (RFC 2661 §5.4).
//!
//! **Sending.** If the LAC requires sequencing (AVP 39), every data message carries an Ns. These numbers are
//! reserved ("committed") in the replicated session table in blocks of [`BLOCK`], so that after a failover
//! the new owner can start beyond all of them. The next block is requested when half of the last one is used.
//! If no number is left, the packet is dropped; a number is never used twice. Only the node that owns the
//! session's tunnel assigns numbers, because two nodes that used the same committed block would send
//! duplicates.
//!
//! **Receiving.** This is the algorithm of RFC 3931 Appendix C without a reordering delay. A message with an
//! old number is dropped. [`RESYNC_RUN`] consecutive old numbers mean that the peer has restarted its
//! sequence, and the receiver resynchronises. Each node checks independently: the LAC's router sends a
//! tunnel's datagrams to one node, and a late one through another node at worst reorders user data.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};

use holdfast_protocol::v3::SEQUENCE_NUMBERS;

/// Number of sequence numbers in one committed block.
pub const BLOCK: u64 = 4096;

/// Block size for Ethernet pseudowires, which send far more frames. A new owner skips at most one and a half
/// blocks, and a receiver accepts a jump of 32 blocks.
pub const ETHERNET_BLOCK: u64 = 1 << 18;

/// Number of consecutive old sequence numbers after which the receiver resynchronises.
pub(crate) const RESYNC_RUN: u8 = 5;

/// The send sequence number (Ns) of one session.
///
/// The counter does not wrap; the wire carries its low 16 bits, or 24 in L2TPv3. The session table's thread
/// sets the committed limit and whether this node assigns numbers. The shard of the session's tunnel takes
/// the numbers.
#[derive(Debug, Default)]
pub struct SendSequence {
    next: AtomicU64,
    /// Exclusive upper bound of the numbers that this node may use; 0 while another node assigns them.
    limit: AtomicU64,
    /// Exclusive upper bound of the numbers committed for any node.
    committed: AtomicU64,
    requested: AtomicU64,
    is_local: AtomicBool,
    /// The other direction. It fills this struct's padding, because a session's shared state has no other space.
    pub(crate) receive: SharedReceiveSequence,
}

/// The next sequence number, and whether to request another block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextSequence {
    /// `None` if no committed number is left. The packet must then not be sent.
    pub ns: Option<u32>,
    /// If set, the caller must ask the control plane to commit the block that starts at this number. It is
    /// set once per block.
    pub ask: Option<u64>,
}

impl SendSequence {
    /// Creates a sequence that this node assigns, with `next..limit` committed and unused.
    pub fn new(next: u64, limit: u64) -> Self {
        Self {
            next: AtomicU64::new(next),
            limit: AtomicU64::new(limit),
            committed: AtomicU64::new(limit),
            requested: AtomicU64::new(0),
            is_local: AtomicBool::new(true),
            receive: SharedReceiveSequence::default(),
        }
    }

    /// Creates a sequence that this node does not assign. All numbers below `committed` may already have been
    /// used.
    pub fn elsewhere(committed: u64) -> Self {
        Self {
            next: AtomicU64::new(committed),
            limit: AtomicU64::new(0),
            committed: AtomicU64::new(committed),
            requested: AtomicU64::new(0),
            is_local: AtomicBool::new(false),
            receive: SharedReceiveSequence::default(),
        }
    }

    /// Records that all numbers below `committed` are committed for the node that assigns them at this point
    /// in the Raft log. An older grant that arrives late has no effect.
    pub fn grant(&self, committed: u64) {
        self.committed.fetch_max(committed, Relaxed);
        if self.is_local.load(Relaxed) {
            self.limit.fetch_max(committed, Release);
        }
    }

    /// Starts assigning numbers on this node. Skips all committed numbers, because the previous owner may
    /// have used them.
    pub fn begin_here(&self) {
        let committed = self.committed.load(Relaxed);
        self.next.fetch_max(committed, Relaxed);
        self.requested.store(0, Relaxed);
        // Release ordering: a thread that sees this limit also sees the new `next`.
        self.limit.store(committed, Release);
        self.is_local.store(true, Relaxed);
    }

    /// Stops assigning numbers on this node. A concurrent draw can still get a number from an earlier grant.
    pub fn end_here(&self) {
        self.is_local.store(false, Relaxed);
        self.limit.store(0, Release);
    }

    /// Returns whether this node assigns the numbers.
    pub fn is_here(&self) -> bool {
        self.is_local.load(Relaxed)
    }

    /// Returns whether this node assigns the numbers and has none left.
    pub fn is_used_up(&self) -> bool {
        self.is_here() && self.next.load(Relaxed) >= self.limit.load(Relaxed)
    }

    /// Returns the exclusive upper bound of the committed numbers.
    pub fn committed(&self) -> u64 {
        self.committed.load(Relaxed)
    }

    /// Takes the next number. Returns neither a number nor a request if another node assigns them.
    pub fn draw(&self) -> NextSequence {
        self.draw_from(BLOCK)
    }

    /// As [`Self::draw`], with blocks of this size.
    pub fn draw_from(&self, block: u64) -> NextSequence {
        let limit = self.limit.load(Acquire);
        if !self.is_here() {
            return NextSequence { ns: None, ask: None };
        }
        let drawn = self.next.try_update(Relaxed, Relaxed, |next| (next < limit).then_some(next + 1));
        let left = drawn.map_or(0, |next| limit - next - 1);
        let refill =
            (left <= block / 2 && self.requested.swap(limit + 1, Relaxed) != limit + 1).then_some(limit);
        NextSequence { ns: drawn.ok().map(|next| next as u32), ask: refill }
    }

    /// Makes the next draw repeat the request for a block, because the last one could not be delivered.
    pub fn ask_again(&self) {
        self.requested.store(0, Relaxed);
    }
}

/// Checks the sequence numbers of received data messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiveSequence<N = u16> {
    /// False until the first message, which can have any number after a failover. An `Option` would make a
    /// session larger than a cache line.
    started: bool,
    expected: N,
    old_next: N,
    old_run: u8,
}

/// A sequence number that wraps: `u16` in L2TPv2, and a `u32` with 24 bits in L2TPv3.
pub trait WrappingSequenceNumber: Copy + PartialEq {
    /// Returns the following number.
    fn next(self) -> Self;
    /// Returns whether `self` is at or after `other` in serial number arithmetic.
    fn is_from(self, other: Self) -> bool;
}

impl WrappingSequenceNumber for u16 {
    fn next(self) -> Self {
        self.wrapping_add(1)
    }

    fn is_from(self, other: Self) -> bool {
        self.wrapping_sub(other) < 0x8000
    }
}

impl WrappingSequenceNumber for u32 {
    fn next(self) -> Self {
        (self + 1) % SEQUENCE_NUMBERS
    }

    fn is_from(self, other: Self) -> bool {
        self.wrapping_sub(other) % SEQUENCE_NUMBERS < SEQUENCE_NUMBERS / 2
    }
}

impl<N: WrappingSequenceNumber> ReceiveSequence<N> {
    /// Returns whether to accept the data message with sequence number `ns`.
    pub fn accept(&mut self, ns: N) -> bool {
        let ahead = !self.started || ns.is_from(self.expected);
        if !ahead && !self.should_resync(ns) {
            return false;
        }
        (self.started, self.expected) = (true, ns.next());
        self.old_run = 0;
        true
    }

    /// Counts consecutive old numbers, and returns `true` when there are enough to resynchronise.
    fn should_resync(&mut self, ns: N) -> bool {
        let continues = self.old_run > 0 && ns == self.old_next;
        self.old_run = if continues { self.old_run + 1 } else { 1 };
        self.old_next = ns.next();
        self.old_run >= RESYNC_RUN
    }
}

/// A packed [`ReceiveSequence`]. It is not atomic as a whole, because one socket receives a session's messages.
#[derive(Debug, Default)]
pub(crate) struct SharedReceiveSequence([AtomicU8; 7]);

impl SharedReceiveSequence {
    pub(crate) fn accept<N: WrappingSequenceNumber + Into<u32> + TryFrom<u32>>(&self, ns: N) -> bool {
        let [a, b, c, d, e, f, run] = self.0.each_ref().map(|byte| byte.load(Relaxed));
        let [expected, old_next] =
            [[a, b, c, 0], [d, e, f, 0]].map(|it| u32::from_le_bytes(it).try_into().unwrap_or(ns));
        let mut state =
            ReceiveSequence { started: run > 0, expected, old_next, old_run: run.saturating_sub(1) };
        let is_accepted = state.accept(ns);
        let [[a, b, c, _], [d, e, f, _]] = [state.expected, state.old_next].map(|it| it.into().to_le_bytes());
        self.0
            .iter()
            .zip([a, b, c, d, e, f, state.old_run + 1])
            .for_each(|(byte, new)| byte.store(new, Relaxed));
        is_accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(sequence: &SendSequence) -> (Option<u32>, Option<u64>) {
        let NextSequence { ns, ask } = sequence.draw();
        (ns, ask)
    }

    #[test]
    fn next_sequence_block_is_requested_once_when_half_is_used() {
        let sequence = SendSequence::new(0, BLOCK);
        for n in 0..BLOCK / 2 - 1 {
            assert_eq!(drawn(&sequence), (Some(n as u32), None));
        }
        assert_eq!(drawn(&sequence), (Some(2047), Some(BLOCK)));
        assert_eq!(drawn(&sequence), (Some(2048), None));
        sequence.ask_again();
        assert_eq!(drawn(&sequence), (Some(2049), Some(BLOCK)));
        sequence.grant(2 * BLOCK);
        sequence.grant(BLOCK);
        assert_eq!((sequence.committed(), drawn(&sequence)), (2 * BLOCK, (Some(2050), None)));
    }

    /// Three nodes apply the same log. Ownership moves from the first to the second and back.
    #[test]
    fn sequence_numbers_are_never_reused_across_handovers() {
        let nodes = [0; 3].map(SendSequence::elsewhere);
        let grant = |committed| nodes.iter().for_each(|node| node.grant(committed));
        let mut given = std::collections::BTreeSet::new();
        let mut draw = |owner: usize| {
            for (index, node) in nodes.iter().enumerate() {
                let ns = drawn(node).0;
                assert_eq!(ns.is_some(), index == owner, "node {index}");
                assert!(ns.is_none_or(|ns| given.insert(ns)), "duplicate Ns");
            }
            given.last().copied()
        };
        nodes[0].begin_here();
        grant(BLOCK);
        assert_eq!((draw(0), draw(0)), (Some(0), Some(1)));
        nodes[0].end_here();
        nodes[1].begin_here();
        assert!(nodes[1].is_used_up() && !nodes[0].is_used_up());
        assert_eq!(drawn(&nodes[1]), (None, Some(BLOCK)));
        grant(2 * BLOCK);
        assert_eq!(draw(1), Some(BLOCK as u32));
        nodes[1].end_here();
        nodes[0].begin_here();
        grant(3 * BLOCK);
        assert_eq!(draw(0), Some(2 * BLOCK as u32));
    }

    #[test]
    fn regaining_ownership_skips_the_remaining_reserved_sequence_numbers() {
        let sequence = SendSequence::new(0, BLOCK);
        assert_eq!(drawn(&sequence).0, Some(0));
        sequence.begin_here();
        assert_eq!(drawn(&sequence), (None, Some(BLOCK)));
        sequence.grant(2 * BLOCK);
        assert_eq!(drawn(&sequence).0, Some(BLOCK as u32));
    }

    #[test]
    fn sequence_numbers_are_not_issued_beyond_the_committed_reservation() {
        let sequence = SendSequence::new(65_535, 65_537);
        assert_eq!(drawn(&sequence), (Some(65_535), Some(65_537)));
        assert_eq!(drawn(&sequence), (Some(65_536), None));
        assert_eq!(drawn(&sequence), (None, None));
        sequence.grant(65_537 + BLOCK);
        assert_eq!(drawn(&sequence), (Some(65_537), None));
    }

    #[test]
    fn s_95_many_consecutive_old_sequence_numbers_resynchronise_the_receiver() {
        let mut receive = ReceiveSequence::<u16>::default();
        let passes: Vec<bool> = [100, 101, 103, 102, 103, 104].map(|ns| receive.accept(ns)).to_vec();
        assert_eq!(passes, [true, true, true, false, false, true]);
        let restarted: Vec<bool> = (0..7).map(|ns| receive.accept(ns)).collect();
        assert_eq!(restarted, [false, false, false, false, true, true, true]);
    }

    #[test]
    fn s_95_scattered_old_numbers_never_resynchronise() {
        let mut receive = ReceiveSequence::<u16>::default();
        assert!(receive.accept(50_000));
        assert!((0..1000).all(|n| !receive.accept(20_000 + 2 * n)));
        assert!(receive.accept(50_001));
    }

    #[test]
    fn numbers_wrap() {
        let mut receive = ReceiveSequence::<u16>::default();
        assert!(receive.accept(65_535) && receive.accept(0) && !receive.accept(65_535));
    }
}
