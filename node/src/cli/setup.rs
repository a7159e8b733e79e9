//! The subcommands that generate, import or check configuration files.

pub(super) mod account;
pub(super) mod anycast;
pub(super) mod check;
pub(super) mod file_ownership;
pub(super) mod import;
pub(super) mod init;
pub(super) mod install;
pub(super) mod lost_netmask_routes;
mod mtu_check;
pub(super) mod new_cluster;
pub(super) mod swanctl_config;
