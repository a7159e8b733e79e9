//! The cluster at run time: connections between members, the session table's thread, and accounting delivery.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod accounting;
pub mod members;
pub mod messages;
pub mod peers;
pub mod table;
pub mod traffic;

use holdfast_aaa as aaa;
use holdfast_common::{api, logging, metrics, names, support, throttled};
use holdfast_config as config;
use holdfast_datapath::{anycast, io};
use holdfast_dataplane as dataplane;
use holdfast_lns as lns;
