//! Nodes with a trunk to three routers: those of the default VRF and of the VRFs red and blue. The three networks have
//! the same addresses everywhere.
//!
//! ```text
//!   LAC -- access (10.1.N.0/24) -- node N -- core -+- VLAN 10 (10.2.N.0/24) -- router of the default VRF
//!                                                  +- VLAN 11 (10.2.N.0/24) -- router of red
//!                                                  +- VLAN 12 (10.2.N.0/24) -- router of blue
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::Settings;
use holdfast_lab::topology::Veth;
use tempfile::TempDir;

use crate::suites::nics::member::Member;
use crate::suites::nics::topology::{NicKind, cluster_sections};

pub(crate) const NETWORKS: [&str; 3] = ["default", "red", "blue"];
pub(crate) const ANYCAST: &str = "192.0.2.1";
pub(super) const LAC: &str = "10.10.0.1";
/// The addresses of each router.
pub(crate) const HOST: [&str; 2] = ["198.51.100.2", "2001:db8::2"];

const POOL: &str = "100.64.0.0/24";
const POOL6: &str = "link_prefixes = ['fd64::/48']";

#[derive(Debug)]
pub(crate) struct VrfTopology {
    pub members: Vec<Member>,
    /// Has the LAC, and the other ends of the nodes' NICs.
    pub switch: Namespace,
    /// In the order of [`NETWORKS`].
    pub routers: Vec<Namespace>,
    dir: TempDir,
}

impl VrfTopology {
    /// Starts the routers. The nodes have neither VRF devices nor `[[vrf]]` yet.
    pub(crate) fn build(program: &Path, nodes: u8) -> Result<Self> {
        let mut bed = Self {
            members: Vec::new(),
            switch: Namespace::create_router("switch")?,
            routers: NETWORKS.into_iter().map(Namespace::create).collect::<Result<_>>()?,
            dir: cleanup::temporary_dir("holdfast-vrf-").map_err(|source| Error::io("directory", source))?,
        };
        bed.switch.ip(&format!("addr add {LAC} dev lo"))?;
        let cluster = cluster_sections(program, &bed.keys(), nodes)?;
        for id in 1..=nodes {
            let namespace = Namespace::create_router(&format!("n{id}"))?;
            bed.wire(&namespace, id)?;
            let anycast = format!(
                "[anycast]\naddresses = ['{ANYCAST}']\n{}bird_socket = '{}'\n\
                 communities = ['4=no-export', '5=65001:5', '5=65001:1:2']\n\
                 [[policy]]\nname = 'shaped'\nrate_up = '100k'\nrate_down = '1M'\nburst_up = 1600\n",
                neighbours(id, "default"),
                bed.bird_file(&namespace, "ctl")
            );
            let settings = Settings {
                id: id.into(),
                shards: 2,
                tun: "always",
                max_sessions: 1_000,
                pool: POOL,
                pool_lines: POOL6.to_owned(),
                listen: format!("{ANYCAST}:1701").parse().ok(),
                sections: anycast + &users("default") + &cluster(id),
                ..Settings::default()
            };
            bed.members.push(Member::new(id, namespace, program, NicKind::Igb, settings)?);
        }
        for (router, name) in bed.routers.iter().zip(NETWORKS) {
            HOST.iter().try_for_each(|address| router.ip(&format!("addr add {address} dev lo")).map(drop))?;
            bed.start_bird(router, &router_config(name, nodes))?;
        }
        (1..=nodes).try_for_each(|id| bed.set_tag_stripping(id, "off"))?;
        bed.route_to(1).map(|()| bed)
    }

