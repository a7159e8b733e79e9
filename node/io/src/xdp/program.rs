//! Loads the fast path's XDP program (`node/bpf`) into the kernel, and reads and writes its BPF maps.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use aya::maps::lpm_trie::{Key, LpmTrie};
use aya::maps::{Array, HashMap, Map, MapData, MapError, PerCpuArray};
use aya::programs::{ProgramError, RawTracePoint, Xdp};
use aya::{Ebpf, EbpfLoader, Pod, include_bytes_aligned};
use holdfast_cluster::limits::{ADDRESSES_PER_SESSION_MAX, SESSIONS_MAX};
use holdfast_config::values::reserved_networks::ROUTES_MAX;
use holdfast_dataplane::counters::{SessionXdpSlots, XdpFlowSlot};
use holdfast_dataplane::ledger::CacheLine;
use holdfast_dataplane::protect::ProtectedAddresses;
use holdfast_dataplane::rate::XdpAggregates;
use holdfast_dataplane::rate::division::RateSamples;
use holdfast_dataplane::xdp::{
    AddressIndex, FlowEntry, FlowEntryPair, Ipv6Endpoints, MapUpdate, OUTER6, RadixNode, RuleList,
    V3HeaderFields, VERSION_3, XdpPseudowireKey, XdpSessionCapacity,
};
use ipnet::IpNet;

use super::FastPathConfig;
use super::nic_attachment::index_of;
use super::rings::RingBufferMaps;
use super::vrf_maps::VrfMaps;
use crate::mirror::XdpCopies;
use crate::shared_memory::SharedMapping;

mod map_reader;

/// The BPF object file, compiled by `node/bpf/build.sh`.
pub(super) static OBJECT: &[u8] = include_bytes_aligned!("../../../bpf/fast.bpf.o");
pub(super) const PROGRAM: &str = "fast";
/// The program for ARP probes. It redirects a frame in the same way as [`PROGRAM`].
pub(super) const PROBE: &str = "probe";
/// The programs of `redirects.h`, each with its tracepoint.
const TRACEPOINTS: [(&str, &str); 2] =
    [("on_transmit", "xdp_devmap_xmit"), ("on_refusal", "xdp_redirect_err")];
/// The names of the per-packet outcomes, in the order of `enum outcome` in `fast.h`.
pub const OUTCOMES: [&str; 25] = [
    "fast",
    "not_ours",
    "form",
    "no_session",
    "peer",
    "ppp",
    "inner",
    "source",
    "protected",
    "life",
    "setup",
    "size",
    "route",
    "port",
    "room",
    "lease",
    "rate",
    "filter",
    "marks",
    "ring_full",
    "rate_up",
    "rate_down",
    "no_queue",
    "split",
    "aborted",
];
/// The index of `FAST` in `enum outcome`: packets forwarded from subscribers.
const FAST: u32 = 0;
/// The index of `DOWN`: packets forwarded to subscribers.
const DOWN: u32 = OUTCOMES.len() as u32;
/// The index of `ONWARD_TO`: packets forwarded from tunnel to tunnel.
const ONWARD_TO: u32 = DOWN + 1;
/// The index of `LAST_KNOWN`: uses of a next hop's last known MAC address.
const LAST_KNOWN: u32 = ONWARD_TO + 1;
/// The index of `UNSENT`: failed redirects.
const UNSENT: u32 = LAST_KNOWN + 2;

/// The XDP program's packet counters since it was loaded.
#[derive(Clone, Debug, Default)]
pub struct XdpPacketCounters {
    /// Packets per outcome, in the order of [`OUTCOMES`].
    pub outcomes: Vec<u64>,
    /// Packets forwarded from subscribers. As on the slow path, tunnel-switched packets are included in both
    /// `up` and `down`.
    pub up: u64,
    /// Packets forwarded to subscribers.
    pub down: u64,
}

