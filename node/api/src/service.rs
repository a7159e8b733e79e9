//! The one assessment of a node from which its headline, its advice and the marks on its counts follow.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What subscribers get from a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Service {
    /// The node has a quorum and its routes.
    #[default]
    Normal,
    /// The node has a quorum, but lacks a route or is not announced. Other members may forward in its place.
    NotForwarding,
    /// The node has no quorum, and keeps the established sessions online.
    Established,
    /// The node has no quorum and still forwards, but does not keep the tunnels alive.
    Expiring,
    /// The node has no current session table, and forwards nothing.
    Nobody,
}

impl Service {
    /// The effect on subscribers, as a clause.
    pub const fn effect(self) -> &'static str {
        match self {
            Self::Normal => "this node serves subscribers",
            Self::NotForwarding => "this node forwards no traffic",
            Self::Established => "this node keeps established sessions online, but takes no new calls",
            Self::Expiring => "this node still forwards, but the LACs are giving up its tunnels",
            Self::Nobody => "this node serves nobody",
        }
    }

    /// Whether the node's sessions and counts are only the last known ones.
    pub const fn is_last_known(self) -> bool {
        !matches!(self, Self::Normal | Self::NotForwarding)
    }

    /// Whether the node forwards the packets that reach it.
    pub const fn forwards(self) -> bool {
        !matches!(self, Self::NotForwarding | Self::Nobody)
    }
}
