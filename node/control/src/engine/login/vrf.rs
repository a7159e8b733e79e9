//! Puts a login into its VRF, or rejects it.

use holdfast_aaa::vrf::{self, VrfError};
use holdfast_cluster::records::Why;
use holdfast_config::{AddressSpace, Config};
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::Counter;

use crate::engine::ControlPlaneState;

/// Selects the VRF for a profile whose policies have been applied. All later logins of the call must have the same VRF.
pub(super) fn admit<'c>(
    shared: &ControlPlaneState,
    config: &'c Config,
    ids: SessionIds,
    name: &[u8],
    profile: &mut SubscriberProfile,
) -> Result<AddressSpace<'c>, LoginDenial> {
    let selected =
        vrf::authorize(config, name, profile).and_then(|space| Ok(pin(shared, ids, space).map(|()| space)?));
    selected.map_err(|error| {
        shared.metrics.count(Counter::VrfLoginsRejected);
        LoginDenial::new("Service not available", Why::Misconfigured, error.to_string())
    })
}

fn pin(shared: &ControlPlaneState, ids: SessionIds, space: AddressSpace<'_>) -> Result<(), VrfError> {
    let index = shared.directory.vrfs();
    if space.config.vrfs.is_empty() && index.granted(ids).is_default() {
        return Ok(());
    }
    let has_logged_in = shared.directory.session(ids.0, ids.1).is_some_and(|call| call.row.ppp.is_some());
    let is_same = (!has_logged_in || index.id(ids) == space.id()) && index.grant(ids, space.id());
    is_same.ok_or(VrfError::Changed)
}
