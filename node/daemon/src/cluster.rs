//! Cluster management: status, membership, handovers, rolling restarts and upgrades.

pub mod add_and_remove;
pub(crate) mod auto_membership;
pub(super) mod drain_and_rebalance;
pub mod finalization;
pub(super) mod first_announcement;
pub mod frozen_queries;
pub mod handover;
pub(crate) mod leader_commands;
mod maintenance;
pub mod member_rpc;
pub(crate) mod pseudowire_failover;
pub mod rolling_restart;
pub(super) mod status;
pub(crate) mod witness_role;

use tokio::time::{Duration, Instant, sleep};

/// Checks `holds` every `interval`, until it is true or the deadline has passed.
async fn poll_until(deadline: Instant, interval: Duration, holds: impl Fn() -> bool) {
    while !holds() && Instant::now() < deadline {
        sleep(interval).await;
    }
}
