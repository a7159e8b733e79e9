//! The report on a session's quota.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The data volume that a session may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SessionQuota {
    /// One entry for each limit.
    pub limits: Vec<QuotaBalance>,
    /// True if a limit is used up, and the session has `[aaa] quota_policy`.
    pub throttled: bool,
    /// The name of that policy. Empty unless the session is throttled.
    pub policy: String,
}

/// One limit of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct QuotaBalance {
    /// `download`, `upload` or `total`.
    pub direction: String,
    /// The limit, in bytes.
    pub limit_bytes: u64,
    /// The remaining volume, in bytes.
    pub left_bytes: u64,
}
