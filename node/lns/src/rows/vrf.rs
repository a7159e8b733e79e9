//! The VRF that a login asks for.

use holdfast_cluster::records::Vrf;
use holdfast_dataplane::vrf::VrfId;

/// A subscriber's settings that name a VRF.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VrfSettings {
    /// The names from RADIUS, the local user and the subscriber's policies. They must agree.
    pub named: Vec<String>,
    /// The name from `[aaa] unknown_policy` or `default_policy`, which every other setting overrides.
    pub of_default_policy: Option<String>,
    /// The names inside the subscriber's routes, and that from `[aaa] unknown_policy`. They must be the session's VRF.
    pub of_routes: Vec<String>,
}

/// The ID of a stored VRF, whose range the session table has checked.
pub fn id(vrf: &Vrf) -> VrfId {
    VrfId(u16::try_from(vrf.id).unwrap_or(u16::MAX))
}