impl XdpPacketCounters {
    /// The packets with this outcome.
    ///
    /// # Panics
    /// If the name is not in [`OUTCOMES`].
    pub fn of(&self, outcome: &str) -> u64 {
        let Some(at) = OUTCOMES.iter().position(|known| *known == outcome) else {
            panic!("{outcome:?} is not an outcome of the fast path");
        };
        // The default value has no counters.
        self.outcomes.get(at).copied().unwrap_or(0)
    }
}

/// A wrapper that lets aya copy a value into a map as raw bytes.
#[derive(Clone, Copy)]
#[repr(transparent)]
struct RawMapValue<T>(T);

// SAFETY: the type consists of integers without padding, so any bit pattern is valid.
unsafe impl Pod for RawMapValue<Ipv6Endpoints> {}
// SAFETY: the type consists of integers without padding, so any bit pattern is valid.
unsafe impl Pod for RawMapValue<V3HeaderFields> {}
// SAFETY: the type consists of integers without padding, so any bit pattern is valid.
unsafe impl Pod for RawMapValue<RuleList> {}

const LINE_WORDS: usize = size_of::<CacheLine>() / size_of::<u64>();

/// Byte offset of the `traits` flags in a [`FlowEntry`].
const TRAITS: usize = 28;
const _: () = assert!(size_of::<XdpFlowSlot>() == size_of::<FlowEntry>() && size_of::<FlowEntry>() == 64);

/// The reason why the fast path is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum FastPathError {
    /// The kernel rejected the XDP program, or denied permission to load it.
    #[error(
        "cannot load the XDP program: {0} (the fast path requires Linux 6.1 or later, CAP_BPF, CAP_PERFMON \
         and CAP_NET_ADMIN)"
    )]
    Load(String),
    /// The process lacks required capabilities.
    #[error("{0} missing")]
    Privileges(String),
    /// An interface does not exist, or does not accept an XDP program.
    #[error("{0}: {1}")]
    Interface(String, String),
}

pub(super) fn load_error(error: impl std::error::Error) -> FastPathError {
    FastPathError::Load(format_error_chain(error))
}

