//! The shells around [`crate::lns`]: actors that carry out its commands.
//!
//! ```text
//!   packet thread --inbound (bounded)--> ShardActor --> TunnelActor --> SessionActor     one Arbiter a shard
//!                                            ^               |  ^            |
//!                                            | verdicts      |  +--requests--+
//!                                            |               v proposals (bounded)
//!                                         the session table's thread ([`crate::table`])
//! ```
//!
//! A handler that panics is contained by [`supervision`]: the core is dropped and born again from its row. No packet of a
//! subscriber's data passes through here.

pub mod accept;
pub mod attributes;
pub mod claims;
pub mod context;
mod dialler;
pub mod goodbye;
mod judgement;
mod login;
pub mod prefixes;
pub mod redial;
mod relay;
pub mod session;
pub mod shard;
pub mod sites;
mod stale;
pub mod subscriber;
pub mod supervision;
pub mod traced;
pub mod tunnel;
