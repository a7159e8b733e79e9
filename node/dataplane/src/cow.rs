//! Copy-on-write collections for the forwarding table that all packet threads share.
//!
//! A clone takes constant time. The first change after it copies one small page and the two lists of pointers above
//! that page. Unlike the trees of general persistent collections, these have a fixed depth and dense pages, because
//! every packet makes several lookups.

use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use crate::routes::{BuildTrustedKeyHasher, TrustedKeyMap};

const PAGES_PER_DIRECTORY: usize = 64;
const SLOTS_PER_PAGE: usize = 16;
/// A map gets another page when its pages have this many entries on average.
const ENTRIES_PER_PAGE: usize = 96;

type Directory<P> = [Option<Arc<P>>; PAGES_PER_DIRECTORY];

/// A sparse array of pages.
#[derive(Clone, Debug, Default)]
struct Pages<P>(Arc<[Option<Arc<Directory<P>>>]>);

impl<P: Clone + Default> Pages<P> {
    #[inline]
    fn get(&self, page: usize) -> Option<&P> {
        self.0.get(page / PAGES_PER_DIRECTORY)?.as_ref()?[page % PAGES_PER_DIRECTORY].as_deref()
    }

    /// Creates the page if it is missing, and copies it if a clone has it too.
    fn make_mut(&mut self, page: usize) -> &mut P {
        let at = page / PAGES_PER_DIRECTORY;
        if at >= self.0.len() {
            self.0 = (0..=at).map(|at| self.0.get(at).cloned().flatten()).collect();
        }
        let directory = Arc::make_mut(&mut self.0)[at].get_or_insert_with(|| Arc::new([const { None }; _]));
        Arc::make_mut(Arc::make_mut(directory)[page % PAGES_PER_DIRECTORY].get_or_insert_default())
    }

    fn iter(&self) -> impl Iterator<Item = &P> {
        self.0.iter().flatten().flat_map(|directory| directory.iter().flatten().map(Arc::as_ref))
    }
}

/// Values at small indexes.
#[derive(Clone, Debug)]
pub(crate) struct CowArray<T> {
    pages: Pages<[Option<T>; SLOTS_PER_PAGE]>,
    len: usize,
}

impl<T> Default for CowArray<T> {
    fn default() -> Self {
        Self { pages: Pages::default(), len: 0 }
    }
}

impl<T: Clone> CowArray<T> {
    #[inline]
    pub(crate) fn get(&self, index: u32) -> Option<&T> {
        self.pages.get(index as usize / SLOTS_PER_PAGE)?[index as usize % SLOTS_PER_PAGE].as_ref()
    }

    pub(crate) fn get_mut(&mut self, index: u32) -> Option<&mut T> {
        self.get(index)?;
        self.slot(index).as_mut()
    }

    pub(crate) fn insert(&mut self, index: u32, value: T) -> Option<T> {
        let old = self.slot(index).replace(value);
        self.len += usize::from(old.is_none());
        old
    }

    pub(crate) fn remove(&mut self, index: u32) -> Option<T> {
        self.get(index)?;
        self.len -= 1;
        self.slot(index).take()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.pages.iter().flatten().flatten()
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    fn slot(&mut self, index: u32) -> &mut Option<T> {
        &mut self.pages.make_mut(index as usize / SLOTS_PER_PAGE)[index as usize % SLOTS_PER_PAGE]
    }
}

/// A hash map that grows by splitting one page at a time (linear hashing). An attacker must not be able to choose the
/// keys.
#[derive(Clone, Debug)]
pub(crate) struct CowMap<K, V> {
    pages: Pages<TrustedKeyMap<K, V>>,
    last_page: usize,
    /// The smallest mask that covers `last_page`.
    mask: usize,
    len: usize,
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self { pages: Pages::default(), last_page: 0, mask: 0, len: 0 }
    }
}

impl<K: Clone + Eq + Hash, V: Clone> CowMap<K, V> {
    #[inline]
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.pages.get(self.page_of(key))?.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.get(key)?;
        self.pages.make_mut(self.page_of(key)).get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let old = self.pages.make_mut(self.page_of(&key)).insert(key, value);
        self.len += usize::from(old.is_none());
        if self.len > (self.last_page + 1) * ENTRIES_PER_PAGE {
            self.split_page();
        }
        old
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.get(key)?;
        self.len -= 1;
        self.pages.make_mut(self.page_of(key)).remove(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.pages.iter().flatten()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    fn page_of(&self, key: &K) -> usize {
        // Hashing twice makes these bits independent of those that select the bucket within the page.
        let hasher = BuildTrustedKeyHasher::default();
        let page = hasher.hash_one(hasher.hash_one(key)) as usize & self.mask;
        if page > self.last_page { page & (self.mask >> 1) } else { page }
    }

    fn split_page(&mut self) {
        self.last_page += 1;
        self.mask |= self.last_page;
        let old = self.last_page & (self.mask >> 1);
        let entries = std::mem::take(self.pages.make_mut(old)).into_iter();
        let (staying, moving) = entries.partition(|(key, _)| self.page_of(key) == old);
        *self.pages.make_mut(old) = staying;
        *self.pages.make_mut(self.last_page) = moving;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn every_clone_keeps_the_contents_that_it_had(steps in prop::collection::vec((0..3_000u32, 0..4u8), 4_000)) {
            let mut current = (CowMap::default(), CowArray::default(), BTreeMap::new());
            let mut clones = Vec::new();
            for (step, (key, kind)) in steps.into_iter().enumerate() {
                let (map, array, model) = &mut current;
                let results = match kind {
                    0 => [map.remove(&key), array.remove(key), model.remove(&key)],
                    1 => [map.get_mut(&key), array.get_mut(key), model.get_mut(&key)].map(|it| Some(std::mem::replace(it?, step))),
                    _ => [map.insert(key, step), array.insert(key, step), model.insert(key, step)],
                };
                prop_assert_eq!(results, [results[2]; 3]);
                clones.extend((step % 300 == 0).then(|| current.clone()));
            }
            for (map, array, model) in clones {
                prop_assert!(model.iter().all(|(key, value)| map.get(key) == Some(value)));
                prop_assert!(array.values().eq(model.values()));
                prop_assert_eq!([map.iter().count(), map.len, array.len()], [model.len(); 3]);
            }
        }
    }

    #[test]
    fn consecutive_addresses_and_prefixes_fill_the_pages_evenly() {
        for shift in [0, 16, 64, 72, 80, 96] {
            let mut map = CowMap::default();
            (0..100_000u128).for_each(|number| _ = map.insert(number << shift, ()));
            let largest = map.pages.iter().map(TrustedKeyMap::len).max();
            assert!(largest < Some(4 * ENTRIES_PER_PAGE), "shift {shift}: {largest:?}");
        }
    }

    #[test]
    fn change_copies_only_its_own_page() {
        let mut map = CowMap::default();
        (0..20_000u32).for_each(|key| _ = map.insert(key, 0));
        let before = map.clone();
        map.insert(7, 1);
        map.remove(&20_000);
        let pairs = map.pages.iter().zip(before.pages.iter());
        assert_eq!(pairs.filter(|(new, old)| !std::ptr::eq(*new, *old)).count(), 1);
    }
}
