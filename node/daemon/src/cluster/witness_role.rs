//! Follows changes of this node's configured role. A node that becomes a witness (a member that only votes)
//! hands over its tunnels, and a node that stops being a witness takes its share of the tunnels.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::ClusterOperation;
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use tokio::time::{Instant, sleep};

use super::drain_and_rebalance::move_groups;
use super::{poll_until, rolling_restart};

/// How often the role and the owned tunnel groups are checked. The check repeats because a member that has
/// not seen the new role yet may hand groups back to this node.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the members' configuration files to agree. A platform can take two minutes to update
/// them all.
const CONFIG_AGREEMENT_TIMEOUT: Duration = Duration::from_secs(180);
/// The delay after a failed handover.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Applies role changes for as long as the node runs. Spawn it as a task.
pub(crate) async fn follow_role_changes(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    let node = shared.config.load().node.id;
    let mut was_witness = members.is_witness(node);
    let mut last_message = String::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let is_witness = members.is_witness(node);
        if was_witness != is_witness {
            await_agreement(members).await;
        }
        if std::mem::replace(&mut was_witness, is_witness) && !is_witness {
            rolling_restart::expect_share(&shared.config.load().node.data_dir);
            rolling_restart::take_share(&shared, members).await;
        }
        if !is_witness || shared.table.published().own_groups().next().is_none() {
            continue;
        }
        match move_groups(&shared, members, ClusterOperation::Drain { node }).await {
            Ok(groups) => {
                last_message.clear();
                tracing::info!(groups, "this node has become a witness and has handed over its tunnels");
            }
            Err(error) => {
                let text = error.to_string();
                if text != last_message {
                    tracing::warn!(
                        "this node is a witness but cannot hand over its tunnels, so it still serves them: \
                         {text}"
                    );
                }
                last_message = text;
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Waits until the other members have the same `[[member]]` sections. A member with outdated roles would move
/// the tunnels back, or to the wrong node. The wait is limited, because an older release applies the change
/// only at its next start.
async fn await_agreement(members: &Members) {
    let until = Instant::now() + CONFIG_AGREEMENT_TIMEOUT;
    let differs = |node: &NodeId| members.agreements().has_other_members(*node);
    poll_until(until, POLL_INTERVAL, || !members.alive().iter().any(differs)).await;
}
