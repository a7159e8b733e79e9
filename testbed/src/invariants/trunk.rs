//! Invariant: at most one node uses its trunk (the local VLAN interface) for a given Ethernet pseudowire.
//! Without an obstacle, a pseudowire lacks a working trunk for less than a second. It never loses its
//! session.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::records::Why;
use holdfast_cluster::{Effect, NodeId};
use holdfast_dataplane::ethernet::Vlan;

use super::Invariant;
use crate::sim::{Excuse, Machine, ObservedEvent, Scope, World};

const GAP_MAX: Duration = Duration::from_secs(1);

/// A node is trusted with tunnel groups when it has run with its routes for this long.
const STABLE_AFTER: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct TrunkOwnershipInvariant {
    /// When a node with a working trunk has last served each VLAN.
    served_at: BTreeMap<Vlan, Duration>,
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
                if row.is_ethernet()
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
        if is_served {
            *served = now;
        } else if now - *served > world.scaled(GAP_MAX) {
            let excuse = excuse(world, *served)
                .ok_or_else(|| format!("no node with a trunk has served {vlan:?} since {served:?}"))?;
            world.obstacles.count(excuse);
            *served = now;
        }
        Ok(())
    }
}

fn excuse(world: &World, since: Duration) -> Option<Excuse> {
    let (now, voters) = (world.now(), world.members().voters);
    let is_faultless = |machine: &Machine| {
        let node = machine.id();
        world.may_own(machine)
            && voters.contains(&NodeId::new(node))
            && [since, now].iter().all(|at| !world.trunk_schedule().is_unplugged(node, *at))
            && world
                .has_both_routes_since(node)
                .is_some_and(|at| at.max(machine.started()) + STABLE_AFTER < since)
            && world.obstacles.find(&[Scope::Node(node)], since..now).is_none()
    };
    let obstacle = world.obstacles.find(&[Scope::Cluster, Scope::Speed, Scope::Handovers], since..now);
    obstacle.or((!world.machines().any(is_faultless)).then_some(Excuse::NoTrunk))
}
