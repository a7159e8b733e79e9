//! Chooses the lines with which a line is compared. The size of the sample bounds the cost of a verdict, and
//! every node chooses the same sample.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The size of the sample, in lines: of the line's own LAC, of all other LACs together, and in all.
pub(super) const NEIGHBOURS_MAX: usize = 32;
const OTHER_LINES_MAX: usize = 48;
pub const LINES_MAX: usize = NEIGHBOURS_MAX + OTHER_LINES_MAX;
const OTHER_LACS_MAX: usize = 6;

/// Keeps the lines whose IDs have the lowest hashes.
#[derive(Debug)]
pub struct LineSample {
    size: usize,
    lowest: BinaryHeap<(u64, u32)>,
}

impl LineSample {
    pub fn of_own_lac() -> Self {
        Self { size: NEIGHBOURS_MAX, lowest: BinaryHeap::new() }
    }

    /// The sample of one out of `lacs` other LACs.
    pub fn of_other_lac(lacs: usize) -> Self {
        Self { size: OTHER_LINES_MAX / lacs.max(1), lowest: BinaryHeap::new() }
    }

    /// Offers a line. `is_eligible` is called for few lines, so it may cost cache misses.
    pub fn offer(&mut self, id: u32, is_eligible: impl FnOnce() -> bool) {
        let entry = (BuildHasherDefault::<DefaultHasher>::new().hash_one(id), id);
        if (self.lowest.len() < self.size || Some(&entry) < self.lowest.peek()) && is_eligible() {
            self.lowest.push(entry);
            if self.lowest.len() > self.size {
                self.lowest.pop();
            }
        }
    }

    pub fn into_ids(self) -> impl Iterator<Item = u32> {
        self.lowest.into_sorted_vec().into_iter().map(|(_, id)| id)
    }
}

/// Chooses among LACs, each given with its profile and number of sessions. The profiles take turns with their
/// largest LACs, so that one large carrier does not pass for all carriers.
pub fn other_lacs<L, P: Ord>(lacs: impl Iterator<Item = (L, P, u64)>) -> Vec<L> {
    let mut lacs: Vec<_> = lacs.filter(|(_, _, sessions)| *sessions > 0).collect();
    lacs.sort_by_key(|(_, _, sessions)| Reverse(*sessions));
    let mut turns = BTreeMap::new();
    let with_turn =
        |(lac, profile, _)| (*turns.entry(profile).and_modify(|turn| *turn += 1).or_insert(0), lac);
    let mut lacs: Vec<(u32, L)> = lacs.into_iter().map(with_turn).collect();
    lacs.sort_by_key(|(turn, _)| *turn);
    lacs.into_iter().take(OTHER_LACS_MAX).map(|(_, lac)| lac).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_of_100_000_lines_is_small_and_independent_of_their_order() {
        let [mut one, mut other] = [(); 2].map(|()| LineSample::of_own_lac());
        for id in 0..100_000 {
            one.offer(id, || true);
            other.offer(99_999 - id, || true);
        }
        let [one, other] = [one, other].map(|sample| Vec::from_iter(sample.into_ids()));
        assert_eq!((one.len(), &one), (NEIGHBOURS_MAX, &other));
    }

    #[test]
    fn a_small_carrier_is_sampled_beside_a_large_one() {
        let large = (0..50).map(|lac| (lac, "large", 2_000));
        assert_eq!(other_lacs(large.chain([(50, "small", 5), (51, "idle", 0)])), [0, 50, 1, 2, 3, 4]);
    }
}
