//! The cards between which the kernel forwards: where the program is attached, and by what frames may leave.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use aya::maps::xdp::DevMapHash;
use aya::maps::{Array, HashMap, Map, MapData, MapError};
use aya::programs::{ProgramError, ProgramFd, TestRun, TestRunAttrs, TestRunOptions, Xdp};
use aya::{Ebpf, Pod};
use nix::net::if_::if_nametoindex;

use super::cards::Exit;
use super::hook::Hook;
use super::kernel::{FastError, Kernel, PROBE, PROGRAM, in_words, refused, wait_for_packets};

/// `TICK_NS` of `node/bpf/maps.h`.
const TICK: Duration = Duration::from_millis(10);

/// `struct exit` of `node/bpf/fast.h`.
#[derive(Clone, Copy)]
#[repr(C)]
struct Way {
    port: u32,
    /// Whether there is a tag, and which, both as on the wire.
    tag: [u8; 4],
}

// SAFETY: integers without padding, valid for any octets.
unsafe impl Pod for Way {}

/// See the module. When it is dropped cards lose the program, unless somebody else has their hooks.
pub struct Ports {
    program: Ebpf,
    own: HashMap<MapData, u32, u64>,
    ports: DevMapHash<MapData>,
    exits: HashMap<MapData, u32, Way>,
    answers: HashMap<MapData, u32, u64>,
    needs_tun: Array<MapData, u32>,
    attached: BTreeMap<u32, Attached>,
    /// Cards that still have the program of the process before.
    left: Vec<Hook>,
}

/// A card that has the program.
struct Attached {
    hook: Hook,
    /// The interfaces at which the program sees its frames, with its address.
    ears: Vec<u32>,
    address: [u8; 6],
}

impl Ports {
    /// Takes them over, with what the process before has `left`.
    pub fn take(kernel: &mut Kernel, left: Vec<Hook>) -> Result<Self, FastError> {
        let mut program = kernel.program.take().expect("it has not been taken yet");
        let mut take = |name: &str| program.take_map(name).expect("the object has it");
        let [own, ports, exits, answers]: [Map; 4] = ["own", "ports", "exits", "answers"].map(&mut take);
        Ok(Self {
            own: own.try_into().map_err(refused)?,
            ports: ports.try_into().map_err(refused)?,
            exits: exits.try_into().map_err(refused)?,
            answers: answers.try_into().map_err(refused)?,
            needs_tun: take("needs_tun").try_into().map_err(refused)?,
            program,
            left,
            attached: BTreeMap::new(),
        })
    }

    /// Whether the program sees what comes by a card.
    pub fn has(&self, card: u32) -> bool {
        self.attached.contains_key(&card)
    }

    /// What holds the program of the process before to a card.
    pub fn left_at(&self, card: u32) -> Option<&Hook> {
        self.left.iter().find(|hook| hook.card == card)
    }

    /// Whether any card has that one.
    pub fn has_left(&self) -> bool {
        !self.left.is_empty()
    }

    /// What holds ours.
    pub fn hooks(&self) -> impl Iterator<Item = &Hook> {
        self.attached.values().map(|attached| &attached.hook)
    }

    /// The program of the process before gives way to ours where that was attached, and to none elsewhere. Gives the cards that refuse.
    pub fn relieve(&mut self) -> Vec<u32> {
        let mut refusing = Vec::new();
        for hook in std::mem::take(&mut self.left) {
            if !self.has(hook.card) {
                hook.release();
            } else if let Err(error) = hook.switch_to(self.descriptor()) {
                tracing::warn!(
                    card = hook.card,
                    %error,
                    "fast path: cannot replace the XDP program on an interface; attaching it again"
                );
                refusing.push(hook.card);
            }
        }
        refusing
    }

    /// Whether subscribers' packets can be routed only while the TUN is there.
    pub fn set_needs_tun(&mut self, is_so: bool) {
        // An array takes whatever is within its bounds.
        let _ = self.needs_tun.set(0, u32::from(is_so), 0);
    }

    /// Has the program see what comes by a card, which may pause for it; where the process before has left its own, from [`Self::relieve`] on.
    /// Nothing leaves there yet but probes.
    ///
    /// # Errors
    /// Why it does not.
    pub fn attach(&mut self, card: u32, ears: Vec<u32>, address: [u8; 6]) -> Result<(), String> {
        let hook = match self.left_at(card) {
            Some(hook) => hook.clone(),
            None => Hook::new(card, self.descriptor()).map_err(why_not)?,
        };
        let nothing = Attached {
            hook,
            ears: Vec::new(),
            address,
        };
        self.attached.insert(card, nothing);
        let heard = self.hear(card, ears, address);
        heard.inspect_err(|_| self.detach(card))
    }

    /// What is for a card has this address, and comes by these interfaces.
    ///
    /// # Errors
    /// There are too many.
    pub fn hear(&mut self, card: u32, ears: Vec<u32>, address: [u8; 6]) -> Result<(), String> {
        let Some(attached) = self.attached.get_mut(&card) else {
            return Ok(());
        };
        if attached.ears == ears && attached.address == address {
            return Ok(());
        }
        for gone in attached.ears.iter().filter(|ear| !ears.contains(ear)) {
            forget(&mut self.own, &mut self.answers, &mut self.ports, *gone);
        }
        let mut word = [0; 8];
        word[..address.len()].copy_from_slice(&address);
        for ear in &ears {
            if !attached.ears.contains(ear) {
                self.answers.insert(ear, 0, 0).map_err(in_words)?;
            }
            let inserted = self.own.insert(ear, u64::from_ne_bytes(word), 0);
            inserted.map_err(in_words)?;
            // A probe is said to come from an ear, since a bond has no queues.
            self.ports.insert(*ear, card, None, 0).map_err(in_words)?;
        }
        self.ports.insert(card, card, None, 0).map_err(in_words)?;
        (attached.ears, attached.address) = (ears, address);
        Ok(())
    }

