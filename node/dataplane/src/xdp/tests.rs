use std::collections::HashMap;

use proptest::prelude::*;

use super::*;
use crate::rate::RateLimits;
use crate::samples::entries::{session, session_id, tunnel, tunnel_id};

/// A model of the kernel's maps.
#[derive(Debug, Default)]
struct MockXdpMaps {
    flows: HashMap<u32, FlowEntryPair>,
    ids: HashMap<[u8; 4], u32>,
    addresses: HashMap<Ipv4Addr, u32>,
    prefixes: HashMap<IpNet, u32>,
    vrf_prefixes: HashMap<(VrfId, IpNet), u32>,
}

fn set<K: std::hash::Hash + Eq>(map: &mut HashMap<K, u32>, key: K, slot: Option<u32>) {
    let before = match slot {
        Some(slot) => map.insert(key, slot),
        None => map.remove(&key),
    };
    // The kernel rejects the removal of a key that it does not have.
    assert_ne!(before, slot, "every change has an effect");
}

impl MockXdpMaps {
    /// Applies one update. Checks that every key points to a written slot, and that no slot is modified while
    /// in use.
    fn apply(&mut self, change: MapUpdate) -> Option<u32> {
        match change {
            MapUpdate::Write(flows, _) => {
                assert!(!self.is_referenced(flows.pair()), "a slot is written while referenced");
                self.flows.insert(flows.pair(), *flows);
            }
            MapUpdate::Ids(ids, slot) => set(&mut self.ids, ids, slot),
            MapUpdate::Address(address, slot) => set(&mut self.addresses, address, slot),
            MapUpdate::Prefix(prefix, slot) => set(&mut self.prefixes, prefix, slot),
            MapUpdate::VrfPrefix(vrf, prefix, slot) => set(&mut self.vrf_prefixes, (vrf, prefix), slot),
            MapUpdate::Retire(pair, _) => {
                assert!(!self.is_referenced(pair), "a slot is retired while referenced");
                return Some(pair);
            }
            MapUpdate::Circuit(..)
            | MapUpdate::Protected(_)
            | MapUpdate::Vrf(..)
            | MapUpdate::List(..)
            | MapUpdate::Filters(..)
            | MapUpdate::RetireList(_) => {}
        }
        for slot in self.slots().filter(|slot| *slot != SLOW_PATH) {
            assert!(self.flows.contains_key(&(slot / 2)));
        }
        None
    }

    fn slots(&self) -> impl Iterator<Item = u32> {
        let names = self.ids.values().chain(self.addresses.values());
        names.chain(self.prefixes.values()).chain(self.vrf_prefixes.values()).copied()
    }

    fn is_referenced(&self, pair: u32) -> bool {
        self.slots().any(|slot| slot / 2 == pair)
    }

    /// Looks up a destination address like the XDP program.
    fn find(&self, address: Ipv4Addr) -> Option<u32> {
        let own = self.addresses.get(&address).copied();
        own.or_else(|| self.find_prefix(address))
    }

    fn find_prefix(&self, address: Ipv4Addr) -> Option<u32> {
        let lengths = (0..=32).rev();
        let mut nets = lengths.map(|length| Ipv4Net::new(address, length).expect("a length").trunc());
        nets.find_map(|net| self.prefixes.get(&net.into()).copied())
    }

    /// Returns the local IDs of the sessions that could now receive a packet for `address`, given that the
    /// address lookup may miss.
    fn receivers(&self, address: Ipv4Addr) -> impl Iterator<Item = [u8; 4]> {
        let slots = [self.find(address), self.find_prefix(address)].into_iter().flatten();
        slots.filter(|slot| *slot != SLOW_PATH).map(|slot| self.flows[&(slot / 2)].both[0].ids)
    }
}

