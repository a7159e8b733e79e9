//! Invariant: a datagram is relayed between nodes at most once for each owner of its tunnel.

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct RelayedAtMostOnceInvariant;

impl Invariant for RelayedAtMostOnceInvariant {
    const NAME: &'static str = "relayed";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Relayed { node, before: 1.. } => {
                Err(format!("node {node} relays a packet that was already relayed"))
            }
            _ => Ok(()),
        }
    }
}
