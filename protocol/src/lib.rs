//! L2TPv2 (RFC 2661) and L2TPv3 (RFC 3931) without sockets, clocks, tasks or entropy.
//!
//! * [`header`], [`avp`] and [`message`] encode and decode the wire format; [`iana`] has the code points.
//! * [`Connection`] is a tunnel: the reliable control channel, and the state machines of the tunnel and its
//!   calls.
//! * [`challenge`] authenticates a tunnel.
//! * [`v3`] has the additions for L2TPv3.
//!
//! The caller passes in the time as a [`std::time::Duration`] since any fixed origin. The time must never
//! decrease.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acknowledger;
pub mod avp;
mod call;
pub mod challenge;
mod channel;
mod connection;
pub mod header;
pub mod iana;
pub mod ids;
pub mod message;
mod secret;
mod sequence;
pub mod v3;

pub use acknowledger::{Acknowledger, Sequenced};
pub use call::{CallRole, CallSnapshot, CallState, Dial};
pub use channel::{DropReason, Overdue, Progress, QueueFull, RewindDetector, SEND_QUEUE_MESSAGES};
pub use connection::{
    CallEnd, CallError, CloseReason, Connection, Event, NOT_IN_TIME, Peer, RETENTION, Refusal, Settings,
    Snapshot, Speeds, State, Tie, resolve_tie,
};
pub use ids::{Group, SessionId, SessionIds, TunnelId};
pub use secret::Secret;
