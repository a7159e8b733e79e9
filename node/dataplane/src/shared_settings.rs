//! Writes the settings that a session's forwarding tables share instead of copying them: rate limits, MTU, interface
//! identifier, DNS servers and the target of tunnel switching.
//!
//! Each table applies the updates at its own pace. If the tables wrote these settings, one that lags would restore
//! old values, from which another would then derive an XDP entry or an MTU that nothing corrects. One writer therefore
//! applies each update first, and the tables only [follow](crate::ForwardingTable::follow). A table that lags may read
//! a value early, but derives everything again when it gets the update for that value.

use std::sync::Arc;

use holdfast_protocol::SessionIds;

use crate::routes::TrustedKeyMap;
use crate::{SharedSessionState, TableUpdate};

/// The only writer of the shared settings of a node's sessions.
#[derive(Debug, Default)]
pub struct SharedSettingsWriter {
    /// By tunnel ID and session ID, which is all that [`TableUpdate::Onward`] has.
    sessions: TrustedKeyMap<u16, TrustedKeyMap<u16, Arc<SharedSessionState>>>,
}

impl SharedSettingsWriter {
    /// Must be called before any table gets the update.
    pub fn apply(&mut self, update: &TableUpdate) {
        write(update, |(tunnel, session)| self.sessions.get(&tunnel.get())?.get(&session.get()));
        match update {
            TableUpdate::Session(entry) => {
                let sessions = self.sessions.entry(entry.tunnel.get()).or_default();
                sessions.insert(entry.session.get(), entry.shared.clone());
            }
            TableUpdate::RemoveSession(tunnel, session) => {
                self.sessions.entry(tunnel.get()).and_modify(|sessions| _ = sessions.remove(&session.get()));
            }
            TableUpdate::RemoveTunnel(tunnel) => _ = self.sessions.remove(&tunnel.get()),
            _ => {}
        }
    }
}

/// Writes the settings in `update`. `find` returns the state that a session had before it.
pub(crate) fn write<'a>(
    update: &TableUpdate,
    find: impl FnOnce(SessionIds) -> Option<&'a Arc<SharedSessionState>>,
) {
    match update {
        TableUpdate::Session(entry) => {
            entry.shared.buckets.set(&entry.limits);
            entry.shared.set_takes(entry.mtu);
            entry.shared.set_interface_id(entry.interface_id);
            entry.shared.set_name_servers(entry.name_servers.clone());
            if let Some(known) = find((entry.tunnel, entry.session)) {
                entry.shared.set_onward(known.onward());
            }
        }
        TableUpdate::Onward(ids, target) => {
            if let Some(shared) = find(*ids) {
                shared.set_onward(*target);
            }
        }
        _ => {}
    }
}