    /// Lets go of a card, by which no exit may lead any more.
    pub fn detach(&mut self, card: u32) {
        let Some(attached) = self.attached.remove(&card) else {
            return;
        };
        attached.hook.release();
        for ear in attached.ears.into_iter().chain([card]) {
            forget(&mut self.own, &mut self.answers, &mut self.ports, ear);
        }
    }

    /// Packets may leave there from now on.
    pub fn open(&mut self, exit: Exit) -> Result<(), MapError> {
        let [high, low] = exit.vlan.unwrap_or_default().to_be_bytes();
        let way = Way {
            port: exit.card,
            tag: [0, u8::from(exit.vlan.is_some()), high, low],
        };
        self.exits.insert(exit.interface, way, 0)
    }

    /// No packet leaves there any more when it returns, not even by a route that the program recalls.
    pub fn close(&mut self, exits: impl IntoIterator<Item = Exit>) {
        let mut has_closed = false;
        for exit in exits {
            has_closed |= self.exits.remove(&exit.interface).is_ok();
        }
        if has_closed {
            std::thread::sleep(TICK);
            wait_for_packets();
        }
    }

    /// How many neighbours have answered probes by a card.
    pub fn answers(&self, card: u32) -> u64 {
        let ears = self
            .attached
            .get(&card)
            .map_or(&[][..], |attached| &attached.ears);
        ears.iter().filter_map(|ear| self.answers.get(ear, 0).ok()).sum()
    }

    /// Sends a frame by a card as forwarded packets leave.
    ///
    /// # Errors
    /// The kernel's: some refuse it to everybody.
    pub fn probe(&mut self, card: u32, frame: &[u8]) -> io::Result<()> {
        let Some(ear) = self
            .attached
            .get(&card)
            .and_then(|attached| attached.ears.first())
        else {
            return Ok(());
        };
        // `struct xdp_md`: data, data_end, data_meta, ingress_ifindex, rx_queue_index, egress_ifindex.
        let context = [0, frame.len() as u32, 0, *ear, 0, 0];
        let context = context.map(u32::to_ne_bytes).concat();
        let options = TestRunOptions {
            data_in: Some(frame),
            ctx_in: Some(&context),
            attrs: TestRunAttrs::new().xdp_live_frames(1),
            ..TestRunOptions::default()
        };
        match self.xdp(PROBE).test_run(options) {
            Ok(_) => Ok(()),
            Err(ProgramError::SyscallError(error)) => Err(error.io_error),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn descriptor(&mut self) -> &ProgramFd {
        self.xdp(PROGRAM).fd().expect("it is loaded")
    }

    fn xdp(&mut self, name: &str) -> &mut Xdp {
        xdp(&mut self.program, name)
    }
}

pub(super) fn xdp<'a>(program: &'a mut Ebpf, name: &str) -> &'a mut Xdp {
    let program = program.program_mut(name).expect("the object has it");
    program.try_into().expect("it is one of XDP")
}

/// What is gone with an interface is not there, so nothing here can fail.
fn forget(
    own: &mut HashMap<MapData, u32, u64>,
    answers: &mut HashMap<MapData, u32, u64>,
    ports: &mut DevMapHash<MapData>,
    ear: u32,
) {
    let _ = (own.remove(&ear), answers.remove(&ear), ports.remove(ear));
}

/// Why a card does not take the program.
fn why_not(error: io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::EBUSY | libc::EEXIST) => "another XDP program is attached".to_owned(),
        // The kernel does not return the driver's explanation for a BPF link, and drivers use any error code.
        _ => format!(
            "cannot attach the XDP program in native mode: {}; either the driver lacks XDP, or LRO, hardware GRO, \
             SR-IOV or the number of queues prevents it (see dmesg and docs/fast-path.md)",
            in_words(error)
        ),
    }
}

pub(super) fn index_of(name: &str) -> Result<u32, FastError> {
    let found = if_nametoindex(name);
    found.map_err(|error| FastError::Interface(name.to_owned(), error.desc().to_owned()))
}

#[cfg(test)]
impl Kernel {
    /// Has the program see what arrives at these interfaces, and send by them.
    pub fn attach(&mut self, interfaces: &[String]) -> Result<Vec<Hook>, String> {
        let links = crate::io::netlink::Netlink::open().and_then(|mut netlink| netlink.links());
        let links = links.map_err(|error| error.to_string())?;
        let mut ports = Ports::take(self, Vec::new()).map_err(|error| error.to_string())?;
        for link in links.iter().filter(|link| interfaces.contains(&link.name)) {
            ports.attach(link.index, vec![link.index], link.address.expect("Ethernet"))?;
            for exit in super::cards::exits(link.index, &links) {
                ports.open(exit).map_err(|error| error.to_string())?;
            }
        }
        let hooks = ports.hooks().cloned().collect();
        self.program = Some(ports.program);
        Ok(hooks)
    }
}
