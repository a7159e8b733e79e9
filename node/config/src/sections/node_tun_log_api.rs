//! `[node]`, `[tun]`, `[log]` and `[api]`: the settings of this process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::iana::UDP_PORT;
use holdfast_telemetry::logging::LogFormat;

use crate::keys::{
    choices, converted, default_from_keys, list_of, name, number, seconds, section, text, value,
};
use crate::load::read::Section;
use crate::upgrade::AutoFinalize;
use crate::values::{AddressWithPort, InterfaceName, LogLevel, SocketMode};

/// The configuration file, unless the command line names another.
pub const FILE: &str = "/etc/holdfast/holdfast.toml";
/// The default path of the control socket.
pub const SOCKET: &str = "/run/holdfast/holdfast.sock";
/// The default name of a node.
pub(super) const DEFAULT_NAME: &str = "holdfast-1";
/// The most interfaces that `fast_path` may list.
const FAST_INTERFACES_MAX: usize = 16;

section! {
    /// `[node]`: the node's identity, data directory and L2TP addresses.
    pub struct NodeConfig {
        /// The node's name in logs and in `holdfast status`.
        name: String = name::<64>().example("lns-1").default(DEFAULT_NAME).restart().public().per_node(),
        /// The node's ID in its cluster. Never change it once the data directory contains data. The variable
        /// `HOLDFAST_NODE__ID` also accepts the name of a Kubernetes StatefulSet pod: `lns-0` is node 1.
        id: NodeId = number(1..=u64::from(u32::MAX)).default(1).map(NodeId::new).formatted_with(NodeId::to_string)
            .restart().public().per_node(),
        /// Directory for the session table and the Raft log, which let sessions survive a restart. Use a
        /// local disk, not tmpfs.
        data_dir: PathBuf = value().example("/srv/holdfast").default("/var/lib/holdfast").restart()
            .public().per_node(),
        /// UDP addresses on which the node accepts L2TP from LACs.
        listen: Vec<SocketAddr> = list_of(|address: AddressWithPort<UDP_PORT>| address.0).example("192.0.2.1:1701")
            .default("0.0.0.0:1701, [::]:1701").restart().public().per_node(),
        /// Number of packet threads. 0 starts one for each CPU core, up to 256.
        shards: usize = number(0..=256).default(0).restart().public().per_node(),
        /// The Host Name AVP that Holdfast sends to LACs.
        host_name: String = name::<64>().example("lns")
            .unset("the node's name; `holdfast-1` on all members of a cluster", String::new()).restart().public(),
        /// Reload automatically, within seconds, when the configuration file, a secret file or the cluster's
        /// certificate files change.
        reload_on_change: bool = value().default(false).restart().per_node(),
        /// How long all members must have run a new release before the upgrade is
        /// [finalized](upgrade.md#finalize) automatically, which rules out a rollback: 1s to 365d, or `never`.
        /// Changing the value restarts the countdown.
        auto_finalize: AutoFinalize = value().example("36h").example("never").default("7d")
            .public().per_node(),
    }
}

section! {
    /// `[tun]`: the TUN interface to the core, and the XDP fast path.
    pub struct TunConfig {
        /// Name of the TUN interface, at most 15 characters.
        name: String = text(|name: InterfaceName| name.0).example("lns0").default("holdfast0").restart()
            .public().per_node(),
        /// MTU of the TUN interface, in bytes.
        mtu: u16 = number(1280..=9000).default(1500).restart().public(),
        /// Whether the node needs the TUN interface. `auto`: if the interface cannot be opened, the node logs
        /// the reason and refuses all calls except those that it switches to another LNS. `always`: the node
        /// does not start without the interface. `optional` (for tests): without the interface, calls are
        /// accepted but no traffic is forwarded. `never` (for tests): the interface is not opened; calls are
        /// accepted but no traffic is forwarded.
        enabled: TunMode = value().default("auto").restart().per_node(),
        /// Use TUN offloads, so that the kernel passes many packets of a flow as one large packet. With
        /// `false`, each packet costs a system call.
        offload: bool = value().default(true).restart().per_node(),
        /// With `false`, subscriber and LAC packets bypass the kernel's connection tracking, and NAT on the
        /// host does not apply to subscribers. Set `false` in a cluster if the host firewall drops "invalid"
        /// packets, because a node may see only one direction of a connection.
        conntrack: bool = value().default(true).restart().per_node(),
        /// How many seconds the XDP fast path [keeps
        /// forwarding](fast-path.md#forwarding-while-the-daemon-is-down) after the daemon exits.
        linger: Duration = seconds(0..=600).default(60).restart().listed_after("fast_path").public().per_node(),
        /// The LAC-facing and core-facing interfaces that the [XDP fast path](fast-path.md) uses, at most 16.
        /// `[]` disables the fast path.
        fast_path: Option<Vec<String>> = list_of(|name: InterfaceName| name.0).example("eth1, eth2")
            .example("").optional("detected from the routes").formatted_with(show_fast_path).restart()
            .public().per_node(),
    }
}

