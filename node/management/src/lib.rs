//! Types that all parts of the daemon share: metrics, logging, the management API and the support tools.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod api;
pub mod support;

#[cfg(test)]
#[path = "../../dataplane/samples/mod.rs"]
pub mod samples;
