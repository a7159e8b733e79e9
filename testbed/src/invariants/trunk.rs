//! Invariant: at most one node uses its trunk (the local VLAN interface) for a given Ethernet pseudowire.
//! Without other faults, a pseudowire lacks a working trunk for less than a second. It never loses its
//! session.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::Effect;
use holdfast_cluster::records::Why;
use holdfast_dataplane::ethernet::Vlan;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

const GAP_MAX: Duration = Duration::from_secs(1);

/// The longest time without a leader that packet loss explains. Retransmission timeouts can make the leader step down
/// and split the next votes. No node has a lease meanwhile.
const ELECTION_MAX: Duration = Duration::from_secs(5);

/// The cluster has recovered from its last fault after this long.
const RECOVERY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct TrunkOwnershipInvariant {
    /// When a node with a working trunk has last served each VLAN.
    served_at: BTreeMap<Vlan, Duration>,
    /// Until when the lack of a leader excuses a pause.
    election_deadline: Duration,
}

impl Invariant for TrunkOwnershipInvariant {
    const NAME: &'static str = "trunk";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::TableStep { .. } => (1..=world.trunk_schedule().pseudowires)
                .filter_map(Vlan::new)
                .try_for_each(|vlan| self.check_vlan(world, vlan)),
            // A replaced session is no loss: two nodes can each create one for a pseudowire before either
            // sees the other's.
            ObservedEvent::Effect { effect: Effect::SessionRemoved { row, reason, .. }, .. }
                if row.ethernet().is_some()
                    && reason.as_ref().is_none_or(|reason| reason.why() != Why::Replaced) =>
            {
                Err(format!("a pseudowire has lost its session: {reason:?}"))
            }
            _ => Ok(()),
        }
    }
}

impl TrunkOwnershipInvariant {
    fn check_vlan(&mut self, world: &World, vlan: Vlan) -> Result<(), String> {
        let now = world.now();
        let mut users =
            world.machines().filter(|machine| machine.uses_vlan(vlan, now)).map(|machine| machine.id());
        let user = users.next();
        if let Some((one, other)) = user.zip(users.next()) {
            return Err(format!("the nodes {one} and {other} both use {vlan:?}"));
        }
        let served = self.served_at.entry(vlan).or_default();
        let is_served = user.is_some_and(|node| !world.trunk_schedule().is_unplugged(node, now));
        let has_leader = world.leader().is_some();
        if has_leader && world.is_lossy_between_nodes() {
            self.election_deadline = now + ELECTION_MAX;
        }
        let is_electing = !has_leader && now < self.election_deadline;
        if is_served || now < RECOVERY || is_electing {
            *served = now;
        }
        match now - *served > GAP_MAX && world.longest_calm(RECOVERY) >= RECOVERY {
            true => Err(format!("no node with a trunk has served {vlan:?} since {served:?}")),
            false => Ok(()),
        }
    }
}
