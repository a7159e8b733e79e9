//! Reports about the finalization of an upgrade: the last step, which enables new storage formats and rules
//! out a rollback.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An upgrade that is not finalized yet, and can still be rolled back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PendingFinalization {
    /// Version of the session table now.
    pub table_version: u32,
    /// Version of the session table after the finalization.
    pub target_version: u32,
    /// Time until the automatic finalization, in seconds; null while the countdown is off or paused.
    pub remaining_seconds: Option<u64>,
    /// When that time ends by the responding node's clock, in Unix seconds.
    pub deadline_unix_s: Option<u64>,
    /// Why there is no deadline; empty if there is one.
    pub reason: String,
    /// The features that become available with the finalization.
    pub waiting_features: Vec<String>,
    /// Whether this is no upgrade, but a new cluster that waits until every member has started.
    pub is_new_cluster: bool,
}

/// The result of `holdfast cluster finalize`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Finalized {
    /// Version of the session table before the command. It equals `table_version` if there was nothing to finalize.
    pub previous_version: u32,
    /// Version of the session table now.
    pub table_version: u32,
    /// The features that the command has made available.
    pub features: Vec<String>,
}
