//! Periodic checks of threads, routes, files, disk space and certificates. They report changes to the log, the other
//! members or the packet threads.

pub mod announcement_damping;
pub(crate) mod certificate_log;
pub mod disk_space;
pub mod fitness_poll;
pub mod frozen_member_poll;
pub(crate) mod ipsec_channels;
pub(crate) mod outage_sessions;
pub mod path_mtu_poll_and_warning;
pub mod protected_addresses;
pub(crate) mod quota_poll;
pub mod reachability;
pub mod readiness;
pub mod reload_on_change;
pub mod removed_members;
pub mod ride_through_status;
pub(crate) mod test_logins;
pub mod thread_health;
pub(crate) mod trunks;
pub mod unsupported_sections;
