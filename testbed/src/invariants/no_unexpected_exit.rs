//! Invariant: no node process exits unexpectedly.

use super::Invariant;
use crate::sim::{Fact, World};

#[derive(Debug, Default)]
pub(super) struct NoUnexpectedExit;

impl Invariant for NoUnexpectedExit {
    const NAME: &'static str = "alive";

    fn check(&mut self, _: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::Died { node, why } => Err(format!("the process of node {node} ended: {why}")),
            _ => Ok(()),
        }
    }
}
