//! What one node contributes to a support bundle.

use std::collections::BTreeMap;

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

/// One node's part of a support bundle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SupportFacts {
    pub node: NodeId,
    /// The configured members; empty on a standalone node.
    pub members: Vec<NodeId>,
    /// Each file by name, or the reason why it is missing.
    pub files: BTreeMap<String, Result<SupportFile, String>>,
}

/// The content of a file. The command redacts reports and metrics, so that a name has one alias in the whole bundle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SupportFile {
    /// Text that the node has redacted, so that no secret leaves the node.
    Redacted(String),
    /// A reply of the control socket.
    Report(serde_json::Value),
    /// Metrics in the Prometheus text format.
    Metrics(String),
}
