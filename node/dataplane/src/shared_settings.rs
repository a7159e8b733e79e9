//! Writes the settings that a session's forwarding tables share instead of copying them: rate limits, MTU, interface
//! identifier, DNS servers and the target of tunnel switching.
//!
//! Each table applies the updates at its own pace. If the tables wrote these settings, one that lags would restore
//! old values, from which another would then derive an XDP entry or an MTU that nothing corrects. One writer therefore
//! applies each update first, and the tables only [follow](crate::ForwardingTable::follow). A table that lags may read
//! a value early, but derives everything again when it gets the update for that value.

use holdfast_protocol::SessionIds;

use crate::{ForwardingTable, TableUpdate};

/// Writes the settings in `update`, before any table gets it. `table` must have applied all earlier updates.
pub fn write(table: &ForwardingTable, update: &TableUpdate) {
    let find = |(tunnel, session): SessionIds| {
        Some(&table.session(table.find_session(tunnel.get(), session.get())?).shared)
    };
    match update {
        TableUpdate::Session(entry) => {
            entry.shared.buckets.set(&entry.limits);
            entry.shared.set_takes(entry.mtu);
            entry.shared.set_interface_id(entry.interface_id);
            entry.shared.set_dns_servers(entry.name_servers.clone());
            if let Some(known) = find((entry.tunnel, entry.session)) {
                entry.shared.set_other_leg(known.other_leg());
            }
        }
        TableUpdate::OtherLeg(ids, target) if let Some(shared) = find(*ids) => shared.set_other_leg(*target),
        _ => {}
    }
}
