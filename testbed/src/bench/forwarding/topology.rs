//! Network topology for the forwarding benchmarks: LAC, server and core namespaces, joined by veth pairs.
//!
//! ```text
//!   namespace "lac"                   namespace "server"                     namespace "core"
//!   10.72.0.2, .3 ... eth0 ---- access 10.72.0.1   core 203.0.113.1 ---- eth0 203.0.113.2
//!   simulator, generator             the server, its TUN                  generator, blackhole 198.51.100.0/24
//! ```
//!
//! The receiving interface counts the load packets. A blackhole route then drops them in the core, and a
//! socket filter drops them at the LAC.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::path::PathBuf;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup::SysctlGuard;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::topology::Veth;

use super::counter::InterfaceCounterReader;

/// The server's address for LACs.
pub(crate) const SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 72, 0, 1), 1701);
/// The first LAC's address. The other LACs have the following addresses.
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 72, 0, 2);
/// Maximum number of LACs.
pub(crate) const LACS: u16 = 10;
/// The host in the core.
pub(crate) const CORE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);
/// Destination of the upstream load.
pub(crate) const SINK: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(198, 51, 100, 1), 4000);
/// The core host's address for latency probes. [`CORE`] is unsuitable: it is in a directly connected subnet,
/// which the server protects, so packets to it do not take the fast path.
pub(crate) const PROBE_TARGET: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
/// IPv6 addresses of the core host, the load's destination and the server.
pub(crate) const CORE6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xc0, 0, 0, 0, 0, 2);
pub(crate) const SINK6: Ipv6Addr = Ipv6Addr::new(0x3fff, 1, 0, 0, 0, 0, 0, 1);
const SERVER6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xc0, 0, 0, 0, 0, 1);
/// The first subscriber's address with a server that takes addresses from RADIUS.
pub(crate) const FIRST_SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 2);
/// All subscribers' addresses.
pub(crate) const POOL: &str = "100.64.0.0/10";

/// Large enough for a full-size packet plus the L2TP headers, without outer fragmentation.
const ACCESS_MTU: u16 = 1600;
/// Transmit queue length of each interface, in packets.
const TX_QUEUE_LEN: u16 = 1000;
/// Default and maximum socket buffer size, in bytes.
const SOCKET_BUFFER: u32 = 16 << 20;
const BUFFER_SETTINGS: [&str; 4] = ["rmem_max", "rmem_default", "wmem_max", "wmem_default"];

/// Physical NICs have GRO on by default, so the server's two interfaces have it too, for both Holdfast and
/// l2tpns.
const SERVER_OFFLOADS: &str = "gro on rx-udp-gro-forwarding on";

/// The LAC, server and core namespaces of a benchmark.
#[derive(Debug)]
pub(crate) struct BenchTopology {
    pub lac: Namespace,
    pub server: Namespace,
    pub core: Namespace,
    /// Receive counters of the LAC and core interfaces.
    pub at_lac: InterfaceCounterReader,
    pub at_core: InterfaceCounterReader,
    /// Restores the socket buffer sysctls on drop.
    _buffers: Vec<SysctlGuard>,
}

impl BenchTopology {
    /// Creates the namespaces, with `queues` receive and transmit queues per interface. Starts no process.
    pub(crate) fn build(queues: u8) -> Result<Self> {
        let both =
            format!("mtu {ACCESS_MTU} txqueuelen {TX_QUEUE_LEN} numrxqueues {queues} numtxqueues {queues}");
        let buffers = raise_buffers()?;
        let (lac, server, core) = (quiet_router("lac")?, quiet_router("srv")?, quiet_router("core")?);
        for (near, far, address) in
            [("access", &lac, format!("{}/16", SERVER.ip())), ("core", &core, "203.0.113.1/24".to_owned())]
        {
            Veth::create([(&server, near), (far, "eth0")], &both)?;
            server.bring_up(near, address)?;
            far.ip("link set eth0 up")?;
            server.offload(near, SERVER_OFFLOADS)?;
        }
        for number in 0..LACS {
            lac.ip(&format!("addr add {}/16 dev eth0", lac_address(number).ip()))?;
        }
        core.ip(&format!("addr add {CORE}/24 dev eth0"))?;
        core.ip("route add default via 203.0.113.1")?;
        lac.ip(&format!("route add default via {}", SERVER.ip()))?;
        core.ip("route add blackhole 198.51.100.0/24")?;
        core.ip(&format!("addr add {PROBE_TARGET}/32 dev lo"))?;
        server.ip(&format!("route add 198.51.100.0/24 via {CORE}"))?;
        Ok(Self {
            at_lac: InterfaceCounterReader::open(&lac, "eth0")?,
            at_core: InterfaceCounterReader::open(&core, "eth0")?,
            lac,
            server,
            core,
            _buffers: buffers,
        })
    }

