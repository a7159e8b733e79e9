//! Indexes and counts that are derived from the session table, and updated with each change to it.

pub mod aggregate_membership;
pub(super) mod coa_index;
pub mod customer_lines;
pub mod directory;
pub mod intercepts;
pub mod nas_attributes;
pub(crate) mod pending_stops;
pub mod pseudowires;
pub mod quotas;
pub mod search_fields;
pub mod service_counts;
pub mod session_counts;
pub(super) mod tunnel_ids;
pub(crate) mod undecodable;
pub mod unverified;
pub(super) mod users;
pub mod vrfs;
pub mod withheld;
