//! Compares the XDP maps with what the translator's forwarding table implies now.
//!
//! The translator sends only changes, so a wrong entry would otherwise stay unnoticed for the life of its session.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

use holdfast_protocol::SessionIds;
use ipnet::IpNet;

use super::{
    FlowEntryPair, RuleList, XdpPseudowireKey, XdpUpdateTranslator, filter_lists, host_prefix, key,
    pseudowires,
};
use crate::vrf::VrfId;

/// A key through which the XDP program finds a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MapKey {
    /// See [`super::MapUpdate::Ids`].
    Ids([u8; 4]),
    /// An entry of the address map, or a cell of the [`super::AddressIndex`].
    Address(IpAddr),
    Prefix(VrfId, IpNet),
    Circuit(XdpPseudowireKey),
}

/// Reads the kernel's maps.
pub trait MapReader {
    /// All keys, each with its slot.
    fn keys(&self) -> HashMap<MapKey, u32>;
    /// Whether the slots of these entries have their settings.
    fn has_flows(&self, flows: &FlowEntryPair) -> bool;
    /// The rules for a key of [`super::MapUpdate::Filters`], or `None` if its packets take the slow path.
    fn rules(&self, key: u32) -> Option<Box<RuleList>>;
}

/// Describes each difference between `maps` and the table of `plan`.
pub fn differences(plan: &XdpUpdateTranslator, maps: &impl MapReader) -> Vec<String> {
    let (mut all, mut expected) = (Vec::new(), route_keys(plan));
    for ids in plan.table.tunnels().flat_map(|tunnel| plan.sessions_of(tunnel.id)) {
        let fault = check_session(plan, maps, ids, &mut expected);
        all.extend(fault.map(|what| format!("session {}/{} {what}", ids.0, ids.1)));
    }
    let found = maps.keys();
    for key in found.keys().chain(expected.keys()).collect::<HashSet<_>>() {
        let wanted = match key {
            // The index may also answer for any address inside a prefix.
            MapKey::Address(address) => plan.table.route(*address).and_then(|index| plan.slot_of(index)),
            _ => expected.get(key).copied(),
        };
        let slot = found.get(key).copied();
        all.extend((slot != wanted).then(|| format!("{key:?} has the slot {slot:?} instead of {wanted:?}")));
    }
    all.extend(filter_differences(plan, maps));
    all
}

/// Checks a session's slots, and adds the keys that must point to them.
fn check_session(
    plan: &XdpUpdateTranslator,
    maps: &impl MapReader,
    ids: SessionIds,
    keys: &mut HashMap<MapKey, u32>,
) -> Option<&'static str> {
    let (flows, _) = plan.wanted_flows(ids).filter(|_| !plan.waiting.contains(&ids))?;
    let Some(installed) = plan.taken.get(&key(ids)) else {
        return Some("is missing");
    };
    let flows = flows.with_pair(installed.pair);
    keys.insert(MapKey::Ids(key(ids).to_be_bytes()), installed.pair * 2);
    if let Some(circuit) = plan.table.circuits().get(ids) {
        keys.extend(pseudowires::keys(circuit, &flows).map(|(key, slot)| (MapKey::Circuit(key), slot)));
    }
    (!maps.has_flows(&flows)).then_some("has wrong flow entries")
}

fn route_keys(plan: &XdpUpdateTranslator) -> HashMap<MapKey, u32> {
    let mut prefixes = Vec::from_iter(plan.ours.iter().map(|net| (VrfId::DEFAULT, *net)));
    for (vrf, routes) in plan.table.routes_by_vrf() {
        prefixes.extend(routes.hosts().map(|(address, _)| (vrf, host_prefix(address))));
        prefixes.extend(routes.prefixes().map(|(net, _)| (vrf, net)));
    }
    let of_prefix = |(vrf, net)| Some((MapKey::Prefix(vrf, net), plan.slot_of_prefix((vrf, net))?));
    let of_host = |(address, _)| Some((MapKey::Address(IpAddr::V4(address)), plan.slot_of_address(address)?));
    prefixes
        .into_iter()
        .filter_map(of_prefix)
        .chain(plan.table.routes().hosts().filter_map(of_host))
        .collect()
}

/// A missing list is no difference: the lists can run out, and the slow path then filters the packets.
fn filter_differences(plan: &XdpUpdateTranslator, maps: &impl MapReader) -> Vec<String> {
    let table = &plan.table;
    let installed =
        plan.taken.iter().filter_map(|(key, _)| table.find_session((key >> 16) as u16, *key as u16));
    let mut sets =
        BTreeMap::from_iter(installed.filter_map(|it| Some((table.session(it).filters, table.filters(it)?))));
    sets.retain(|number, set| {
        filter_lists::compile_all(*number, set)
            .any(|(key, list)| maps.rules(key).is_some_and(|it| Some(it) != list))
    });
    sets.keys().map(|number| format!("filter set {number} has wrong rules")).collect()
}
