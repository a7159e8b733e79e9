//! The cluster at run time: connections between members, the session table's thread, traffic counters, RADIUS
//! sockets, accounting delivery and the keeper process.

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
