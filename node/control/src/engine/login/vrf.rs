//! Keeps all logins of a call in one VRF.

use holdfast_aaa::vrf::VrfError;
use holdfast_cluster::records::Why;
use holdfast_config::AddressSpace;
use holdfast_lns::session::LoginDenial;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::Counter;

use super::authorization::NO_SERVICE;
use crate::engine::ControlPlaneState;

/// Records the VRF of a login, or rejects the login if the call has had another one.
pub(super) fn pin(
    shared: &ControlPlaneState,
    ids: SessionIds,
    space: AddressSpace<'_>,
) -> Result<(), LoginDenial> {
    let index = shared.directory.vrfs();
    if space.config.vrfs.is_empty() && index.granted(ids).is_default() {
        return Ok(());
    }
    let has_logged_in = shared.directory.session(ids.0, ids.1).is_some_and(|call| call.row.ppp.is_some());
    let is_same = (!has_logged_in || index.id(ids) == space.id()) && index.grant(ids, space.id());
    is_same.ok_or_else(|| {
        shared.metrics.count(Counter::VrfLoginsRejected);
        LoginDenial::new(NO_SERVICE, Why::Misconfigured, VrfError::Changed.to_string())
    })
}
