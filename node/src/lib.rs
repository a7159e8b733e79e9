//! The Holdfast server. ARCHITECTURE.md says what each room is for and which others it may use.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod aaa;
pub mod accounting;
pub mod actors;
pub mod anycast;
pub mod api;
pub mod attributes;
pub mod call;
pub mod cli;
pub mod config;
pub mod history;
pub mod http;
pub mod import;
pub mod io;
pub mod keeper;
pub mod logging;
pub mod members;
pub mod messages;
pub mod metrics;
pub mod names;
pub mod operator;
pub mod peers;
pub mod server;
pub mod support;
pub mod table;
pub mod traffic;
pub mod watchers;

pub use holdfast_dataplane as dataplane;
pub use holdfast_lns as lns;

#[cfg(test)]
#[path = "../dataplane/samples/mod.rs"]
pub mod samples;
