//! Invariant: a node sends and acknowledges only what its session table contains. Nr and Ns never exceed
//! those of the tunnel's row, and each message equals the stored one.

use holdfast_protocol::header::{self, Packet};

use super::Invariant;
use super::payload::NR;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct StoredBeforeSentInvariant;

impl Invariant for StoredBeforeSentInvariant {
    const NAME: &'static str = "acknowledged";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let ObservedEvent::Control { node, tunnel, octets, .. } = event else {
            return Ok(());
        };
        let Ok(Packet::Control(packet)) = header::decode(octets) else {
            return Err(format!("node {node} sent an invalid control message"));
        };
        let table = world.process(*node).map(|process| process.replica().table());
        // The tunnel was removed in the same step. Its earlier messages have been checked.
        let Some(row) = table.and_then(|table| table.tunnel(*tunnel)).map(|found| found.row()) else {
            return Ok(());
        };
        let reached = |number: u16, limit: u32| (limit as u16).wrapping_sub(number) < 0x8000;
        if !reached(packet.header.nr, row.nr) {
            return Err(format!(
                "node {node} acknowledges up to {} in tunnel {tunnel}, its row up to {}",
                packet.header.nr, row.nr
            ));
        }
        if !packet.is_zlb() && !reached(packet.header.ns.wrapping_add(1), row.ns) {
            return Err(format!(
                "node {node} sends message {} of tunnel {tunnel}, its row ends before {}",
                packet.header.ns, row.ns
            ));
        }
        let queued = row.unacknowledged.iter().find(|message| message.ns == u32::from(packet.header.ns));
        match queued {
            Some(queued)
                if !packet.is_zlb()
                    && !equal_except_nr(
                        &holdfast_lab::caller::v3::without_digest(&queued.octets),
                        octets,
                    ) =>
            {
                Err(format!(
                    "node {node} sends a message {} in tunnel {tunnel} that differs from the one in its row",
                    packet.header.ns
                ))
            }
            _ => Ok(()),
        }
    }
}

fn equal_except_nr(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one[..NR.start] == other[..NR.start] && one[NR.end..] == other[NR.end..]
}
