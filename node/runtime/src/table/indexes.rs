//! Indexes and counts that are derived from the session table, and updated with each change to it.

pub mod aggregates;
pub(super) mod coa_index;
pub mod directory;
pub mod netmasks;
pub mod pseudowires;
pub mod search_fields;
pub mod session_counts;
pub(super) mod tunnel_ids;
pub mod undecodable;
pub(super) mod users;
