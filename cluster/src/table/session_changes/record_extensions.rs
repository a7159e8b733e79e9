//! Selects the extensions that a pending accounting record keeps, because it can outlive its session and tunnel.

use holdfast_protocol::TunnelId;

use super::{AccountingEvent, ChangedSessions};
use crate::Table;
use crate::commands::ExtensionChange;
use crate::extensions::Extensions;
use crate::limits::NAS_ATTRIBUTES_FROM;
use crate::records::{NasAttributes, Vrf};

impl Table {
    /// Call this before `changed` is merged, while the table still has the sessions that the command removes.
    pub(super) fn record_extensions(
        &self,
        id: TunnelId,
        event: &AccountingEvent,
        changed: &ChangedSessions,
    ) -> Extensions {
        let Some(session) = event.session.id().filter(|_| self.version >= NAS_ATTRIBUTES_FROM) else {
            return Extensions::default();
        };
        let tunnel = &self.tunnels[&id];
        let (list, vrf) = match changed.get(&(id, session)) {
            Some(Some(after)) => (Some(&after.extensions), after.extensions.get::<Vrf>()),
            _ => (
                tunnel.session_extensions(session),
                self.just_removed.get(&(id, session)).and_then(Extensions::get),
            ),
        };
        let nas = list.into_iter().chain([&tunnel.extensions]).find_map(Extensions::only::<NasAttributes>);
        let nas = nas.unwrap_or_default();
        vrf.and_then(|vrf| nas.after(&ExtensionChange::set(&vrf)).ok()).unwrap_or(nas)
    }
}