/// Generates updates for a few sessions that compete for a few addresses.
fn update() -> impl Strategy<Value = TableUpdate> {
    let ids = || (4_u16..6, 10_u16..13);
    let entry = (ids(), 1_u8..4, 0_u16..3, 0_u8..6, any::<bool>(), 0_u16..5);
    let put = entry.prop_map(|((tunnel, id), last, net, kind, ipv6, vrf)| {
        let mut entry = session(tunnel, id, [10, 0, 0, last]);
        (entry.ipv6, entry.vrf) = (ipv6, VrfId(vrf.saturating_sub(2)));
        let routes = [format!("2001:db8:{net}::/48"), format!("10.0.0.{}/{}", net & 2, 30 + net)];
        entry.routes = routes.iter().map(|net| net.parse().expect("a prefix")).collect();
        match kind {
            0 => entry.open = false,
            1 => entry.sequencing = true,
            2 => entry.limits = RateLimits::new((1_000, 700), (1_000, 700)),
            _ => {}
        }
        TableUpdate::Session(entry)
    });
    prop_oneof![
        6 => put,
        2 => ids().prop_map(|(tunnel, id)| TableUpdate::RemoveSession(tunnel_id(tunnel), session_id(id))),
        1 => (4_u16..6).prop_map(|id| TableUpdate::RemoveTunnel(tunnel_id(id))),
        3 => (4_u16..6).prop_map(|id| TableUpdate::Tunnel(tunnel(id))),
        1 => prop::collection::vec(prop::sample::select(addresses().to_vec()), 0..3).prop_map(|ours| {
            TableUpdate::Protected(Arc::new(ProtectedAddresses::new(ours.into_iter().map(host_prefix), [], Vec::new())))
        }),
        1 => ids().prop_map(|(tunnel, id)| {
            TableUpdate::OtherLeg((tunnel_id(tunnel), session_id(id)), Some((tunnel_id(9), session_id(9))))
        }),
    ]
}

fn plan() -> XdpUpdateTranslator {
    XdpUpdateTranslator::new(
        &["0.0.0.0:1701".parse().expect("valid address")],
        XdpSessionCapacity::new(1_000),
    )
}

#[test]
fn session_above_capacity_is_counted_and_gets_the_next_free_slot() {
    let mut plan = XdpUpdateTranslator { capacity: XdpSessionCapacity::new(2), ..plan() };
    plan.apply(TableUpdate::Tunnel(tunnel(4)));
    for id in 1..=4 {
        plan.apply(TableUpdate::Session(session(4, id.into(), [10, 0, 0, id])));
    }
    assert!(plan.take_waiting(10).is_empty());
    assert_eq!((plan.taken(), plan.overflows()), (2, 2));
    for id in [3, 1] {
        plan.apply(TableUpdate::RemoveSession(tunnel_id(4), session_id(id)));
    }
    let is_last = |change: &MapUpdate| matches!(change, MapUpdate::Address(address, Some(_)) if address.octets()[3] == 4);
    assert!(plan.take_waiting(10).iter().any(is_last));
    assert_eq!((plan.taken(), plan.overflows(), plan.waiting.len()), (2, 2, 0));
}

/// The addresses that the sessions compete for.
fn addresses() -> [Ipv4Addr; 4] {
    [0, 1, 2, 3].map(|last| Ipv4Addr::new(10, 0, 0, last))
}

/// Returns the table index of the session that has `address`, unless the address is protected as this host's
/// own.
fn holder(plan: &XdpUpdateTranslator, address: Ipv4Addr) -> Option<u32> {
    let is_ours = plan.ours.contains(&host_prefix(address));
    plan.table.route(address.into()).filter(|_| !is_ours)
}

/// Returns the local IDs of the session that has each test address.
fn holders(plan: &XdpUpdateTranslator) -> [Option<[u8; 4]>; 4] {
    addresses().map(|address| {
        let session = plan.table.session(holder(plan, address)?);
        Some(key((plan.table.tunnel_of(session).id, session.id)).to_be_bytes())
    })
}

