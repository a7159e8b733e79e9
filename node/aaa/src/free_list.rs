//! The free list of a pool. Addresses and prefixes are both stored as numbers, grouped by the part of the
//! pool that contains them. Each tunnel group (a set of tunnels with one owner node) prefers certain blocks
//! of the pool, called its slices.
//!
//! Every query is a lookup in sorted maps. None looks at more than [`CANDIDATES_MAX`] numbers, however large or full
//! the pool is.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use holdfast_config::pool_slices::PoolPartition;
use holdfast_protocol::Group;

/// How many free entries of other nodes' slices a node considers.
const CANDIDATES_MAX: usize = 512;

/// The context in which an address or prefix is allocated for a session.
#[derive(Clone, Copy)]
pub struct AllocationRequest<'a> {
    /// The session's tunnel group.
    pub group: Group,
    /// Returns whether this node owns a tunnel group. Other nodes rarely allocate from the slices (address
    /// blocks) that belong to such a group.
    pub is_own: &'a dyn Fn(Group) -> bool,
    /// The last Raft log index that every node that may still forward has applied. No node still forwards to
    /// the previous user of an address released up to this index. `u64::MAX` on a standalone node.
    pub horizon: u64,
}

impl fmt::Debug for AllocationRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AllocationRequest")
            .field("group", &self.group)
            .field("horizon", &self.horizon)
            .finish_non_exhaustive()
    }
}

/// The conditions under which a released address or prefix may be assigned to another user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HoldDown {
    pub(super) free_at: Duration,
    /// The Raft log index of the release, or a later one. A node that has not applied this index may still
    /// forward to the previous user.
    pub(super) index: u64,
}

/// An integer that identifies an address or a prefix in its pool.
pub(super) trait PositionInPool: Copy + Ord + Into<u128> {
    /// Returns the previous value, which must exist.
    fn before(self) -> Self;
    /// Returns the next value, which must exist.
    fn after(self) -> Self;
}

impl PositionInPool for u32 {
    fn before(self) -> Self {
        self - 1
    }

    fn after(self) -> Self {
        self + 1
    }
}

impl PositionInPool for u128 {
    fn before(self) -> Self {
        self - 1
    }

    fn after(self) -> Self {
        self + 1
    }
}

/// The free addresses or prefixes of a pool, with one bin per part of the pool.
#[derive(Debug)]
pub(super) struct FreeList<N> {
    /// Empty bins are removed.
    bins: BTreeMap<PoolPartition, PartitionFreeList<N>>,
}

impl<N> Default for FreeList<N> {
    fn default() -> Self {
        let bins = BTreeMap::new();
        Self { bins }
    }
}

/// The free entries in one part of the pool.
#[derive(Debug)]
struct PartitionFreeList<N> {
    /// Entries that were never assigned, as inclusive ranges from key to value.
    fresh: BTreeMap<N, N>,
    /// Released entries with their hold-downs, oldest first.
    released: BTreeSet<(HoldDown, N)>,
}

impl<N> Default for PartitionFreeList<N> {
    fn default() -> Self {
        Self { fresh: BTreeMap::new(), released: BTreeSet::new() }
    }
}

impl<N: PositionInPool> PartitionFreeList<N> {
    fn is_empty(&self) -> bool {
        self.fresh.is_empty() && self.released.is_empty()
    }

    /// Removes `number` from the never-assigned ranges, if it is there.
    fn take(&mut self, number: N) {
        let Some((&first, &last)) = self.fresh.range(..=number).next_back() else {
            return;
        };
        if last < number {
            return;
        }
        self.fresh.remove(&first);
        if first < number {
            self.fresh.insert(first, number.before());
        }
        if number < last {
            self.fresh.insert(number.after(), last);
        }
    }
}

impl<N: PositionInPool> FreeList<N> {
    /// Adds an inclusive range of never-assigned entries.
    pub(super) fn add(&mut self, part: PoolPartition, first: N, last: N) {
        self.bins.entry(part).or_default().fresh.insert(first, last);
    }

    /// Removes a never-assigned entry that is now assigned or reserved.
    pub(super) fn take(&mut self, part: PoolPartition, number: N) {
        self.change(part, |bin| bin.take(number));
    }

    /// Adds a released entry with its hold-down.
    pub(super) fn add_released(&mut self, part: PoolPartition, rest: HoldDown, number: N) {
        let bin = self.bins.entry(part).or_default();
        bin.take(number);
        bin.released.insert((rest, number));
    }

    /// Removes an entry that was added with [`Self::add_released`] and is now assigned again.
    pub(super) fn remove_released(&mut self, part: PoolPartition, rest: HoldDown, number: N) {
        self.change(part, |bin| {
            bin.released.remove(&(rest, number));
        });
    }

