//! Groups outgoing datagrams into UDP GSO messages, without I/O.
//!
//! Datagrams of equal size for one destination form a *burst*, which the kernel carries through its stack as one packet
//! and segments at the end (`UDP_SEGMENT`). A shorter datagram may end a burst, and a longer one starts the next. The
//! datagrams may belong to different sessions and tunnels.
//!
//! Packets for several LACs arrive interleaved, so several bursts are open at a time. They are kept in a small
//! set-associative table, indexed by a hash of the destination. (With one entry per set, two LACs out of ten would keep
//! closing each other's bursts.) When a set is full, its oldest burst is closed. Bursts leave in the order in which
//! they began, which preserves the order for each destination. Sometimes the order must hold across destinations: one
//! session's packets can differ in TOS, and its LAC drops packets with an old sequence number. Such a datagram joins
//! the newest burst or starts a new one.
//!
//! A datagram consists of one or two ranges of the buffer. Adjacent ranges are merged, so packets that were read back
//! to back cost the kernel a single copy.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;

use holdfast_dataplane::ipsec::IpsecPath;

/// Maximum number of messages per system call.
pub(super) const MESSAGES: usize = 64;
/// Maximum number of buffer ranges in all messages. A typical GSO packet needs at most a quarter of them.
pub(super) const PIECES: usize = 1024;
/// Maximum number of buffer ranges per datagram.
pub(super) const PIECES_PER_DATAGRAM: usize = 2;
/// Maximum number of datagrams per burst (`UDP_MAX_SEGMENTS`; newer kernels accept twice as many).
pub(super) const SEGMENTS: usize = 64;
/// Maximum size of a burst: the largest UDP payload in IPv4.
const BURST_OCTETS: usize = 65_507;
/// Size of the table of bursts that can still grow. Must be a power of two.
const OPEN_BURSTS: usize = 128;
/// Entries per set of that table. Must be a power of two.
const ASSOCIATIVITY: usize = 4;
const NONE: u16 = u16::MAX;

/// The destination and send options of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    /// Index of the shard's socket.
    pub(crate) socket: usize,
    pub(crate) to: SocketAddr,
    /// The source address. With `None`, the kernel picks it.
    pub(crate) source: Option<IpAddr>,
    /// TOS or Traffic Class of the outer header.
    pub(crate) tos: u8,
    /// The IPsec SA or interface through which it must leave.
    pub(crate) via: IpsecPath,
    /// Whether the datagram exceeds the path MTU. It is then sent alone, because a burst cannot be
    /// fragmented.
    pub(crate) exceeds_path: bool,
}

/// Datagrams that leave as one message.
#[derive(Clone, Debug)]
pub(super) struct Burst {
    pub(super) destination: Destination,
    /// Size of each datagram but the last.
    pub(super) size: usize,
    pub(super) datagrams: usize,
    octets: usize,
    /// Number of buffer ranges. `last_piece` is the index of the last one.
    pieces: usize,
    last_piece: usize,
    /// Index of the burst's first range in the sorted list.
    first: usize,
}

#[derive(Clone, Copy, Debug)]
struct BurstByteRange {
    burst: u16,
    start: u32,
    end: u32,
}

/// The bursts queued for the next system call.
pub(super) struct Bursts {
    bursts: Vec<Burst>,
    pieces: Vec<BurstByteRange>,
    sorted: Vec<Range<usize>>,
    open: [u16; OPEN_BURSTS],
}

impl Bursts {
    pub(super) fn new() -> Self {
        Self {
            bursts: Vec::with_capacity(MESSAGES),
            pieces: Vec::with_capacity(PIECES),
            sorted: vec![0..0; PIECES],
            open: [NONE; OPEN_BURSTS],
        }
    }

    /// Returns whether another datagram might not fit.
    pub(super) fn is_full(&self) -> bool {
        self.bursts.len() == MESSAGES || self.pieces.len() + PIECES_PER_DATAGRAM > PIECES
    }

