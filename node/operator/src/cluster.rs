//! Cluster management: status, membership, handovers, rolling restarts and upgrades.

pub mod add_and_remove;
pub mod auto_membership;
pub(super) mod drain_and_rebalance;
pub mod finalization;
pub(super) mod first_announcement;
pub mod frozen_queries;
pub mod handover;
pub mod leader_commands;
pub mod member_rpc;
pub mod pseudowire_failover;
pub mod rolling_restart;
pub(super) mod status;
pub mod witness_role;
