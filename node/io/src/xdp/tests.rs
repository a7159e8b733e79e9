//! Tests that the fast path produces the same bytes as the slow path for the packets that it handles, and leaves all
//! other packets unchanged.
//!
//! The kernel runs the XDP program on each packet in the test thread's own network namespace, with a LAC behind one
//! interface and the core behind the other. The tests need `CAP_BPF` and `CAP_NET_ADMIN`.

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::{Arc, LazyLock};

use holdfast_dataplane::uplink::ShardSettings;
use holdfast_dataplane::xdp::{MapUpdate, XdpUpdateTranslator};
use holdfast_dataplane::{ForwardingTable, SessionEntry, SharedSessionState, TableUpdate, TunnelEntry};
use md5::{Digest, Md5};

use super::program::{OBJECT, XdpProgram, wait_for_packets};
use super::{ConfiguredAddresses, FastPath, FastPathConfig, XdpAttachment, XdpRestartState};
use crate::samples::builder::ip_packet;
use crate::samples::entries::{session, tunnel};
use crate::samples::packets::udp;
use crate::test_namespace::{enter_namespace, shell};

mod audit;
mod concurrent_updates;
mod debian_kernel;
mod end_to_end;
mod ethernet;
mod limits;
mod lookups;
mod neighbours;
mod nic_detection;
mod policing;
mod rate_division;
mod redirects;
mod resets;
mod rings;
mod routes;
mod slow_path_parity;
mod tunnel_switching;
mod v3;

const DROP: u32 = 1;
const PASS: u32 = 2;
const REDIRECT: u32 = 4;
const ETHERNET: usize = 14;
const MIN_FRAME_LEN: usize = 60;
/// The MAC address of both local interfaces.
const OWN: [u8; 6] = [2, 0, 0, 0, 0, 9];
/// The MAC addresses of the LAC and of the core router.
const LAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
const ROUTER: [u8; 6] = [2, 0, 0, 0, 0, 2];
const POLICY: ShardSettings =
    ShardSettings { shard: 0, shards: 1, own_address: std::net::Ipv4Addr::new(10, 0, 0, 254), has_tun: true };

static NOTHING_EXPECTED: ConfiguredAddresses = ConfiguredAddresses {
    routers: Vec::new(),
    lac_side: Vec::new(),
    subscribers: Vec::new(),
    trunks: Vec::new(),
    vrf_devices: Vec::new(),
};

/// A script that places the LNS of [`tunnel`] between its LAC (192.0.2.1 or 2001:db8:1::1) and the core.
const NETWORK: &str = "ip link set lo up
ip link add access address 02:00:00:00:00:09 type veth peer name lac
ip link add core address 02:00:00:00:00:09 type veth peer name isp
for interface in access lac core isp; do ip link set $interface up; done
ip addr add 198.51.100.1/32 dev access
ip route add 192.0.2.1/32 dev access
ip addr add 203.0.113.1/24 dev core
ip route add default via 203.0.113.2 dev core
ip -6 addr add 2001:db8:1::9/64 dev access nodad
ip -6 addr add 2001:db8::1/64 dev core nodad
ip -6 route add default via 2001:db8::2 dev core
ip neigh replace 192.0.2.1 lladdr 02:00:00:00:00:01 dev access nud permanent
ip neigh replace 2001:db8:1::1 lladdr 02:00:00:00:00:01 dev access nud permanent
ip neigh replace 203.0.113.2 lladdr 02:00:00:00:00:02 dev core nud permanent
ip neigh replace 2001:db8::2 lladdr 02:00:00:00:00:02 dev core nud permanent
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/ipv6/conf/all/forwarding";

/// Moves this thread to a new network namespace and builds the test network there.
fn build_network() {
    enter_namespace();
    shell(NETWORK);
    ["lac", "isp"].into_iter().for_each(enable_gro);
}

