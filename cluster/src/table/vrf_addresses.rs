//! Keeps one address index for each VRF, so that VRFs can use the same addresses.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Table;
use super::address_index::{AddressIndex, ReleasedRange};
use crate::records::{Prefix, SessionRow};

/// The ID of the default VRF.
pub(super) const DEFAULT_VRF: u32 = 0;

/// The address indexes by VRF ID. Changes can be rolled back to the last `commit`.
#[derive(Clone, Debug, Default)]
pub(crate) struct VrfAddresses {
    indexes: BTreeMap<u32, AddressIndex>,
    /// The VRFs that may have uncommitted changes.
    changed: Vec<u32>,
    /// See [`AddressIndex::unchecked`].
    pub(crate) unchecked: bool,
}

pub(super) fn vrf_id(row: &SessionRow) -> u32 {
    row.grant.vrf.as_ref().map_or(DEFAULT_VRF, |vrf| vrf.id)
}

impl VrfAddresses {
    pub(crate) fn insert(&mut self, vrf: u32, index: AddressIndex) {
        self.indexes.insert(vrf, index);
    }

    pub(crate) fn of(&self, vrf: u32) -> Option<&AddressIndex> {
        self.indexes.get(&vrf)
    }

    pub(crate) fn change(&mut self, vrf: u32) -> &mut AddressIndex {
        if self.changed.last() != Some(&vrf) {
            self.changed.push(vrf);
        }
        let index = self.indexes.entry(vrf).or_default();
        (index.vrf, index.unchecked) = (vrf, self.unchecked);
        index
    }

    pub(crate) fn commit(&mut self) {
        self.finish(AddressIndex::commit);
    }

    pub(crate) fn rollback(&mut self) {
        self.finish(AddressIndex::rollback);
    }

    fn finish(&mut self, finish: fn(&mut AddressIndex)) {
        for vrf in self.changed.drain(..) {
            self.indexes.entry(vrf).and_modify(finish);
        }
    }

    /// Returns all released ranges, sorted by VRF and address.
    pub(crate) fn releases_by_address(&self) -> Vec<&Arc<ReleasedRange>> {
        self.indexes.values().flat_map(AddressIndex::releases_by_address).collect()
    }

    /// See [`AddressIndex::erase_users`].
    pub(crate) fn erase_users(&mut self, now_ms: u64, erases: impl Fn(&[u8], u64) -> bool) {
        self.indexes.values_mut().for_each(|index| index.erase_users(now_ms, &erases));
    }
}

impl Table {
    /// Like [`Self::released`], for the addresses and prefixes of the VRF with this ID. 0 is the default VRF.
    pub fn released_in_vrf(&self, vrf: u32) -> impl Iterator<Item = (Prefix, u64, Arc<[u8]>)> + '_ {
        let releases = self.addresses.of(vrf).into_iter().flat_map(AddressIndex::releases);
        releases.map(|release| {
            (release.span.to_prefix(), release.hold_down_left_ms(self.now_ms), release.user.clone())
        })
    }
}
