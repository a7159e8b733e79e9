//! `[cluster]` and `[[member]]`: the members of the cluster, and the checks between them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use holdfast_cluster::limits::ISOLATION_LIMIT_S;
use holdfast_cluster::{NodeId, Timers};

use crate::keys::{converted, duration, list, name, number, seconds, section, text, value};
use crate::load::read::{RawValue, Reader, Scalar};
use crate::values::{AddressWithPort, BoundedName, duration};
use crate::{Config, MemberAddress};

/// The conventional port for traffic between members. Any other port works too.
pub const PORT: u16 = 1710;
/// The maximum cluster size. More members would only make each commit wait for more disks.
const MEMBERS_MAX: usize = 9;

/// The placeholder for a missing or invalid address.
const PLACEHOLDER_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

section! {
    /// `[cluster]`: the cluster's ID and timers, and this member's address and certificate.
    pub struct ClusterConfig {
        /// The cluster ID. It must be the same on all members and in their certificates.
        id: String = text(|id: ClusterId| id.0).example("isp-2").required().restart().public(),
        /// TCP and UDP address for traffic between the members. Only the other members need to reach it. Omit the key
        /// in a [file that all members share](cluster.md#one-file-for-all-members).
        listen: SocketAddr = converted(|address: AddressWithPort<PORT>| address.0).example("10.0.0.1:1710")
            .unset("this node's `[[member]] address`", PLACEHOLDER_ADDRESS).restart().public().per_node(),
        /// The CA certificates (PEM) that verify the members' certificates.
        ca: PathBuf = value().example("/etc/holdfast/other-ca.pem").required().restart().public().per_node(),
        /// This node's certificate (PEM). `{id}` in the path is replaced with the node's ID. A reload picks
        /// up a new certificate in the same file.
        certificate: PathBuf = value().example("/etc/holdfast/other.pem").required().restart().public().per_node(),
        /// The private key (PEM) of this node's certificate. `{id}` in the path is replaced with the node's
        /// ID.
        key: PathBuf = value().example("/etc/holdfast/other.key").required().restart().withheld().per_node(),
        /// With `true`, members are [added and removed automatically](cluster.md#automatic-membership)
        /// according to the `[[member]]` sections in all members' files, without `holdfast cluster` commands.
        automatic: bool = value().default(false).restart(),
        /// What a node with an empty data directory does. `true`: it waits until `holdfast cluster add` adds
        /// it to an existing cluster. `false`: it does the same if a listed member has data, and otherwise creates a
        /// new cluster with all of them. The key has no effect once the node has data.
        join: bool = value().default(false).restart().per_node(),
        /// Seconds after which an [isolated node](failures.md#partitioned-nodes) stops forwarding traffic. It
        /// must be the same on all members.
        ///
        /// A failover must end long before this time. An address that is released while a member is absent is
        /// held down for the same time.
        isolation_limit: Duration = seconds(60..=86_400).default(ISOLATION_LIMIT_S).restart().public(),
        /// Whether a node without a quorum [keeps established tunnels alive](failures.md#ride-through) until
        /// `isolation_limit`. Switch it off if the carrier has a backup LNS that should take the calls instead.
        ride_through: bool = value().default(true),
        /// The shortest [failure timeout](cluster.md#failure-timeout). The cluster uses the longest value
        /// that any member has configured or needs for its round-trip times.
        failure_timeout: Duration = duration(Timers::TIMEOUT_MIN..=Timers::TIMEOUT_MAX)
            .default(duration::format(Timers::TIMEOUT_MIN)).public().per_node(),
    }
}

section! {
    /// `[[member]]`. An invalid key leaves a placeholder, which the checks between members skip.
    pub struct MemberConfig {
        /// The member's `[node] id`.
        id: NodeId = number(1..=u64::from(u32::MAX)).map(NodeId::new).required_or(NodeId::NONE).public(),
        /// The address at which the other members reach this member. A DNS name, as in
        /// `lns-1.isp.example:1710`, is resolved for each new connection. A change of this node's own address
        /// needs a restart.
        address: MemberAddress = value().example("10.0.0.9:1710").required_or(MemberAddress::At(PLACEHOLDER_ADDRESS))
            .public(),
        /// A witness stores the session table and votes, but serves no subscribers. When a member becomes a
        /// witness, its tunnels move to other members; they move back when the key is `false` again.
        witness: bool = value().default(false),
        /// The default of this member's `[node] name`. After a change, that member needs a restart.
        name: Option<String> = name::<64>().example("lns-1").optional("none").public().per_node(),
        /// The default of this member's `[anycast] neighbours`. After a change, that member needs a restart.
        neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").public().per_node(),
        /// The default of this member's `[anycast] lac_neighbours`. After a change, that member needs a restart.
        lac_neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").public().per_node(),
        /// The default of this member's `[anycast] core_neighbours`. After a change, that member needs a restart.
        core_neighbours: Vec<IpAddr> = list().example("10.2.1.1").default("").public().per_node(),
    }
}

