//! Tests of membership, cluster commands, upgrades and recovery.

pub(super) mod automatic_membership;
pub(super) mod certificates;
pub(super) mod config_differences;
pub(super) mod drain;
pub(super) mod finalize;
pub(super) mod frozen;
pub(super) mod maintenance;
mod membership_commands;
pub(super) mod node_lifecycle;
pub(super) mod recover;
pub(super) mod wrong_data_dir;
