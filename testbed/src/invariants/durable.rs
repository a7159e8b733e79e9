//! Invariant: everything that a node sends is based on log entries that are on the disks of a quorum, so that
//! no power failure can undo it.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_cluster::replica::Members;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// How long after a membership change a node may still act on entries that the previous members committed.
const MEMBERSHIP_GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct DurabilityInvariant {
    /// The highest index that was found on a quorum's disks.
    checked: u64,
    /// Recent memberships, oldest first. An entry may have been committed under an earlier one.
    members: VecDeque<MembershipRecord>,
    /// The highest applied index at which a membership was reported.
    reported: u64,
}

#[derive(Debug)]
struct MembershipRecord {
    since: Duration,
    /// The applied index at which this membership was reported. The previous members may have committed
    /// entries up to it.
    applied: u64,
    members: Members,
}

impl Invariant for DurabilityInvariant {
    const NAME: &'static str = "durable";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        if let ObservedEvent::Members { applied, members } = event {
            self.record_membership(world.now(), *applied, members);
        }
        let (ObservedEvent::Control { node, .. } | ObservedEvent::Frame { node, .. }) = event else {
            return Ok(());
        };
        let Some(replica) = world.process(*node).map(|process| process.replica()) else {
            return Ok(());
        };
        let index = replica.table().applied();
        if index <= self.checked {
            return Ok(());
        }
        let current = replica.members();
        if self.members.is_empty() {
            self.members.push_back(MembershipRecord {
                since: Duration::ZERO,
                applied: 0,
                members: current.clone(),
            });
        }
        let is_over =
            |next: &MembershipRecord| world.now() > next.since + MEMBERSHIP_GRACE && index > next.applied;
        while self.members.get(1).is_some_and(is_over) {
            self.members.pop_front();
        }
        // Include the node's current membership, which it may not have reported yet.
        let mut members = self.members.iter().map(|known| &known.members).chain([&current]);
        if !members.any(|members| world.is_durable(index, members)) {
            return Err(format!(
                "node {node} sends output based on index {index}, which is not on a quorum's disks, only on \
                 those of {:?}",
                world.holders(index)
            ));
        }
        self.checked = index;
        Ok(())
    }
}

impl DurabilityInvariant {
    /// Records a membership change. Ignores outdated reports from lagging nodes.
    fn record_membership(&mut self, now: Duration, applied: u64, members: &Members) {
        let is_new = self.members.back().is_none_or(|known| known.members != *members);
        if applied >= self.reported && is_new {
            self.members.push_back(MembershipRecord { since: now, applied, members: members.clone() });
        }
        self.reported = self.reported.max(applied);
    }
}
