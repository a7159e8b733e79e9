//! Writes the BPF maps of the VRFs (`node/bpf/vrfs.h`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use aya::maps::lpm_trie::{Key, LpmTrie};
use aya::maps::{Array, Map, MapData, MapError};
use holdfast_dataplane::vrf::{VrfEntry, VrfId, VrfVlan};
use ipnet::IpNet;

use super::program::set_prefix_key;

/// `struct vrf_prefix` and `struct vrf_vlan`, without their lengths.
type PrefixKey = [u8; 20];
type VlanKey = [u8; 12];

pub(super) struct VrfMaps {
    /// `struct vrf`, by ID.
    interfaces: Array<MapData, [u32; 2]>,
    vlans: LpmTrie<MapData, VlanKey, u64>,
    prefixes: LpmTrie<MapData, PrefixKey, u32>,
    protected: LpmTrie<MapData, PrefixKey, u32>,
    vlans_now: BTreeMap<VrfVlan, VrfId>,
    protected_now: BTreeMap<VrfId, BTreeSet<IpNet>>,
}

impl VrfMaps {
    pub(super) fn new(prefixes: Map, mut take: impl FnMut(&str) -> Map) -> Result<Self, MapError> {
        Ok(Self {
            interfaces: take("vrfs").try_into()?,
            vlans: take("vrf_vlans").try_into()?,
            prefixes: prefixes.try_into()?,
            protected: take("vrf_protected").try_into()?,
            vlans_now: BTreeMap::new(),
            protected_now: BTreeMap::new(),
        })
    }

    /// Reads back what [`Self::set_prefix`] has written.
    pub(super) fn prefixes(&self) -> impl Iterator<Item = (VrfId, IpNet, u32)> {
        self.prefixes.iter().map_while(Result::ok).filter_map(|(key, slot)| {
            let [id0, id1, family0, family1, bytes @ ..] = key.data();
            let address = match [family0, family1] {
                [0, 0] => IpAddr::from(*bytes.first_chunk::<4>()?),
                _ => IpAddr::from(bytes),
            };
            let net = IpNet::new(address, key.prefix_len().checked_sub(u32::BITS)? as u8).ok()?;
            Some((VrfId(u16::from_ne_bytes([id0, id1])), net, slot))
        })
    }

    pub(crate) fn set_prefix(&mut self, vrf: VrfId, net: IpNet, slot: Option<u32>) -> Result<(), MapError> {
        set_prefix_key(&mut self.prefixes, &prefix_key(vrf, net), slot)
    }

    /// Protects a VRF's networks before it allows uploads. They stay protected after the VRF's removal, because a
    /// packet may still be in the program.
    pub(crate) fn set_vrf(&mut self, vrf: VrfId, entry: Option<&VrfEntry>) -> Result<(), MapError> {
        let Some(entry @ VrfEntry { links, .. }) = entry else {
            self.interfaces.set(vrf.0.into(), &[0; 2], 0)?;
            return self.set_vlans(vrf, &BTreeMap::new());
        };
        let gateways = entry.gateways.iter().map(|gateway| IpAddr::V4(*gateway).into());
        self.protect(vrf, gateways.chain(entry.protected.nets().iter().copied()).collect())?;
        let for_uploads = if entry.relay.is_none() { links.device } else { 0 };
        self.interfaces.set(vrf.0.into(), &[links.macvlan, for_uploads], 0)?;
        self.set_vlans(vrf, &links.vlans)
    }

    fn protect(&mut self, vrf: VrfId, nets: BTreeSet<IpNet>) -> Result<(), MapError> {
        let known = self.protected_now.entry(vrf).or_default();
        for added in nets.difference(known) {
            self.protected.insert(&prefix_key(vrf, *added), &1, 0)?;
        }
        for removed in std::mem::replace(known, nets).difference(known) {
            self.protected.remove(&prefix_key(vrf, *removed))?;
        }
        Ok(())
    }

    /// A VLAN that another VRF has taken in the meantime stays there.
    fn set_vlans(&mut self, vrf: VrfId, vlans: &BTreeMap<VrfVlan, u32>) -> Result<(), MapError> {
        for (vlan, _) in self.vlans_now.extract_if(.., |vlan, of| *of == vrf && !vlans.contains_key(vlan)) {
            self.vlans.remove(&vlan_key(vlan))?;
        }
        for (vlan, index) in vlans {
            self.vlans_now.insert(*vlan, vrf);
            self.vlans.insert(&vlan_key(*vlan), &(u64::from(*index) << 32 | u64::from(vrf.0)), 0)?;
        }
        Ok(())
    }
}

fn prefix_key(vrf: VrfId, net: IpNet) -> Key<PrefixKey> {
    let mut key = PrefixKey::default();
    let (scope, address) = key.split_at_mut(4);
    scope.copy_from_slice([vrf.0, net.addr().is_ipv6().into()].map(u16::to_ne_bytes).as_flattened());
    match net.network() {
        IpAddr::V4(net) => address[..4].copy_from_slice(&net.octets()),
        IpAddr::V6(net) => address.copy_from_slice(&net.octets()),
    }
    Key::new(8 * scope.len() as u32 + u32::from(net.prefix_len()), key)
}

fn vlan_key(vlan: VrfVlan) -> Key<VlanKey> {
    let mut key = VlanKey::default();
    key.copy_from_slice(&[&vlan.nic.to_ne_bytes()[..], &vlan.mac, &vlan.id.to_be_bytes()].concat());
    Key::new(8 * key.len() as u32, key)
}
