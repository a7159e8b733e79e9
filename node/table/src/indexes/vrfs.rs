//! The VRF of each session, and the IPv4 addresses of the sessions outside the default VRF.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use dashmap::DashMap;
use holdfast_cluster::records::Vrf;
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::vrf;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

/// On a node without VRFs, this index is empty.
#[derive(Debug, Default)]
pub struct VrfIndex {
    sessions: DashMap<SessionIds, Arc<Vrf>, BuildTrustedKeyHasher>,
    /// The VRFs of the logins that this node has granted, which the table may not have yet.
    granted: DashMap<SessionIds, VrfId, BuildTrustedKeyHasher>,
    totals: Mutex<Totals>,
}

#[derive(Debug, Default)]
struct Totals {
    sessions: BTreeMap<(VrfId, String), u64>,
    /// The session is always set; `None` serves only as the lower bound of a search.
    addresses: BTreeSet<(Ipv4Addr, Option<SessionIds>)>,
}

impl VrfIndex {
    /// A session's stored VRF, or `None` for the default VRF.
    pub fn of(&self, ids: SessionIds) -> Option<Arc<Vrf>> {
        self.sessions.get(&ids).map(|vrf| vrf.clone())
    }

    pub fn id(&self, ids: SessionIds) -> VrfId {
        self.sessions.get(&ids).map_or(VrfId::DEFAULT, |stored| vrf::id(&stored))
    }

    /// The name of a session's VRF, which is empty for the default VRF.
    pub fn name(&self, ids: SessionIds) -> String {
        self.of(ids).map(|vrf| vrf.name.clone()).unwrap_or_default()
    }

    /// The VRF in which a session has or reserves its addresses.
    pub fn granted(&self, ids: SessionIds) -> VrfId {
        self.granted.get(&ids).map_or_else(|| self.id(ids), |vrf| *vrf)
    }

    /// Records the VRF of a login at this node. Returns `false` if an earlier login of the call has got another one.
    pub fn grant(&self, ids: SessionIds, vrf: VrfId) -> bool {
        *self.granted.entry(ids).or_insert(vrf) == vrf
    }

    pub fn forget_grant(&self, ids: SessionIds) {
        self.granted.remove(&ids);
    }

    /// The number of sessions in each VRF that has any, by its ID and name.
    pub fn in_use(&self) -> BTreeMap<(VrfId, String), u64> {
        self.totals.lock().sessions.clone()
    }

    /// The sessions that have this address in any VRF but the default one.
    pub fn holders(&self, address: Ipv4Addr) -> Vec<SessionIds> {
        let totals = self.totals.lock();
        totals
            .addresses
            .range((address, None)..)
            .map_while(|(found, ids)| ids.filter(|_| *found == address))
            .collect()
    }

    /// A session's VRF never changes once it is set.
    pub(crate) fn put(&self, ids: SessionIds, stored: Vrf) {
        if !self.sessions.contains_key(&ids) {
            *self.totals.lock().sessions.entry((vrf::id(&stored), stored.name.clone())).or_default() += 1;
            self.sessions.insert(ids, Arc::new(stored));
        }
    }

    pub(crate) fn remove(&self, ids: SessionIds) {
        let Some((_, stored)) = self.sessions.remove(&ids) else {
            return;
        };
        let (counts, key) = (&mut self.totals.lock().sessions, (vrf::id(&stored), stored.name.clone()));
        if let Some(count @ 2..) = counts.remove(&key) {
            counts.insert(key, count - 1);
        }
    }

    pub(crate) fn set_address(&self, ids: SessionIds, address: Ipv4Addr, is_held: bool) {
        match is_held {
            true => self.totals.lock().addresses.insert((address, Some(ids))),
            false => self.totals.lock().addresses.remove(&(address, Some(ids))),
        };
    }
}
