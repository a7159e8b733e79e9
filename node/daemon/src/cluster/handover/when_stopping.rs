//! Hands over all tunnel groups of a node that is about to stop.

use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::handover_timing::{FINISH_TIMEOUT, TRANSFER_TIMEOUT};
use holdfast_members::Members;
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, hand_over, successors};
use crate::cluster::drain_and_rebalance::shares;

/// How long to wait for the notices of other nodes that are stopping at the same time. Those nodes must not
/// receive any groups.
const STOP_NOTICE_DELAY: Duration = Duration::from_millis(50);

/// How long to wait for the control threads to relay the messages that they held during the handover to the
/// new owners.
const RELAY_FLUSH_DELAY: Duration = Duration::from_millis(50);

/// Hands over all groups of this node, for example before it stops, if another node can take them.
pub async fn hand_over_all_groups(shared: &NodeHandles, members: &Members) {
    if !members.could_take_over() {
        return;
    }
    let published = shared.table.published();
    let until = Instant::now() + STOP_NOTICE_DELAY + FINISH_TIMEOUT + TRANSFER_TIMEOUT;
    sleep(STOP_NOTICE_DELAY).await;
    // Repeat, because other stopping nodes may hand their groups to this one, and an unresponsive successor
    // may recover.
    while published.own_groups().next().is_some() && members.could_take_over() && Instant::now() < until {
        hand_over(shared, shares(shared).drain(published.me(), &successors(shared, members))).await;
        sleep(POLL_INTERVAL).await;
    }
    sleep(RELAY_FLUSH_DELAY).await;
}
