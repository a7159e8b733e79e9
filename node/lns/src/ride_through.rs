//! Ride-through: a node without a quorum keeps established tunnels alive by acknowledging their control messages and
//! discarding them. `docs/design/ride-through.md` has the reasons for the design.
//!
//! 1. [`decision`] decides whether this node rides through, and whether any member may be doing so.
//! 2. [`responder`] makes the acknowledgements, and [`peer_habits`] adapts them to the peer.
//! 3. [`sequence_gap`] lets the tunnel's owner skip the discarded messages afterwards.
//! 4. [`liveness_audit`] finds the sessions whose CDN was among them.

pub mod decision;
pub mod liveness_audit;
pub mod peer_habits;
pub mod responder;
pub mod sequence_gap;
