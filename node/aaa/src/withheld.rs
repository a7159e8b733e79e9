//! The addresses or prefixes that the pools keep from new sessions for a while. RADIUS can still assign them.

use std::collections::BTreeSet;

/// The withheld networks, by cause.
#[derive(Clone, Debug)]
pub struct Withheld<T> {
    pub blackholed: BTreeSet<T>,
    /// The sources of the probes of `holdfast verify`.
    pub probed: BTreeSet<T>,
}

impl<T> Default for Withheld<T> {
    fn default() -> Self {
        Self { blackholed: BTreeSet::new(), probed: BTreeSet::new() }
    }
}

impl<T: Copy + Ord> Withheld<T> {
    pub(crate) fn contains(&self, net: &T) -> bool {
        self.blackholed.contains(net) || self.probed.contains(net)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.blackholed.union(&self.probed)
    }

    /// Returns the networks that were withheld only before the change, or only after it.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Self)) -> BTreeSet<T> {
        let before = &self.blackholed | &self.probed;
        change(self);
        &before ^ &(&self.blackholed | &self.probed)
    }
}
