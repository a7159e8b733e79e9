//! The requests that test a configuration or apply it to the whole cluster, and their reports.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An operation on the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConfigOperation {
    /// Tests a file against this node's tunnels and sessions. Answered by [`super::Reply::FileChecked`].
    CheckFile(PathBuf),
    /// Answered by [`super::Reply::ReloadedMembers`].
    Reload(ReloadOptions),
    /// Gives online sessions their policies' rates, for a few seconds. Answered by [`super::Reply::RatesApplied`].
    ApplyRates,
    /// Tests the surroundings of all members. Answered by [`super::Reply::Verified`].
    Verify,
    /// Like [`Self::Verify`], but tests the pools against these hosts instead of the DNS servers.
    VerifyWith(Vec<std::net::IpAddr>),
}

/// The scope of a reload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReloadOptions {
    /// All members, instead of the node that answers.
    pub all: bool,
    /// Nothing is applied.
    pub dry_run: bool,
    /// Absent members and different files are no obstacle.
    pub force: bool,
}

/// The result of a configuration reload by `holdfast reload` or SIGHUP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReloadReport {
    /// Changes that took effect, one sentence each.
    pub applied: Vec<String>,
    /// Changes that take effect only after a restart, one sentence each.
    pub needs_restart: Vec<String>,
    /// Settings that are valid but probably unintended, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the changes mean for open tunnels, online sessions and the routers, one sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
}

/// The result of a reload that validates the files of several members first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterReloadReport {
    /// Why nothing was applied, or would be in a dry run.
    pub obstacles: Vec<String>,
    /// How the members' files differ, without values.
    pub differences: Vec<String>,
    /// The result of each member.
    pub members: Vec<MemberReload>,
}

/// What a reload has done on one member, or would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberReload {
    /// The member's ID.
    pub node: u64,
    /// How far the member has got.
    pub result: ReloadResult,
    /// Why the member has refused its file, or has not answered.
    pub errors: Vec<String>,
    /// The changes in its file.
    pub changes: ReloadReport,
}

/// How far a reload has got on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReloadResult {
    /// The file is acceptable, but has not been applied.
    Valid,
    /// The member runs with the file.
    Applied,
    /// The member keeps its configuration.
    Refused,
    /// The member has not answered the validation.
    Absent,
    /// The member was told to apply its file, and has not answered.
    Unconfirmed,
}

/// The progress in giving online sessions their policies' rates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppliedRates {
    /// The sessions that have got new rates.
    pub changed: u64,
    /// The sessions that are still due. Repeat the request until there are none.
    pub remaining: u64,
    /// The sessions that keep other rates, because an earlier release did not store whether RADIUS has set them.
    pub skipped: u64,
}

/// One check of `holdfast verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedItem {
    /// The member that has made the check; 0 for the whole cluster.
    pub node: u64,
    /// The kind of check, such as `bgp`.
    pub check: String,
    pub result: VerifyResult,
    /// The finding, and after a failure what to change.
    pub text: String,
}

/// The outcome of a check of `holdfast verify`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerifyResult {
    Passed,
    Untested,
    Failed,
}

impl VerifyResult {
    /// Creates an item with this result, for the whole cluster.
    pub fn of(self, check: &str, text: impl Into<String>) -> VerifiedItem {
        VerifiedItem { node: 0, check: check.to_owned(), result: self, text: text.into() }
    }
}
