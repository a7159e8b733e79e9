//! The part of [`ForwardingUpdater`] that handles Ethernet pseudowires.

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::records::{SessionRow, TunnelRow, TunnelState};
use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::ethernet::{EthernetPseudowireEntry, StaticPseudowireKey};
use holdfast_lns::reason;
use holdfast_lns::rows::ethernet;
use holdfast_protocol::v3::Cookie;
use holdfast_protocol::v3::iana::pseudowire_type::ETHERNET_VLAN;
use holdfast_protocol::{SessionIds, TunnelId};

use super::ForwardingUpdater;
use crate::forwarding::trunk_ownership::{AppliedLogPosition, TrunkOwnership};
use crate::indexes::directory::TunnelIndexEntry;

impl ForwardingUpdater {
    /// Attaches pseudowires to their Ethernet interface (trunk), once the nodes that owned them before have
    /// detached. See [`TrunkOwnership::take_attached`].
    pub fn attach_circuits(
        &mut self,
        now: Duration,
        timeout: Duration,
        has_applied: impl Fn(NodeId, u64) -> bool,
    ) {
        for ids in self.trunk_owners.take_attached(now, timeout, has_applied) {
            self.dataplane.update(TableUpdate::Attach(ids, true));
        }
    }

    /// See [`TrunkOwnership::advance_clock`].
    pub(crate) fn advance_trunk_clock(&mut self, now: Duration, lease_wait: Duration) {
        self.trunk_owners.advance_clock(now, lease_wait);
    }

    /// See [`TrunkOwnership::note_fenced`].
    pub(crate) fn note_fenced(&mut self, node: NodeId) {
        self.trunk_owners.note_fenced(node);
    }

    pub(super) fn change_holders(&mut self, change: impl FnOnce(&mut TrunkOwnership, AppliedLogPosition)) {
        let applied = AppliedLogPosition { index: self.applied, at: self.now };
        change(&mut self.trunk_owners, applied);
        for ids in self.trunk_owners.take_detached() {
            self.dataplane.update(TableUpdate::Attach(ids, false));
        }
    }

    /// Adds or updates a pseudowire. This must precede the session's own update, so that no packet thread
    /// treats it as a PPP session.
    pub(super) fn put_circuit(&mut self, ids: SessionIds, row: &SessionRow) {
        let Some(circuit) = row.ethernet.as_deref() else { return };
        let stations = self.directory.circuits().put(ids, circuit, row.is_open());
        // A session that this side has requested has no pseudowire before the peer's answer.
        let Some((wire, tunnel)) = row.pseudowire.as_deref().zip(self.directory.tunnel(ids.0)) else {
            return;
        };
        let attachment = ethernet::attachment(circuit);
        let fixed = circuit.static_id.and_then(|id| match id {
            0 => Some(StaticPseudowireKey::Keyed(tunnel.peer.ip(), tunnel.local?.ip())),
            id => Some(StaticPseudowireKey::Id(tunnel.peer, id)),
        });
        let entry = EthernetPseudowireEntry {
            attachment: attachment.clone(),
            carries_tag: wire.kind == u32::from(ETHERNET_VLAN),
            broadcast_rate: circuit.broadcast_rate,
            link_control: circuit.link_control,
            fixed,
            previous_cookie: Cookie::new(&circuit.previous_cookie)
                .filter(|cookie| !cookie.as_bytes().is_empty()),
            stations,
        };
        self.dataplane.update(TableUpdate::Circuit(ids, Box::new(entry)));
        if row.is_open() {
            self.change_holders(|holders, applied| holders.put(applied, ids, attachment, circuit.generation));
        }
    }

    /// Updates the pseudowire index for an L2TPv3 tunnel whose previous state was `before`.
    pub(super) fn update_v3_tunnel(
        &self,
        id: TunnelId,
        row: &TunnelRow,
        facts: &TunnelIndexEntry,
        before: Option<TunnelState>,
    ) {
        let (circuits, peer) = (self.directory.circuits(), facts.peer.ip());
        let is_live = matches!(row.state(), TunnelState::HalfOpen | TunnelState::Established);
        circuits.set_tunnel(peer, (row.created_ms, id), is_live);
        if row.state() == TunnelState::Established {
            circuits.set_unreached(peer, None);
        } else if !is_live
            && before == Some(TunnelState::HalfOpen)
            && row.profile.starts_with(ethernet::PREFIX)
        {
            circuits.set_unreached(peer, Some(reason::of_unopened_tunnel(row.close_reason.as_ref())));
        }
    }
}
