//! Records in a tunnel's row that it uses IPsec, so that a node with another configuration blocks the tunnel instead of
//! sending in clear text.

use holdfast_cluster::records::TunnelRow;
use holdfast_dataplane::ipsec::Mode;

/// Bits of `protocol_version`, of which L2TP's version uses only the lower 16.
const TRANSPORT: u32 = TunnelRow::IPSEC_TRANSPORT;
const ROUTED: u32 = 1 << 17;

/// Records the mode in a tunnel's first row.
pub fn note_mode(row: &mut TunnelRow, mode: Option<Mode>) {
    row.protocol_version |= match mode {
        None => 0,
        Some(Mode::Transport) => TRANSPORT,
        Some(Mode::Routed) => ROUTED,
    };
}

/// The mode in which a tunnel was opened.
pub fn mode(row: &TunnelRow) -> Option<Mode> {
    let has = |bit: u32| row.protocol_version & bit != 0;
    has(TRANSPORT)
        .then_some(Mode::Transport)
        .or(has(ROUTED).then_some(Mode::Routed))
}
