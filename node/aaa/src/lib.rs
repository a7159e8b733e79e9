//! Authentication, authorization and accounting (AAA), and address assignment.
//!
//! * `local_users` authenticates the users in the configuration file, and `radius` is the RADIUS codec and
//!   client.
//! * `login_defaults`, `policy` and `filters` complete the profile of an accepted subscriber.
//! * `pool` allocates IPv4 addresses and `prefixes` IPv6 prefixes. `free_list` holds their free entries,
//!   `pool_slices` divides a pool among the tunnel groups, `hold_down` delays reuse, and `address_conflict`
//!   resolves conflicts.
//! * `accounting` builds and delivers accounting records, and `coa` handles CoA and Disconnect requests.
//!
//! No module does I/O. The caller passes in the time, a user's sessions and the rows of the session table.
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
