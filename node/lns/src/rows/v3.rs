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
    let stored = row.v3.as_deref()?.clone();
    Some(Control {
        router_id: stored.router_id,
        id_suffix: stored.id_suffix as u16,
        peer_id: row.peer_tunnel_id,
        digest: stored.digest.and_then(|kind| Algorithm::from_wire(kind as u8)),
        nonce: stored.nonce,
        peer_nonce: stored.peer_nonce,
        is_cisco: stored.is_cisco,
        has_cisco_digest: stored.has_cisco_digest,
        may_fall_back: stored.may_fall_back,
        has_secret: stored.has_secret,
        peer_types: stored.peer_types.iter().map(|kind| *kind as u16).collect(),
    })
}

/// The inverse of [`control`], except for the peer's ID.
pub(crate) fn control_row(control: &Control) -> ControlRow {
    ControlRow {
        router_id: control.router_id,
        id_suffix: control.id_suffix.into(),
        digest: control.digest.map(|algorithm| algorithm.wire().into()),
        nonce: control.nonce.clone(),
        peer_nonce: control.peer_nonce.clone(),
        is_cisco: control.is_cisco,
        has_cisco_digest: control.has_cisco_digest,
        may_fall_back: control.may_fall_back,
        has_secret: control.has_secret,
        peer_types: control.peer_types.iter().copied().map(u32::from).collect(),
        ..ControlRow::default()
    }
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
    let stored = row.pseudowire.as_deref()?.clone();
    Some(Pseudowire {
        kind: stored.kind as u16,
        peer_id: row.peer_session_id,
        peer_status: stored.peer_status as u16,
        remote_end_id: stored.remote_end_id,
        send: format(stored.send),
        receive: format(stored.receive),
        ..Pseudowire::default()
    })
}

/// The inverse of [`pseudowire`].
pub(crate) fn store_pseudowire(row: &mut SessionRow, wire: &Pseudowire) {
    let format = |format: &Format| {
        Some(FormatRow {
            cookie: format.cookie.as_bytes().to_vec(),
            sublayer: format.sublayer,
            sequencing: format.sequencing,
        })
    };
    let stored = PseudowireRow {
        kind: wire.kind.into(),
        peer_status: wire.peer_status.into(),
        remote_end_id: wire.remote_end_id.clone(),
        send: format(&wire.send),
        receive: format(&wire.receive),
    };
    row.pseudowire = Some(Box::new(stored));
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
