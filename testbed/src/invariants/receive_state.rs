//! Invariant: an acknowledgement is never undone. The Nr in the newest table is never below an Nr that the
//! LAC has received.

use std::collections::BTreeMap;

use holdfast_cluster::Effect;
use holdfast_protocol::TunnelId;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct AckNeverUndoneInvariant {
    /// For each tunnel: the LAC, its connection attempt, and the highest Nr that it received.
    seen: BTreeMap<TunnelId, (usize, u64, u16)>,
    /// The highest applied index of any table. Lagging tables are not checked.
    furthest: u64,
}

impl Invariant for AckNeverUndoneInvariant {
    const NAME: &'static str = "receive-state";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::ControlAtLac { lac, attempt, tunnel, nr } => {
                let seen = self.seen.entry(*tunnel).or_insert((*lac, *attempt, *nr));
                if (seen.0, seen.1) != (*lac, *attempt) {
                    *seen = (*lac, *attempt, *nr);
                } else if nr.wrapping_sub(seen.2) < 0x8000 {
                    seen.2 = *nr;
                }
                Ok(())
            }
            ObservedEvent::Effect { effect: Effect::TunnelRemoved { tunnel, .. }, .. } => {
                self.seen.remove(tunnel);
                Ok(())
            }
            ObservedEvent::TableStep { node } => {
                let Some(replica) = world.process(*node).map(|process| process.replica()) else {
                    return Ok(());
                };
                if replica.table().applied() < self.furthest {
                    return Ok(());
                }
                self.furthest = replica.table().applied();
                self.compare(replica.table())
            }
            _ => Ok(()),
        }
    }
}

impl AckNeverUndoneInvariant {
    fn compare(&self, table: &holdfast_cluster::Table) -> Result<(), String> {
        for (tunnel, (lac, _, nr)) in &self.seen {
            let Some(found) = table.tunnel(*tunnel) else {
                continue;
            };
            if (found.row().nr as u16).wrapping_sub(*nr) >= 0x8000 {
                return Err(format!(
                    "LAC {lac} received Nr {nr} in tunnel {tunnel}, but the stored row has {}",
                    found.row().nr
                ));
            }
        }
        Ok(())
    }
}
