//! The session table's thread and the state that it derives, with the threads that depend on them: RADIUS sockets,
//! accounting delivery, VRFs and the keeper process.

pub mod accounting;
pub mod keeper;
pub mod messages;
pub mod radius_sockets;
pub mod table;
pub mod vrf_thread;
pub mod vrfs;
