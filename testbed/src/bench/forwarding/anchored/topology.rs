//! Network topology for the cluster forwarding benchmarks: two or three members, and one namespace for both
//! the LACs and the core.
//!
//! ```text
//!   "outside" --- 10.72.1.0/24 --- member 1 --+
//!       |                                     | 10.72.9.0/24, MTU 1500
//!       +-------- 10.72.2.0/24 --- member 2 --+
//! ```
//!
//! Three members reach each other through "outside" instead, and use the fast path.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::path::Path;
use std::time::Duration;

use holdfast_api::TunnelInfo;
use holdfast_lab::cleanup;
use holdfast_lab::cluster::membership;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_lab::topology::Veth;

use super::super::cores::CpuCoreAssignment;
use super::super::counter::InterfaceCounterReader;
use super::super::cpu;
use super::super::topology::{POOL, SINK, quiet_router};
use super::{Result, lac};

/// The anycast address.
pub(crate) const LNS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), 1701);
pub(crate) const LAC: Ipv4Addr = Ipv4Addr::new(10, 72, 0, 2);
pub(crate) const CORE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);

/// Disables keepalives, because the LAC stops responding once the sessions are up.
const SECTIONS: &str = "[ppp]\necho_interval = \"0s\"\nauth = [\"pap\", \"ms-chap-v2\"]\n";
const L2TP_LINES: &str = "hello_interval = \"0s\"";

#[derive(Debug)]
pub(crate) struct Member {
    id: u8,
    pub node: NodeUnderTest,
    /// Counts the packets that this member has sent to the outside namespace.
    arrivals: InterfaceCounterReader,
    pub namespace: Namespace,
}

#[derive(Debug)]
pub(crate) struct ClusterTopology {
    pub members: Vec<Member>,
    pub outside: Namespace,
    _certificates: tempfile::TempDir,
}

/// The variants of a [`ClusterTopology`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClusterOptions {
    pub has_fast_path: bool,
    /// Whether the link to member N also has 2001:db8:N::/64.
    pub has_ipv6: bool,
}

impl ClusterTopology {
    /// Starts `count` members. `users` contains the `[[user]]` sections and any further configuration. The
    /// function is long because each step needs the results of the earlier ones.
    pub(crate) fn build(
        count: u8,
        program: &Path,
        cores: &CpuCoreAssignment,
        users: String,
        options: ClusterOptions,
    ) -> Result<Self> {
        let (outside, has_mesh) = (quiet_router("out")?, count == 2);
        let namespaces = (1..=count)
            .map(|id| quiet_router(&format!("m{id}")))
            .collect::<holdfast_host::Result<Vec<_>>>()?;
        if let [first, second] = &namespaces[..] {
            Veth::create([(first, "mesh"), (second, "mesh")], "")?;
        }
        for address in [LAC, CORE] {
            outside.ip(&format!("addr add {address}/32 dev lo"))?;
        }
        outside.ip(&format!("route add blackhole {}", SINK.ip()))?;
        let certificates = cleanup::temporary_dir("holdfast-testbed-")?;
        let address = |id| {
            if has_mesh { Ipv4Addr::new(10, 72, 9, id) } else { Ipv4Addr::new(10, 72, id, 1) }
        };
        let addresses: BTreeMap<_, _> = (1..=count).map(|id| (id, address(id))).collect();
        let sections = membership::sections(program, &certificates.path().join("tls"), &addresses, &[])?;
        let mut members = Vec::new();
        for (id, namespace) in (1..).zip(namespaces) {
            connect(id, &namespace, &outside)?;
            if options.has_ipv6 {
                connect_ipv6(id, &namespace, &outside)?;
            }
            if has_mesh {
                namespace.bring_up("mesh", format!("{}/24", address(id)))?;
            } else {
                // On a veth, XDP receives only frames without segmentation offload, and frames from XDP are
                // accepted only with GRO on.
                outside.offload(&format!("m{id}"), "tx off tso off gso off gro on")?;
            }
            let settings = Settings {
                id: u64::from(id),
                shards: 1,
                tun: "always",
                tun_lines: if !options.has_fast_path {
                    "fast_path = []\n"
                } else {
                    "fast_path = [\"access\"]\n"
                }
                .into(),
                l2tp_lines: L2TP_LINES,
                listen: Some(LNS.into()),
                lac: lac::PROFILES,
                sections: users.clone() + SECTIONS + &sections[&id],
                launcher: namespace.pinned_launcher(&cores.server_list()),
                ..Settings::default()
            };
            let mut node = NodeUnderTest::with(program, &settings)?;
            node.daemon.spawn()?;
            let arrivals = InterfaceCounterReader::open(&outside, &format!("m{id}"))?;
            members.push(Member { id, node, arrivals, namespace });
        }
        for member in &mut members {
            member.node.daemon.wait_listening()?;
        }
        let bed = Self { members, outside, _certificates: certificates };
        bed.route_to(&bed.members[0])?;
        Ok(bed)
    }