/// Formats an error with its chain of causes.
pub(super) fn format_error_chain(error: impl std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

/// The maps that other processes access, including processes of other releases.
#[derive(Clone, Debug)]
pub struct SharedBpfMaps {
    /// The lease map. Its first word is the forwarding deadline, in nanoseconds since boot.
    pub lease: Arc<File>,
    /// The flow entries with their counters, in the format that [`holdfast_dataplane::ledger::read`] expects.
    pub slots: Arc<File>,
    /// The hash maps and tries that grow with the sessions, for [`super::dispose_of`].
    pub lookups: Vec<Arc<File>>,
}

/// The loaded XDP program and its session maps.
pub(crate) struct XdpProgram {
    pub(super) maps: SharedBpfMaps,
    /// `None` after [`super::nic_attachment::NicAttachments`] has taken the program.
    pub(super) program: Option<Ebpf>,
    slots: &'static [XdpFlowSlot],
    /// One word for each slot: see [`SessionXdpSlots::policed`].
    policed: &'static [CacheLine],
    pub(super) aggregates: XdpAggregates,
    /// `None` on a standalone node.
    pub(super) rate_samples: Option<RateSamples<&'static [CacheLine]>>,
    /// `None` after the rings have been opened.
    pub(super) rings: Option<RingBufferMaps>,
    /// `None` once a thread reads them.
    pub(super) copies: Option<XdpCopies>,
    memberships: Array<MapData, u32>,
    ends6: HashMap<MapData, u32, RawMapValue<Ipv6Endpoints>>,
    extras: HashMap<MapData, u32, RawMapValue<V3HeaderFields>>,
    lists: Array<MapData, RawMapValue<RuleList>>,
    list_of: Array<MapData, u32>,
    pub(super) index: AddressIndex<'static>,
    by_id: LookupMap,
    by_address: LookupMap,
    by_vlan: LookupMap,
    by_peer: LookupMap<40>,
    by_prefix4: LpmTrie<MapData, [u8; 4], u32>,
    by_prefix6: LpmTrie<MapData, [u8; 16], u32>,
    regions: Array<MapData, u64>,
    protected: LpmTrie<MapData, [u8; 16], u32>,
    /// The keys of `protected`.
    protected_now: BTreeSet<(u128, u8)>,
    vrfs: VrfMaps,
    lease: Array<MapData, u64>,
    drop_routes: Array<MapData, u32>,
    outcomes: PerCpuArray<MapData, u64>,
    has_tracepoints: bool,
}

impl XdpProgram {
    /// Loads the XDP program into the kernel. The function is long because it lists every map.
    pub(super) fn load(config: FastPathConfig<'_>) -> Result<Self, FastPathError> {
        let port = config.listen.first().map_or(0, SocketAddr::port);
        let port = u16::from_ne_bytes(port.to_be_bytes());
        let tun = index_of(config.tun)?;
        let carries_ethernet = u8::from(!config.trunks().is_empty());
        let pairs = config.capacity.pairs();
        let divides_rates = u8::from(!config.is_standalone);
        let sample_lines = if config.is_standalone { 1 } else { RateSamples::LINES };
        let mut program = sized_loader(config.capacity)
            .map_max_entries("division", (sample_lines * LINE_WORDS) as u32)
            .override_global("divides_rates", &divides_rates, true)
            .override_global("carries_ethernet", &carries_ethernet, true)
            .override_global("listen_port", &port, true)
            .override_global("tun", &tun, true)
            .load(OBJECT)
            .map_err(load_error)?;
        let mut take = |name: &str| program.take_map(name).expect("defined in the BPF object");
        let (flows, ends6, lists, list_of) = (take("ways"), take("ends6"), take("lists"), take("list_of"));
        let (by_id, by_address) = (take("by_id"), take("by_address"));
        let (by_vlan, by_peer) = (take("by_vlan"), take("by_peer"));
        let (by_prefix4, by_prefix6, regions) = (take("by_prefix4"), take("by_prefix6"), take("regions"));
        let (lease, outcomes, extras) = (take("lease"), take("outcomes"), take("extras"));
        let (protected, vrf_prefixes) = (take("protected"), take("vrf_prefixes"));
        let maps = SharedBpfMaps {
            lease: descriptor(&lease)?,
            slots: descriptor(&flows)?,
            lookups: [&by_id, &by_address, &by_prefix4, &by_prefix6, &ends6, &extras, &vrf_prefixes]
                .into_iter()
                .map(descriptor)
                .collect::<Result<_, _>>()?,
        };
        let vrfs = VrfMaps::new(vrf_prefixes, &mut take).map_err(load_error)?;
        let slots = map_slots(&maps.slots, pairs)?;
        // The program refers to the map by this descriptor, which must stay open until the program is loaded.
        let policed_map = take("policed");
        let policed = mapped(&policed_map, 2 * pairs as usize / LINE_WORDS)?;
        let (levels, aggregated, memberships) = (take("levels"), take("aggregated"), take("memberships"));
        let aggregates = XdpAggregates {
            settings: mapped(&levels, XdpAggregates::SETTINGS_LINES)?,
            counters: mapped(&aggregated, XdpAggregates::COUNTERS_LINES)?,
        };
        let (rings, readers, division) = (take("rings"), take("readers"), take("division"));
        let (heartbeat, index, drop_routes) = (take("heartbeat"), take("address_index"), take("drop_routes"));
        let (copies, lost_copies) = (take("copies"), take("lost_copies"));
        for name in [PROGRAM, PROBE] {
            let loaded = program.program_mut(name).expect("defined in the BPF object");
            let loaded: &mut Xdp = loaded.try_into().map_err(load_error)?;
            loaded.load().map_err(load_error)?;
        }
        Ok(Self {
            maps,
            slots,
            vrfs,
            policed,
            aggregates,
            rate_samples: (!config.is_standalone).then_some(RateSamples(mapped(&division, sample_lines)?)),
            rings: Some(RingBufferMaps::new(rings, &readers, &heartbeat)?),
            copies: Some(XdpCopies {
                ring: copies.try_into().map_err(load_error)?,
                lost: lost_copies.try_into().map_err(load_error)?,
            }),
            index: map_index(&index, config.capacity)?,
            memberships: memberships.try_into().map_err(load_error)?,
            ends6: ends6.try_into().map_err(load_error)?,
            extras: extras.try_into().map_err(load_error)?,
            lists: lists.try_into().map_err(load_error)?,
            list_of: list_of.try_into().map_err(load_error)?,
            by_id: by_id.try_into().map_err(load_error)?,
            by_address: by_address.try_into().map_err(load_error)?,
            by_vlan: by_vlan.try_into().map_err(load_error)?,
            by_peer: by_peer.try_into().map_err(load_error)?,
            by_prefix4: by_prefix4.try_into().map_err(load_error)?,
            by_prefix6: by_prefix6.try_into().map_err(load_error)?,
            regions: regions.try_into().map_err(load_error)?,
            protected: protected.try_into().map_err(load_error)?,
            protected_now: BTreeSet::new(),
            lease: lease.try_into().map_err(load_error)?,
            drop_routes: drop_routes.try_into().map_err(load_error)?,
            outcomes: outcomes.try_into().map_err(load_error)?,
            has_tracepoints: attach_tracepoints(&mut program),
            program: Some(program),
        })
    }

    /// Sets the time since boot at which the XDP program stops forwarding.
    pub(super) fn set_lease(&mut self, until_ns: u64) -> Result<(), MapError> {
        self.lease.set(0, &until_ns, 0)
    }

    /// Makes the program look up the route of each downstream packet in IPv4, and in IPv6.
    pub(super) fn set_drop_routes(&mut self, [ipv4, ipv6]: [bool; 2]) {
        // An in-bounds write to an array map cannot fail.
        let _ = self.drop_routes.set(0, &(u32::from(ipv4) | u32::from(ipv6) << 1), 0);
    }

    /// Returns the memory-mapped counters and token buckets of a slot pair: the two flow entries of a
    /// session, one per direction.
    pub(super) fn slots(&self, pair: u32) -> SessionXdpSlots {
        SessionXdpSlots { directions: &self.slots.as_chunks().0[pair as usize], policed: self.policed(pair) }
    }

    fn policed(&self, pair: u32) -> &'static [AtomicU64; 2] {
        let slot = pair as usize * 2;
        &self.policed[slot / LINE_WORDS].0.as_chunks().0[slot % LINE_WORDS / 2]
    }

    /// Removes the additional map entries of a slot pair that is no longer in use.
    pub(super) fn clear(&mut self, pair: u32) {
        if self.slots[pair as usize * 2].way[TRAITS].load(Relaxed) & OUTER6 != 0 {
            // The entry may already have been removed with the program.
            let _ = self.ends6.remove(&pair);
        }
        if self.slots[pair as usize * 2].way[TRAITS].load(Relaxed) & VERSION_3 != 0 {
            // Not every such session has an entry.
            let _ = self.extras.remove(&pair);
        }
    }

    /// How often the program has used a next hop's last known MAC address, because the kernel had none.
    pub(crate) fn last_known_uses(&self) -> u64 {
        self.counter(LAST_KNOWN)
    }

    /// See [`super::FastPath::failed_redirects`].
    pub(super) fn failed_redirects(&self) -> Option<u64> {
        self.has_tracepoints.then(|| self.counter(UNSENT))
    }

    fn counter(&self, at: u32) -> u64 {
        let counted = self.outcomes.get(&at, 0);
        counted.map_or(0, |each| each.iter().sum())
    }

    /// The outcomes of all packets so far.
    pub(crate) fn outcome_counts(&self) -> XdpPacketCounters {
        let mut all: Vec<u64> = (0..DOWN).map(|at| self.counter(at)).collect();
        let [up, down, switched] = [all[FAST as usize], self.counter(DOWN), self.counter(ONWARD_TO)];
        all[FAST as usize] = up + down + switched;
        XdpPacketCounters { up: up + switched, down: down + switched, outcomes: all }
    }

    /// Applies one update to the BPF maps. Retired slots and lists are reclaimed later, by the caller.
    pub(super) fn apply(&mut self, change: &MapUpdate) -> Result<(), MapError> {
        match change {
            MapUpdate::Write(flows, _) => self.write(flows),
            MapUpdate::Ids(ids, slot) => set_key(&mut self.by_id, *ids, *slot),
            MapUpdate::Address(address, slot) => match self.index.set_address(*address, *slot) {
                true => Ok(()),
                false => set_key(&mut self.by_address, address.octets(), *slot),
            },
            MapUpdate::Prefix(prefix, slot) => self.set_prefix(*prefix, *slot),
            MapUpdate::Circuit(XdpPseudowireKey::Vlan(key), slot) => {
                set_key(&mut self.by_vlan, key.to_ne_bytes(), *slot)
            }
            MapUpdate::Circuit(XdpPseudowireKey::Peer(key), slot) => set_key(&mut self.by_peer, *key, *slot),
            MapUpdate::List(at, list) => self.lists.set(*at, &RawMapValue(**list), 0),
            MapUpdate::Filters(filters, list) => self.list_of.set(*filters, list, 0),
            MapUpdate::Protected(protected) => self.protect(protected),
            MapUpdate::VrfPrefix(vrf, prefix, slot) => self.vrfs.set_prefix(*vrf, *prefix, *slot),
            MapUpdate::Vrf(vrf, entry) => self.vrfs.set_vrf(*vrf, entry.as_deref()),
            MapUpdate::Retire(..) | MapUpdate::RetireList(_) => Ok(()),
        }
    }

    fn set_prefix(&mut self, prefix: IpNet, slot: Option<u32>) -> Result<(), MapError> {
        self.index.set_prefix(prefix, slot);
        let length = prefix.prefix_len().into();
        match prefix.network() {
            IpAddr::V4(net) => set_prefix_key(&mut self.by_prefix4, &Key::new(length, net.octets()), slot),
            IpAddr::V6(net) => set_prefix_key(&mut self.by_prefix6, &Key::new(length, net.octets()), slot),
        }
    }

    /// Replaces the protected prefixes. Adds before it removes, so that an address that stays protected is
    /// never exposed in between.
    fn protect(&mut self, protected: &ProtectedAddresses) -> Result<(), MapError> {
        let key = |(bits, length): &(u128, u8)| Key::new((*length).into(), bits.to_be_bytes());
        let prefixes = protected.prefixes();
        for added in prefixes.difference(&self.protected_now) {
            self.protected.insert(&key(added), &1, 0)?;
        }
        for (at, word) in (0..).zip(protected.regions()) {
            self.regions.set(at, &word, 0)?;
        }
        let before = std::mem::replace(&mut self.protected_now, prefixes);
        let mut removed = before.difference(&self.protected_now);
        removed.try_for_each(|removed| self.protected.remove(&key(removed)))
    }

    fn write(&mut self, flows: &FlowEntryPair) -> Result<(), MapError> {
        if let Some(ends) = flows.ends {
            self.ends6.insert(&flows.pair(), &RawMapValue(ends), 0)?;
        }
        if let Some(extras) = flows.extras {
            self.extras.insert(&flows.pair(), &RawMapValue(extras), 0)?;
        }
        if !flows.membership.is_empty() {
            self.memberships.set(flows.pair(), &flows.membership.packed(), 0)?;
        }
        for policed in self.policed(flows.pair()) {
            policed.store(0, Relaxed);
        }
        // No map key points to these slots yet, and adding a key orders these stores before its own.
        for (slot, flow) in self.slots(flows.pair()).directions.iter().zip(flows.both) {
            slot.fill(bytes_of(flow));
        }
        Ok(())
    }

    /// Runs the XDP program on a packet as if it had arrived on `interface`. Returns the XDP action and the
    /// resulting packet.
    #[cfg(test)]
    pub(super) fn test_run(&mut self, interface: &str, packet: &[u8]) -> (u32, Vec<u8>) {
        let program = self.program.as_mut().expect("a loaded program");
        run_on_packet(program, index_of(interface).expect("the interface exists"), packet)
    }
}

