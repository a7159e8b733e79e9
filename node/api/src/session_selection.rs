//! The selectors that listing and disconnecting share, on the command line and in the HTTP API.

use std::fmt;

use clap::Args;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Selects the online subscribers who meet every given condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize, ToSchema, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[group(id = "selection")]
pub struct SessionSelection {
    /// Sessions with an address or prefix in this pool
    #[arg(long, value_name = "NAME")]
    pub pool: Option<String>,
    /// Sessions with an address, prefix or route in this network, in the default VRF unless another is given
    #[arg(long, value_name = "NETWORK")]
    #[schema(value_type = Option<String>)]
    #[param(value_type = Option<String>)]
    pub prefix: Option<IpNet>,
    /// Sessions with this policy, in either direction
    #[arg(long, value_name = "NAME")]
    pub policy: Option<String>,
    /// Sessions of users in this realm
    #[arg(long, value_name = "REALM")]
    pub realm: Option<String>,
    /// Sessions in this VRF
    #[arg(long, value_name = "NAME")]
    pub vrf: Option<String>,
    /// Sessions of the LACs that match the LAC profile of this name
    #[arg(long, value_name = "NAME")]
    pub lac_profile: Option<String>,
    /// Sessions that are switched to another LNS
    #[arg(long, conflicts_with = "local")]
    pub switched: bool,
    /// Sessions that Holdfast terminates itself
    #[arg(long)]
    pub local: bool,
    /// Sessions whose next login the configuration would send to another LNS, or keep here instead
    #[arg(long)]
    pub placed_elsewhere: bool,
}

impl SessionSelection {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Lists the conditions, as in `pool homes, switched`.
impl fmt::Display for SessionSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = serde_json::to_value(self).expect("a selection serializes");
        let parts =
            fields.as_object().into_iter().flatten().filter_map(|(name, value)| match value.as_str() {
                Some(text) => Some(format!("{name} {text}")),
                None => (*value == true).then(|| name.clone()),
            });
        f.write_str(&holdfast_telemetry::names::printable(&Vec::from_iter(parts).join(", ")))
    }
}
