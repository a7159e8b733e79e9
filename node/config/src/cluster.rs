//! `[cluster]` and `[[member]]`: who the members are, and what of it cannot be right.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_cluster::limits::ISOLATION_LIMIT_S;
use holdfast_cluster::{NodeId, Timers};

use super::member_address::MemberAddress;
use super::model::{ClusterConfig, Config, MemberConfig};
use super::read::{Raw, Reader, Scalar, Section};
use super::values::Name;
use super::values::WithPort;

/// The port of peers' connections, by custom only.
pub const PORT: u16 = 1710;
/// More members would make each commit wait for more disks and win nothing.
const MEMBERS_MAX: usize = 9;

/// A takeover has to be over long before, and an address that was released while a member is away rests as long: seconds.
const ISOLATION_LIMITS_S: RangeInclusive<u64> = 60..=86_400;

/// Stands for an address that could not be read.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// `[cluster]`; mistakes are with the section. A mistaken value leaves nothing behind, which [`check`] passes over.
pub fn cluster(mut s: Section<'_>) -> ClusterConfig {
    let id: ClusterId = s.required("id");
    if !s.has("listen") {
        s.mistake("listen", "is missing");
    }
    let listen: Option<WithPort<PORT>> = s.optional("listen");
    let (ca, certificate, key): (PathBuf, PathBuf, PathBuf) =
        (s.required("ca"), s.required("certificate"), s.required("key"));
    let automatic = s.value("automatic", false);
    let join = s.value("join", false);
    let isolation_limit = s.number("isolation_limit", ISOLATION_LIMITS_S);
    let failure_timeout = s.duration(
        "failure_timeout",
        Timers::TIMEOUT_MIN,
        Timers::TIMEOUT_MIN..=Timers::TIMEOUT_MAX,
    );
    s.finish();
    ClusterConfig {
        id: id.0,
        listen: listen.map_or(NOWHERE, |listen| listen.0),
        ca,
        certificate,
        key,
        automatic,
        join,
        isolation_limit: Duration::from_secs(isolation_limit.unwrap_or(ISOLATION_LIMIT_S)),
        failure_timeout,
    }
}

/// Stands for the node's id in the names of its certificate and key, so that one file serves all members.
const ID: &str = "{id}";

/// Puts the id in.
pub fn name_own_files(config: &mut Config) {
    let id = config.node.id.to_string();
    if let Some(cluster) = &mut config.cluster {
        for path in [&mut cluster.certificate, &mut cluster.key] {
            if let Some(text) = path.to_str().filter(|text| text.contains(ID)) {
                *path = text.replace(ID, &id).into();
            }
        }
    }
}

/// `[[member]]`; mistakes are with the section. A mistaken value leaves zero behind, which [`check`] passes over.
pub fn member(mut s: Section<'_>) -> MemberConfig {
    for key in ["id", "address"] {
        if !s.has(key) {
            s.mistake(key, "is missing");
        }
    }
    let id = s.number("id", 1..=u64::from(u32::MAX));
    let address: Option<MemberAddress> = s.optional("address");
    let witness = s.value("witness", false);
    s.finish();
    MemberConfig {
        id: NodeId::new(id.unwrap_or_default()),
        address: address.unwrap_or(MemberAddress::At(NOWHERE)),
        witness,
    }
}

/// Compares the members with each other and with this node.
pub fn check(config: &Config, reader: &Reader) {
    let members = &config.members;
    let (mut ids, mut addresses) = (BTreeMap::new(), BTreeMap::new());
    for (index, member) in members.iter().enumerate() {
        if member.id != NodeId::NONE
            && let Some(first) = ids.insert(member.id, index)
        {
            let text = format!(
                "{} is already used by [[member]] number {} above",
                member.id,
                first + 1
            );
            reader.mistake(&format!("member[{index}].id"), text);
        }
        if is_mistaken(&member.address) {
            continue;
        }
        let key = format!("member[{index}].address");
        if let Some(first) = addresses.insert(&member.address, index) {
            let text = format!(
                "{} is already used by [[member]] number {} above",
                member.address,
                first + 1
            );
            reader.mistake(&key, text);
        }
        if let Some(ip) = member
            .address
            .ip()
            .filter(|ip| ip.is_unspecified() || ip.is_multicast())
        {
            reader.mistake(
                &key,
                format!("{ip} is not a unicast address that other members can connect to"),
            );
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
    if listen == NOWHERE || is_mistaken(&own.address) {
        return;
    }
    // What a name leads to is not known here.
    let is_other = |ip| !listen.ip().is_unspecified() && listen.ip() != ip;
    let elsewhere = own.address.ip().is_some_and(is_other);
    if elsewhere || listen.port() != own.address.port() {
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
    /// NAS-IP-Address: as configured, or else in a cluster the first address by which LACs dial all nodes.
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

/// Any text that can stand in a URI as it is.
#[derive(Default)]
struct ClusterId(String);

impl Scalar for ClusterId {
    fn from_raw(raw: &Raw) -> Result<Self, String> {
        let text = Name::<64>::from_raw(raw)?.0;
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

/// Whether a text may be a cluster id: 1 to 64 characters that mean themselves in a URI.
pub fn is_cluster_id(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'))
}

/// Stands for one that could not be read.
fn is_mistaken(address: &MemberAddress) -> bool {
    *address == MemberAddress::At(NOWHERE)
}

impl Scalar for MemberAddress {
    fn from_raw(raw: &Raw) -> Result<Self, String> {
        raw.text()?.parse()
    }
}