/// Like [`XdpProgram::test_run`], for use from a thread other than the one that changes the maps.
#[cfg(test)]
pub(super) fn run_on_packet(program: &mut Ebpf, interface: u32, packet: &[u8]) -> (u32, Vec<u8>) {
    use aya::programs::{TestRun, TestRunOptions};
    // `struct xdp_md`: data, data_end, data_meta, ingress_ifindex, rx_queue_index, egress_ifindex.
    let context = [0, packet.len() as u32, 0, interface, 0, 0].map(u32::to_ne_bytes).concat();
    let mut out = vec![0; packet.len() + 256];
    let options = TestRunOptions {
        data_in: Some(packet),
        data_out: Some(&mut out),
        ctx_in: Some(&context),
        ..TestRunOptions::default()
    };
    let result = super::nic_attachment::xdp_program(program, PROGRAM).test_run(options);
    let result = result.expect("the test run succeeds");
    out.truncate(result.data_size_out as usize);
    (result.return_value, out)
}

fn bytes_of(flow: FlowEntry) -> [u8; 64] {
    // SAFETY: the entry consists of integers without padding.
    unsafe { std::mem::transmute::<FlowEntry, [u8; 64]>(flow) }
}

/// Starts to count failed redirects, and returns whether the kernel allows it. Forwarding works either way.
fn attach_tracepoints(programs: &mut Ebpf) -> bool {
    let attached = TRACEPOINTS.into_iter().try_for_each(|(name, tracepoint)| {
        let program = programs.program_mut(name).expect("the object has the program");
        let program: &mut RawTracePoint = program.try_into()?;
        program.load()?;
        program.attach(tracepoint).map(drop)
    });
    let log = |error: ProgramError| {
        let why = format_error_chain(error);
        tracing::info!("fast path: cannot count the frames that a NIC does not transmit: {why}");
    };
    attached.map_err(log).is_ok()
}

