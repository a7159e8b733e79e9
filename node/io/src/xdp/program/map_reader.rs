//! Reads the BPF maps back for an audit. An entry that cannot be read counts as missing.

use std::collections::HashMap;
use std::net::IpAddr;

use aya::Pod;
use aya::maps::MapData;
use aya::maps::lpm_trie::LpmTrie;
use holdfast_dataplane::vrf::VrfId;
use holdfast_dataplane::xdp::audit::{MapKey, MapReader};
use holdfast_dataplane::xdp::{FlowEntryPair, RuleList, XdpPseudowireKey};
use ipnet::IpNet;

use super::{LookupMap, XdpProgram, bytes_of};

impl MapReader for XdpProgram {
    fn keys(&self) -> HashMap<MapKey, u32> {
        entries(&self.by_id, MapKey::Ids)
            .chain(entries(&self.by_address, |key| MapKey::Address(key.into())))
            .chain(self.index.answers().into_iter().map(|(address, slot)| (MapKey::Address(address), slot)))
            .chain(entries(&self.by_vlan, |key| {
                MapKey::Circuit(XdpPseudowireKey::Vlan(u32::from_ne_bytes(key)))
            }))
            .chain(entries(&self.by_peer, |key| MapKey::Circuit(XdpPseudowireKey::Peer(key))))
            .chain(prefixes(&self.by_prefix4))
            .chain(prefixes(&self.by_prefix6))
            .chain(self.vrfs.prefixes().map(|(vrf, net, slot)| (MapKey::Prefix(vrf, net), slot)))
            .collect()
    }

    fn has_flows(&self, flows: &FlowEntryPair) -> bool {
        let (pair, membership) = (flows.pair(), flows.membership);
        let mut slots = self.slots(pair).directions.iter().zip(flows.both);
        slots.all(|(slot, flow)| slot.has_settings_of(bytes_of(flow)))
            && flows.ends.is_none_or(|ends| self.ends6.get(&pair, 0).is_ok_and(|it| it.0 == ends))
            && flows.extras.is_none_or(|extras| self.extras.get(&pair, 0).is_ok_and(|it| it.0 == extras))
            && (membership.is_empty()
                || self.memberships.get(&pair, 0).is_ok_and(|it| it == membership.packed()))
    }

    fn rules(&self, key: u32) -> Option<Box<RuleList>> {
        let list = self.list_of.get(&key, 0).ok().filter(|list| *list != 0)?;
        Some(Box::new(self.lists.get(&list, 0).ok()?.0))
    }
}

fn entries<const BYTES: usize>(
    map: &LookupMap<BYTES>,
    parse: fn([u8; BYTES]) -> MapKey,
) -> impl Iterator<Item = (MapKey, u32)> {
    map.iter().map_while(Result::ok).map(move |(key, slot)| (parse(key), slot))
}

fn prefixes<K: Pod + Into<IpAddr>>(map: &LpmTrie<MapData, K, u32>) -> impl Iterator<Item = (MapKey, u32)> {
    map.iter().map_while(Result::ok).filter_map(|(key, slot)| {
        let net = IpNet::new(key.data().into(), key.prefix_len() as u8).ok()?;
        Some((MapKey::Prefix(VrfId::DEFAULT, net), slot))
    })
}
