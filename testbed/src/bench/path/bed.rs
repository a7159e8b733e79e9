//! The namespaces of the data-path bench: LAC side, server and core, joined by veths.
//!
//! ```text
//!   namespace "lac"                   namespace "server"                     namespace "core"
//!   10.72.0.2, .3 ... eth0 ---- access 10.72.0.1   core 203.0.113.1 ---- eth0 203.0.113.2
//!   simulator, generator             the server, its TUN                  generator, 198.51.100.0/24 to nowhere
//! ```
//!
//! What arrives for the load's address in the core is dropped there, what arrives at the LAC as load is dropped by its
//! socket's filter: the interfaces count it before.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::path::PathBuf;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup::ChangedSetting;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::topology::Veth;

use super::counter::Counter;

/// The server's address for LACs.
pub const SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 72, 0, 1), 1701);
/// The first LAC's address; each other has the next one.
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 72, 0, 2);
/// LACs at most.
pub const LACS: u16 = 10;
/// The host in the core.
pub const CORE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);
/// Where the uplink's load goes.
pub const SINK: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(198, 51, 100, 1), 4000);
/// The core's host as the probes of latency know it. The server protects its own neighbourhood, in which [`CORE`] lies, and so keeps what goes
/// there from the fast path.
pub const PROBED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
/// The hosts of the load for IPv6, and the server's address there.
pub const CORE6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xc0, 0, 0, 0, 0, 2);
pub const SINK6: Ipv6Addr = Ipv6Addr::new(0x3fff, 1, 0, 0, 0, 0, 0, 1);
const SERVER6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xc0, 0, 0, 0, 0, 1);
/// The first subscriber's address with a server that takes addresses from RADIUS.
pub const FIRST_SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 2);
/// All subscribers' addresses.
pub const POOL: &str = "100.64.0.0/10";

/// Octets. The access network carries a full packet and L2TP around it without outer fragments.
const ACCESS_MTU: u16 = 1600;
/// Packets that an interface may hold.
const QUEUE: u16 = 1000;
/// Octets that a socket gets, asked for or not.
const SOCKET_BUFFER: u32 = 16 << 20;
const BUFFER_SETTINGS: [&str; 4] = ["rmem_max", "rmem_default", "wmem_max", "wmem_default"];

/// Real network cards have receive offload on by default, so the server's two interfaces have it too, whichever server.
const NEAR: &str = "gro on rx-udp-gro-forwarding on";

/// See the module.
#[derive(Debug)]
pub struct Bed {
    pub lac: Namespace,
    pub server: Namespace,
    pub core: Namespace,
    /// What arrives at the LACs and in the core.
    pub at_lac: Counter,
    pub at_core: Counter,
    /// Put back as they were when the bed is dropped.
    _buffers: Vec<ChangedSetting>,
}

impl Bed {
    /// Builds the namespaces, whose interfaces have so many queues each way; nothing runs in them yet.
    pub fn build(queues: u8) -> Result<Self> {
        let both = format!("mtu {ACCESS_MTU} txqueuelen {QUEUE} numrxqueues {queues} numtxqueues {queues}");
        let buffers = raise_buffers()?;
        let (lac, server, core) = (quiet_router("lac")?, quiet_router("srv")?, quiet_router("core")?);
        for (near, far, address) in [
            ("access", &lac, format!("{}/16", SERVER.ip())),
            ("core", &core, "203.0.113.1/24".to_owned()),
        ] {
            Veth::create([(&server, near), (far, "eth0")], &both)?;
            server.bring_up(near, address)?;
            far.ip("link set eth0 up")?;
            server.offload(near, NEAR)?;
        }
        for number in 0..LACS {
            lac.ip(&format!("addr add {}/16 dev eth0", lac_address(number).ip()))?;
        }
        core.ip(&format!("addr add {CORE}/24 dev eth0"))?;
        core.ip("route add default via 203.0.113.1")?;
        lac.ip(&format!("route add default via {}", SERVER.ip()))?;
        core.ip("route add blackhole 198.51.100.0/24")?;
        core.ip(&format!("addr add {PROBED}/32 dev lo"))?;
        server.ip(&format!("route add 198.51.100.0/24 via {CORE}"))?;
        Ok(Self {
            at_lac: Counter::open(&lac, "eth0")?,
            at_core: Counter::open(&core, "eth0")?,
            lac,
            server,
            core,
            _buffers: buffers,
        })
    }

    /// Receive offload of the far ends: off while packets are counted, so that the far hosts cost the server's core little;
    /// on for TCP, as real hosts have it.
    pub fn set_far_offload(&self, on: bool) -> Result<()> {
        for namespace in [&self.lac, &self.core] {
            namespace.offload("eth0", if on { "gro on" } else { "gro off" })?;
        }
        Ok(())
    }

    /// Whether bursts cross the veths uncut, or are cut by the sender's kernel.
    pub fn set_sender_segmentation(&self, uncut: bool) -> Result<()> {
        let feature = if uncut {
            "tx-udp-segmentation on"
        } else {
            "tx-udp-segmentation off"
        };
        [&self.lac, &self.core]
            .into_iter()
            .try_for_each(|namespace| namespace.offload("eth0", feature))
    }

    /// Has the server's host route IPv6 to the core, whose host itself has none.
    pub fn enable_ipv6(&self) -> Result<()> {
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

    /// The settings that bear on the figures, one a line.
    pub fn settings(&self) -> Vec<String> {
        vec![
            format!("both LNS interfaces: ethtool -K {NEAR} (as on a physical NIC), txqueuelen {QUEUE}"),
            "LAC and core interfaces: GRO off for UDP, on for TCP; UDP packets are counted by the receiving \
             interface and then dropped"
                .into(),
            format!(
                "socket buffers: net.core.{{{}}} = {SOCKET_BUFFER}",
                BUFFER_SETTINGS.join(",")
            ),
        ]
    }
}

/// Address and port of a LAC.
pub fn lac_address(number: u16) -> SocketAddrV4 {
    SocketAddrV4::new(
        super::packet::address(FIRST_LAC, u32::from(number)),
        SERVER.port(),
    )
}

/// The Ethernet address of an interface.
pub fn hardware_address(namespace: &Namespace, interface: &str) -> Result<String> {
    let path = format!("/sys/class/net/{interface}/address");
    run(namespace.command("cat").arg(path)).map(|text| text.trim().to_owned())
}

/// Creates a forwarding namespace that sends no packets of its own.
pub(super) fn quiet_router(role: &str) -> Result<Namespace> {
    let namespace = Namespace::create_router(role)?;
    // Nobody solicits routers between the packets that are counted.
    namespace.sysctl("ipv6/conf/all/disable_ipv6", 1)?;
    namespace.sysctl("ipv4/conf/all/send_redirects", 0)?;
    Ok(namespace)
}

/// The machine's sizes of socket buffers; those of a program that asks for none are among them.
pub(super) fn raise_buffers() -> Result<Vec<ChangedSetting>> {
    let raise = |name: &str| {
        let path = PathBuf::from(format!("/proc/sys/net/core/{name}"));
        ChangedSetting::new(path.clone(), &SOCKET_BUFFER.to_string())
            .map_err(|source| Error::io(&path, source))
    };
    BUFFER_SETTINGS.into_iter().map(raise).collect()
}
