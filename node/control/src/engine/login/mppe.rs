//! Decides whether a session uses MPPE, from its `[[lac]]`, its user and RADIUS.

use holdfast_cluster::records::Why;
use holdfast_lns::rows::mppe::{REJECT_WITHOUT_KEYS, lacks_keys};
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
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

/// Sets the mode of a subscriber's profile. A `[[user]]` overrides the LAC, while RADIUS can only be stricter.
pub(crate) fn decide(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    profile: &mut SubscriberProfile,
) -> Result<(), LoginDenial> {
    let is_local = profile.grant.identity.server_group.is_empty();
    let mode = match profile.mppe {
        Some(mode) if is_local => mode,
        mode => of_lac(shared, tunnel).max(mode.unwrap_or_default()),
    };
    if mode == Mode::Required && lacks_keys(profile) {
        return Err(LoginDenial::new("Service not available", Why::RadiusUnusable, REJECT_WITHOUT_KEYS));
    }
    profile.mppe = Some(mode);
    Ok(())
}
