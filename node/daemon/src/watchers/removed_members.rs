//! Notifies a removed node, once per second, that it is no longer a member. The removed node then warns its
//! operator and suspends its XDP fast path.
//!
//! The notification is needed because the leader stops replicating to a removed node, often before that node
//! has learnt of its removal.

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_members::Members;
use holdfast_members::leader_messages::LeaderMessage;
use holdfast_members::peers::Frame;
use holdfast_table::RuntimeHandles;
use tokio::time::{MissedTickBehavior, interval};

/// How often connected non-members are notified.
const INTERVAL: Duration = Duration::from_secs(1);

/// Notifies removed nodes, and reacts to this node's own removal. Spawn it as a task.
pub async fn run(common: RuntimeHandles) {
    let Some(members) = &common.members else { return };
    let node = common.config.load().node.id;
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_removed = false;
    loop {
        ticks.tick().await;
        let removed = members.is_removed(node);
        if removed && !was_removed {
            tracing::error!("{}", removed_text(node));
        }
        if let Some(fast) = common.dataplane.fast().filter(|_| removed != was_removed) {
            fast.suspend(removed);
        }
        was_removed = removed;
        // Without contact to a leader, this node's member list may be out of date.
        if !removed && !members.lacks_quorum() && common.table.published().status().leader_id != NodeId::NONE
        {
            notify_non_members(members);
        }
    }
}

fn notify_non_members(members: &Members) {
    let group = members.group();
    for node in members.peers().connected() {
        if !group.voters.is_empty() && !group.contains(node) {
            // Ignore the error, because the message is repeated every second.
            let _ = members.peers().send(node, Frame::Message(LeaderMessage::NoMember.encode()));
        }
    }
}

/// Returns the warning for a removed node, with the remedy.
pub fn removed_text(node: NodeId) -> String {
    format!(
        "this node was removed from the cluster: it owns no tunnels, announces no routes and does not vote. \
         Stop it and delete its [[member]] from the configuration of all members, or run \"holdfast cluster \
         add {node}\" on another node to add it again"
    )
}