/// Returns a loader that sizes the session maps.
fn sized_loader(capacity: XdpSessionCapacity) -> EbpfLoader<'static> {
    let pairs = capacity.pairs();
    // A trie uses memory only for actual entries, so its limit can be the maximum for all sessions.
    let prefixes = (SESSIONS_MAX * (ROUTES_MAX + ADDRESSES_PER_SESSION_MAX)) as u32;
    let sizes: [(&[&str], u32); 4] = [
        (&["address_index"], AddressIndex::nodes(capacity)),
        (&["ways", "policed"], 2 * pairs),
        (&["excess", "memberships", "by_id", "by_address", "ends6", "extras"], pairs),
        (&["by_prefix4", "by_prefix6", "vrf_prefixes"], prefixes),
    ];
    let mut loader = EbpfLoader::new();
    for (names, entries) in sizes {
        names.iter().for_each(|name| _ = loader.map_max_entries(name, entries));
    }
    loader
}

type LookupMap<const BYTES: usize = 4> = HashMap<MapData, [u8; BYTES], u32>;

fn set_key<const BYTES: usize>(
    names: &mut LookupMap<BYTES>,
    key: [u8; BYTES],
    slot: Option<u32>,
) -> Result<(), MapError> {
    match slot {
        Some(slot) => names.insert(&key, &slot, 0),
        None => names.remove(&key),
    }
}

