//! The cluster at run time: connections between members, the session table's thread, traffic counters, RADIUS
//! sockets, accounting delivery and the keeper process.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod accounting;
pub mod keeper;
pub mod members;
pub mod messages;
pub mod peers;
pub mod radius_sockets;
pub mod table;
pub mod traffic;
pub mod vrf_thread;
pub mod vrfs;
