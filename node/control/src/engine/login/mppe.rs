//! Finds the MPPE mode of a tunnel's `[[lac]]`.

use holdfast_ppp::mppe::Mode;
use holdfast_protocol::TunnelId;

use crate::engine::ControlPlaneState;

/// Returns the stricter MPPE mode of two `[[lac]]` sections: the one that the tunnel was opened with, and the
/// one that matches its LAC now.
pub(crate) fn of_lac(shared: &ControlPlaneState, tunnel: TunnelId) -> Mode {
    let config = shared.config.load();
    let Some(facts) = shared.directory.tunnel(tunnel) else {
        return Mode::Off;
    };
    let opened_with = config.lac_named(&facts.profile);
    let lacs = opened_with.into_iter().chain(config.lac(&facts.host_name, facts.peer.ip()));
    lacs.map(|lac| lac.mppe.mode()).max().unwrap_or_default()
}
