//! Tests that the fast path produces the same bytes as the slow path for the packets that it handles, and leaves all
//! other packets unchanged.
//!
//! The kernel runs the XDP program on each packet in the test thread's own network namespace, with a LAC behind one
//! interface and the core behind the other. The tests need `CAP_BPF` and `CAP_NET_ADMIN`.

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::Arc;

use etherparse::PacketBuilder;
use holdfast_dataplane::uplink::ShardSettings;
use holdfast_dataplane::xdp::{MapUpdate, XdpUpdateTranslator};
use holdfast_dataplane::{ForwardingTable, SessionEntry, SharedSessionState, TableUpdate, TunnelEntry};
use md5::{Digest, Md5};
use nix::sched::{CloneFlags, unshare};

use super::program::{OBJECT, XdpProgram, wait_for_packets};
use super::{ConfiguredAddresses, FastPathConfig, XdpAttachment, XdpRestartState};
use crate::samples::entries::tunnel;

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
const NETWORK: &str = "set -e
ip link set lo up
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
    unshare(CloneFlags::CLONE_NEWNET).expect("root may make a network namespace");
    let built = Command::new("sh").args(["-c", NETWORK]).output().expect("sh and ip are installed");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    ["lac", "isp"].into_iter().for_each(enable_gro);
}

/// Enables GRO, without which a veth drops XDP-redirected frames.
fn enable_gro(interface: &str) {
    const ETHTOOL_SGRO: u32 = 0x2c;
    let mut value = [ETHTOOL_SGRO, 1];
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").expect("a socket");
    // SAFETY: the kernel reads two words through the pointer, which is valid during the call.
    let done = unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        for (to, from) in request.ifr_name.iter_mut().zip(interface.bytes()) {
            *to = from as libc::c_char;
        }
        request.ifr_ifru.ifru_data = value.as_mut_ptr().cast();
        libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &raw mut request)
    };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
}

fn interfaces() -> [String; 2] {
    ["access", "core"].map(str::to_owned)
}

const CAPACITY: holdfast_dataplane::xdp::XdpSessionCapacity =
    holdfast_dataplane::xdp::XdpSessionCapacity::new(200_000);

/// Builds a configuration without a TUN device. Subscriber packets are routed as if they arrived on the
/// access interface.
fn config<'a>(interfaces: &'a [String], listen: &'a [SocketAddr]) -> FastPathConfig<'a> {
    FastPathConfig {
        interfaces,
        tun: "access",
        listen,
        expected: &NOTHING_EXPECTED,
        simulates_resets: false,
        is_standalone: true,
        capacity: CAPACITY,
    }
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
        let listen = [tunnel(4).local.expect("an address")];
        let config = FastPathConfig { is_standalone, ..config(interfaces, &listen) };
        let mut kernel = XdpProgram::load(config).expect("the XDP program loads");
        let _hooks = kernel.attach(interfaces).expect("veth supports XDP");
        kernel.set_lease(u64::MAX).expect("a map");
        Self {
            kernel,
            _hooks,
            plan: XdpUpdateTranslator::new(&listen, CAPACITY).with_trunks(interfaces),
            table: ForwardingTable::new(&listen),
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
    let mut outer = Vec::new();
    let (from, to) = (entry.peer, entry.local.expect("an address"));
    match (from, to) {
        (SocketAddr::V4(from), SocketAddr::V4(to)) => {
            PacketBuilder::ipv4(from.ip().octets(), to.ip().octets(), 64)
                .udp(from.port(), to.port())
                .write(&mut outer, payload)
                .expect("write to a Vec");
            outer[1] = tos;
            holdfast_dataplane::ip::set_checksum(&mut outer[..20]);
        }
        (SocketAddr::V6(from), SocketAddr::V6(to)) => {
            PacketBuilder::ipv6(from.ip().octets(), to.ip().octets(), 64)
                .udp(from.port(), to.port())
                .write(&mut outer, payload)
                .expect("write to a Vec");
            outer[0] |= tos >> 4;
            outer[1] |= tos << 4;
        }
        _ => panic!("both ends of a tunnel are of one family"),
    }
    ethernet(&outer)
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
