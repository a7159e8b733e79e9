//! With `[cluster] automatic`, adds and removes members to match the configuration, by issuing the commands that an
//! operator would.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::ClusterOperation;
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use holdfast_members::joining::{MembershipSnapshot, NextMembershipChange};
use tokio::time::sleep;

use super::leader_commands;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a membership change has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Keeps the membership in line with the configuration. Spawn it as a task.
pub(crate) async fn reconcile_membership(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    if !shared.config.load().is_automatic() {
        return;
    }
    let mut last_message = String::new();
    loop {
        sleep(POLL_INTERVAL).await;
        members.forget_removed(&shared.config.load());
        if members.is_removed(shared.config.load().node.id) {
            // This node was removed, but the other members' configuration may still list it, or list it
            // again. Ask to rejoin.
            members.knock();
            continue;
        }
        let Some(step) = membership_view(&shared, members).next_step() else {
            continue;
        };
        let operation = match step {
            NextMembershipChange::Add(node) => ClusterOperation::Add { node },
            NextMembershipChange::Remove(node) => ClusterOperation::Remove { node },
        };
        let step = leader_commands::describe_command(operation);
        match leader_commands::execute_on_leader(&shared, members, operation).await {
            Ok(_) => {
                last_message.clear();
                tracing::info!(step, "changed the cluster membership to match the configuration");
            }
            Err(error) => {
                let text = error.to_string();
                if text != last_message {
                    tracing::warn!(
                        step,
                        "cannot change the cluster membership to match the configuration yet: {text}"
                    );
                }
                last_message = text;
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn membership_view(shared: &NodeHandles, members: &Members) -> MembershipSnapshot {
    let config = shared.config.load();
    let listed = config.members.iter().map(|member| member.id);
    let differs = |node: &NodeId| members.agreements().has_other_members(*node);
    let group = members.group();
    MembershipSnapshot {
        me: config.node.id,
        leader: shared.table.published().status().leader_id,
        listed: listed.clone().collect(),
        group: group.all(),
        voters: group.voters.iter().copied().collect(),
        alive: members.alive(),
        differ: listed.filter(differs).collect(),
        knocks: members.knocks(),
    }
}
