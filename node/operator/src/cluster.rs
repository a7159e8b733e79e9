//! Cluster management: status, membership, handovers, rolling restarts and upgrades.

pub mod auto_membership;
pub(super) mod commands;
pub mod finalization;
pub mod frozen;
pub mod handover;
pub mod leader_commands;
pub mod member_rpc;
pub mod membership;
pub mod rolling_restart;
pub(super) mod status;
pub mod trunks;
pub mod witness_role;
