//! Stores L2TPv3 state in session table rows.

mod session_parameters;

use std::net::SocketAddr;

use holdfast_cluster::records::{ControlRow, FormatRow, PseudowireRow, SessionRow, TunnelRow};
use holdfast_dataplane::{Encapsulation, header};
use holdfast_protocol::v3::{Algorithm, Control, Cookie, Format, Pseudowire};
use holdfast_protocol::{SessionId, TunnelId};
pub use session_parameters::{CookieLength, DialSettings, mirror, remote_end_id, remote_end_text};

/// The state of a tunnel's control connection, if it uses L2TPv3.
pub fn control(row: &TunnelRow) -> Option<Control> {
    let stored = row.control()?;
    let mut control = Control::default();
    (control.router_id, control.id_suffix, control.peer_id) =
        (stored.router_id, stored.id_suffix as u16, row.peer_tunnel_id);
    control.digest = stored.digest.and_then(|kind| Algorithm::from_wire(kind as u8));
    (control.nonce, control.peer_nonce) = (stored.nonce, stored.peer_nonce);
    (control.is_cisco, control.has_cisco_digest) = (stored.is_cisco, stored.has_cisco_digest);
    (control.may_fall_back, control.has_secret) = (stored.may_fall_back, stored.has_secret);
    control.peer_types = stored.peer_types.iter().map(|kind| *kind as u16).collect();
    Some(control)
}

/// The inverse of [`control`], except for the peer's ID.
pub(crate) fn control_row(control: &Control) -> ControlRow {
    let mut row = ControlRow::default();
    (row.router_id, row.id_suffix) = (control.router_id, control.id_suffix.into());
    row.digest = control.digest.map(|algorithm| algorithm.wire().into());
    (row.nonce, row.peer_nonce) = (control.nonce.clone(), control.peer_nonce.clone());
    (row.is_cisco, row.has_cisco_digest) = (control.is_cisco, control.has_cisco_digest);
    (row.may_fall_back, row.has_secret) = (control.may_fall_back, control.has_secret);
    row.peer_types = control.peer_types.iter().copied().map(u32::from).collect();
    row
}

/// The state of a session, if it uses L2TPv3.
pub fn pseudowire(row: &SessionRow) -> Option<Pseudowire> {
    let format = |row: Option<FormatRow>| {
        let row = row.unwrap_or_default();
        Format {
            cookie: Cookie::new(&row.cookie).unwrap_or_default(),
            sublayer: row.sublayer,
            sequencing: row.sequencing,
        }
    };
    let stored = row.pseudowire()?;
    let mut wire = Pseudowire::default();
    (wire.kind, wire.peer_id, wire.peer_status) =
        (stored.kind as u16, row.peer_session_id, stored.peer_status as u16);
    (wire.remote_end_id, wire.send, wire.receive) =
        (stored.remote_end_id, format(stored.send), format(stored.receive));
    Some(wire)
}

/// The inverse of [`pseudowire`].
pub(crate) fn store_pseudowire(row: &mut SessionRow, wire: &Pseudowire) {
    let format = |format: &Format| {
        let mut row = FormatRow::default();
        (row.cookie, row.sublayer, row.sequencing) =
            (format.cookie.as_bytes().to_vec(), format.sublayer, format.sequencing);
        Some(row)
    };
    let mut stored = PseudowireRow::default();
    (stored.kind, stored.peer_status) = (wire.kind.into(), wire.peer_status.into());
    (stored.remote_end_id, stored.send, stored.receive) =
        (wire.remote_end_id.clone(), format(&wire.send), format(&wire.receive));
    row.set_pseudowire(&stored);
    row.peer_session_id = wire.peer_id;
    row.sequencing_required = wire.send.sequencing;
}

/// Returns the L2TPv2 or L2TPv3 encapsulation for frames to a session's peer, or `None` until the peer has
/// assigned its IDs.
pub fn encapsulation(peer: &SocketAddr, peer_tunnel: u32, row: &SessionRow) -> Option<Encapsulation> {
    let Some(wire) = pseudowire(row) else {
        let tunnel = TunnelId::new(peer_tunnel.try_into().ok()?)?;
        return Some(Encapsulation::V2(tunnel, SessionId::new(row.peer_session_id.try_into().ok()?)?));
    };
    (wire.peer_id != 0).then(|| {
        Encapsulation::V3(holdfast_dataplane::Pseudowire {
            peer_id: wire.peer_id,
            transport: header::transport(peer),
            send: wire.send,
            receive: wire.receive,
            is_active: wire.is_active(),
        })
    })
}
