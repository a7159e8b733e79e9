//! Where a session's rates and filters come from.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The sources of a session's rate limits and named filters. One that is not known is null or absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SessionSources {
    /// The source of the downstream rate limit that is in effect.
    pub rate_down: Option<SettingSource>,
    /// The source of the upstream rate limit that is in effect.
    pub rate_up: Option<SettingSource>,
    /// The source of each filter, by its name in the session's `filters`.
    pub filters: BTreeMap<String, SettingSource>,
}

/// The source of a rate limit or a filter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SettingSource {
    /// What has set the value, or named its policy.
    pub origin: SettingOrigin,
    /// The policy that has the value; empty if the origin has set it directly.
    pub policy: String,
}

/// A RADIUS packet, a section of the configuration, or a key of `[aaa]`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingOrigin {
    AccessAccept,
    Coa,
    User,
    Site,
    Pseudowire,
    DefaultPolicy,
    UnknownPolicy,
    QuotaPolicy,
    Lac,
    /// Only the policy is known.
    #[default]
    #[serde(other)]
    Unrecorded,
}
