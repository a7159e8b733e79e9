//! Checks that involve several keys or sections, such as duplicate names and overlapping prefixes.
//!
//! Any list may be very long, so no check compares every pair of entries: names go into sets, and networks
//! into a [`NetIndex`].

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt;

use holdfast_cluster::NodeId;
use ipnet::{IpNet, Ipv4Net};

use super::load::read::Reader;
use super::sections::{cluster, coa, filter, forward, ipsec, ipv6_prefixes, policy, radius, site};
use super::values::{addresses, pem};
use super::{ClusterConfig, Config, PoolConfig, TunMode};
use crate::values::reserved_networks::{InfrastructureAddresses, NetIndex};

mod shadowed_lacs;

/// The maximum length of a Unix socket path in bytes: `sun_path` without its terminating NUL.
const SOCKET_PATH_MAX: usize = 107;
/// Shortest prefix of a pool: 4 million addresses, the whole of RFC 6598.
const SHORTEST_PREFIX: u8 = 10;

/// Runs all checks, and records each error in `reader`.
pub fn check(config: &Config, reader: &Reader) {
    listen(config, reader);
    if config.api.socket.as_os_str().as_bytes().len() > SOCKET_PATH_MAX {
        reader.mistake(
            "api.socket",
            format!("is longer than {SOCKET_PATH_MAX} bytes, the limit for a Unix socket path"),
        );
    }
    if config.l2tp.retransmit_cap < config.l2tp.first_retransmit {
        reader.mistake("l2tp.retransmit_cap", "must not be shorter than first_retransmit");
    }
    check_unique_names("pool", config.pools.iter().map(|pool| pool.name.as_str()), reader);
    check_unique_names("lac", config.lacs.iter().map(|lac| lac.name.as_str()), reader);
    check_unique_names(
        "policy",
        config.policies.iter().map(|policy| policy.name.as_str()),
        reader,
    );
    check_unique_names(
        "filter",
        config.filters.iter().map(|filter| filter.name.as_str()),
        reader,
    );
    check_unique_names("user", config.users.iter().map(|user| user.name.as_str()), reader);
    check_unique_names(
        "realm",
        config.realms.iter().map(|realm| realm.name.as_str()),
        reader,
    );
    check_unique_names(
        "forward",
        config.forwards.iter().map(|forward| forward.name.as_str()),
        reader,
    );
    check_unique_names("site", config.sites.iter().map(|site| site.name.as_str()), reader);
    check_unique_names(
        "pseudowire",
        config.pseudowires.iter().map(|wire| wire.name.as_str()),
        reader,
    );
    super::sections::pseudowire::check(config, reader);
    cluster::check(config, reader);
    forward::check(config, reader);
    site::check(config, &InfrastructureAddresses::of(config), reader);
    radius::check(config, reader);
    coa::check(config, reader);
    if let Some(http) = &config.http {
        check_unique_addresses("http.listen", &http.listen, reader);
    }
    super::sections::web::check(config, reader);
    pools(config, reader);
    super::sections::login::check(config, reader);
    addresses::check_pools(config, reader);
    addresses::check_blocks(config, reader);
    ipv6_prefixes::check(config, reader);
    shadowed_lacs::check(&config.lacs, reader);
    anycast(config, reader);
    ipsec::check(config, reader);
    super::sections::mppe::check(config, reader);
    policy::check(config, reader);
    check_unique_names(
        "aggregate",
        config.aggregates.iter().map(|aggregate| aggregate.name.as_str()),
        reader,
    );
    super::sections::aggregate::check(config, reader);
    filter::check(config, reader);
    users(config, reader);
}

/// An error in one of the cluster's certificate or key files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFileError {
    /// The `[cluster]` setting that names the file: `ca`, `certificate` or `key`.
    pub key: &'static str,
    /// The problem and its remedy. It never contains private key material.
    pub text: String,
}

/// Validates the certificate and key files of `[cluster]` for a node. The caller supplies it, because the
/// certificate code is in a higher-level crate.
pub type CertificateCheck = fn(&ClusterConfig, NodeId) -> Vec<CertificateFileError>;

/// Reports errors in the certificate and key files that the configuration names.
pub fn check_certificate_files(config: &Config, reader: &Reader, validate: CertificateCheck) {
    let servers = [
        ("http", config.http.as_ref().and_then(|http| http.tls.as_ref())),
        ("web", config.web.as_ref().and_then(|web| web.tls.as_ref())),
    ];
    for (section, files) in servers {
        let Some(files) = files else { continue };
        let certificate = pem::certificates(&files.certificate).err();
        let key = pem::private_key(&files.key).err();
        let wrong = [("certificate", certificate), ("key", key)];
        let wrong = wrong.into_iter().filter_map(|(key, text)| Some((key, text?)));
        wrong.for_each(|(key, text)| reader.mistake(&format!("{section}.{key}"), text));
    }
    let Some(cluster) = &config.cluster else { return };
    let named = [&cluster.ca, &cluster.certificate, &cluster.key];
    if cluster.id.is_empty() || named.iter().any(|path| path.as_os_str().is_empty()) {
        // The missing setting has already been reported.
        return;
    }
    for finding in validate(cluster, config.node.id) {
        reader.mistake(&format!("cluster.{}", finding.key), finding.text);
    }
}

