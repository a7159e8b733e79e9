//! A test for each rule of `apply`.

mod accounting;
mod ownership;
mod sessions;
mod shared_addresses;
mod snapshots;
mod tunnels;
mod version;
mod vrfs;

use holdfast_protocol::{SessionId, TunnelId};

use crate::commands::TunnelUpdate;
use crate::records::TunnelState;
use crate::table::{AddressRefusal, ApplyResult, Refusal};
use crate::testing::{TableFixture, address, open, refusal, row, through_snapshot};

pub(super) fn tunnel(id: u16) -> TunnelId {
    TunnelId::new(id).expect("nonzero ID")
}

pub(super) fn session(id: u16) -> SessionId {
    SessionId::new(id).expect("nonzero ID")
}

/// Returns a table in which session 1 of tunnel 0x0301 is open, for the user "ann" and with `address(1)`.
fn with_ann_online() -> TableFixture {
    let mut bench = TableFixture::with_tunnel(0x0301);
    assert!(bench.put(0x0301, open(1, "ann", address(1))).is_accepted());
    bench
}

pub(super) fn close(state: TunnelState, deadline_ms: u64) -> Option<TunnelUpdate> {
    Some(TunnelUpdate {
        state: Some(state as i32),
        deadline_ms: Some(deadline_ms),
        ..TunnelUpdate::default()
    })
}
