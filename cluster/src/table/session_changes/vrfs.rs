//! A session gets its VRF no later than its first PPP state, and then keeps it. Addresses therefore never move between
//! VRFs, and one VRF applies to all effects of a session.

use holdfast_protocol::SessionId;

use super::SessionTransaction;
use crate::extensions::{Extension, Extensions};
use crate::limits::{VRF_ID_MAX, VRFS_FROM};
use crate::records::Vrf;
use crate::table::address_index::OwningSession;
use crate::table::apply_result::Refusal;
use crate::table::vrf_addresses::{DEFAULT_VRF, vrf_id};

impl SessionTransaction<'_> {
    /// Checks and stages the VRFs that the command sets. It runs first, because the rows' addresses depend on them.
    pub(super) fn assign_vrfs(&mut self) -> Result<(), Refusal> {
        for change in self.extensions.iter().filter(|change| change.tag() == Some(Vrf::TAG)) {
            let Some(id) = change.session() else { continue };
            let refusal = |why| Err(Refusal::Malformed(why).of_session(Some(id)));
            let new = Extensions::default().after(change).ok().and_then(|list| list.get::<Vrf>());
            let Some(new) = new
                .filter(|vrf| self.table.version >= VRFS_FROM && (1..=VRF_ID_MAX.into()).contains(&vrf.id))
            else {
                return refusal("invalid VRF");
            };
            let has_logged_in = self.get(self.tunnel, id).is_some_and(|session| session.row.ppp.is_some());
            if self.vrf(id).map_or(has_logged_in, |old| old != new) {
                return refusal("a session cannot change its VRF");
            }
            self.vrfs.insert(id, new);
        }
        Ok(())
    }

    /// The VRF of a session of the command's tunnel.
    pub(super) fn vrf(&self, id: SessionId) -> Option<Vrf> {
        self.vrfs.get(&id).cloned().or_else(|| self.get(self.tunnel, id)?.extensions.get())
    }

    /// The ID of the VRF of a session in any tunnel.
    pub(super) fn vrf_id(&self, of: OwningSession) -> u32 {
        match self.vrfs.get(&of.session).filter(|_| of.tunnel == self.tunnel) {
            Some(vrf) => vrf.id,
            None => {
                self.get(of.tunnel, of.session).map_or(DEFAULT_VRF, |session| vrf_id(&session.extensions))
            }
        }
    }
}