    /// Sets GRO on the LAC and core interfaces. It is off while packets are counted, so that these hosts use
    /// little of the server's CPU core, and on for TCP, as on real hosts.
    pub(crate) fn set_peer_gro(&self, on: bool) -> Result<()> {
        for namespace in [&self.lac, &self.core] {
            namespace.offload("eth0", if on { "gro on" } else { "gro off" })?;
        }
        Ok(())
    }

    /// Selects whether UDP GSO bursts cross the veths whole (`uncut`) or are segmented by the sender's
    /// kernel.
    pub(crate) fn set_sender_segmentation(&self, uncut: bool) -> Result<()> {
        let feature = if uncut { "tx-udp-segmentation on" } else { "tx-udp-segmentation off" };
        [&self.lac, &self.core].into_iter().try_for_each(|namespace| namespace.offload("eth0", feature))
    }

    /// Enables IPv6 routing from the server's namespace to the core. The core host itself has no IPv6.
    pub(crate) fn enable_ipv6(&self) -> Result<()> {
        self.server.sysctl("ipv6/conf/all/disable_ipv6", 0)?;
        self.server.sysctl("ipv6/conf/all/forwarding", 1)?;
        let core = hardware_address(&self.core, "eth0")?;
        for settings in [
            format!("addr replace {SERVER6}/64 dev core nodad"),
            format!("neigh replace {CORE6} lladdr {core} dev core nud permanent"),
            format!("route replace {SINK6} via {CORE6} dev core"),
        ] {
            self.server.ip(&format!("-6 {settings}"))?;
        }
        Ok(())
    }

    /// Describes the settings that affect the results, one per line.
    pub(crate) fn settings(&self) -> Vec<String> {
        vec![
            format!(
                "both LNS interfaces: ethtool -K {SERVER_OFFLOADS} (as on a physical NIC), txqueuelen {TX_QUEUE_LEN}"
            ),
            "LAC and core interfaces: GRO off for UDP, on for TCP; UDP packets are counted by the receiving \
             interface and then dropped"
                .into(),
            format!("socket buffers: net.core.{{{}}} = {SOCKET_BUFFER}", BUFFER_SETTINGS.join(",")),
        ]
    }
}

/// Address and port of a LAC.
pub(crate) fn lac_address(number: u16) -> SocketAddrV4 {
    SocketAddrV4::new(super::packet::address(FIRST_LAC, u32::from(number)), SERVER.port())
}

/// The Ethernet address of an interface.
pub(crate) fn hardware_address(namespace: &Namespace, interface: &str) -> Result<String> {
    let path = format!("/sys/class/net/{interface}/address");
    run(namespace.command("cat").arg(path)).map(|text| text.trim().to_owned())
}

/// Creates a forwarding namespace that sends no packets of its own.
pub(super) fn quiet_router(role: &str) -> Result<Namespace> {
    let namespace = Namespace::create_router(role)?;
    // Keeps router solicitations out of the packet counts.
    namespace.sysctl("ipv6/conf/all/disable_ipv6", 1)?;
    namespace.sysctl("ipv4/conf/all/send_redirects", 0)?;
    Ok(namespace)
}

/// Raises the host's default and maximum socket buffer sizes.
pub(super) fn raise_buffers() -> Result<Vec<SysctlGuard>> {
    let raise = |name: &str| {
        let path = PathBuf::from(format!("/proc/sys/net/core/{name}"));
        SysctlGuard::new(path.clone(), &SOCKET_BUFFER.to_string()).map_err(|source| Error::io(&path, source))
    };
    BUFFER_SETTINGS.into_iter().map(raise).collect()
}