    /// Adds a datagram made of `pieces` to a burst of at most `segments` datagrams. With `in_order`, it is
    /// sent after all earlier in-order datagrams, regardless of their destination. The batch must not be
    /// full.
    pub(super) fn add(
        &mut self,
        destination: &Destination,
        pieces: &[Range<usize>],
        segments: usize,
        in_order: bool,
    ) {
        let size = pieces.iter().map(Range::len).sum();
        let slot = self.find_entry(destination);
        let open = self.open[slot];
        let joins = self.bursts.get(usize::from(open)).is_some_and(|burst| {
            let youngest = usize::from(open) + 1 == self.bursts.len();
            burst.destination == *destination && burst.can_append(size, segments) && (youngest || !in_order)
        });
        let index = if joins {
            let burst = &mut self.bursts[usize::from(open)];
            burst.datagrams += 1;
            burst.octets += size;
            usize::from(open)
        } else {
            self.bursts.push(Burst {
                destination: *destination,
                size,
                datagrams: 1,
                octets: size,
                pieces: 0,
                last_piece: 0,
                first: 0,
            });
            self.bursts.len() - 1
        };
        let ends = size < self.bursts[index].size;
        self.open[slot] = if ends { NONE } else { index as u16 };
        for piece in pieces {
            self.add_piece(index, piece);
        }
    }

    /// Returns the table entry for `destination`: that of its open burst, else a free one, else that of the
    /// oldest burst in the set.
    fn find_entry(&self, destination: &Destination) -> usize {
        let first = hash(destination) & !(ASSOCIATIVITY - 1);
        let slots = first..first + ASSOCIATIVITY;
        let is_same = |at: &usize| {
            let burst = self.bursts.get(usize::from(self.open[*at]));
            burst.is_some_and(|burst| burst.destination == *destination)
        };
        let same = slots.clone().find(is_same);
        same.or_else(|| slots.clone().find(|at| self.open[*at] == NONE))
            .or_else(|| slots.min_by_key(|at| self.open[*at]))
            .expect("the cache set is not empty")
    }

    fn add_piece(&mut self, index: usize, piece: &Range<usize>) {
        let burst = &mut self.bursts[index];
        if burst.pieces > 0 && self.pieces[burst.last_piece].end as usize == piece.start {
            self.pieces[burst.last_piece].end = piece.end as u32;
            return;
        }
        burst.pieces += 1;
        burst.last_piece = self.pieces.len();
        self.pieces.push(BurstByteRange {
            burst: index as u16,
            start: piece.start as u32,
            end: piece.end as u32,
        });
    }

    /// Groups the ranges by burst, keeping their order. Must be called before the ranges are read.
    pub(super) fn sort(&mut self) {
        let mut first = 0;
        for burst in &mut self.bursts {
            burst.first = first;
            first += burst.pieces;
            burst.pieces = 0;
        }
        for piece in &self.pieces {
            let burst = &mut self.bursts[usize::from(piece.burst)];
            self.sorted[burst.first + burst.pieces] = piece.start as usize..piece.end as usize;
            burst.pieces += 1;
        }
    }

    pub(super) fn all(&self) -> &[Burst] {
        &self.bursts
    }

    /// Returns all ranges, grouped by burst.
    pub(super) fn sorted(&self) -> &[Range<usize>] {
        &self.sorted[..self.pieces.len()]
    }

    pub(super) fn clear(&mut self) {
        self.bursts.clear();
        self.pieces.clear();
        self.open = [NONE; OPEN_BURSTS];
    }
}

impl Burst {
    fn can_append(&self, size: usize, segments: usize) -> bool {
        size <= self.size && self.datagrams < segments && self.octets + size <= BURST_OCTETS
    }

    /// Returns the position of the burst's ranges in the sorted list.
    pub(super) fn pieces(&self) -> Range<usize> {
        self.first..self.first + self.pieces
    }

    /// Iterates over the burst's datagrams. `sorted` holds the ranges of all bursts.
    pub(super) fn iter_datagrams<'a>(
        &self,
        sorted: &'a [Range<usize>],
    ) -> impl Iterator<Item = DatagramByteRanges> + use<'a> {
        let mut pieces = sorted[self.pieces()].iter().cloned();
        let mut piece = 0..0;
        let (mut left, size) = (self.octets, self.size);
        std::iter::from_fn(move || {
            let mut datagram = DatagramByteRanges::default();
            let mut wanted = left.min(size);
            left -= wanted;
            while wanted > 0 {
                if piece.is_empty() {
                    piece = pieces.next()?;
                }
                let taken = wanted.min(piece.len());
                datagram.add(piece.start..piece.start + taken);
                piece.start += taken;
                wanted -= taken;
            }
            (datagram.count > 0).then_some(datagram)
        })
    }
}