pub(super) fn set_prefix_key<K: Pod>(
    names: &mut LpmTrie<MapData, K, u32>,
    key: &Key<K>,
    slot: Option<u32>,
) -> Result<(), MapError> {
    match slot {
        Some(slot) => names.insert(key, &slot, 0),
        None => names.remove(key),
    }
}

/// Memory-maps the first `lines` cache lines of an array map for the lifetime of the process.
pub(super) fn mapped(array: &Map, lines: usize) -> Result<&'static [CacheLine], FastPathError> {
    let mapping = SharedMapping::of(&*descriptor(array)?, lines).map_err(load_error)?;
    Ok(mapping.for_good())
}

fn descriptor(map: &Map) -> Result<Arc<File>, FastPathError> {
    let (Map::Array(data) | Map::HashMap(data) | Map::LpmTrie(data)) = map else {
        unreachable!("unexpected BPF map type");
    };
    let descriptor = data.fd().as_fd().try_clone_to_owned().map_err(load_error)?;
    Ok(Arc::new(descriptor.into()))
}

/// Memory-maps the flow entries for the lifetime of the process.
fn map_slots(flows: &File, pairs: u32) -> Result<&'static [XdpFlowSlot], FastPathError> {
    let lines = SharedMapping::of(flows, 2 * pairs as usize).map_err(load_error)?.for_good();
    // SAFETY: a slot has the size of a cache line, and its fields are accessed only with atomic operations.
    Ok(unsafe { std::slice::from_raw_parts(lines.as_ptr().cast::<XdpFlowSlot>(), lines.len()) })
}