    /// Binds a UDP socket in the outside namespace.
    pub(crate) fn bind(&self, address: Ipv4Addr) -> Result<UdpSocket> {
        Ok(self.outside.enter(|| UdpSocket::bind((address, 0)))??)
    }

    /// Makes the outside namespace drop packets for the LACs right after counting them, which minimizes the
    /// cost on the members' CPU core. The LACs can still send.
    pub(crate) fn discard_arrivals(&self) -> Result<()> {
        self.outside.ip("rule add preference 2 lookup local")?;
        self.outside.ip(&format!("rule add preference 1 from {} blackhole", LNS.ip()))?;
        self.outside.ip("rule del preference 0")?;
        Ok(())
    }

    /// Sends both directions' traffic to this member.
    pub(crate) fn route_to(&self, member: &Member) -> Result<()> {
        for prefix in [&LNS.ip().to_string(), POOL] {
            self.outside.ip(&format!("route replace {prefix} via 10.72.{}.1", member.id))?;
        }
        Ok(())
    }

    /// Cuts member 3 off from the others with "add", and reconnects it with "del".
    pub(crate) fn partition_third(&self, verb: &str) -> Result<()> {
        for id in [1, 2] {
            self.members[2].namespace.ip(&format!("route {verb} blackhole 10.72.{id}.1"))?;
        }
        Ok(())
    }

    /// The owner of the tunnel of the LAC with this host name, and the other member.
    pub(crate) fn owner_and_other(&self, lac: &str) -> Result<[&Member; 2]> {
        let (first, second) = (&self.members[0], &self.members[1]);
        let text = first.node.ask(&["tunnels", "--json"])?;
        let tunnels: Vec<TunnelInfo> = serde_json::from_str(&text)?;
        let tunnel = tunnels.iter().find(|tunnel| tunnel.host_name == lac);
        let owner = tunnel.ok_or_else(|| format!("the tunnel of {lac} is gone"))?.owner;
        Ok(if owner.get() == u64::from(first.id) { [first, second] } else { [second, first] })
    }

    /// Bytes of UDP payload that both members have sent to the outside.
    pub(crate) fn arrived(&self) -> holdfast_host::Result<u64> {
        self.members.iter().map(|member| Ok(member.arrivals.read()?.payload())).sum()
    }
}

impl Member {
    /// Returns the CPU time that the member's process has used.
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        Ok(cpu::process_cpu_time(self.node.daemon.pid().ok_or("a member has ended")?)?)
    }
}

fn connect(id: u8, member: &Namespace, outside: &Namespace) -> Result<()> {
    Veth::create([(member, "access"), (outside, &format!("m{id}"))], "mtu 1600")?
        .up([1, 2].map(|host| format!("10.72.{id}.{host}/24")))?;
    member.ip(&format!("addr add {}/32 dev lo", LNS.ip()))?;
    member.ip(&format!("route add default via 10.72.{id}.2"))?;
    Ok(())
}

fn connect_ipv6(id: u8, member: &Namespace, outside: &Namespace) -> Result<()> {
    for (namespace, interface, host) in [(member, "access", 1), (outside, &format!("m{id}"), 2)] {
        namespace.sysctl(&format!("ipv6/conf/{interface}/accept_dad"), 0)?;
        namespace.sysctl("ipv6/conf/all/disable_ipv6", 0)?;
        namespace.sysctl("ipv6/conf/all/forwarding", 1)?;
        namespace.ip(&format!("addr add 2001:db8:{id}::{host}/64 dev {interface} nodad"))?;
    }
    member.ip(&format!("-6 route add default via 2001:db8:{id}::2"))?;
    Ok(())
}
