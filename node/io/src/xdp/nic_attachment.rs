//! Attaches the XDP program to NICs, and maintains the BPF maps of the interfaces through which frames may leave.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use aya::maps::xdp::DevMapHash;
use aya::maps::{Array, HashMap, Map, MapData, MapError};
use aya::programs::{ProgramError, ProgramFd, TestRun, TestRunAttrs, TestRunOptions, Xdp};
use aya::{Ebpf, Pod};
use nix::net::if_::if_nametoindex;

use super::bpf_link::XdpAttachment;
use super::nic_selection::EgressInterface;
use super::program::{
    FastPathError, PROBE, PROGRAM, XdpProgram, format_error_chain, load_error, wait_for_packets,
};

/// The longest kernel tick, which bounds how long the XDP program caches a route (`TICK_NS` of
/// `node/bpf/maps.h`).
const TICK: Duration = Duration::from_millis(10);

/// How frames leave through an interface. Mirrors `struct exit` of `node/bpf/fast.h`.
#[derive(Clone, Copy)]
#[repr(C)]
struct EgressEntry {
    port: u32,
    /// A flag for whether to add a VLAN tag, and the VLAN ID, both in network byte order.
    tag: [u8; 4],
    cpus: u32,
}

// SAFETY: the type consists of integers without padding, so any bit pattern is valid.
unsafe impl Pod for EgressEntry {}

/// The XDP program's NIC attachments and interface maps. Dropping it detaches the program, unless another
/// process holds the BPF links.
pub(crate) struct NicAttachments {
    program: Ebpf,
    own: HashMap<MapData, u32, u64>,
    vlans: HashMap<MapData, u64, u32>,
    ports: DevMapHash<MapData>,
    exits: HashMap<MapData, u32, EgressEntry>,
    answers: HashMap<MapData, [u8; 4], u64>,
    needs_tun: Array<MapData, u32>,
    attached: BTreeMap<u32, AttachedNic>,
    /// Whether the BPF links in `attached` still run the program of the previous process.
    is_inherited: bool,
}

/// A NIC that has the XDP program attached.
struct AttachedNic {
    hook: XdpAttachment,
    /// The ingress interfaces on which the program sees the NIC's frames. `address` is the NIC's MAC address.
    ingress: Vec<u32>,
    address: Option<[u8; 6]>,
    /// Its keys in the map `own_vlans`.
    vlans: BTreeSet<u64>,
}

impl AttachedNic {
    /// The program passes all frames to the kernel until [`NicAttachments::set_ingress`] is called.
    fn from_attachment(hook: XdpAttachment) -> Self {
        Self { hook, ingress: Vec::new(), address: None, vlans: BTreeSet::new() }
    }
}

impl NicAttachments {
    /// Takes the program from `kernel`. The `inherited` BPF links run the previous process's program until
    /// [`Self::replace_inherited`].
    pub(super) fn take(
        kernel: &mut XdpProgram,
        inherited: Vec<XdpAttachment>,
    ) -> Result<Self, FastPathError> {
        let mut program = kernel.program.take().expect("the program is not taken yet");
        let mut take = |name: &str| program.take_map(name).expect("defined in the BPF object");
        let [own, ports, exits, answers]: [Map; 4] = ["own", "ports", "exits", "answers"].map(&mut take);
        Ok(Self {
            own: own.try_into().map_err(load_error)?,
            ports: ports.try_into().map_err(load_error)?,
            exits: exits.try_into().map_err(load_error)?,
            answers: answers.try_into().map_err(load_error)?,
            vlans: take("own_vlans").try_into().map_err(load_error)?,
            needs_tun: take("needs_tun").try_into().map_err(load_error)?,
            program,
            is_inherited: !inherited.is_empty(),
            attached: inherited
                .into_iter()
                .map(|hook| (hook.nic, AttachedNic::from_attachment(hook)))
                .collect(),
        })
    }

    /// Whether [`Self::replace_inherited`] has a program to replace.
    pub(crate) fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    /// Returns the BPF links of all NICs, inherited or not.
    pub(super) fn bpf_links(&self) -> impl Iterator<Item = &XdpAttachment> {
        self.attached.values().map(|attached| &attached.hook)
    }

    /// Replaces the previous process's program with ours. Returns the NICs on which that failed.
    pub(crate) fn replace_inherited(&mut self) -> Vec<u32> {
        let mut refusing = Vec::new();
        if !std::mem::take(&mut self.is_inherited) {
            return refusing;
        }
        for hook in self.bpf_links().cloned().collect::<Vec<_>>() {
            if let Err(error) = hook.switch_to(self.descriptor()) {
                tracing::warn!(
                    nic = hook.nic,
                    %error,
                    "fast path: cannot replace the XDP program on an interface; detaching the old one"
                );
                refusing.push(hook.nic);
            }
        }
        refusing
    }

