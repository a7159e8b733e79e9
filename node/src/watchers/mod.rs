//! Tasks that check something again and again while the node runs, and tell the log, the other members or the packet threads what has changed.

pub mod certificate;
pub mod disk_space;
pub mod health;
pub mod own_files;
pub mod path_mtu;
pub mod protect;
pub mod removed;
pub mod serving;
pub mod too_early;
pub mod ways;
