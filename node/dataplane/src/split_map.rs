//! A hash map for an entry per session, which grows in small steps.
//!
//! A plain hash map moves all entries when it doubles. The maps of all nodes would do so at the same number
//! of sessions, and stop forwarding for tenths of a second. This one has parts of different sizes, which
//! double at different times.

use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, Hash};

use super::routes::{BuildTrustedKeyHasher, TrustedKeyMap};

const PARTS: usize = 48;

/// A hash map split into parts that resize independently. As for [`TrustedKeyMap`], an attacker must not be
/// able to choose the keys.
#[derive(Debug)]
pub struct PartitionedHashMap<K, V>([TrustedKeyMap<K, V>; PARTS]);

impl<K, V> Default for PartitionedHashMap<K, V> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| TrustedKeyMap::default()))
    }
}

impl<K: Hash + Eq, V> PartitionedHashMap<K, V> {
    #[inline]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0[part(key)].get(key)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0[part(key)].get_mut(key)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        self.0[part(&key)].entry(key)
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0[part(&key)].insert(key, value)
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.0[part(key)].remove(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().flatten()
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(TrustedKeyMap::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(TrustedKeyMap::is_empty)
    }
}

#[inline]
fn part(key: &impl Hash) -> usize {
    // The best-mixed 12 bits: the top of the product, which the hasher rotates left by 26. A part takes its bucket from
    // the bits below them.
    let bits = (BuildTrustedKeyHasher::default().hash_one(key) >> 14) as usize & 0xfff;
    // Map these bits to a part along a parabola whose slope doubles from start to end, so that the first part
    // gets twice as many keys as the last.
    (bits * (bits + 0x2000)) >> 20
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_capacity_grows_in_small_steps_with_consecutive_keys() {
        let (mut map, mut before) = (PartitionedHashMap::default(), 0);
        for key in 0..300_000_u32 {
            assert_eq!(map.insert(key, !key), None);
            if key.is_multiple_of(1_000) {
                let capacity: usize = map.0.iter().map(TrustedKeyMap::capacity).sum();
                assert!(key < 50_000 || capacity <= before + before / 8, "{before} to {capacity} at {key}");
                before = capacity;
            }
        }
        assert_eq!(map.len(), 300_000);
        assert!((0..300_000).all(|key| map.remove(&key) == Some(!key)) && map.is_empty());
    }
}
