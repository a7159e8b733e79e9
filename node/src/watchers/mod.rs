//! Periodic checks of threads, routes, files, disk space and certificates. They report changes to the log, the other
//! members or the packet threads.

pub mod certificate;
pub mod disk_space;
pub mod fitness;
pub mod frozen;
pub mod health;
pub mod ipsec;
pub mod own_files;
pub mod path_mtu;
pub mod protect;
pub mod removed;
pub mod ride_through;
pub mod serving;
pub mod too_early;
pub mod trunks;
pub mod ways;
