//! Stores the NAS attributes with which each call began. A RADIUS server derives a session's key from them, so they
//! must not follow later changes of the configuration.
//!
//! The tunnel's entry is written once, and also covers the calls from before table version 17. A call gets its own
//! entry only if the configuration has changed since, so most sessions need no memory for one.

use std::sync::Arc;

use holdfast_cluster::commands::ExtensionChange;
use holdfast_cluster::records::{NasAttributes, TunnelState};
use holdfast_protocol::SessionId;

use super::Tunnel;
use crate::Now;

#[derive(Debug, Default)]
pub(super) struct NasState {
    configured: Option<Arc<NasAttributes>>,
    /// The tunnel's entry, whether stored or only proposed.
    of_tunnel: Option<Arc<NasAttributes>>,
}

impl Tunnel {
    /// Sets the attributes for new calls, or `None` to store none. Call it after [`Self::restore_extensions`].
    pub fn set_nas_attributes(&mut self, configured: Option<Arc<NasAttributes>>) {
        self.nas.configured = configured;
    }

    /// Stores the attributes at once if the restored row has none, so that a reload cannot change them for its calls.
    pub fn store_missing_nas_attributes(&mut self, now: Now) {
        self.store_nas_of_tunnel();
        if !self.extension_changes.is_empty() {
            self.process_pending(now);
        }
    }

    /// Registers a new call, whose row must be in the next proposal.
    pub(super) fn add_call(&mut self, session: SessionId) {
        self.sessions.insert(session);
        self.store_nas_of_tunnel();
        if let NasState { configured: Some(configured), of_tunnel: Some(of_tunnel) } = &self.nas
            && configured != of_tunnel
        {
            self.extension_changes.push(ExtensionChange::set(&**configured).of_session(session));
        }
    }

    pub(super) fn store_nas_of_tunnel(&mut self) {
        if let NasState { configured: Some(configured), of_tunnel: None } = &self.nas
            && self.state_now() == TunnelState::Established
        {
            let stored = self.extension(None).map(Arc::new);
            if stored.is_none() {
                self.extension_changes.push(ExtensionChange::set(&**configured));
            }
            self.nas.of_tunnel = Some(stored.unwrap_or_else(|| configured.clone()));
        }
    }
}