/// The ranges of one datagram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DatagramByteRanges {
    pieces: [Range<usize>; PIECES_PER_DATAGRAM],
    count: usize,
}

impl DatagramByteRanges {
    fn add(&mut self, piece: Range<usize>) {
        self.pieces[self.count] = piece;
        self.count += 1;
    }

    pub(super) fn pieces(&self) -> &[Range<usize>] {
        &self.pieces[..self.count]
    }

    pub(super) fn len(&self) -> usize {
        self.pieces().iter().map(Range::len).sum()
    }
}

/// Hashes a destination to an index below [`OPEN_BURSTS`].
fn hash(destination: &Destination) -> usize {
    let address = match destination.to.ip() {
        IpAddr::V4(address) => u64::from(u32::from(address)),
        IpAddr::V6(address) => {
            let all = u128::from(address);
            all as u64 ^ (all >> 64) as u64
        }
    };
    let rest =
        u64::from(destination.to.port()) << 16 | u64::from(destination.tos) << 8 | destination.socket as u64;
    // The upper bits of the product depend on all input bits (Knuth's multiplicative hash).
    let hash = (address ^ rest << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (hash >> (u64::BITS - OPEN_BURSTS.trailing_zeros())) as usize
}

#[cfg(test)]
#[allow(clippy::single_range_in_vec_init)] // a datagram may be one range
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn to(port: u16, tos: u8) -> Destination {
        Destination {
            via: IpsecPath::Plain,
            exceeds_path: false,
            socket: 0,
            to: ([192, 0, 2, 1], port).into(),
            source: None,
            tos,
        }
    }

    /// Queues contiguous datagrams, given as (port, size). Returns the resulting bursts as (port, size,
    /// count).
    fn bursts(datagrams: &[(u16, usize)]) -> Vec<(u16, usize, usize)> {
        let mut bursts = Bursts::new();
        let mut at = 0;
        for (port, size) in datagrams {
            bursts.add(&to(*port, 0), &[at..at + size], SEGMENTS, false);
            at += size;
        }
        bursts.sort();
        let burst = |burst: &Burst| (burst.destination.to.port(), burst.size, burst.datagrams);
        bursts.all().iter().map(burst).collect()
    }

    #[test]
    fn a_shorter_datagram_ends_a_burst_and_a_longer_one_begins_the_next() {
        assert_eq!(bursts(&[(1, 100); 3]), [(1, 100, 3)]);
        assert_eq!(bursts(&[(1, 100), (1, 40), (1, 40), (1, 40)]), [(1, 100, 2), (1, 40, 2)]);
        assert_eq!(bursts(&[(1, 40), (1, 100), (1, 100)]), [(1, 40, 1), (1, 100, 2)]);
    }

    #[test]
    fn interleaved_destinations_form_separate_bursts() {
        let mixed = [(1, 100), (2, 60), (1, 100), (2, 60), (1, 30), (1, 100)];
        assert_eq!(bursts(&mixed), [(1, 100, 3), (2, 60, 2), (1, 100, 1)]);
        let other = Destination { source: Some([198, 51, 100, 1].into()), ..to(1, 0) };
        for (destination, expected) in [(to(1, 0), 1), (to(1, 8), 2), (to(2, 0), 2), (other, 2)] {
            let mut bursts = Bursts::new();
            bursts.add(&to(1, 0), &[0..10], SEGMENTS, false);
            bursts.add(&destination, &[10..20], SEGMENTS, false);
            assert_eq!(bursts.all().len(), expected);
        }
    }

    #[test]
    fn interleaved_datagrams_to_sixteen_lacs_still_form_bursts() {
        let mixed: Vec<_> = (0..64).map(|number| (40_000 + 7 * (number % 16), 100)).collect();
        let all = bursts(&mixed);
        assert_eq!(all.len(), 16);
        assert!(all.iter().all(|burst| burst.2 == 4));
    }

    #[test]
    fn burst_is_limited_in_datagrams_and_bytes() {
        assert_eq!(bursts(&[(1, 10); 65]), [(1, 10, 64), (1, 10, 1)]);
        assert_eq!(bursts(&[(1, 1410); 48]), [(1, 1410, 46), (1, 1410, 2)]);
        assert_eq!(bursts(&[(1, 65_507), (1, 1)]), [(1, 65_507, 1), (1, 1, 1)]);
        let mut single = Bursts::new();
        single.add(&to(1, 0), &[0..10], 1, false);
        single.add(&to(1, 0), &[10..20], 1, false);
        assert_eq!(single.all().len(), 2);
    }

    #[test]
    fn order_sensitive_datagram_joins_only_the_newest_burst() {
        let mut bursts = Bursts::new();
        for (destination, in_order) in
            [(to(1, 0), true), (to(1, 0), true), (to(1, 8), true), (to(1, 0), true)]
        {
            bursts.add(&destination, &[0..10], SEGMENTS, in_order);
        }
        bursts.add(&to(1, 8), &[0..10], SEGMENTS, false);
        let numbers: Vec<_> = bursts.all().iter().map(|burst| burst.datagrams).collect();
        assert_eq!(numbers, [2, 2, 1]);
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let mut bursts = Bursts::new();
        for piece in [0..10, 10..20, 24..34, 34..44] {
            bursts.add(&to(1, 0), &[piece], SEGMENTS, false);
        }
        bursts.add(&to(1, 0), &[44..46, 60..68], SEGMENTS, false);
        bursts.sort();
        assert_eq!(bursts.sorted(), [0..20, 24..46, 60..68]);
        let mut each = bursts.all()[0].iter_datagrams(bursts.sorted());
        for expected in [&[0..10][..], &[10..20], &[24..34], &[34..44], &[44..46, 60..68]] {
            assert_eq!(each.next().as_ref().map(DatagramByteRanges::pieces), Some(expected));
        }
        assert_eq!(each.next(), None);
    }

    proptest! {
        /// Each datagram is sent exactly once, intact, and in order for its destination.
        #[test]
        fn nothing_is_lost_and_the_order_is_kept(
            datagrams in prop::collection::vec((0u16..5, 0u8..2, 1usize..4, any::<bool>(), any::<bool>()), 1..400),
        ) {
            let mut bursts = Bursts::new();
            let (mut at, mut came) = (0, Vec::new());
            for (port, tos, size, two, in_order) in datagrams {
                if bursts.is_full() {
                    break;
                }
                let (first, second) = (at..at + size, at + size + 9..at + size + 12);
                at += size + if two { 12 } else { 0 };
                let pieces = if two { vec![first, second] } else { vec![first] };
                bursts.add(&to(port, tos), &pieces, SEGMENTS, in_order);
                came.push((to(port, tos), in_order, pieces));
            }
            bursts.sort();
            let mut left = Vec::new();
            for burst in bursts.all() {
                let each: Vec<_> = burst.iter_datagrams(bursts.sorted()).collect();
                prop_assert_eq!(each.len(), burst.datagrams);
                prop_assert!(each.len() <= SEGMENTS);
                let (last, others) = each.split_last().expect("no burst is empty");
                prop_assert!(others.iter().all(|datagram| datagram.len() == burst.size) && last.len() <= burst.size);
                left.extend(each.iter().map(|datagram| (burst.destination, datagram.pieces().to_vec())));
            }
            let of = |destination: Destination| {
                let came = came.iter().filter(|came| came.0 == destination).map(|came| came.2.clone());
                let left = left.iter().filter(|left| left.0 == destination).map(|left| left.1.clone());
                (came.collect::<Vec<_>>(), left.collect::<Vec<_>>())
            };
            for (port, tos) in (0..5).flat_map(|port| [(port, 0), (port, 1)]) {
                let (came, left) = of(to(port, tos));
                prop_assert_eq!(came, left);
            }
            let in_order = came.iter().filter(|came| came.1).map(|came| &came.2);
            let places = in_order.map(|pieces| left.iter().position(|left| left.1 == *pieces).expect("was sent"));
            prop_assert!(places.is_sorted());
        }
    }
}