    /// Sets whether subscriber packets can be routed only while the TUN device exists.
    pub(crate) fn set_needs_tun(&mut self, needs_tun: bool) {
        // An in-bounds write to an array map cannot fail.
        let _ = self.needs_tun.set(0, &u32::from(needs_tun), 0);
    }

    /// Attaches the program to a NIC, which may reset its link.
    ///
    /// # Errors
    /// Why the kernel or the driver refuses.
    pub(super) fn attach(&mut self, nic: u32) -> Result<(), String> {
        let hook = XdpAttachment::new(nic, self.descriptor()).map_err(explain_attach_error)?;
        self.attached.insert(nic, AttachedNic::from_attachment(hook));
        Ok(())
    }

    /// Sets the ingress interfaces (`ingress`) and the MAC address of a NIC. Without an address, the XDP program
    /// handles no IP packets from it.
    ///
    /// # Errors
    /// A map is full.
    pub(crate) fn set_ingress(
        &mut self,
        nic: u32,
        ingress: Vec<u32>,
        address: Option<[u8; 6]>,
    ) -> Result<(), String> {
        let Some(attached) = self.attached.get_mut(&nic) else {
            return Ok(());
        };
        if attached.ingress == ingress && attached.address == address {
            return Ok(());
        }
        for removed in attached.ingress.iter().filter(|ifindex| !ingress.contains(ifindex)) {
            remove_interface(&mut self.own, &mut self.ports, *removed);
        }
        for ifindex in &ingress {
            match address {
                Some([a, b, c, d, e, f]) => self
                    .own
                    .insert(ifindex, &u64::from_ne_bytes([a, b, c, d, e, f, 0, 0]), 0)
                    .map_err(format_error_chain)?,
                None => _ = self.own.remove(ifindex),
            }
            // Probes are injected on an ingress interface, because a bond has no receive queues.
            self.ports.insert(*ifindex, nic, None, 0).map_err(format_error_chain)?;
        }
        self.ports.insert(nic, nic, None, 0).map_err(format_error_chain)?;
        (attached.ingress, attached.address) = (ingress, address);
        Ok(())
    }

    /// Sets the VLANs whose frames the program accepts from a NIC. Call it after [`Self::set_ingress`].
    pub(super) fn set_vlans(&mut self, nic: u32, ids: &[u16]) {
        let Some(attached) = self.attached.get_mut(&nic) else { return };
        let keys = |ingress: &u32| {
            let upper = u64::from(*ingress) << 32;
            ids.iter().map(move |id| upper | u64::from(*id))
        };
        let wanted = BTreeSet::from_iter(attached.ingress.iter().flat_map(keys));
        // The frames of a VLAN that is not in the map take the slow path.
        attached.vlans.difference(&wanted).for_each(|key| _ = self.vlans.remove(key));
        wanted.difference(&attached.vlans).for_each(|key| _ = self.vlans.insert(key, &1, 0));
        attached.vlans = wanted;
    }

    /// Detaches the program from a NIC, which may reset its link. Its egress interfaces must be closed.
    pub(super) fn detach(&mut self, nic: u32) {
        self.set_vlans(nic, &[]);
        let Some(attached) = self.attached.remove(&nic) else {
            return;
        };
        attached.hook.release();
        for ifindex in attached.ingress.into_iter().chain([nic]) {
            remove_interface(&mut self.own, &mut self.ports, ifindex);
        }
    }

    /// Allows the XDP program to send through this interface, on the CPUs below `cpus`.
    pub(super) fn open(&mut self, exit: EgressInterface, cpus: u32) -> Result<(), MapError> {
        let [high, low] = exit.vlan.unwrap_or_default().to_be_bytes();
        let entry = EgressEntry { port: exit.nic, tag: [0, u8::from(exit.vlan.is_some()), high, low], cpus };
        self.exits.insert(&exit.interface, &entry, 0)
    }

    /// Stops the XDP program from sending through these interfaces. On return, not even a cached route uses
    /// them.
    pub(super) fn close(&mut self, exits: impl IntoIterator<Item = EgressInterface>) {
        let mut has_closed = false;
        for exit in exits {
            has_closed |= self.exits.remove(&exit.interface).is_ok();
        }
        if has_closed {
            std::thread::sleep(TICK);
            wait_for_packets();
        }
    }

    /// Starts to count the ARP replies from a neighbour.
    pub(crate) fn count_answers(&mut self, neighbour: Ipv4Addr) {
        // The map can hold all neighbours of one test. A neighbour without an entry is treated as not
        // responding.
        let _ = self.answers.insert(&neighbour.octets(), &0, 0);
    }