/// Memory-maps the address index for the lifetime of the process.
fn map_index(array: &Map, capacity: XdpSessionCapacity) -> Result<AddressIndex<'static>, FastPathError> {
    let count = AddressIndex::nodes(capacity) as usize;
    let lines = mapped(array, count * size_of::<RadixNode>() / size_of::<CacheLine>())?;
    // SAFETY: the mapping has the size of `count` nodes, which consist of atomic integers.
    let nodes = unsafe { std::slice::from_raw_parts(lines.as_ptr().cast::<RadixNode>(), count) };
    Ok(AddressIndex::new(nodes, capacity))
}

/// Waits for an RCU grace period, after which no in-flight packet uses a removed map entry.
pub fn wait_for_packets() {
    // SAFETY: the call takes only integers.
    let waited = unsafe { libc::syscall(libc::SYS_membarrier, libc::MEMBARRIER_CMD_GLOBAL, 0, 0) };
    if waited != 0 {
        // Without membarrier(2), sleep for longer than any XDP program runs.
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The constants of `enum outcome` in `fast.h`, in order.
    fn names_in_c() -> Vec<String> {
        let header = include_str!("../../../bpf/fast.h");
        let (_, rest) = header.split_once("enum outcome {").expect("fast.h has the enum");
        let (body, _) = rest.split_once("};").expect("the enum ends");
        let code = body.split("/*").map(|part| part.split_once("*/").map_or(part, |(_, code)| code));
        let code: String = code.collect();
        code.split(',').map(|name| name.trim().to_owned()).collect()
    }

    #[test]
    fn the_outcomes_have_the_names_and_indexes_of_the_c_enum() {
        let in_c = names_in_c();
        let (outcomes, others) = in_c.split_at(OUTCOMES.len());
        assert_eq!(outcomes, OUTCOMES.map(str::to_uppercase));
        assert_eq!(others, ["DOWN", "ONWARD_TO", "LAST_KNOWN", "SETTLED", "UNSENT", "OUTCOMES"]);
        let named = [FAST, DOWN, ONWARD_TO, LAST_KNOWN, UNSENT].map(|at| &in_c[at as usize]);
        assert_eq!(named, ["FAST", "DOWN", "ONWARD_TO", "LAST_KNOWN", "UNSENT"]);
    }

    #[test]
    #[should_panic(expected = "is not an outcome")]
    fn unknown_outcome_name_panics() {
        XdpPacketCounters::default().of("rate-up");
    }
}
