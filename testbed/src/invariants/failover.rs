//! Invariant: while a connected majority exists, a failed node loses its tunnel groups in the time allowed for a
//! failover, which is 1.5 seconds with the default timers.

use holdfast_protocol::Group;

use super::Invariant;
use crate::sim::{Machine, ObservedEvent, Scope, World};

#[derive(Debug, Default)]
pub(super) struct FailoverTimeInvariant;

impl Invariant for FailoverTimeInvariant {
    const NAME: &'static str = "failover";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let now = world.now();
        if !matches!(event, ObservedEvent::Surveyed)
            || world.obstacles.find(&[Scope::Cluster, Scope::Speed], now..now).is_some()
        {
            return Ok(());
        }
        let table = world.furthest_table();
        let owns = |node| {
            table.is_some_and(|table| Group::all().any(|group| table.ownership(group).owner.get() == node))
        };
        match world.machines().map(Machine::id).find(|node| world.is_out(*node) && owns(*node)) {
            Some(node) => Err(format!("node {node} has failed, and still owns tunnel groups")),
            None => Ok(()),
        }
    }
}
