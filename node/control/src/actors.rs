//! The supervised actix actors that run the [`crate::engine`]s.
//!
//! ```text
//!   packet thread --inbound (bounded)--> ShardActor --> TunnelActor --> SessionActor     one Arbiter per shard
//!                                            ^               |  ^            |
//!                                            | verdicts      |  +--requests--+
//!                                            |               v proposals (bounded)
//!                                         the session table's thread ([`holdfast_table`])
//! ```
//!
//! An actor owns its engine, delivers its inputs and carries out its outputs. It decides nothing, and no user
//! data passes through it.

pub mod context;
mod delayed_input;
mod output_batch;
mod output_executor;
mod send_order;
pub mod session;
pub mod shard;
pub mod tunnel;
