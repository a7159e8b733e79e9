//! Builds the XDP flow entries and map keys of Ethernet pseudowires. A key points to a slot: the array
//! element that holds the flow entry for one direction.

use std::collections::HashMap;
use std::net::IpAddr;

use super::MapUpdate;
use super::flow_entry::{CARRIES_TAG, ETHERNET, FlowEntryPair};
use crate::ethernet::{EthernetPseudowire, StaticPseudowireKey, Vlan};
use crate::inner_mtu;
use crate::table::{ForwardingTable, Session};

/// A key of a pseudowire in the program's maps, in addition to its IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum XdpPseudowireKey {
    /// For frames from a trunk (the local Ethernet interface): the trunk's number in the upper 16 bits, and
    /// the VLAN ID or 0 in the lower 16.
    Vlan(u32),
    /// For the messages of a static pseudowire. Mirrors `struct static_key` of `node/bpf/fast.h`.
    Peer([u8; 40]),
}

/// Tracks the XDP map keys of the Ethernet pseudowires.
#[derive(Debug, Default)]
pub(super) struct XdpPseudowireIndex {
    /// The interfaces that may be trunks. The position of each is its number.
    trunks: Vec<String>,
    /// The slot that each key points to. When a pseudowire gets a new session, both sessions can briefly have
    /// the same key.
    named: HashMap<XdpPseudowireKey, u32>,
    /// The keys of each pair of slots.
    keys: HashMap<u32, Vec<XdpPseudowireKey>>,
}

impl XdpPseudowireIndex {
    pub(super) fn on(trunks: &[String]) -> Self {
        Self { trunks: trunks.to_vec(), ..Self::default() }
    }

    /// Adds the Ethernet fields to a session's flow entries if it is a pseudowire. Returns `None` if the
    /// session must use the slow path.
    pub(super) fn complete(
        &self,
        table: &ForwardingTable,
        session: &Session,
        mut flows: FlowEntryPair,
    ) -> Option<FlowEntryPair> {
        let tunnel = table.tunnel_of(session);
        let Some(circuit) = table.circuits().get((tunnel.id, session.id)) else {
            return Some(flows);
        };
        let (attachment, wire) = (&circuit.entry.attachment, *table.encapsulation(session).pseudowire()?);
        let number = self
            .trunks
            .iter()
            .position(|name| **name == *attachment.trunk)
            .filter(|_| circuit.is_attached())?;
        let headers = inner_mtu::outer_headers(&tunnel.peer) + wire.send.header_len(wire.transport);
        let carries_tag = circuit.entry.carries_tag && attachment.vlan.is_some();
        for flow in &mut flows.both {
            flow.inner = (number as u32).to_ne_bytes();
            flow.filters = attachment.vlan.map_or(0, Vlan::get);
            flow.mtu = inner_mtu::inner_mtu(tunnel.shared.path_mtu(), headers as u16);
            flow.traits |= ETHERNET | if carries_tag { CARRIES_TAG } else { 0 };
        }
        match circuit.entry.fixed {
            Some(StaticPseudowireKey::Id(_, id)) => flows.both[0].ids = id.to_be_bytes(),
            Some(StaticPseudowireKey::Keyed(..)) => flows.both[0].ids = [0; 4],
            None => {}
        }
        Some(flows)
    }

    /// Adds the map keys for a pseudowire whose slots have just been written.
    pub(crate) fn add_keys(
        &mut self,
        circuit: &EthernetPseudowire,
        flows: &FlowEntryPair,
        changes: &mut Vec<MapUpdate>,
    ) {
        for (key, slot) in keys(circuit, flows) {
            self.named.insert(key, slot);
            self.keys.entry(flows.pair()).or_default().push(key);
            changes.push(MapUpdate::Circuit(key, Some(slot)));
        }
    }

    /// Removes the keys that still point to a pair of slots.
    pub(crate) fn remove_keys(&mut self, pair: u32, changes: &mut Vec<MapUpdate>) {
        for key in self.keys.remove(&pair).unwrap_or_default() {
            if self.named.get(&key).is_some_and(|slot| slot / 2 == pair) {
                self.named.remove(&key);
                changes.push(MapUpdate::Circuit(key, None));
            }
        }
    }
}

/// The map keys of a pseudowire, each with its slot.
pub(super) fn keys(
    circuit: &EthernetPseudowire,
    flows: &FlowEntryPair,
) -> impl Iterator<Item = (XdpPseudowireKey, u32)> {
    let (down, pair) = (&flows.both[1], flows.pair());
    let vlan = XdpPseudowireKey::Vlan(u32::from_ne_bytes(down.inner) << 16 | u32::from(down.filters));
    let peer = circuit.entry.fixed.map(|key| (peer_key(key), pair * 2));
    peer.into_iter().chain([(vlan, pair * 2 + 1)])
}

fn peer_key(key: StaticPseudowireKey) -> XdpPseudowireKey {
    let bytes = |address| match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    };
    let (peer, own, id, port) = match key {
        StaticPseudowireKey::Id(peer, id) => (bytes(peer.ip()), [0; 16], id, peer.port()),
        StaticPseudowireKey::Keyed(peer, own) => (bytes(peer), bytes(own), 0, 0),
    };
    let parts: [&[u8]; 5] = [&peer, &own, &id.to_be_bytes(), &port.to_be_bytes(), &[0; 2]];
    XdpPseudowireKey::Peer(parts.concat().try_into().expect("the parts have 40 bytes"))
}
