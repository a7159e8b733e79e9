//! Stores the NAS attributes with which each call began. A RADIUS server derives a session's key from them, so they
//! must not follow later changes of the configuration.
//!
//! The tunnel's attributes are written once, and also cover the calls of an earlier release that stored none. A call
//! gets its own only if the configuration has changed since, so most sessions need no memory for them.

use std::sync::Arc;

use holdfast_cluster::records::{NasAttributes, SessionRow, TunnelState};
use holdfast_protocol::SessionId;

use super::Tunnel;
use crate::Now;

impl Tunnel {
    /// Sets the attributes for new calls, or `None` to store none.
    pub fn set_nas_attributes(&mut self, configured: Option<Arc<NasAttributes>>) {
        self.configured_nas = configured;
    }

    /// Stores the attributes at once if the restored row has none, so that a reload cannot change them for its calls.
    pub fn store_missing_nas_attributes(&mut self, now: Now) {
        self.store_nas_of_tunnel();
        if self.has_new_notes {
            self.process_pending(now);
        }
    }

    /// Registers a new call, and completes its first row.
    pub(super) fn add_call(&mut self, session: SessionId, row: &mut SessionRow) {
        self.sessions.insert(session);
        self.store_nas_of_tunnel();
        if let Some((configured, of_tunnel)) = self.configured_nas.as_deref().zip(self.notes.nas.as_deref())
            && configured != of_tunnel
        {
            row.nas = Some(Box::new(configured.clone()));
        }
    }

    pub(super) fn store_nas_of_tunnel(&mut self) {
        if self.notes.nas.is_none()
            && self.state_now() == TunnelState::Established
            && let Some(configured) = self.configured_nas.as_deref().cloned()
        {
            self.change_notes().nas = Some(Box::new(configured));
        }
    }
}
