//! Invariant: a datagram is relayed between nodes at most once.

use super::Invariant;
use crate::sim::{Fact, World};

#[derive(Debug, Default)]
pub(super) struct Relayed;

impl Invariant for Relayed {
    const NAME: &'static str = "relayed";

    fn check(&mut self, _: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::Relayed { node, before: 1.. } => {
                Err(format!("node {node} relays a packet that was already relayed"))
            }
            _ => Ok(()),
        }
    }
}
