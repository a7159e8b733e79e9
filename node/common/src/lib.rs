//! Types that all parts of the daemon share: metrics, logging, the management API and the support tools.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod api;
pub mod dates;
pub mod logging;
pub mod metrics;
pub mod names;
pub mod support;

use holdfast_dataplane as dataplane;

#[cfg(test)]
#[path = "../../dataplane/samples/mod.rs"]
pub mod samples;
