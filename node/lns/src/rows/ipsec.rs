//! Records in a tunnel's row that it uses IPsec, so that a node with another configuration blocks the tunnel instead of
//! sending in clear text.

use holdfast_cluster::records::{IpsecMode, TunnelRow};
use holdfast_dataplane::ipsec::Mode;

/// Records the mode in a tunnel's first row.
pub fn store_mode(row: &mut TunnelRow, mode: Option<Mode>) {
    row.ipsec = mode.map(|mode| match mode {
        Mode::Transport => IpsecMode::Transport.into(),
        Mode::Routed => IpsecMode::Routed.into(),
    });
}

/// The mode in which a tunnel was opened.
pub fn mode(row: &TunnelRow) -> Option<Mode> {
    row.ipsec_mode().map(|mode| match mode {
        IpsecMode::Transport => Mode::Transport,
        IpsecMode::Routed => Mode::Routed,
    })
}
