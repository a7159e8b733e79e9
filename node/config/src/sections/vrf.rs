//! `[[vrf]]`: private networks with their own addresses and routing table, and the keys that refer to them.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_cluster::limits::VRF_ID_MAX;
use holdfast_dataplane::filter::Rule;
use holdfast_dataplane::vrf::VrfId;
use ipnet::IpNet;

use super::{anycast, protect};
use crate::keys::{list, name, number, secret, section, value};
use crate::load::read::{Reader, Section};
use crate::{Config, Secret};

/// The name of the VRF that has everything without another one.
pub const DEFAULT_VRF: &str = "default";

/// A VRF's routing table is by default this number plus its ID.
const TABLES_FROM: u32 = 10_000;
/// The routes to announce in a VRF are in the table with this number plus its ID.
const ANNOUNCED_TABLES_FROM: u32 = 1_701_000;
/// The longest name of a Linux interface, in bytes.
const INTERFACE_NAME_MAX: usize = 15;
/// The names of Holdfast's interfaces in the VRFs add up to five bytes, as in "holdfast0v1023".
const TUN_NAME_MAX: usize = INTERFACE_NAME_MAX - 5;
/// IPCP has options for two servers.
const DNS_SERVERS_MAX: usize = 2;

section! {
    /// `[[vrf]]`: a private network on a Linux VRF device.
    pub struct VrfConfig {
        /// The unique name by which pools, policies, users, realms and RADIUS select the VRF.
        name: String = name::<64>().example("acme").required().public(),
        /// A unique number. It must be the same on all members, and cannot change while the VRF has sessions.
        id: u16 = number(1..=VRF_ID_MAX).example("1").required().public(),
        /// The Linux VRF device.
        device: String = name::<INTERFACE_NAME_MAX>().example("vrf-red").unset("the VRF's name", String::new()).public().per_node(),
        /// The routing table of that device.
        table: u32 = number(1..=ANNOUNCED_TABLES_FROM).example("10").unset("10000 plus `id`", 0)
            .public().per_node(),
        /// Holdfast's own IPv4 address in the sessions whose address is outside the VRF's pools.
        gateway: Option<Ipv4Addr> = value().example("10.0.0.1").optional("that of the VRF's first pool")
            .public(),
        /// IPv4 DNS servers for the VRF's subscribers, at most two. `[ppp] dns` does not apply to them.
        dns: Vec<Ipv4Addr> = list().example("10.0.9.53").default("").public(),
        /// IPv6 DNS servers for the VRF's subscribers, at most two.
        dns6: Vec<Ipv6Addr> = list().example("fd00:9::53").default("").public(),
        /// Blocks of fixed addresses that are routed and announced as a whole, like `[login] fixed_blocks`.
        fixed_blocks: Vec<IpNet> = list().example("10.128.0.0/16").default("").public(),
        /// Further networks in the VRF that its subscribers must not reach, like `[protect] networks`.
        protected_networks: Vec<IpNet> = list().example("10.99.0.0/16").default("").public(),
        /// Exceptions from that protection, like `[protect] open`.
        open: Vec<Rule> = list().example("permit in tcp from any to 10.99.0.7 443").default("")
            .personal_addresses(),
        /// The BGP neighbours inside the VRF. They need `[anycast]`, whose `local_as` and BFD timers apply.
        neighbours: Vec<IpAddr> = list().example("10.255.0.1").default("").public().per_node(),
        /// The AS number of those neighbours.
        neighbour_as: Option<u32> = number(1..=u32::MAX - 1).example("65010").optional("as in `[anycast]`")
            .public().per_node(),
        /// The TCP MD5 password of the BGP sessions with those neighbours.
        password: Option<Secret> = secret("password_file", "bgp", "BGP password").example("shared").optional("none").per_node(),
    }
}

impl VrfConfig {
    pub fn vrf_id(&self) -> VrfId {
        VrfId(self.id)
    }

    /// The kernel table in which Holdfast puts the routes for BIRD to announce in a VRF.
    pub fn announced_table(vrf: VrfId) -> u32 {
        ANNOUNCED_TABLES_FROM + u32::from(vrf.0)
    }

    /// The inverse of [`Self::announced_table`].
    pub fn of_announced_table(table: u32) -> Option<VrfId> {
        let id = u16::try_from(table.checked_sub(ANNOUNCED_TABLES_FROM)?).ok()?;
        (1..=VRF_ID_MAX).contains(&id).then_some(VrfId(id))
    }
}

pub(crate) fn vrf_rules(vrf: &mut VrfConfig, s: &Section<'_>) {
    // Both names appear in printed commands and in BIRD's configuration.
    let has_only =
        |text: &str, others: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
    if !s.is_set("device") {
        vrf.device.clone_from(&vrf.name);
    }
    if !s.is_set("table") {
        vrf.table = TABLES_FROM + u32::from(vrf.id);
    }
    if vrf.name.split(':').next() == Some(DEFAULT_VRF) {
        s.add_error("name", "\"default\" is the name of the host's main routing table; choose another name");
    } else if !has_only(&vrf.name, "-_.:") {
        s.add_error("name", "may contain only letters, digits and the characters - _ . :");
    } else if !has_only(&vrf.device, "-_.") || vrf.device.len() > INTERFACE_NAME_MAX {
        s.add_error(
            "device",
            format!(
                "must be set to an interface name of at most {INTERFACE_NAME_MAX} letters, digits and - _ ."
            ),
        );
    }
    for (key, servers) in [("dns", vrf.dns.len()), ("dns6", vrf.dns6.len())] {
        if servers > DNS_SERVERS_MAX {
            s.add_error(key, format!("has more than {DNS_SERVERS_MAX} servers"));
        }
    }
    protect::check_lists(s, "protected_networks", &vrf.protected_networks, &vrf.open);
}