section! {
    /// `[log]`: the level and format of the log.
    pub struct LogConfig {
        /// The least severe level that is logged. From least to most verbose: `error`, `warn`, `info`,
        /// `debug`, `trace`. `off` disables logging. A list such as `info,holdfast::actors=debug` sets levels
        /// per module.
        level: String = text(|level: LogLevel| level.0).default("info").public().per_node(),
        /// The log format. `text`: lines for people to read. `json`: one JSON object per line.
        format: LogFormat = value().default("text").restart().per_node(),
    }
}

section! {
    /// `[api]`: the path and permissions of the control socket.
    pub struct ApiConfig {
        /// Path of the control socket, at most 107 bytes.
        socket: PathBuf = value().example("/run/lns.sock").default(SOCKET).restart().public().per_node(),
        /// File mode of the control socket. `0600`: only the owner has access. `0660`: the owner and the
        /// group have access.
        mode: u32 = converted(|mode: SocketMode| mode.0).default("0660").formatted_with(|mode| format!("{mode:04o}"))
            .restart(),
        /// The Unix group that owns the control socket. With mode `0660`, its members can control the node.
        group: Option<String> = name::<32>().example("netops").optional("the daemon's group")
            .formatted_with(|group| group.as_deref().unwrap_or("none").to_owned()).restart().public(),
    }
}

default_from_keys!(TunConfig, LogConfig, ApiConfig);

impl Default for NodeConfig {
    fn default() -> Self {
        Section::detached(None, node)
    }
}

choices! {
    /// The values of `[tun] enabled`.
    pub enum TunMode {
        Auto = "auto",
        Optional = "optional",
        Always = "always",
        Never = "never",
    }
}

choices! { LogFormat { Self::Text => "text", Self::Json => "json" } }

pub(crate) fn node(mut s: Section<'_>) -> NodeConfig {
    let pod = s.variable("id").and_then(|name| id_of_pod(&name));
    if pod.is_some() {
        s.skip("id");
    }
    s.read_with(|node: &mut NodeConfig, s| {
        node.id = pod.unwrap_or(node.id);
        if !s.is_set("host_name") {
            node.host_name = node.name.clone();
        }
    })
}

/// Derives a node ID from a Kubernetes pod name. The pods of a StatefulSet are numbered from 0, so `lns-0` is
/// node 1.
fn id_of_pod(name: &str) -> Option<NodeId> {
    let (_, ordinal) = name.rsplit_once('-').filter(|(name, _)| !name.is_empty())?;
    let id = ordinal.parse::<u32>().ok()?.checked_add(1)?;
    Some(NodeId::new(id.into()))
}

pub(crate) fn tun_rules(tun: &mut TunConfig, s: &Section<'_>) {
    if tun.fast_path.iter().flatten().count() > FAST_INTERFACES_MAX {
        s.add_error("fast_path", "lists more than 16 interfaces");
    }
}

fn show_fast_path(interfaces: &Option<Vec<String>>) -> String {
    match interfaces {
        None => "automatic".to_owned(),
        Some(names) if names.is_empty() => "off".to_owned(),
        Some(names) => names.join(", "),
    }
}