/// Compares the members with each other and with this node.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let members = &config.members;
    let (mut ids, mut addresses) = (BTreeMap::new(), BTreeMap::new());
    for (index, member) in members.iter().enumerate() {
        if member.id != NodeId::NONE
            && let Some(first) = ids.insert(member.id, index)
        {
            let text = format!("{} is already used by [[member]] number {} above", member.id, first + 1);
            reader.mistake(&format!("member[{index}].id"), text);
        }
        if is_placeholder(&member.address) {
            continue;
        }
        let key = format!("member[{index}].address");
        if let Some(first) = addresses.insert(&member.address, index) {
            let text = format!("{} is already used by [[member]] number {} above", member.address, first + 1);
            reader.mistake(&key, text);
        }
        if let Some(ip) = member.address.ip().filter(|ip| ip.is_unspecified() || ip.is_multicast()) {
            reader.mistake(&key, format!("{ip} is not a unicast address that other members can connect to"));
        }
    }
    let Some(cluster) = &config.cluster else {
        if !members.is_empty() {
            reader.mistake("member[0]", "[[member]] sections require a [cluster] section");
        }
        return;
    };
    this_node(config, cluster, reader);
    if members.len() > MEMBERS_MAX {
        reader.mistake(
            &format!("member[{MEMBERS_MAX}]"),
            format!("a cluster can have at most {MEMBERS_MAX} members"),
        );
    }
    if !members.is_empty() && members.iter().all(|member| member.witness) {
        reader.mistake(
            "member[0].witness",
            "all members are witnesses; at least one member must serve subscribers",
        );
    }
}

fn this_node(config: &Config, cluster: &ClusterConfig, reader: &Reader) {
    let id = config.node.id;
    let listen = cluster.listen;
    if config.members.iter().any(|member| member.id == NodeId::NONE) {
        return;
    }
    let Some(own) = config.members.iter().find(|member| member.id == id) else {
        let text =
            format!("there is no [[member]] for this node; add one with id = {id}, or correct [node] id");
        reader.mistake("cluster", text);
        return;
    };
    if listen == PLACEHOLDER_ADDRESS || is_placeholder(&own.address) {
        return;
    }
    // DNS names are not resolved here, so only a literal address is compared.
    let is_other = |ip| !listen.ip().is_unspecified() && listen.ip() != ip;
    let differs = own.address.ip().is_some_and(is_other);
    if differs || listen.port() != own.address.port() {
        let text = format!(
            "{listen} does not match this node's [[member]] address {}, which the other members connect to",
            own.address
        );
        reader.mistake("cluster.listen", text);
    }
    for (index, address) in config.node.listen.iter().enumerate() {
        if *address == listen {
            let text = format!("{address} is already used for cluster traffic ([cluster] listen)");
            reader.mistake(&format!("node.listen[{index}]"), text);
        }
    }
}

impl Config {
    /// Returns the NAS-IP-Address. In a cluster, the default is the first IPv4 anycast address.
    pub fn nas_ipv4(&self) -> Option<Ipv4Addr> {
        if self.aaa.nas_ip_address.is_some() {
            return self.aaa.nas_ip_address;
        }
        let anycast = self.anycast.as_ref().filter(|_| self.cluster.is_some())?;
        anycast.addresses.iter().find_map(|address| match address {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        })
    }
}

/// A cluster ID, which can appear in a URI without escaping.
struct ClusterId(String);

impl Scalar for ClusterId {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = BoundedName::<64>::from_raw(raw)?.0;
        if is_cluster_id(&text) {
            Ok(Self(text))
        } else {
            Err(format!(
                "must contain only letters, digits, \"-\", \".\" and \"_\" (the ID is part of the \
                 certificates), not \"{text}\""
            ))
        }
    }
}

/// Whether `text` is a valid cluster ID: 1 to 64 characters that need no escaping in a URI.
pub fn is_cluster_id(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'))
}

/// Whether `address` is the placeholder for a missing or invalid address.
fn is_placeholder(address: &MemberAddress) -> bool {
    *address == MemberAddress::At(PLACEHOLDER_ADDRESS)
}

impl Scalar for MemberAddress {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        raw.text()?.parse()
    }
}
