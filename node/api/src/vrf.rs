//! The state of a VRF in the status report.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A VRF as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct VrfStatus {
    /// `[[vrf]] name`.
    pub name: String,
    /// `[[vrf]] id`.
    pub id: u16,
    /// Sessions in the VRF, in the whole cluster.
    pub sessions: u64,
    /// Why this node does not reach the VRF's routers, with the remedies; empty if it does.
    pub faults: Vec<String>,
    /// The member to which this node passes the VRF's uploads meanwhile; null if there is none.
    pub relay: Option<u64>,
}
