//! The packet loop, the XDP fast path, the other kernel interfaces, and route announcements.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod anycast;
pub mod io;

use holdfast_aaa as aaa;
use holdfast_common::{logging, metrics, throttled};
use holdfast_config as config;
use holdfast_dataplane as dataplane;

#[cfg(test)]
#[path = "../../dataplane/samples/mod.rs"]
pub mod samples;