    fn wire(&self, node: &Namespace, id: u8) -> Result<()> {
        for name in ["access", "core"] {
            Veth::create([(node, name), (&self.switch, &format!("{name}{id}"))], "")?;
            self.switch.offload(&format!("{name}{id}"), "gro on")?;
        }
        node.bring_up("access", format!("10.1.{id}.2/24"))?;
        self.switch.bring_up(&format!("access{id}"), format!("10.1.{id}.1/24"))?;
        shell(node, &format!(
            "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; echo 1 >/proc/sys/net/ipv6/conf/all/keep_addr_on_down
             ip link set core up; ip route add 10.1.0.0/16 via 10.1.{id}.1; ip route add {LAC} via 10.1.{id}.1"))?;
        self.switch.ip(&format!("link set core{id} up"))?;
        for ((vlan, name), router) in (10..).zip(NETWORKS).zip(&self.routers) {
            node.ip(&format!("link add link core name to-{name} type vlan id {vlan}"))?;
            self.switch.ip(&format!(
                "link add link core{id} name node{id} netns {} type vlan id {vlan}",
                router.name()
            ))?;
            add_addresses(router, &format!("node{id}"), id, 1)?;
        }
        add_addresses(node, "to-default", id, 2)
    }

    /// `state` is "on" or "off". On a veth, the offload of the other end decides whether XDP sees a tag.
    pub(crate) fn set_tag_stripping(&self, id: u8, state: &str) -> Result<()> {
        self.switch.offload(&format!("core{id}"), &format!("txvlan {state}"))?;
        self.members[usize::from(id) - 1]
            .namespace
            .offload("core", &format!("rxvlan {state} rx-vlan-stag-hw-parse {state}"))
    }

    /// Sends the LAC's packets to this node.
    pub(crate) fn route_to(&self, id: u8) -> Result<()> {
        self.switch.ip(&format!("route replace {ANYCAST} via 10.1.{id}.2")).map(drop)
    }

    /// Starts BIRD, which ends with its namespace.
    pub(crate) fn start_bird(&self, namespace: &Namespace, config: &str) -> Result<()> {
        let [file, socket] = ["conf", "ctl"].map(|extension| self.bird_file(namespace, extension));
        std::fs::write(&file, config).map_err(|source| Error::io(&file, source))?;
        run(namespace.command("bird").args(["-c", &file, "-s", &socket])).map(drop)
    }

    /// The networks for which a router has a BGP route that meets a condition in BIRD's syntax.
    pub(crate) fn announced(&self, router: &Namespace, condition: &str) -> Result<BTreeSet<String>> {
        let query = format!("show route where source = RTS_BGP && {condition}");
        let routes = run(router.command("birdcl").args(["-s", &self.bird_file(router, "ctl"), &query]))?;
        Ok(routes
            .split_whitespace()
            .filter(|word| word.parse::<ipnet::IpNet>().is_ok())
            .map(str::to_owned)
            .collect())
    }

    /// The directory with the cluster's certificates.
    pub(super) fn keys(&self) -> PathBuf {
        self.dir.path().join("keys")
    }

    fn bird_file(&self, namespace: &Namespace, extension: &str) -> String {
        format!("{}/{}.{extension}", self.dir.path().display(), namespace.name())
    }

    /// Adds the logs and routes of the nodes to an error.
    pub(crate) fn explain(&self, error: &Error) -> Error {
        let state = |member: &Member| {
            let script = format!(
                "ip route show table all proto 171; ip route show table all proto bird
                 birdcl -s {} 'show protocols \"*router*\"'",
                self.bird_file(&member.namespace, "ctl")
            );
            format!(
                "\nnode {}:\n{}{}",
                member.id,
                member.node.daemon.tail(),
                shell(&member.namespace, &script).unwrap_or_default()
            )
        };
        Error::unmet(format!("{error}{}", String::from_iter(self.members.iter().map(state))))
    }
}

/// Runs commands in a namespace until one fails.
pub(crate) fn shell(namespace: &Namespace, script: &str) -> Result<String> {
    run(namespace.command("sh").args(["-ec", script]))
}

/// Gives a VLAN interface the addresses of host number `end` on the link of node `id`.
pub(crate) fn add_addresses(namespace: &Namespace, interface: &str, id: u8, end: u8) -> Result<()> {
    let script = format!(
        "ip link set {interface} up; ip addr replace 10.2.{id}.{end}/24 dev {interface}
         ip addr replace fd02:{id}::{end}/64 dev {interface} nodad"
    );
    shell(namespace, &script).map(drop)
}

/// The sections for red and blue on node `id`.
pub(crate) fn vrf_sections(id: u8) -> String {
    let sections = |(number, name): (u8, &&str)| {
        format!(
            "[[vrf]]\nname = '{name}'\nid = {number}\n{}\
         [[pool]]\nname = '{name}'\nvrf = '{name}'\nprefixes = ['{POOL}']\n{POOL6}\n{}",
            neighbours(id, name),
            users(name)
        )
    };
    (1..).zip(&NETWORKS[1..]).map(sections).collect()
}

fn neighbours(id: u8, network: &str) -> String {
    format!("neighbours = ['10.2.{id}.1', 'fd02:{id}::1']\npassword = 'of {network}'\n")
}

fn users(network: &str) -> String {
    let user = |number: u8, more: &str| {
        format!(
            "[[user]]\nname = '{number}@{network}'\npassword = 'pw'\nvrf = '{network}'\naddress = '100.64.0.1{number}'\n\
         link_prefix = 'fd64:0:0:{number}::/64'\n{more}\n"
        )
    };
    user(0, "routes = ['10.77.0.0/24', 'fd77::/48']\nroute_tag = 5") + &user(1, "policy = 'shaped'")
}

/// Only the router of the default VRF announces default routes, which the other VRFs must not use.
fn router_config(network: &str, nodes: u8) -> String {
    let announced =
        if network == "default" { ["0.0.0.0/0", "::/0"] } else { ["198.51.100.0/24", "2001:db8::/64"] };
    let mut config = format!(
        "router id {};\nprotocol device {{}}\nprotocol bfd {{ interface \"*\" {{ interval 50 ms; multiplier 3; }}; }}\n",
        HOST[0]
    );
    for (channel, net) in ["ipv4", "ipv6"].into_iter().zip(announced) {
        config += &format!(
            "protocol static {{ {channel}; route {net} blackhole; }}\n\
             protocol kernel {{ merge paths; {channel} {{ export where source = RTS_BGP; }}; }}\n"
        );
        for id in 1..=nodes {
            let node = if channel == "ipv4" { format!("10.2.{id}.2") } else { format!("fd02:{id}::2") };
            config += &format!(
                "protocol bgp {{ local as 65000; neighbor {node} as 65001; password \"of {network}\"; bfd;\n\
                 connect delay time 1; error wait time 1, 2; {channel} {{ import all; export where source = RTS_STATIC; }}; }}\n"
            );
        }
    }
    config
}
