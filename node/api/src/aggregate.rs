//! Status reports for aggregates, the rate limits that many sessions share.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An `[[aggregate]]`, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AggregateStatus {
    /// Name of the aggregate.
    pub name: String,
    /// Traffic to the subscribers.
    pub down: AggregateUse,
    /// Traffic from the subscribers.
    pub up: AggregateUse,
    /// True if this node cannot reach a majority of the cluster. The figures are then those of its own last share.
    pub is_cut_off: bool,
}

/// One direction of an aggregate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AggregateUse {
    /// The limit in bit/s; 0 means unlimited.
    pub limit_bits_per_second: u64,
    /// The traffic of the whole cluster in bit/s, averaged over about a second.
    pub used_bits_per_second: u64,
    /// While the aggregate is the bottleneck, the rate that a session of weight 1 gets, in bit/s; otherwise null.
    pub share_bits_per_second: Option<u64>,
    /// Bytes that this node has counted for the aggregate.
    pub node_bytes: u64,
}

/// A shared rate limit (`[[aggregate]]`) that applies to one session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SessionAggregate {
    /// Name of the aggregate.
    pub name: String,
    /// The session's weight.
    pub weight: u8,
    /// While the aggregate is full downstream, the rate that it leaves to this session, in bit/s; otherwise null.
    pub share_down_bits_per_second: Option<u64>,
    /// While the aggregate is full upstream, the rate that it leaves to this session, in bit/s; otherwise
    /// null.
    pub share_up_bits_per_second: Option<u64>,
}
