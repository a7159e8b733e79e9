//! The decisions of the control plane: admission, relaying, authentication, addresses, dialling, and what may be sent
//! when.
//!
//! A [`ShardEngine`], and a [`TunnelEngine`] or [`SessionEngine`] for each tunnel and session, wrap the state machines
//! of `lns`. An engine takes one input at a time and leaves [`Output`]s in its [`ShardContext`], which the caller
//! drains after each input. Proposals for the session table and frames for other members go into queues.
//!
//! Nothing here has a socket, a task or a source of entropy, and the time comes from a [`Clock`]. The actors in
//! [`crate::actors`] and the simulation therefore run the same code.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub(crate) mod accept;
mod called_number_match;
mod context;
mod dialler;
mod early_control;
mod ipsec_admission;
mod l2tpv3_settings;
mod late_requests;
pub(crate) mod lcp_terminate;
pub mod login;
mod output;
mod overload;
mod owner_relay;
pub mod panic_recovery;
pub mod pseudowires;
pub mod quotas;
mod reloads;
mod ride_through;
mod session;
pub mod session_commands;
mod shard;
pub mod sites;
mod state;
pub mod trace_events;
mod tunnel;

pub use context::ShardContext;
pub(crate) use context::TimerKey;
pub use dialler::handle_lookup;
pub use login::authentication::token as radius_token;
pub use output::{ActorMessage, Output};
pub use overload::fair_inbox::FairInbox;
pub use session::{SessionEngine, SessionInput};
pub use shard::{RestoreReason, ShardEngine, restore_tunnels};
pub use state::{AdmissionState, Clock, ControlPlaneState, EngineHandles, admission_limits};
pub use tunnel::{TunnelEngine, TunnelInput};
