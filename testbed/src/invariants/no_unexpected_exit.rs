//! Invariant: no node process exits unexpectedly.

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct NoUnexpectedExit;

impl Invariant for NoUnexpectedExit {
    const NAME: &'static str = "alive";

    fn check(&mut self, _: &World, fact: &ObservedEvent) -> Result<(), String> {
        match fact {
            ObservedEvent::Died { node, why } => Err(format!("the process of node {node} ended: {why}")),
            _ => Ok(()),
        }
    }
}
