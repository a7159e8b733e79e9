//! L2TPv3 with message digests and cookies.

use crate::caller::v3::Transport;
use crate::load_generator::LoadGeneratorConfig;

/// The settings of the nodes' first `[[lac]]` section, followed by a second section.
pub const LAC: &str = "host_name = \"v3-*\"\nversions = [3]\nrequire_digest = true\nsecret = \"for all digests\"\n\n\
                       [[lac]]\nname = \"others\"\nhost_name = \"*\"\nversions = [2, 3]";

/// Configures the simulated LACs to match the first section in [`LAC`].
pub fn plan(plan: LoadGeneratorConfig, transport: Transport) -> LoadGeneratorConfig {
    LoadGeneratorConfig {
        l2tpv3: Some(transport),
        host_name: "v3-%".into(),
        secret: Some("for all digests".into()),
        cookie: 8,
        outgoing: false,
        ..plan
    }
}