    /// Selects a free entry for a session, without removing it from the list.
    ///
    /// Searches the slices of the session's group first, then those of this node's other groups, which other
    /// nodes do not normally allocate from, and finally all slices (see [`borrow`]). Each step prefers a
    /// never-assigned entry, and then the one released longest ago. If a number cannot be assigned, `blocked` returns
    /// the inclusive range of unavailable numbers around it.
    pub(super) fn pick(
        &self,
        now: Duration,
        wait: Duration,
        request: AllocationRequest<'_>,
        blocked: &dyn Fn(N) -> Option<(N, N)>,
    ) -> Option<N> {
        let may = |rest: HoldDown| {
            let known = rest.index <= request.horizon || rest.free_at + wait <= now;
            rest.free_at <= now && known
        };
        let own = |(part, _): &(PoolPartition, &PartitionFreeList<N>)| part.each_group().all(request.is_own);
        let home =
            PoolPartition::of_group(request.group).filter_map(|part| Some((part, self.bins.get(&part)?)));
        let reusable = |bins: &mut dyn Iterator<Item = (PoolPartition, &PartitionFreeList<N>)>| {
            oldest_released(bins, may, blocked)
        };
        lowest_unused(home.clone(), blocked)
            .or_else(|| reusable(&mut home.clone()))
            .or_else(|| lowest_unused(self.bins_starting_at(request.group).filter(own), blocked))
            .or_else(|| reusable(&mut self.bins_starting_at(request.group).filter(own)))
            .or_else(|| {
                let bins = || self.bins_starting_at(request.group).map(|(_, bin)| bin);
                let unused = bins().flat_map(|bin| unused_from_the_top(bin, blocked));
                let released = bins().flat_map(|bin| bin.released.iter().take_while(|(rest, _)| may(*rest)));
                let released =
                    released.map(|(_, number)| *number).filter(|number| blocked(*number).is_none());
                borrow(unused.chain(released), request)
            })
    }

    /// Returns whether the hold-down time of any entry has passed, even if a node may still forward to its
    /// previous user.
    pub(super) fn has_expired_hold_down(&self, now: Duration) -> bool {
        let mut first = self.bins.values().filter_map(|bin| bin.released.first());
        first.any(|(rest, _)| rest.free_at <= now)
    }

    /// Iterates over all bins, starting at the group's own and wrapping around. Groups that have exhausted
    /// their own slices therefore search different bins first.
    fn bins_starting_at(&self, group: Group) -> impl Iterator<Item = (PoolPartition, &PartitionFreeList<N>)> {
        PoolPartition::of_group(group).flat_map(|own| {
            let behind = self.bins.range(own.to_last());
            let before = self.bins.range(own.from_first());
            behind.chain(before.filter(move |(part, _)| **part != own)).map(|(part, bin)| (*part, bin))
        })
    }

    fn change(&mut self, part: PoolPartition, change: impl FnOnce(&mut PartitionFreeList<N>)) {
        let Some(bin) = self.bins.get_mut(&part) else {
            return;
        };
        change(bin);
        if bin.is_empty() {
            self.bins.remove(&part);
        }
    }
}

/// Returns the lowest never-assigned entry of the first bin that has one.
fn lowest_unused<'a, N: PositionInPool + 'a>(
    mut bins: impl Iterator<Item = (PoolPartition, &'a PartitionFreeList<N>)>,
    blocked: &dyn Fn(N) -> Option<(N, N)>,
) -> Option<N> {
    let free = |(first, last): (&N, &N)| {
        let mut at = *first;
        while let Some((_, end)) = blocked(at) {
            at = Some(end).filter(|end| end < last)?.after();
        }
        Some(at)
    };
    bins.find_map(|(_, bin)| bin.fresh.iter().find_map(free))
}

/// Returns the never-assigned entries of a bin, highest first, because the slice's owner allocates from the low end.
fn unused_from_the_top<'a, N: PositionInPool>(
    bin: &'a PartitionFreeList<N>,
    blocked: &'a dyn Fn(N) -> Option<(N, N)>,
) -> impl Iterator<Item = N> {
    bin.fresh.iter().rev().flat_map(move |(first, last)| {
        let below = move |at: N| (at > *first).then(|| at.before());
        let free_from = move |mut at: N| {
            while let Some((begin, _)) = blocked(at) {
                at = below(begin)?;
            }
            Some(at)
        };
        std::iter::successors(free_from(*last), move |at| free_from(below(*at)?))
    })
}

/// Selects one of the entries of other nodes' slices, so that nodes that borrow at the same time select different ones.
///
/// Each entry is lent to one tunnel group, and a node takes those of its own groups first. When they are used up, the
/// session's group decides, which no other node has.
fn borrow<N: PositionInPool>(
    candidates: impl Iterator<Item = N>,
    request: AllocationRequest<'_>,
) -> Option<N> {
    // Fibonacci hashing spreads consecutive numbers evenly.
    let scatter =
        |number: u128| (number.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 120) as u8;
    let mut others = Vec::new();
    for number in candidates.take(CANDIDATES_MAX) {
        if (request.is_own)(Group::new(scatter(number.into()))) {
            return Some(number);
        }
        others.push(number);
    }
    others.get(usize::from(scatter(request.group.get().into())) * others.len() / 256).copied()
}

/// Returns the entry that was released longest ago, if its hold-down has ended.
fn oldest_released<'a, N: PositionInPool + 'a>(
    bins: impl Iterator<Item = (PoolPartition, &'a PartitionFreeList<N>)>,
    may: impl Fn(HoldDown) -> bool,
    blocked: &dyn Fn(N) -> Option<(N, N)>,
) -> Option<N> {
    let free = |(_, number): &&(HoldDown, N)| blocked(*number).is_none();
    bins.filter_map(|(_, bin)| bin.released.iter().find(free))
        .filter(|(rest, _)| may(*rest))
        .min()
        .map(|(_, number)| *number)
}
