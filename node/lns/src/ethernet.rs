//! Ethernet pseudowires (RFC 4719, RFC 8159) in the rows of the session table.
//!
//! Such a session has no PPP and no actor of its own: its tunnel writes its row. The row still has a PPP part, which holds
//! the name, the rates and the accounting group, so that accounting, counters and the history treat it like any session.

use std::net::SocketAddr;

use holdfast_cluster::overloaded::Opened;
use holdfast_cluster::records::{
    ControlRow, EthernetRow, Identity, PppRow, Service, SessionRow, TunnelRow, TunnelState,
};
use holdfast_dataplane::ethernet::{Attachment, Vlan};
use holdfast_protocol::TunnelId;
use holdfast_protocol::v3::Pseudowire;

use crate::Now;

/// In session lists, a pseudowire's name has this prefix. So has the profile of a tunnel that this side has dialled for
/// pseudowires, where the name of the peer's `[[lac]]` follows.
pub const PREFIX: &str = "pseudowire:";

/// The profile of a static pseudowire's tunnel is its name with this prefix.
pub const STATIC_PREFIX: &str = "static:";

/// What the configuration says about a pseudowire.
#[derive(Clone, Debug, PartialEq)]
pub struct Circuit {
    /// Its part of the row.
    pub ethernet: EthernetRow,
    /// Its rates.
    pub service: Service,
    /// The RADIUS server group for accounting; empty for none.
    pub accounting: String,
    /// The session to request. For a static pseudowire, all of its state.
    pub wire: Pseudowire,
    /// Where the sequence numbers of a new static session begin. Its peer cannot be told that the session is new.
    pub first_number: u64,
    /// The length of the cookie that a signalling peer must send; see [`crate::v3::mirror`].
    pub cookie: Option<crate::v3::CookieLength>,
}

impl Circuit {
    /// Writes the settings into a session's row. What the session has fixed when it began stays.
    pub fn write(&self, row: &mut SessionRow) {
        let mut ethernet = self.ethernet.clone();
        if let Some(known) = row.ethernet() {
            (ethernet.generation, ethernet.is_dialled) = (known.generation, known.is_dialled);
        }
        row.set_ethernet(&ethernet);
        if ethernet.static_id.is_some() {
            crate::v3::store_pseudowire(row, &self.wire);
        }
        let ppp = row.ppp.get_or_insert_with(|| PppRow {
            user: listed_as(&ethernet.name).into_bytes(),
            // A Stop must go where its Start has gone.
            identity: Some(Identity {
                accounted_user: ethernet.name.clone().into_bytes(),
                server_group: self.accounting.clone(),
                ..Identity::default()
            }),
            ..PppRow::default()
        });
        ppp.service = Some(self.service.clone());
    }
}

/// A pseudowire's name in session lists, where it appears among user names.
pub fn listed_as(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// Where the pseudowire of a row ends.
pub fn attachment(row: &EthernetRow) -> Attachment {
    Attachment {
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
    let mut row = TunnelRow {
        tunnel_id: id.get().into(),
        state: TunnelState::Established.into(),
        created_ms: now.table_ms,
        local: local.map(Into::into),
        peer: Some(peer.into()),
        // The connection needs a peer's ID and a window, although it uses neither.
        peer_tunnel_id: 1,
        profile: format!("{STATIC_PREFIX}{name}"),
        dialled: true,
        ..TunnelRow::default()
    };
    row.set_receive_window(1);
    let mut control = ControlRow::default();
    control.is_static = true;
    row.set_control(Some(control));
    row
}

/// Whether a tunnel has no control connection.
pub fn is_static(row: &TunnelRow) -> bool {
    row.control().is_some_and(|control| control.is_static)
}

/// Marks the row of a connected pseudowire as open.
pub(crate) fn open(now: Now, row: &mut SessionRow) {
    let ppp = row.ppp.get_or_insert_default();
    ppp.open_as_ethernet(Opened {
        table_ms: now.table_ms,
        elapsed_ms: now.elapsed_ms,
    });
}