fn listen(config: &Config, reader: &Reader) {
    let listen = &config.node.listen;
    if listen.is_empty() {
        reader.mistake(
            "node.listen",
            "needs at least one address, such as \"0.0.0.0:1701\"",
        );
    }
    check_unique_addresses("node.listen", listen, reader);
}

/// Reports duplicate addresses in the list `key`.
pub(super) fn check_unique_addresses(key: &str, listen: &[SocketAddr], reader: &Reader) {
    let mut seen = HashSet::new();
    for (index, address) in listen.iter().enumerate() {
        if !seen.insert(address) {
            reader.mistake(&format!("{key}[{index}]"), format!("{address} is listed twice"));
        }
    }
}

fn anycast(config: &Config, reader: &Reader) {
    let Some(anycast) = &config.anycast else {
        return;
    };
    if anycast.addresses.is_empty() {
        reader.mistake(
            "anycast.addresses",
            "needs at least one address for LACs to connect to",
        );
    }
    if config.tun.enabled == TunMode::Never {
        reader.mistake(
            "tun.enabled",
            "is \"never\", but [anycast] needs the TUN interface to hold the anycast address",
        );
    }
    let listened: HashSet<IpAddr> = config.node.listen.iter().map(SocketAddr::ip).collect();
    let gateways: HashSet<IpAddr> = config.pools.iter().map(|pool| pool.gateway.into()).collect();
    let mut seen = HashSet::new();
    for (index, address) in anycast.addresses.iter().enumerate() {
        let key = format!("anycast.addresses[{index}]");
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        if !seen.insert(address) {
            reader.mistake(&key, format!("{address} is listed twice"));
        } else if !listened.contains(address) && !listened.contains(&any) {
            reader.mistake(
                &key,
                format!("the node does not listen on {address}; add the address to node.listen"),
            );
        }
        if gateways.contains(address) {
            reader.mistake(&key, format!("{address} is the gateway of a pool"));
        }
    }
    let sides = [
        ("anycast.lac_neighbours", &anycast.lac_neighbours),
        ("anycast.core_neighbours", &anycast.core_neighbours),
    ];
    let neighbours: HashSet<&IpAddr> = anycast.neighbours.iter().collect();
    for (key, side) in sides {
        for router in side.iter().filter(|router| !neighbours.contains(router)) {
            reader.mistake(key, format!("{router} is not listed in anycast.neighbours"));
        }
    }
    if anycast.local_as == anycast.neighbour_as {
        reader.mistake(
            "anycast.neighbour_as",
            "must differ from local_as (use eBGP): routers do not re-advertise iBGP routes to their other \
             iBGP peers",
        );
    }
}

/// Reports duplicate names in the sections `[[list]]`. Empty names are skipped, because they have already
/// been reported.
pub(super) fn check_unique_names<'c>(list: &str, names: impl Iterator<Item = &'c str>, reader: &Reader) {
    let mut seen = BTreeMap::new();
    for (index, name) in names.enumerate().filter(|(_, name)| !name.is_empty()) {
        if let Some(first) = seen.insert(name, index) {
            seen.insert(name, first);
            let text = format!(
                "\"{name}\" is already used by [[{list}]] number {} above",
                first + 1
            );
            reader.mistake(&format!("{list}[{index}].name"), text);
        }
    }
}

fn pools(config: &Config, reader: &Reader) {
    if config.pools.is_empty() && config.pseudowires.is_empty() {
        reader.mistake(
            "pool",
            "at least one [[pool]] is required for subscriber addresses",
        );
    }
    let mut earlier = NetIndex::default();
    for (index, pool) in config.pools.iter().enumerate() {
        let key = format!("pool[{index}].prefixes");
        let lists = ["prefixes", "link_prefixes", "delegated_prefixes"];
        let wrong = |list| reader.is_wrong(&format!("pool[{index}].{list}"));
        if pool.prefixes.is_empty() && pool.ipv6.is_empty() && !lists.into_iter().any(wrong) {
            reader.mistake(&key, "needs at least one prefix");
        }
        for (position, prefix) in pool.prefixes.iter().enumerate() {
            let key = format!("{key}[{position}]");
            if prefix.prefix_len() < SHORTEST_PREFIX {
                reader.mistake(
                    &key,
                    format!("{prefix} is too large; the shortest allowed prefix is /{SHORTEST_PREFIX}"),
                );
            }
            if let Some((other, name)) = earlier.overlapping(*prefix).next() {
                reader.mistake(&key, format!("{prefix} overlaps {other} of the pool \"{name}\""));
            }
            earlier.add(*prefix, &pool.name);
        }
        if !reader.is_wrong(&format!("pool[{index}].prefixes")) {
            gateway(index, pool, reader);
        }
    }
}

