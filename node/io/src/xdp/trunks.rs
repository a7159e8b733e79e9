//! Enables the fast path on trunks: the local interfaces that Ethernet pseudowires attach to.
//!
//! A trunk receives frames from customers, who could pose as a LAC or as the core. The XDP program therefore
//! never forwards subscriber packets on a NIC that carries a trunk.

use std::collections::BTreeMap;

use aya::maps::{Array, HashMap, MapData};

use super::program::{FastPathError, XdpProgram, format_error_chain, load_error};
use super::{driver_features, nic_selection};
use crate::netlink::Link;

/// `PORTS_MAX` of `node/bpf/maps.h`.
pub(crate) const TRUNKS_MAX: usize = 64;

/// The fields of `struct trunk` in `node/bpf/fast.h`: number, port, MTU, whether one pseudowire has the whole
/// port, and the CPU limit.
type TrunkMapEntry = [u32; 5];

/// A trunk on which the slow path can serve every pseudowire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UsableTrunk {
    /// The index of its interface.
    pub interface: u32,
    /// Whether one pseudowire has the whole port.
    pub is_whole: bool,
}

/// The BPF maps of the trunks.
pub(crate) struct TrunkBpfMaps {
    /// The interfaces that may be trunks. The position of each is its number.
    names: Vec<String>,
    pub usable: Vec<UsableTrunk>,
    trunks: Array<MapData, TrunkMapEntry>,
    trunk_of: HashMap<MapData, u32, u32>,
    /// The map entry and the ingress interfaces of each NIC whose frames the program forwards.
    open: BTreeMap<u32, (TrunkMapEntry, Vec<u32>)>,
}

impl TrunkBpfMaps {
    /// Takes the maps from `kernel`.
    pub(super) fn take(kernel: &mut XdpProgram, names: &[String]) -> Result<Self, FastPathError> {
        let program = kernel.program.as_mut().expect("the program is not taken yet");
        let mut take = |name: &str| program.take_map(name).expect("defined in the BPF object");
        Ok(Self {
            names: names.to_vec(),
            usable: Vec::new(),
            trunks: take("trunks").try_into().map_err(load_error)?,
            trunk_of: take("trunk_of").try_into().map_err(load_error)?,
            open: BTreeMap::new(),
        })
    }

    /// Why a NIC that carries a trunk must not get the program.
    pub(crate) fn unsupported_reason(&self, nic: &Link, trunks: &[String]) -> Option<String> {
        let is_listed = trunks.contains(&nic.name) && self.names.contains(&nic.name);
        (!is_listed).then(|| {
            "it carries a trunk of Ethernet pseudowires, which uses the fast path only on a node without a cluster, and only if \
             the trunk is a NIC or bond that [tun] fast_path lists"
                .to_owned()
        })
    }

    /// Lets the XDP program forward the frames of a trunk, and send to it on the CPUs below `cpus`.
    ///
    /// # Errors
    /// The reason why the trunk cannot be used. The caller must then close it.
    pub(super) fn open(&mut self, nic: &Link, links: &[Link], cpus: u32) -> Result<(), String> {
        let number = self.names.iter().position(|name| *name == nic.name);
        let usable = self.usable.iter().find(|usable| usable.interface == nic.index);
        let (number, usable) =
            number.zip(usable).ok_or("the trunk has a fault; see \"holdfast pseudowires\"")?;
        let ingress = nic_selection::ingress_interfaces(nic, links);
        // With tag stripping, the program would treat a customer's inner tag as the trunk's tag.
        if ingress.iter().chain([&nic.index]).any(|ifindex| driver_features::may_hide_tags(*ifindex)) {
            return Err(format!(
                "the NIC hides VLAN tags from the XDP program; {}",
                driver_features::show_tags_remedy(&nic.name)
            ));
        }
        let wanted = ([number as u32, nic.index, nic.mtu, usable.is_whole.into(), cpus], ingress);
        if self.open.get(&nic.index) == Some(&wanted) {
            return Ok(());
        }
        self.close(nic.index);
        let (entry, ingress) = self.open.entry(nic.index).or_insert(wanted);
        self.trunks.set(entry[0], entry, 0).map_err(format_error_chain)?;
        ingress
            .iter()
            .try_for_each(|ifindex| self.trunk_of.insert(ifindex, &entry[0], 0))
            .map_err(format_error_chain)
    }

    /// Whether the program forwards the frames of this NIC.
    pub(super) fn is_open(&self, nic: u32) -> bool {
        self.open.contains_key(&nic)
    }

    /// Sends this NIC's frames to the slow path.
    pub(super) fn close(&mut self, nic: u32) {
        let Some((entry, ingress)) = self.open.remove(&nic) else {
            return;
        };
        // An in-bounds write to an array map cannot fail, and a removal fails only if the entry is already
        // gone.
        let _ = self.trunks.set(entry[0], &[0; 5], 0);
        ingress.iter().for_each(|ifindex| _ = self.trunk_of.remove(ifindex));
    }
}

/// Whether one of the trunks is this NIC, or an interface on top of it.
pub(crate) fn is_carried_by(nic: &Link, trunks: &[String], links: &[Link]) -> bool {
    // Stop at a veth, because the kernel reports its peer as its parent.
    let below =
        |link: &&Link| links.iter().find(|below| link.kind != "veth" && Some(below.index) == link.below);
    let stack = |trunk| std::iter::successors(Some(trunk), below).take(links.len());
    links
        .iter()
        .filter(|link| trunks.contains(&link.name))
        .flat_map(stack)
        .any(|link| link.index == nic.index)
}