/// Enables GRO, without which a veth drops XDP-redirected frames.
fn enable_gro(interface: &str) {
    const ETHTOOL_SGRO: u32 = 0x2c;
    let mut value = [ETHTOOL_SGRO, 1];
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").expect("a socket");
    let mut request = crate::tun::new_ifreq(interface);
    request.ifr_ifru.ifru_data = value.as_mut_ptr().cast();
    // SAFETY: the kernel reads two words through the pointer, which is valid during the call.
    let done = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &raw mut request) };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
}

fn interfaces() -> [String; 2] {
    ["access", "core"].map(str::to_owned)
}

const CAPACITY: holdfast_dataplane::xdp::XdpSessionCapacity =
    holdfast_dataplane::xdp::XdpSessionCapacity::new(200_000);

static LISTEN: LazyLock<[SocketAddr; 1]> = LazyLock::new(|| [tunnel(4).local.expect("an address")]);

/// Builds a configuration without a TUN device. Subscriber packets are routed as if they arrived on the
/// access interface.
fn config(interfaces: &[String]) -> FastPathConfig<'_> {
    FastPathConfig {
        interfaces,
        tun: "access",
        listen: LISTEN.as_slice(),
        expected: &NOTHING_EXPECTED,
        simulates_resets: false,
        is_standalone: true,
        capacity: CAPACITY,
    }
}

/// Starts a fast path without a forwarding deadline.
fn start_with(config: FastPathConfig<'_>, succession: XdpRestartState) -> FastPath {
    FastPath::start(config, Arc::new(u64::MAX.into()), Arc::default(), succession).expect("XDP starts")
}

/// Tunnel 4, over IPv4 or IPv6.
fn tunnel_over(is_ipv6: bool) -> TunnelEntry {
    let mut entry = tunnel(4);
    if is_ipv6 {
        entry.peer = "[2001:db8:1::1]:1701".parse().expect("an address");
        entry.local = "[2001:db8:1::9]:1701".parse().ok();
    }
    entry
}

/// Session 11 of tunnel 4, with the IPv4 address from which the sample packets come.
fn ipv4_session() -> SessionEntry {
    session(4, 11, [10, 0, 0, 1])
}

/// Like [`ipv4_session`], and also with the IPv6 prefix of the sample packets.
fn dual_stack_session() -> SessionEntry {
    let routes = vec!["2020:2020::/32".parse().expect("a prefix")];
    SessionEntry { ipv6: true, routes, ..ipv4_session() }
}

/// Test fixture: the XDP program and a slow-path forwarding table, which receive the same updates.
struct XdpFixture {
    kernel: XdpProgram,
    plan: XdpUpdateTranslator,
    table: ForwardingTable,
    /// Slot pairs that no map key points to any more.
    retired: Vec<(u32, Arc<SharedSessionState>)>,
    _hooks: Vec<XdpAttachment>,
}

impl XdpFixture {
    fn new(tunnels: &[TunnelEntry], sessions: &[SessionEntry]) -> Self {
        build_network();
        let mut bed = Self::on(&interfaces());
        let tunnels = tunnels.iter().cloned().map(TableUpdate::Tunnel);
        let sessions = sessions.iter().cloned().map(TableUpdate::Session);
        tunnels.chain(sessions).for_each(|update| bed.apply(update));
        bed
    }

    fn on(interfaces: &[String]) -> Self {
        Self::load(interfaces, true)
    }

    fn load(interfaces: &[String], is_standalone: bool) -> Self {
        let config = FastPathConfig { is_standalone, ..config(interfaces) };
        let mut kernel = XdpProgram::load(config).expect("the XDP program loads");
        let _hooks = kernel.attach(interfaces).expect("veth supports XDP");
        kernel.set_lease(u64::MAX).expect("a map");
        Self {
            kernel,
            _hooks,
            plan: XdpUpdateTranslator::new(config.listen, CAPACITY).with_trunks(interfaces),
            table: ForwardingTable::new(config.listen),
            retired: Vec::new(),
        }
    }