/// Checks that every map key points to the right session.
fn check(plan: &XdpUpdateTranslator, maps: &MockXdpMaps) -> Result<(), TestCaseError> {
    for address in addresses() {
        let expected = holder(plan, address).and_then(|index| plan.slot_of(index));
        prop_assert_eq!(maps.find(address).filter(|slot| *slot != SLOW_PATH), expected);
        for vrf in [1, 2].map(VrfId) {
            let holder = plan.table.route_in(vrf, address.into());
            let mut nets = std::iter::successors(Some(host_prefix(address)), IpNet::supernet);
            let found = nets.find_map(|net| maps.vrf_prefixes.get(&(vrf, net)).copied());
            prop_assert_eq!(found, holder.map(|index| plan.slot_of(index).unwrap_or(SLOW_PATH)));
        }
    }
    for session in (4..6).flat_map(|tunnel| plan.table.sessions_of(tunnel)) {
        let ids = (plan.table.tunnel_of(session).id, session.id);
        let pair = maps.ids.get(&key(ids).to_be_bytes()).map(|slot| slot / 2);
        let flows = FlowEntryPair::for_session(&plan.table, session, plan.port);
        let expected = flows.filter(|_| !plan.left_out.contains(&ids));
        prop_assert_eq!(
            pair.map(|pair| maps.flows[&pair]),
            expected.map(|flows| flows.with_pair(pair.unwrap_or(0)))
        );
    }
    let prefixes = maps.prefixes.iter();
    for (prefix, slot) in prefixes.filter(|(prefix, _)| matches!(prefix, IpNet::V6(_))) {
        let index = plan.table.routes().holder(*prefix);
        let expected = index.map(|index| plan.slot_of(index).unwrap_or(SLOW_PATH));
        prop_assert_eq!(Some(*slot), expected);
    }
    Ok(())
}

proptest! {
    #[test]
    fn map_keys_never_point_to_the_wrong_session(
        updates in prop::collection::vec(update(), 1..60),
        left_out in prop::collection::btree_set((4_u16..6, 10_u16..13), 0..2),
    ) {
        let (mut plan, mut maps) = (plan(), MockXdpMaps::default());
        let left_out: Vec<_> = left_out.into_iter().map(|(t, s)| (tunnel_id(t), session_id(s))).collect();
        let half = updates.len() / 2;
        for (at, update) in updates.into_iter().enumerate() {
            let before = holders(&plan);
            let mut changes = plan.apply(update);
            let after = holders(&plan);
            if at == half {
                changes.extend(plan.leave_out(&left_out));
            }
            for change in changes {
                if let Some(pair) = maps.apply(change) {
                    plan.free(pair);
                }
                for (number, address) in addresses().into_iter().enumerate() {
                    let has_it = |ids| [before[number], after[number]].contains(&Some(ids));
                    prop_assert!(maps.receivers(address).all(has_it), "{} is misrouted", address);
                }
            }
            check(&plan, &maps)?;
        }
    }
}

#[test]
fn flow_entries_of_rate_limited_and_switched_sessions_are_correct() {
    let mut plan = plan();
    plan.apply(TableUpdate::Tunnel(tunnel(4)));
    let mut entry = session(4, 10, [10, 0, 0, 1]);
    entry.limits = RateLimits::new((0, 0), (8_000_000, 0));
    let written = |changes: Vec<MapUpdate>| {
        changes.into_iter().find_map(|change| match change {
            MapUpdate::Write(flows, _) => Some(flows.both),
            _ => None,
        })
    };
    let [up, down] = written(plan.apply(TableUpdate::Session(entry))).expect("session is offloaded");
    assert_eq!((up.price, down.price > 0, down.inner), (0, true, [10, 0, 0, 1]));
    let to = (tunnel_id(5), session_id(11));
    let switched = TableUpdate::OtherLeg((tunnel_id(4), session_id(10)), Some(to));
    let [up, down] = written(plan.apply(switched)).expect("session is offloaded");
    assert_eq!((up.ids, down.ids[2..].to_vec()), ([0, 4, 0, 10], vec![0x70, 10]));
    assert_eq!((down.inner, down.price > 0), (up.inner, true), "a share of an aggregate needs the rate");
    assert_eq!((up.inner, up.price, up.mtu), ([0, 5, 0, 11], 0, u16::MAX));
}
