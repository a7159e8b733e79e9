//! Periodic checks of threads, routes, files, disk space and certificates. They report changes to the log, the other
//! members or the packet threads.

pub mod certificate;
pub mod config_files;
pub mod disk_space;
pub mod fitness;
pub mod frozen;
pub mod health;
pub mod ipsec;
pub mod path_mtu;
pub mod protected_addresses;
pub mod reachability;
pub mod readiness;
pub mod removed_members;
pub mod ride_through;
pub mod trunks;
pub mod version_check;
