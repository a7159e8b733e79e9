//! The decisions of the control plane: admission, relaying, authentication, addresses, dialling, and what may be sent
//! when.
//!
//! A [`ShardEngine`], and a [`TunnelEngine`] or [`SessionEngine`] for each tunnel and session, wrap the state machines
//! of `lns`. An engine takes one input at a time and leaves [`Output`]s in its [`ShardContext`], which the caller
//! drains after each input. Proposals for the session table and frames for other members go into queues.
//!
//! Nothing here has a socket, a task or a source of entropy, and the time comes from a [`Clock`]. The actors in
//! [`crate::actors`] and the simulation therefore run the same code.

pub mod accept;
pub mod attributes;
mod authentication;
pub mod claims;
mod context;
mod dialler;
pub mod goodbye;
mod ipsec;
mod login_rules;
mod mppe;
mod numbers;
pub mod orders;
mod output;
pub mod prefixes;
pub mod pseudowires;
pub mod redial;
mod relay;
mod ride_through;
mod session;
mod shard;
pub mod sites;
mod stale;
mod starts;
mod state;
pub mod subscriber;
pub mod supervision;
mod takeover;
pub mod traced;
mod tunnel;
mod v3;

pub use authentication::token as radius_token;
pub use context::{ShardContext, TimerKey};
pub use dialler::handle_lookup;
pub use output::{Mail, Output};
pub use session::{SessionEngine, SessionInput};
pub use shard::{Restore, ShardEngine, restore_tunnels};
pub use state::{Clock, Gate, SharedState, Subscribers, Surroundings, admission_limits};
pub use tunnel::{TunnelEngine, TunnelInput};
