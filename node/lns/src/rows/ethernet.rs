//! Ethernet pseudowires (RFC 4719, RFC 8159) in the rows of the session table.
//!
//! Such a session has no PPP and no actor of its own: its tunnel writes its row. The row still has a PPP
//! part with the name, and a grant with the rates and the accounting group, so that accounting, counters and the
//! history treat it like any session.

use std::net::SocketAddr;

use holdfast_cluster::records::{
    ControlRow, EthernetRow, Identity, PppRow, Service, SessionRow, TunnelRow, TunnelState,
};
use holdfast_dataplane::ethernet::{TrunkAttachment, Vlan};
use holdfast_protocol::TunnelId;
use holdfast_protocol::v3::Pseudowire;

use crate::Now;

/// The prefix of a pseudowire's name in session lists. An outbound tunnel for pseudowires also uses it in its
/// `profile` field, followed by the name of the peer's `[[lac]]`.
pub const PREFIX: &str = "pseudowire:";

/// A static pseudowire's tunnel stores this prefix and the pseudowire's name in its `profile` field.
pub const STATIC_PREFIX: &str = "static:";

/// The configuration of an Ethernet pseudowire.
#[derive(Clone, Debug, PartialEq)]
pub struct PseudowireSettings {
    /// The Ethernet part of the session's row.
    pub ethernet: EthernetRow,
    /// The rate limits.
    pub service: Service,
    /// The RADIUS server group for accounting; empty for none.
    pub accounting: String,
    /// The session to request. For a static pseudowire, all of its state.
    pub wire: Pseudowire,
    /// The first sequence number of a new static session. Without signalling, the peer cannot learn that the
    /// session is new.
    pub first_number: u64,
    /// The length of the cookie that a signalling peer must send; see [`crate::rows::v3::mirror`].
    pub cookie: Option<crate::rows::v3::CookieLength>,
}

impl PseudowireSettings {
    /// Writes the settings into a session's row. Values that were fixed when the session began are preserved.
    pub fn write(&self, row: &mut SessionRow) {
        let mut ethernet = self.ethernet.clone();
        if let Some(known) = &row.ethernet {
            (ethernet.generation, ethernet.is_dialled) = (known.generation, known.is_dialled);
        }
        if ethernet.static_id.is_some() {
            crate::rows::v3::store_pseudowire(row, &self.wire);
        }
        if row.ppp.is_none() {
            row.ppp = Some(PppRow { user: display_name(&ethernet.name).into_bytes(), ..PppRow::default() });
            // The accounting Stop must go to the same server group as the Start.
            row.grant.identity = Identity {
                accounted_user: ethernet.name.clone().into_bytes(),
                server_group: self.accounting.clone(),
                ..Identity::default()
            };
        }
        (row.ethernet, row.grant.service) = (Some(Box::new(ethernet)), self.service.clone());
    }
}

/// A pseudowire's name in session lists, where it appears among user names.
pub fn display_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// Returns the trunk and VLAN that the pseudowire is attached to.
pub fn attachment(row: &EthernetRow) -> TrunkAttachment {
    TrunkAttachment {
        trunk: row.trunk.as_str().into(),
        vlan: u16::try_from(row.vlan).ok().and_then(Vlan::new),
    }
}

/// The row of a tunnel that holds a static pseudowire. It is established from the start, and never sends a message.
pub fn static_tunnel(
    now: Now,
    id: TunnelId,
    name: &str,
    (local, peer): (Option<SocketAddr>, SocketAddr),
) -> TunnelRow {
    TunnelRow {
        tunnel_id: id.get().into(),
        state: TunnelState::Established.into(),
        created_ms: now.table_ms,
        local: local.map(Into::into),
        peer: Some(peer.into()),
        // The connection needs a peer's ID and a window, although it uses neither.
        peer_tunnel_id: 1,
        profile: format!("{STATIC_PREFIX}{name}"),
        dialled: true,
        peer_window: 1,
        v3: Some(Box::new(ControlRow { is_static: true, ..ControlRow::default() })),
        ..TunnelRow::default()
    }
}

/// Whether a tunnel has no control connection.
pub fn is_static(row: &TunnelRow) -> bool {
    row.v3.as_ref().is_some_and(|control| control.is_static)
}

/// Marks the row of a connected pseudowire as open.
pub(crate) fn open(now: Now, row: &mut SessionRow) {
    row.ppp = Some(super::passing_frames(row.ppp.take().unwrap_or_default().user, now));
}
