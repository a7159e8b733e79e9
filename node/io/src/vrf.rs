//! VRFs in the kernel: Holdfast's interface in each of them, their isolation, and their routes.
//! See docs/design/vrfs.md.

mod drop_rules;
mod host;
mod host_check;
mod routes;
mod tap;

use holdfast_config::{Config, VrfConfig};

pub(crate) use host::VrfInterface;
pub use host::{HostVrf, HostVrfs, VrfHost};
pub use host_check::host_faults;
pub use routes::VrfRoutes;
pub(crate) use tap::TapQueue;

/// The name of the TAP interface that all VRFs share.
pub(crate) fn tap_name(tun: &str) -> String {
    format!("{tun}v")
}

/// The name of a VRF's macvlan interface.
fn interface_name(config: &Config, vrf: &VrfConfig) -> String {
    format!("{}{}", tap_name(&config.tun.name), vrf.id)
}
