//! Typed accessors for the stored fields that carry a second meaning.
//!
//! The generated row types cannot gain fields, so releases up to table version 11 encoded new state into
//! existing ones. Those bytes stay as they are, and only this module reads or writes them. New state goes
//! into an [extension list](crate::extensions).
//!
//! | Field | Also holds | Accessor |
//! |---|---|---|
//! | `TunnelRow.expected_response` | L2TPv3 control state | `control` |
//! | `TunnelUpdate.host_name` | An encoded `TunnelAnswer` | `set_v3_answer` |
//! | `TunnelRow.protocol_version` | The IPsec mode | `ipsec_mode` |
//! | `TunnelRow.peer_window` | The UDP port from which a dialled peer answered | `peer_address` |
//! | `TunnelRow.sccrq_hash` | The dialled endpoint | `dialled_endpoint` |
//! | `SessionRow.line` | Pseudowires and line rates | `pseudowire`, `ethernet`, `line_rates` |
//! | `NcpRow.local`, `NcpRow.peer` | MPPE keys | `PppRow::mppe_keys` |
//! | `NcpRow.request_id` | The cause for which the session is ending | `PppRow::terminate_cause` |
//! | `NcpRow.protocol` | Markers: MPPE, switched, Ethernet, ending | `PppRow::network_protocols` |
//! | `PppRow.opened_ms` | 0 for "never", and therefore 1 for table time 0 | `PppRow::opened` |
//!
//! Most accessors return a default for bytes that they cannot decode, so that a damaged row can still be
//! listed, billed and removed. Call the row's `check_encoding` before serving it.

mod ppp;
mod session;
#[cfg(test)]
mod tests;
mod tunnel;

pub use ppp::{MppeKeys, Opened};
pub use tunnel::IpsecMode;

use crate::extensions::Undecodable;

fn require(is_valid: bool, what: &'static str) -> Result<(), Undecodable> {
    is_valid.ok_or(Undecodable::Field(what))
}
