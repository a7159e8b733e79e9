//! Outages: the problems that take many subscribers offline, or keep them from logging in.
//!
//! ```text
//!   history thread --calls--> classify --> OutageDetector <--> the other members
//!   directory --census, each second-------^       |
//!                                                 +--> problems, and the file `problems`
//! ```
//!
//! Every node sees the logins and ended calls of the whole cluster, and runs its own detector. The members exchange
//! their results without Raft, so that a node learns what it has missed, and dismissing works without a quorum.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod call_links;
#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
mod census;
mod classify;
mod detector;
mod evidence;
mod held;
mod known_lacs;
mod mass_disconnects;
#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
mod monitor;
mod rules;
#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
mod stored;
mod text;

pub use known_lacs::GoneLac;
pub(crate) use monitor::OutageMonitor;
