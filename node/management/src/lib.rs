//! The control socket with its requests and replies, and the types of the support commands.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod api;
pub mod support;

#[cfg(test)]
#[path = "../../dataplane/samples/mod.rs"]
pub mod samples;