fn gateway(index: usize, pool: &PoolConfig, reader: &Reader) {
    let key = format!("pool[{index}].gateway");
    let PoolConfig {
        gateway, prefixes, ..
    } = pool;
    let gateway = *gateway;
    let inside = prefixes.iter().any(|prefix| is_host(*prefix, gateway));
    let counts = inside && !pool.skips(gateway);
    if !prefixes.is_empty() && unusable(gateway) {
        reader.mistake(
            &key,
            format!("{gateway} cannot be a gateway: it is not a unicast address"),
        );
    } else if prefixes.iter().any(|prefix| prefix.contains(&gateway)) && !inside {
        reader.mistake(
            &key,
            format!("{gateway} is the network or the broadcast address of its prefix"),
        );
    } else if !prefixes.is_empty() && pool.hosts() <= u64::from(counts) {
        reader.mistake(
            &key,
            "leaves no address for subscribers; use a larger prefix, or a gateway outside the prefix",
        );
    }
}

fn users(config: &Config, reader: &Reader) {
    let mut fixed: BTreeMap<Ipv4Addr, &str> = BTreeMap::new();
    let own = InfrastructureAddresses::of(config);
    let pool_names: HashSet<&String> = config.pools.iter().map(|pool| &pool.name).collect();
    let of_pools = config.pools.iter();
    let prefixes: NetIndex<&String> = of_pools
        .flat_map(|pool| pool.prefixes.iter().map(|prefix| (*prefix, &pool.name)))
        .collect();
    for (index, user) in config.users.iter().enumerate() {
        addresses::check_user(&own, index, user, reader);
        if let Some(name) = &user.pool
            && !pool_names.contains(name)
        {
            reader.mistake(
                &format!("user[{index}].pool"),
                format!("there is no [[pool]] named \"{name}\""),
            );
        }
        let Some(address) = user.address else { continue };
        let key = format!("user[{index}].address");
        let pool = user.pool.as_ref().filter(|name| pool_names.contains(name));
        if let Err(text) = fixed_address(&prefixes, pool, address) {
            reader.mistake(&key, text);
        }
        if let Some(other) = fixed.insert(address, &user.name) {
            reader.mistake(
                &key,
                format!("{address} is already assigned to the user \"{other}\""),
            );
        }
        if user.max_sessions.is_some_and(|sessions| sessions > 1) {
            let text =
                "a user with a fixed address can have only one session; remove max_sessions or address";
            reader.mistake(&format!("user[{index}].max_sessions"), text);
        }
    }
}

/// Checks a user's fixed address. `prefixes` maps each prefix to its pool's name, and `wanted` is the user's
/// pool.
fn fixed_address(
    prefixes: &NetIndex<&String>,
    wanted: Option<&String>,
    address: Ipv4Addr,
) -> Result<(), String> {
    let Some((IpNet::V4(prefix), pool)) = prefixes.containing(IpAddr::V4(address)).next() else {
        // An address outside the pools gets its own host route while its session is open.
        return Ok(());
    };
    if wanted.is_some_and(|wanted| wanted != *pool) {
        return Err(format!(
            "{address} belongs to the pool \"{pool}\", but this user's pool key names a different pool"
        ));
    }
    if !is_host(prefix, address) {
        return Err(format!(
            "{address} is the network or the broadcast address of its prefix"
        ));
    }
    Ok(())
}

/// Whether `address` is in `prefix` and is neither its network nor its broadcast address. A /31 or /32 has no
/// such addresses.
pub fn is_host(prefix: Ipv4Net, address: Ipv4Addr) -> bool {
    let ends = prefix.prefix_len() < 31 && (address == prefix.network() || address == prefix.broadcast());
    prefix.contains(&address) && !ends
}

/// Whether an address ends in .0 or .255. Old routers, firewalls and servers treat it as a network or
/// broadcast address, so it is assigned last.
pub fn ends_in_0_or_255(address: Ipv4Addr) -> bool {
    matches!(address.octets()[3], 0 | 255)
}

impl PoolConfig {
    /// Whether `skip_0_and_255` excludes this address from the pool.
    pub fn skips(&self, address: Ipv4Addr) -> bool {
        self.skip_0_and_255 && ends_in_0_or_255(address)
    }

    /// Returns the number of usable host addresses, including the gateway if it is inside a prefix.
    pub fn hosts(&self) -> u64 {
        self.prefixes.iter().map(|prefix| self.hosts_of(*prefix)).sum()
    }

    fn hosts_of(&self, prefix: Ipv4Net) -> u64 {
        let all = 1_u64 << (32 - prefix.prefix_len());
        let ends = [prefix.network(), prefix.broadcast()];
        let mut hosts = if prefix.prefix_len() < 31 { all - 2 } else { all };
        if self.skip_0_and_255 {
            // Each /24 has two such addresses. The network and broadcast addresses have already been
            // subtracted.
            hosts -= match prefix.prefix_len() {
                ..24 => 2 * (all / 256) - 2,
                24..31 => 0,
                31 => ends.iter().filter(|end| ends_in_0_or_255(**end)).count() as u64,
                _ => u64::from(ends_in_0_or_255(ends[0])),
            };
        }
        hosts
    }
}

fn unusable(address: Ipv4Addr) -> bool {
    address.is_unspecified() || address.is_multicast() || address.is_broadcast()
}
