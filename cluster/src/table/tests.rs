//! A test for each rule of `apply`.

mod accounting;
mod extensions;
mod ownership;
mod sessions;
mod shared_addresses;
mod snapshots;
mod tunnels;
mod version;
mod vrfs;

use holdfast_protocol::{SessionId, TunnelId};

use crate::commands::TunnelUpdate;
use crate::records::{TunnelRow, TunnelState};
use crate::table::{AddressRefusal, ApplyResult, Refusal, Restore, Table};
use crate::testing::TableFixture;

pub(super) fn tunnel(id: u16) -> TunnelId {
    TunnelId::new(id).expect("nonzero ID")
}

pub(super) fn session(id: u16) -> SessionId {
    SessionId::new(id).expect("nonzero ID")
}

/// Returns the reason for a refusal, unwrapping `Refusal::Session`. Panics if the command was accepted.
pub(super) fn refusal(result: ApplyResult) -> Refusal {
    match result {
        ApplyResult::Refused(Refusal::Session { why, .. }) => *why,
        ApplyResult::Refused(refusal) => refusal,
        ApplyResult::Accepted { index } => panic!("accepted at {index}"),
    }
}

pub(super) fn close(state: TunnelState, deadline_ms: u64) -> Option<TunnelUpdate> {
    Some(TunnelUpdate {
        state: Some(state as i32),
        deadline_ms: Some(deadline_ms),
        ..TunnelUpdate::default()
    })
}

pub(super) fn row(bench: &TableFixture, id: u16) -> TunnelRow {
    TunnelRow::clone(bench.table.tunnel(tunnel(id)).expect("a tunnel").row())
}

/// Encodes a snapshot of the table, and returns the table that is restored from it.
fn through_snapshot(table: &Table) -> Table {
    let mut restore = Restore::default();
    table.image().encode(|part| restore.part(part)).expect("the snapshot decodes");
    restore.finish().expect("the snapshot is complete and consistent")
}
