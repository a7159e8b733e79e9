//! Nodes around one router, whose namespace also holds the LAC and a host on the internet.
//!
//! ```text
//!   node N   access 10.1.N.2 ---- 10.1.N.1   router   10.10.0.1     the LAC
//!            core   10.2.N.2 ---- 10.2.N.1            198.51.100.2  the host
//!            spare  10.3.N.2 ---- 10.3.N.1
//! ```
//!
//! The members reach each other through `access`, so a link reset also cuts their connections. No route uses
//! `spare` at first. On igb, `access` and `core` are VLANs on an LACP bond of two NICs.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::Command;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{Settings, USER};
use holdfast_lab::topology::Veth;
use tempfile::TempDir;

use super::member::Member;

/// Two for the bond and one for `spare`, for each of three members.
pub(crate) const IGB_CABLES: u8 = 9;
const ANYCAST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 0, 1);
const HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
const POOL: &str = "100.64.0.0/16";
const NETWORKS: [(&str, u8); 3] = [("access", 1), ("core", 2), ("spare", 3)];

/// What connects the nodes to the router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NicKind {
    Veth,
    /// The interfaces `eth0` and `eth1`, `eth2` and `eth3` and so on of the emulated machine.
    Igb,
}

/// The router and the nodes of the link reset tests.
#[derive(Debug)]
pub(crate) struct NicTopology {
    pub members: Vec<Member>,
    router: Namespace,
    _keys: TempDir,
}

impl NicTopology {
    /// Builds the network and starts the nodes. A single node is a standalone node.
    pub(crate) fn build(program: &Path, wiring: NicKind, nodes: u8) -> Result<Self> {
        let router = Namespace::create_router("router")?;
        for address in [LAC, HOST] {
            router.ip(&format!("addr add {address}/32 dev lo"))?;
        }
        let keys = cleanup::temporary_dir("holdfast-keys-").map_err(|source| Error::io("keys", source))?;
        let cluster = cluster_sections(program, &keys.path().join("keys"), nodes)?;
        let mut members = Vec::new();
        for id in 1..=nodes {
            let namespace = Namespace::create_router(&format!("n{id}"))?;
            match wiring {
                NicKind::Veth => wire_veth(&namespace, &router, id)?,
                NicKind::Igb => wire_igb(&namespace, &router, id)?,
            }
            set_addresses(&namespace, &router, id)?;
            let settings = Settings {
                id: id.into(),
                shards: 1,
                tun: "always",
                pool: POOL,
                listen: Some((ANYCAST, 1701).into()),
                lac: "host_name = \"*\"\naddresses = [\"10.10.0.0/24\"]",
                sections: format!("[anycast]\naddresses = [\"{ANYCAST}\"]\n\n{}", cluster(id)),
                ..Settings::default()
            };
            members.push(Member::new(id, namespace, program, wiring, settings)?);
        }
        members.iter().try_for_each(Member::wait_for_router)?;
        members.iter_mut().try_for_each(|member| member.node.spawn())?;
        let bed = Self { members, router, _keys: keys };
        bed.route_to(1).map(|()| bed)
    }

    /// Makes the router send all subscriber traffic to one node.
    pub(crate) fn route_to(&self, id: u8) -> Result<()> {
        self.router.ip(&format!("route replace {ANYCAST} via 10.1.{id}.2"))?;
        self.router.ip(&format!("route replace {POOL} via 10.2.{id}.2")).map(drop)
    }

    /// A LAC whose subscribers ping the host.
    pub(crate) fn lac(&self) -> Result<Simulator> {
        let socket = self.router.enter(|| UdpSocket::bind((LAC, 0)))?;
        let socket = socket.and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
        let socket = socket.map_err(|source| Error::io("the LAC's socket", source))?;
        let plan = LoadGeneratorConfig {
            target: (ANYCAST, 1701).into(),
            user: USER.into(),
            password: USER.into(),
            ping_interval_ms: 50,
            ping_host: Some(HOST),
            ..LoadGeneratorConfig::default()
        };
        Simulator::start_thread_on(&plan, vec![socket]).map_err(Error::unmet)
    }

    /// Adds the nodes' logs to an error.
    pub(crate) fn with_logs(&self, error: Error) -> Error {
        let logs = self.members.iter().map(|member| format!("\nnode {}:\n{}", member.id, member.log()));
        Error::unmet(format!("{error}{}", logs.collect::<String>()))
    }
}

/// Creates the certificates. Returns the cluster's configuration for each node.
pub(crate) fn cluster_sections(
    program: &Path,
    keys: &Path,
    nodes: u8,
) -> Result<impl Fn(u8) -> String + use<>> {
    let address = |id: u8| format!("10.1.{id}.2:1710");
    if nodes > 1 {
        let members = (1..=nodes).map(|id| format!("--member={id}={}", address(id)));
        run(Command::new(program).args(["cluster", "init", "--id", "nics"]).arg(keys).args(members))?;
    }
    let member = |id| format!("\n[[member]]\nid = {id}\naddress = \"{}\"\n", address(id));
    let (members, keys): (String, _) = ((1..=nodes).map(member).collect(), keys.display().to_string());
    Ok(move |id| match nodes {
        1 => String::new(),
        _ => format!(
            "[cluster]\nid = \"nics\"\nlisten = \"{}\"\nca = \"{keys}/ca.pem\"\n\
             certificate = \"{keys}/node-{id}.pem\"\nkey = \"{keys}/node-{id}.key\"\n{members}",
            address(id)
        ),
    })
}

fn wire_veth(node: &Namespace, router: &Namespace, id: u8) -> Result<()> {
    for (name, _) in NETWORKS {
        let peer = format!("{name}{id}");
        Veth::create([(node, name), (router, &peer)], "")?;
        router.offload(&peer, "gro on")?;
    }
    Ok(())
}

fn wire_igb(node: &Namespace, router: &Namespace, id: u8) -> Result<()> {
    for (end, namespace, suffix) in [(0, node, String::new()), (1, router, id.to_string())] {
        for (cable, name) in (3 * (id - 1)..).zip(["left", "right", "spare"]) {
            let moved =
                format!("link set eth{} netns {} name {name}{suffix}", 2 * cable + end, namespace.name());
            run(Command::new("ip").args(moved.split(' ')))?;
        }
        let bond = format!("bond{suffix}");
        for command in [
            format!(
                "link add name {bond} type bond mode 802.3ad miimon 100 lacp_rate fast xmit_hash_policy encap3+4"
            ),
            format!("link set left{suffix} master {bond}"),
            format!("link set right{suffix} master {bond}"),
            format!("link set dev {bond} up"),
            format!("link add link {bond} name access{suffix} type vlan id 10"),
            format!("link add link {bond} name core{suffix} type vlan id 20"),
        ] {
            namespace.ip(&command)?;
        }
    }
    Ok(())
}

fn set_addresses(node: &Namespace, router: &Namespace, id: u8) -> Result<()> {
    for (name, network) in NETWORKS {
        node.bring_up(name, format!("10.{network}.{id}.2/24"))?;
        router.bring_up(&format!("{name}{id}"), format!("10.{network}.{id}.1/24"))?;
    }
    node.ip(&format!("route add 10.1.0.0/16 via 10.1.{id}.1"))?;
    node.ip(&format!("route add 10.10.0.0/16 via 10.1.{id}.1"))?;
    node.ip(&format!("route add default via 10.2.{id}.1")).map(drop)
}
