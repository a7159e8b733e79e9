//! L2TPv3 with message digests and cookies.

use crate::caller::v3::Transport;
use crate::load_generator::LoadGeneratorConfig;

/// TOML to insert into a node's `[[lac]]` section. It requires L2TPv3 with digests from LACs named `v3-*`,
/// and adds a second `[[lac]]` that accepts all other LACs with either version.
pub(crate) const LAC: &str = "host_name = \"v3-*\"\nversions = [3]\nrequire_digest = true\nsecret = \"for all digests\"\n\n\
                       [[lac]]\nname = \"others\"\nhost_name = \"*\"\nversions = [2, 3]";

/// Configures the simulated LACs to match the first section in [`LAC`].
pub(crate) fn plan(plan: LoadGeneratorConfig, transport: Transport) -> LoadGeneratorConfig {
    LoadGeneratorConfig {
        l2tpv3: Some(transport),
        host_name: "v3-%".into(),
        secret: Some("for all digests".into()),
        cookie: 8,
        outgoing: false,
        ..plan
    }
}
