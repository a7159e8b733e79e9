//! Invariant: no node process exits unexpectedly.

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct NoUnexpectedExit;

impl Invariant for NoUnexpectedExit {
    const NAME: &'static str = "no-unexpected-exit";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Died { node, reason } => {
                Err(format!("the process of node {node} ended: {reason}"))
            }
            _ => Ok(()),
        }
    }
}
