//! VRFs on the packet path: their IDs, their settings, and the Ethernet header that tells them apart.
//!
//! All VRFs share one TAP interface, on which each has a macvlan interface. The MAC address of that macvlan contains
//! the VRF's ID. See docs/design/vrfs.md.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::protect::ProtectedAddresses;

/// The length of an Ethernet header in bytes.
pub const FRAME_HEADER: usize = 14;

/// The start of all MAC addresses on the TAP interface, from the locally administered range.
const MAC_PREFIX: [u8; 4] = [0x02, b'H', b'F', 0];

/// The MAC address to which the kernel sends the packets for subscribers.
pub const DAEMON_MAC: [u8; 6] = VrfId::DEFAULT.mac();

const ETHERTYPE_IPV4: [u8; 2] = [0x08, 0x00];
const ETHERTYPE_IPV6: [u8; 2] = [0x86, 0xdd];

/// Identifies a VRF in the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VrfId(pub u16);

impl VrfId {
    /// The VRF of the TUN interface and the kernel's main table.
    pub const DEFAULT: Self = Self(0);

    #[inline]
    pub fn is_default(self) -> bool {
        self == Self::DEFAULT
    }

    /// The MAC address of the VRF's macvlan interface.
    pub const fn mac(self) -> [u8; 6] {
        let ([a, b, c, d], [high, low]) = (MAC_PREFIX, self.0.to_be_bytes());
        [a, b, c, d, high, low]
    }

    /// The header of a frame that delivers an IP packet into this VRF.
    pub fn frame_header(self, packet: &[u8]) -> [u8; FRAME_HEADER] {
        let is_ipv4 = packet.first().is_some_and(|first| first >> 4 == 4);
        let mut header = [0; FRAME_HEADER];
        header[..6].copy_from_slice(&self.mac());
        header[6..12].copy_from_slice(&DAEMON_MAC);
        header[12..].copy_from_slice(if is_ipv4 { &ETHERTYPE_IPV4 } else { &ETHERTYPE_IPV6 });
        header
    }

    /// The VRF that has sent a frame. `None` for the kernel's own multicast, and never the default VRF.
    pub fn of_frame(header: &[u8; FRAME_HEADER]) -> Option<Self> {
        let [.., high, low, a, b] = *header;
        let vrf = Self(u16::from_be_bytes([high, low]));
        let is_ip = matches!([a, b], ETHERTYPE_IPV4 | ETHERTYPE_IPV6);
        (is_ip && header[..6] == DAEMON_MAC && header[6..10] == MAC_PREFIX && !vrf.is_default())
            .then_some(vrf)
    }
}

impl std::fmt::Display for VrfId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// How this node forwards the packets of one VRF. Without an entry, it drops them.
#[derive(Debug, Default)]
pub struct VrfEntry {
    /// Whether this host has the VRF, and isolates it.
    pub is_local: bool,
    /// The ID of the member that gets the uploads, because only that member reaches the VRF's routers.
    pub relay: Option<u64>,
    /// The LNS's addresses inside the sessions. No interface has them, so the packet threads answer pings.
    pub gateways: Vec<Ipv4Addr>,
    pub protected: ProtectedAddresses,
    /// Empty unless the VRF is local.
    pub links: VrfLinks,
}

/// The interfaces through which the XDP program forwards in a VRF, by their indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VrfLinks {
    pub device: u32,
    pub macvlan: u32,
    /// Each with the index of its interface.
    pub vlans: BTreeMap<VrfVlan, u32>,
}

/// Identifies the frames of one VLAN interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VrfVlan {
    /// The NIC or the member of a bond on which the frames arrive.
    pub nic: u32,
    pub mac: [u8; 6],
    pub id: u16,
}

/// One value for each VRF. The value of the default VRF needs no lookup.
#[derive(Clone, Debug, Default)]
pub struct PerVrf<T> {
    pub default: T,
    others: BTreeMap<VrfId, T>,
}

impl<T: Default> PerVrf<T> {
    #[inline]
    pub fn get(&self, vrf: VrfId) -> Option<&T> {
        if vrf.is_default() { Some(&self.default) } else { self.others.get(&vrf) }
    }

    /// Returns the value of a VRF, which is created at its first use.
    pub fn of(&mut self, vrf: VrfId) -> &mut T {
        if vrf.is_default() { &mut self.default } else { self.others.entry(vrf).or_default() }
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        std::iter::once(&self.default).chain(self.others.values())
    }

    pub(crate) fn with_ids(&self) -> impl Iterator<Item = (VrfId, &T)> {
        std::iter::once(VrfId::DEFAULT).chain(self.others.keys().copied()).zip(self.values())
    }

    /// Begins with the default VRF.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (VrfId, &mut T)> {
        let others = self.others.iter_mut().map(|(vrf, value)| (*vrf, value));
        std::iter::once((VrfId::DEFAULT, &mut self.default)).chain(others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ip_frames_from_a_macvlan_to_the_daemon_have_a_vrf() {
        let vrf_of = |to: [u8; 6], from: [u8; 6], kind: [u8; 2]| {
            VrfId::of_frame(&[&to[..], &from, &kind].concat().try_into().expect("a header"))
        };
        let red = VrfId(1023);
        assert_eq!(vrf_of(DAEMON_MAC, red.mac(), ETHERTYPE_IPV6), Some(red));
        assert_eq!(vrf_of([0x33; 6], red.mac(), ETHERTYPE_IPV6), None);
        assert_eq!(vrf_of(DAEMON_MAC, red.mac(), [0x08, 0x06]), None);
        assert_eq!(vrf_of(DAEMON_MAC, [2, 0, 0, 0, 0, 1], ETHERTYPE_IPV4), None);
        assert_eq!(vrf_of(DAEMON_MAC, DAEMON_MAC, ETHERTYPE_IPV4), None);
    }
}
