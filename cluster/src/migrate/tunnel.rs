//! Converts a tunnel's row.

use std::mem::take;

use prost::Message;

use super::extensions::{AUDIT_DUE, Extensions, GAP_COPIES, NAS, UNANSWERED_CALLS};
use super::{convert, v17};
use crate::Undecodable;
use crate::records::{ControlRow, IpsecMode, Original, TunnelNotes, TunnelRow};
use crate::rows::require;

const LOWER_HALF: u32 = 0xffff;
const IPSEC_TRANSPORT: u32 = 1 << 16;
const IPSEC_ROUTED: u32 = 1 << 17;
/// Field 1 with the value 3, which makes the encoding of a control state never empty.
const CONTROL_PREFIX: &[u8] = &[8, 3];

pub(super) const NOTE_TAGS: &[u32] = &[AUDIT_DUE.tag, NAS.tag, GAP_COPIES.tag, UNANSWERED_CALLS.tag];

macro_rules! convert_row {
    ($from:expr => $($to:ident)::+ { $($further:tt)* }) => {
        convert!($from => $($to)::+ {
            tunnel_id, generation, revision, state, created_ms, deadline_ms, local, peer, peer_tunnel_id, profile,
            host_name, vendor_name, firmware, framing, bearer, challenge, ns, nr, unacknowledged, close_reason,
            response, dialled; $($further)*
        })
    };
}

pub(super) fn upgrade(mut old: v17::TunnelRow, list: Extensions) -> TunnelRow {
    let ipsec = [(IPSEC_TRANSPORT, IpsecMode::Transport), (IPSEC_ROUTED, IpsecMode::Routed)];
    let (endpoint, hash) =
        if old.dialled { (&*old.sccrq_hash, &[][..]) } else { (&[][..], &*old.sccrq_hash) };
    let (dialled_endpoint, sccrq_hash) = (String::from_utf8_lossy(endpoint).into_owned(), hash.to_vec());
    let mut row = convert_row!(old => TunnelRow {
        protocol_version: old.protocol_version & LOWER_HALF,
        ipsec: ipsec.into_iter().find(|(bit, _)| old.protocol_version & bit != 0).map(|(_, mode)| mode.into()),
        peer_window: old.peer_window & LOWER_HALF,
        reply_port: old.peer_window >> 16,
        sccrq_hash,
        dialled_endpoint,
        v3: (!old.control.is_empty()).then(|| Box::new(ControlRow::decode(&*old.control).unwrap_or_default())),
        notes: TunnelNotes {
            nas: list.get(NAS).map(Box::new),
            audit_due: list.get(AUDIT_DUE),
            gap_copies: list.get(GAP_COPIES),
            unanswered_calls: list.get(UNANSWERED_CALLS),
        },
        ..TunnelRow::default()
    });
    // Only the fields with a second meaning are left in `old`. The others keep changing in `row`.
    let (again, list_again) = downgrade(&mut row.clone());
    let is_same = (again.protocol_version, &again.sccrq_hash, &again.control, &list_again)
        == (old.protocol_version, &old.sccrq_hash, &old.control, &list);
    if !is_same {
        let rest = v17::Tunnel { row: Some(old), extensions: list.0, ..v17::Tunnel::default() };
        row.original = Some(Box::new(Original { encoding: rest.encode_to_vec() }));
    }
    row
}

/// Takes from `row` what the old encoding can express.
pub(super) fn downgrade(row: &mut TunnelRow) -> (v17::TunnelRow, Extensions) {
    let ipsec = match row.ipsec_mode() {
        None => 0,
        Some(IpsecMode::Transport) => IPSEC_TRANSPORT,
        Some(IpsecMode::Routed) => IPSEC_ROUTED,
    };
    (row.ipsec, row.original) = (None, None);
    let sccrq_hash =
        if row.dialled { take(&mut row.dialled_endpoint).into_bytes() } else { take(&mut row.sccrq_hash) };
    let old = convert_row!(row => v17::TunnelRow {
        protocol_version: take(&mut row.protocol_version) | ipsec,
        peer_window: window_and_port(take(&mut row.peer_window), take(&mut row.reply_port)),
        sccrq_hash,
        control: row.v3.take().map(|v3| encode_control(&v3)).unwrap_or_default(),
    });
    (old, downgrade_notes(&mut row.notes))
}

pub(super) fn downgrade_notes(notes: &mut TunnelNotes) -> Extensions {
    Extensions::of([
        AUDIT_DUE.entry(notes.audit_due.take().as_ref()),
        NAS.entry(notes.nas.take().as_deref()),
        GAP_COPIES.entry(notes.gap_copies.take().as_ref()),
        UNANSWERED_CALLS.entry(notes.unanswered_calls.take().as_ref()),
    ])
}

pub(super) fn window_and_port(window: u32, reply_port: u32) -> u32 {
    reply_port << 16 | window
}

pub(super) fn encode_control(control: &ControlRow) -> Vec<u8> {
    [CONTROL_PREFIX, &control.encode_to_vec()].concat()
}

/// The row of a table, as table version 17 has it.
pub(super) fn stored(mut row: TunnelRow) -> (v17::TunnelRow, Extensions) {
    match (original(&row), downgrade(&mut row)) {
        (Some((v17::TunnelRow { protocol_version, sccrq_hash, control, .. }, list)), (old, _)) => {
            (v17::TunnelRow { protocol_version, sccrq_hash, control, ..old }, list)
        }
        (None, converted) => converted,
    }
}

fn original(row: &TunnelRow) -> Option<(v17::TunnelRow, Extensions)> {
    let old = v17::Tunnel::decode(&*row.original.as_ref()?.encoding).ok()?;
    Some((old.row?, Extensions(old.extensions)))
}

/// Fails if the upgrade has replaced an invalid value with a default.
pub(crate) fn check(row: &TunnelRow) -> Result<(), Undecodable> {
    let Some((old, list)) = original(row) else { return Ok(()) };
    let is_control = old.control.starts_with(CONTROL_PREFIX) && ControlRow::decode(&*old.control).is_ok();
    require(old.control.is_empty() || is_control, "L2TPv3 control state")?;
    require(matches!(old.protocol_version & !LOWER_HALF, 0 | IPSEC_TRANSPORT | IPSEC_ROUTED), "IPsec mode")?;
    require(!row.dialled || str::from_utf8(&old.sccrq_hash).is_ok(), "dialled endpoint")?;
    list.check()
}
