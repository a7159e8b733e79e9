//! The control plane: the actors of shards, tunnels and sessions, and the engine that they run.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod actors;
pub mod engine;

use holdfast_aaa as aaa;
use holdfast_common::{logging, metrics, names, support, throttled};
use holdfast_config as config;
use holdfast_datapath::io;
use holdfast_dataplane as dataplane;
use holdfast_lns as lns;
use holdfast_runtime::{members, messages, peers, table};
