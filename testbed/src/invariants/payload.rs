//! Invariant: all transmissions of a control message have the same content, regardless of which node sends
//! them.

use std::collections::HashMap;
use std::net::SocketAddr;

use holdfast_cluster::Effect;
use holdfast_protocol::TunnelId;
use holdfast_protocol::header::{self, Packet};

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// Offsets of Nr in a control message: the one part that may differ.
pub(super) const NR: std::ops::Range<usize> = 10..12;

#[derive(Debug, Default)]
pub(super) struct IdenticalRetransmitInvariant {
    sent: HashMap<(TunnelId, SocketAddr, u16), Vec<u8>>,
}

impl Invariant for IdenticalRetransmitInvariant {
    const NAME: &'static str = "payload";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Control { node, tunnel, to, octets } => {
                let Ok(Packet::Control(packet)) = header::decode(octets) else {
                    return Ok(());
                };
                if packet.is_zlb() {
                    return Ok(());
                }
                let mut content = octets.clone();
                content[NR].fill(0);
                let before =
                    self.sent.entry((*tunnel, *to, packet.header.ns)).or_insert_with(|| content.clone());
                match *before == content {
                    true => Ok(()),
                    false => Err(format!(
                        "node {node} retransmits message {} in tunnel {tunnel} with different contents",
                        packet.header.ns
                    )),
                }
            }
            ObservedEvent::Effect { effect: Effect::TunnelRemoved { tunnel, .. }, .. } => {
                self.sent.retain(|(known, _, _), _| known != tunnel);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