pub(crate) fn check(config: &Config, reader: &Reader) {
    crate::check::check_unique_names("vrf", config.vrfs.iter().map(|vrf| vrf.name.as_str()), reader);
    if !config.vrfs.is_empty() && config.tun.name.len() > TUN_NAME_MAX {
        reader.mistake("tun.name", format!("must have at most {TUN_NAME_MAX} bytes, because the interfaces of the VRFs are named after it"));
    }
    let mut used = HashMap::new();
    for (index, vrf) in config.vrfs.iter().enumerate() {
        let key = |key: &str| format!("vrf[{index}].{key}");
        let values =
            [("id", vrf.id.to_string()), ("device", vrf.device.clone()), ("table", vrf.table.to_string())];
        if let Some((name, other)) =
            values.into_iter().find_map(|value| Some((value.0, used.insert(value, &vrf.name)?)))
        {
            reader.mistake(&key(name), format!("is already used by the VRF \"{other}\""));
        }
        if (253..=255).contains(&vrf.table) || config.anycast.as_ref().is_some_and(|it| it.table == vrf.table)
        {
            reader.mistake(&key("table"), "is reserved by Linux or by [anycast] table; choose another table");
        }
        match &config.anycast {
            None if !vrf.neighbours.is_empty() => {
                reader.mistake(&key("neighbours"), "needs the section [anycast]")
            }
            Some(anycast) if vrf.neighbour_as == Some(anycast.local_as) => {
                reader.mistake(&key("neighbour_as"), "must differ from [anycast] local_as (use eBGP)")
            }
            Some(_) | None => {}
        }
        anycast::check_password(&key("password"), vrf.password.as_ref(), reader);
    }
    check_references(config, reader);
    check_policies(config, reader);
    check_unknown_policy(config, reader);
}

/// A misspelled policy name must not put a private network's subscriber into the default VRF by accident.
fn check_unknown_policy(config: &Config, reader: &Reader) {
    let vrfs = config.vrfs_of_policies();
    if let Some(fallback) = config.aaa.unknown_policy.as_deref()
        && !vrfs.is_empty()
        && !vrfs.contains_key(fallback)
    {
        reader.mistake(
            "aaa.unknown_policy",
            "may replace a policy that selects a VRF; remove this key, or set vrf in the policy that it names",
        );
    }
}

fn check_references(config: &Config, reader: &Reader) {
    let names: HashSet<&str> = config.vrfs.iter().map(|vrf| vrf.name.as_str()).chain([DEFAULT_VRF]).collect();
    let check = |section: &str, index: usize, key: &str, named: &[String]| {
        for name in named.iter().filter(|name| !names.contains(name.as_str())) {
            reader.mistake(
                &format!("{section}[{index}].{key}"),
                format!("there is no [[vrf]] named \"{name}\""),
            );
        }
    };
    for (index, pool) in config.pools.iter().enumerate() {
        check("pool", index, "vrf", pool.vrf.as_slice());
    }
    for (index, policy) in config.policies.iter().enumerate() {
        check("policy", index, "vrf", policy.vrf.as_slice());
    }
    for (index, user) in config.users.iter().enumerate() {
        check("user", index, "vrf", user.vrf.as_slice());
    }
    for (index, realm) in config.realms.iter().enumerate() {
        check("realm", index, "vrf", realm.vrf.as_slice());
        check("realm", index, "allowed_vrfs", realm.allowed_vrfs.as_deref().unwrap_or_default());
        if realm.vrf.as_ref().is_some_and(|vrf| !realm.allows_vrf(vrf)) {
            reader.mistake(&format!("realm[{index}].vrf"), "must be one of allowed_vrfs");
        }
    }
}

/// Reports each use of a policy whose VRF could not be applied.
fn check_policies(config: &Config, reader: &Reader) {
    let vrfs = config.vrfs_of_policies();
    let check = |key: String, policy: &Option<String>, own: Option<&str>, why: &str| {
        if let Some(vrf) = policy.as_deref().and_then(|name| vrfs.get(name)).filter(|vrf| own != Some(vrf)) {
            reader.mistake(&key, format!("this policy selects the VRF \"{vrf}\", but {why}"));
        }
    };
    check(
        "aaa.quota_policy".to_owned(),
        &config.aaa.quota_policy,
        None,
        "an active session cannot change its VRF",
    );
    for (index, site) in config.sites.iter().enumerate() {
        check(
            format!("site[{index}].policy"),
            &site.policy,
            Some(DEFAULT_VRF),
            "a site is always in the default VRF",
        );
    }
    for (index, wire) in config.pseudowires.iter().enumerate() {
        check(
            format!("pseudowire[{index}].policy"),
            &wire.policy,
            Some(DEFAULT_VRF),
            "a pseudowire is not routed",
        );
    }
    for (index, user) in config.users.iter().enumerate().filter(|(_, user)| user.vrf.is_some()) {
        check(format!("user[{index}].policy"), &user.policy, user.vrf.as_deref(), "the user has another one");
    }
}

#[cfg(test)]
mod tests;