    fn apply(&mut self, update: TableUpdate) {
        self.table.apply(update.clone());
        for change in self.plan.apply(update) {
            self.kernel.apply(&change).expect("a map");
            match change {
                MapUpdate::Write(flows, shared) => {
                    shared.begin_fast(flows.pair(), self.kernel.slots(flows.pair()))
                }
                MapUpdate::Retire(pair, shared) => self.retired.push((pair, shared)),
                // No test changes filters while a packet is in flight.
                MapUpdate::RetireList(list) => self.plan.free_list(list),
                _ => {}
            }
        }
    }

    /// Makes retired slots available for reuse.
    fn reclaim_slots(&mut self) {
        wait_for_packets();
        for (pair, shared) in self.retired.drain(..) {
            shared.end_fast(pair, self.kernel.slots(pair));
            self.plan.free(pair);
        }
    }

    fn count(&self, outcome: &str) -> u64 {
        self.kernel.outcome_counts().of(outcome)
    }
}

/// Builds the Ethernet frame of a datagram from the LAC.
fn from_lac(entry: &TunnelEntry, tos: u8, payload: &[u8]) -> Vec<u8> {
    let (from, to) = (entry.peer, entry.local.expect("an address"));
    let mut outer = ip_packet(from.ip(), to.ip(), 64).udp(from.port(), to.port(), payload);
    if from.is_ipv4() {
        outer[1] = tos;
        holdfast_dataplane::ip::set_checksum(&mut outer[..20]);
    } else {
        outer[0] |= tos >> 4;
        outer[1] |= tos << 4;
    }
    ethernet(&outer)
}

/// Wraps a packet in an L2TP data message of session 11 in tunnel 4.
fn message(packet: &[u8]) -> Vec<u8> {
    let protocol = if packet[0] >> 4 == 4 { 0x21 } else { 0x57 };
    [&[0, 2, 0, 4, 0, 11, 0xff, 3, 0, protocol][..], packet].concat()
}

/// Builds the Ethernet frame in which the LAC delivers a packet of session 11.
fn upstream(packet: &[u8]) -> Vec<u8> {
    from_lac(&tunnel(4), 0, &message(packet))
}

/// Returns the packet with its source and destination addresses swapped.
fn swap_addresses(packet: &[u8]) -> Vec<u8> {
    let mut packet = packet.to_vec();
    let (at, length) = if packet[0] >> 4 == 4 { (12, 4) } else { (8, 16) };
    let (from, to) = packet[at..at + 2 * length].split_at_mut(length);
    from.swap_with_slice(to);
    packet
}

/// A UDP packet of `bytes` for the subscriber of [`udp`], from this port. Its checksums are right.
fn reply(is_v6: bool, port: u16, bytes: usize) -> Vec<u8> {
    swap_addresses(&udp(is_v6, port, 7, bytes - if is_v6 { 48 } else { 28 }))
}

/// Wraps a packet in an Ethernet frame addressed to [`OWN`].
fn ethernet(packet: &[u8]) -> Vec<u8> {
    let kind = if packet[0] >> 4 == 4 { [8, 0] } else { [0x86, 0xdd] };
    [&OWN[..], &[2, 0, 0, 0, 0, 8], &kind, packet].concat()
}

#[test]
fn bpf_object_was_compiled_from_the_current_source() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../bpf");
    let mut files = Vec::from_iter(dir.read_dir().unwrap().map(|entry| entry.unwrap().path()));
    files.retain(|file| file.extension().is_some_and(|it| it == "h"));
    files.sort();
    files.push(dir.join("fast.bpf.c"));
    let source = Vec::from_iter(files.iter().flat_map(|file| std::fs::read(file).unwrap()));
    let mark: String = Md5::digest(source).iter().map(|octet| format!("{octet:02x}")).collect();
    let has_mark = OBJECT.windows(mark.len()).any(|window| window == mark.as_bytes());
    assert!(has_mark, "run node/bpf/build.sh");
}
