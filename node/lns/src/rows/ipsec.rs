//! Records in a tunnel's row that it uses IPsec, so that a node with another configuration blocks the tunnel instead of
//! sending in clear text.

use holdfast_cluster::overloaded::IpsecMode;
use holdfast_cluster::records::TunnelRow;
use holdfast_dataplane::ipsec::Mode;

/// Records the mode in a tunnel's first row.
pub fn store_mode(row: &mut TunnelRow, mode: Option<Mode>) {
    row.set_ipsec_mode(mode.map(|mode| match mode {
        Mode::Transport => IpsecMode::Transport,
        Mode::Routed => IpsecMode::Routed,
    }));
}

/// The mode in which a tunnel was opened.
pub fn mode(row: &TunnelRow) -> Option<Mode> {
    row.ipsec_mode().map(|mode| match mode {
        IpsecMode::Transport => Mode::Transport,
        IpsecMode::Routed => Mode::Routed,
    })
}
