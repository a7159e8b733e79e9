//! Who may dial in, and with which address.
//!
//! `profile` is what a subscriber gets, `policy` what products are held to, `pool` picks addresses and `prefixes` IPv6 prefixes, both
//! from `bins`, `conflict` decides who keeps an address that two sessions are given, `resting` knows what was somebody's until a moment ago, `local` judges the users of the configuration file, `networks` says what nobody may have; `radius` speaks with servers, `accounting` says
//! what they are told, `coa` hears their orders. All are pure: time, the sessions of a user and the rows of the session table are handed
//! in.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod accounting;
mod attribute_counts;
mod bins;
pub mod coa;
pub mod conflict;
pub mod filters;
pub mod local;
pub mod login;
pub mod policy;
pub mod pool;
pub mod pool_slices;
pub mod prefixes;
pub mod radius;
mod resting;
pub mod unknown_names;

pub use attribute_counts::AttributeCounts;
pub use conflict::Claim;
pub use filters::Filters;
pub use local::{LocalUsers, Rejection};
pub use policy::Policies;
pub use pool::{PickError, Pools, Seat};
pub use prefixes::Prefixes;
pub use unknown_names::UnknownNames;

use holdfast_common::{api, metrics, names};
use holdfast_config as config;
use holdfast_config::attributes;
use holdfast_dataplane as dataplane;
use holdfast_lns as lns;
