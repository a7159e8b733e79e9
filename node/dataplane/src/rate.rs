//! Rate limits of sessions. `docs/design/shaping.md` explains the design.
//!
//! A rate counts the bytes of IP packets. Each direction of a session has a [`TokenBucket`] in
//! [`super::SharedSessionState`], which all shards and the XDP program charge without a lock. Each shard has one
//! [`Shaper`] per direction, which queues what the bucket does not let pass. The queue of a session is
//! FQ-CoDel (RFC 8290), and voice and other small packets may bypass it.

mod aggregate;
mod arena;
mod codel;
pub mod division;
mod dscp_priority;
mod flow_hash;
mod flow_queues;
mod pacer;
mod packet_cost;
mod rate_and_burst;
mod session_buckets;
mod shaper;
#[cfg(test)]
mod tests;

pub use aggregate::{
    AGGREGATES_MAX, AggregateBytes, AggregateMembership, Aggregates, Direction, XdpAggregates,
};
pub use arena::SLOT_BYTES;
pub use dscp_priority::QueueBypassReason;
pub(crate) use flow_hash::FlowId;
pub use flow_queues::DequeueResult;
pub use pacer::ReleasePacer;
pub use packet_cost::{AccessLine, Medium, OVERHEAD_MAX};
pub(crate) use rate_and_burst::XdpRateLimit;
pub use rate_and_burst::{RATE_MAX, RateLimit, RateLimits, TokenBucket};
pub(crate) use session_buckets::SessionBuckets;
pub(crate) use shaper::LimitAndBucket;
pub use shaper::{EnqueueResult, SessionIds, Shaper};