    /// The ARP replies since [`Self::count_answers`].
    pub(super) fn answers(&self, neighbour: Ipv4Addr) -> u64 {
        self.answers.get(&neighbour.octets(), 0).unwrap_or_default()
    }

    /// Ends [`Self::count_answers`].
    pub(crate) fn forget_answers(&mut self, neighbour: Ipv4Addr) {
        // The entry may already be gone, because two VLANs can have neighbours with the same address.
        let _ = self.answers.remove(&neighbour.octets());
    }

    /// Sends copies of a frame through a NIC, with the same redirect as forwarded packets.
    ///
    /// # Errors
    /// The kernel rejected the request, as some kernels always do.
    pub(super) fn probe(&mut self, nic: u32, frame: &[u8], copies: u32) -> io::Result<()> {
        let Some(ifindex) = self.attached.get(&nic).and_then(|attached| attached.ingress.first()) else {
            return Ok(());
        };
        // `struct xdp_md`: data, data_end, data_meta, ingress_ifindex, rx_queue_index, egress_ifindex.
        let context = [0, frame.len() as u32, 0, *ifindex, 0, 0];
        let context = context.map(u32::to_ne_bytes).concat();
        let options = TestRunOptions {
            data_in: Some(frame),
            ctx_in: Some(&context),
            repeat: copies,
            attrs: TestRunAttrs::new().xdp_live_frames(1),
            ..TestRunOptions::default()
        };
        match self.program_by_name(PROBE).test_run(options) {
            Ok(_) => Ok(()),
            Err(ProgramError::SyscallError(error)) => Err(error.io_error),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn descriptor(&mut self) -> &ProgramFd {
        self.program_by_name(PROGRAM).fd().expect("XDP is loaded")
    }

    fn program_by_name(&mut self, name: &str) -> &mut Xdp {
        xdp_program(&mut self.program, name)
    }
}

pub(super) fn xdp_program<'a>(program: &'a mut Ebpf, name: &str) -> &'a mut Xdp {
    let program = program.program_mut(name).expect("defined in the BPF object");
    program.try_into().expect("an XDP program")
}

/// Removes an interface from the maps. Errors are ignored, because an entry may have disappeared with its
/// interface.
fn remove_interface(own: &mut HashMap<MapData, u32, u64>, ports: &mut DevMapHash<MapData>, ifindex: u32) {
    let _ = (own.remove(&ifindex), ports.remove(ifindex));
}

/// The usual reasons why a driver refuses an XDP program.
pub(super) const LIKELY_CAUSES: &str = "either the driver lacks XDP, or LRO, hardware GRO, SR-IOV or the number of \
                                        queues prevents it (see dmesg and docs/fast-path.md)";

/// Explains why the XDP program could not be attached.
fn explain_attach_error(error: io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::EBUSY | libc::EEXIST) => "another XDP program is attached".to_owned(),
        // The kernel does not return the driver's explanation for a BPF link, and drivers use any error code.
        _ => format!(
            "cannot attach the XDP program in native mode: {}; {LIKELY_CAUSES}",
            format_error_chain(error)
        ),
    }
}

pub(super) fn index_of(name: &str) -> Result<u32, FastPathError> {
    let found = if_nametoindex(name);
    found.map_err(|error| FastPathError::Interface(name.to_owned(), error.desc().to_owned()))
}

#[cfg(test)]
impl XdpProgram {
    /// Attaches the program to these interfaces and opens them for sending. An interface named `trunk` is set
    /// up for Ethernet pseudowires only. Each has VLAN 7.
    pub(super) fn attach(&mut self, interfaces: &[String]) -> Result<Vec<XdpAttachment>, String> {
        let links = crate::netlink::Netlink::open().and_then(|mut netlink| netlink.links());
        let links = links.map_err(|error| error.to_string())?;
        let mut ports = NicAttachments::take(self, Vec::new()).map_err(|error| error.to_string())?;
        for link in links.iter().filter(|link| interfaces.contains(&link.name)) {
            ports.attach(link.index)?;
            ports.set_ingress(link.index, vec![link.index], link.address.filter(|_| link.name != "trunk"))?;
            ports.set_vlans(link.index, &[7]);
            for exit in super::nic_selection::egress_interfaces(link.index, &links) {
                ports.open(exit, super::transmit_queues::ALL_CPUS).map_err(|error| error.to_string())?;
            }
        }
        let hooks = ports.bpf_links().cloned().collect();
        self.program = Some(ports.program);
        Ok(hooks)
    }
}
