//! Authentication, authorization and accounting (AAA), and address assignment.
//!
//! * `local_users` authenticates the users in the configuration file, and `radius` is the RADIUS codec and
//!   client.
//! * `authorization` completes an accepted subscriber's profile with `policy`, `filter_names` and
//!   `default_pools_and_families`, and checks it with `fixed_networks`, `vrf` and `bonding`.
//! * `pool` allocates IPv4 addresses and `prefixes` IPv6 prefixes. `free_list` holds their free entries,
//!   `hold_down` delays reuse, and `address_conflict` resolves conflicts.
//! * `unverified` decides when a failed login gets a session, and when that session ends.
//! * `accounting` builds and delivers accounting records, and `coa` handles CoA and Disconnect requests.
//!
//! No module does I/O. The caller passes in the time, a user's sessions and the rows of the session table.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod accounting;
pub mod address_conflict;
mod attribute_counts;
pub mod authorization;
mod bonding;
pub mod coa;
mod default_pools_and_families;
pub mod filter_names;
pub mod fixed_networks;
#[cfg(test)]
mod fixtures;
mod free_list;
mod hold_down;
pub mod intercept;
pub mod local_users;
pub mod policy;
pub mod pool;
pub mod prefixes;
pub mod radius;
mod unknown_policy_counts;
pub mod unverified;
pub mod vrf;
pub mod withheld;

pub use address_conflict::FixedAddressClaim;
pub use attribute_counts::AttributeCounts;
pub use filter_names::Filters;
pub use local_users::{LocalUsers, Rejection};
pub use policy::Policies;
pub use pool::{AllocationError, AllocationRequest, Pools};
pub use prefixes::PrefixAllocator;
pub use unknown_policy_counts::UnknownPolicyCounts;
