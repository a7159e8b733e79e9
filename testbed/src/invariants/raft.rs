//! Invariant: tables at the same log index are identical on all nodes, and no term has two leaders.

use std::collections::BTreeMap;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// Digests are compared at indexes that are multiples of this: a digest reads the whole table.
const DIGEST_INTERVAL: u64 = 16;
const MAX_STORED_DIGESTS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct RaftSafetyInvariant {
    leaders: BTreeMap<u64, u64>,
    digests: BTreeMap<u64, (u64, u64)>,
    /// For each node, the boot number and index of its last digest.
    read: BTreeMap<u64, (u64, u64)>,
}

impl Invariant for RaftSafetyInvariant {
    const NAME: &'static str = "raft";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let ObservedEvent::TableStep { node } = event else {
            return Ok(());
        };
        let Some(process) = world.process(*node) else {
            return Ok(());
        };
        let leadership = process.replica().leadership();
        if leadership.is_self {
            let leader = *self.leaders.entry(leadership.term).or_insert(*node);
            if leader != *node {
                return Err(format!("nodes {leader} and {node} both lead in term {}", leadership.term));
            }
        }
        let table = process.replica().table();
        let applied = table.applied();
        let seen = (process.boot(), applied);
        if !applied.is_multiple_of(DIGEST_INTERVAL) || self.read.insert(*node, seen) == Some(seen) {
            return Ok(());
        }
        let digest = table.digest();
        let (other, expected) = *self.digests.entry(applied).or_insert((*node, digest));
        if self.digests.len() > MAX_STORED_DIGESTS {
            self.digests.pop_first();
        }
        (digest == expected)
            .ok_or_else(|| format!("the tables of nodes {other} and {node} differ at index {applied}"))
    }
}
