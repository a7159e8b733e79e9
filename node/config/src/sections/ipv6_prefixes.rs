//! The IPv6 keys of `[[pool]]` and `[[user]]`, and the checks of their prefixes.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use holdfast_lns::rows::ipv6::{LINK_LENGTH, PrefixKind};
use ipnet::{IpNet, Ipv6Net};

use crate::keys::{KeyValueType, converted, default_from_keys, list, number, section, value};
use crate::load::read::{RawValue, Reader, Scalar, Section};
use crate::model::Config;
use crate::values::reserved_networks::NetIndex;
use crate::{AddressSpace, UserConfig};

/// Shortest prefix of a pool.
const SHORTEST_PREFIX: u8 = 16;

section! {
    /// The IPv6 keys of a `[[pool]]`.
    pub struct PrefixPoolConfig {
        /// IPv6 prefixes from which each session gets a /64 for its link.
        link: Vec<Ipv6Net> = list().named("link_prefixes").example("2001:db8:100::/48").default("")
            .listed_after("prefixes").public(),
        /// IPv6 prefixes from which each session gets a prefix by DHCPv6 prefix delegation.
        delegated: Vec<Ipv6Net> = list().named("delegated_prefixes").example("2001:db8:200::/40").default("")
            .listed_after("link_prefixes").public(),
        /// The length of each delegated prefix.
        delegated_length: u8 = number(48..=64).default(56).listed_after("delegated_prefixes").public(),
    }
}

impl PrefixPoolConfig {
    /// The pool's prefixes for one purpose.
    pub fn of(&self, kind: PrefixKind) -> &[Ipv6Net] {
        match kind {
            PrefixKind::Link => &self.link,
            PrefixKind::Delegated => &self.delegated,
        }
    }
}

section! {
    /// The IPv6 keys of a `[[user]]`.
    pub struct UserPrefixes {
        /// Whether the user gets IPv6.
        enabled: bool = value().named("ipv6").default(true),
        /// A fixed IPv6 /64 for the user's link.
        link_prefix: Option<Ipv6Net> = value().example("2001:db8:100:a::/64").optional("from the pool").personal(),
        /// A fixed delegated IPv6 prefix.
        delegated_prefix: Option<Ipv6Net> = value().example("2001:db8:2aa::/56").optional("from the pool").personal(),
        /// A fixed IPv6 interface identifier: the lower 64 bits of the CPE's address on the link.
        interface_id: Option<[u8; 8]> = converted(|id: InterfaceId| id.0).example("::a:0:0:1")
            .optional("chosen by the CPE").personal(),
    }
}

default_from_keys!(PrefixPoolConfig, UserPrefixes);

impl PrefixPoolConfig {
    /// Whether the pool has no IPv6.
    pub fn is_empty(&self) -> bool {
        self.link.is_empty() && self.delegated.is_empty()
    }

    /// Returns the pool's IPv6 prefixes, each with the prefix length that a session gets from it.
    pub fn units(&self) -> impl Iterator<Item = (Ipv6Net, u8)> + '_ {
        let link = self.link.iter().map(|prefix| (*prefix, LINK_LENGTH));
        let delegated = self.delegated.iter().map(|prefix| (*prefix, self.delegated_length));
        link.chain(delegated)
    }
}

impl Config {
    /// Returns the IPv6 prefixes of the default VRF's pools, each with the length that a session gets from it.
    pub fn prefix_units(&self) -> impl Iterator<Item = (Ipv6Net, u8)> + '_ {
        self.default_space().prefix_units()
    }
}

/// An interface identifier, written as the last four groups of an address.
struct InterfaceId([u8; 8]);

impl Scalar for InterfaceId {
    const KIND: KeyValueType = KeyValueType::Address;

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let wrong =
            || format!("must be an interface identifier such as \"::1\" or \"::a:0:0:7\", not \"{text}\"");
        let address: Ipv6Addr = text.parse().map_err(|_| wrong())?;
        let (high, low) = ((u128::from(address) >> 64) as u64, u128::from(address) as u64);
        if high != 0 || low == 0 {
            return Err(wrong());
        }
        Ok(Self(low.to_be_bytes()))
    }
}

/// Checks the IPv6 keys of a `[[user]]` against each other.
pub(crate) fn user(config: UserPrefixes, s: &Section<'_>) -> UserPrefixes {
    for (key, set) in [
        ("link_prefix", config.link_prefix.is_some()),
        ("delegated_prefix", config.delegated_prefix.is_some()),
        ("interface_id", config.interface_id.is_some()),
    ] {
        if set && !config.enabled {
            s.add_error(key, "has no effect with ipv6 = false");
        }
    }
    config
}

/// Reports invalid or overlapping IPv6 prefixes of pools and users.
pub(crate) fn check(space: AddressSpace<'_>, local_users: &[(usize, &UserConfig)], reader: &Reader) {
    let own = own_addresses(space);
    let mut earlier = NetIndex::default();
    for (index, pool) in space.numbered_pools() {
        let ipv6 = &pool.ipv6;
        for (key, prefixes, length) in [
            ("link_prefixes", &ipv6.link, LINK_LENGTH),
            ("delegated_prefixes", &ipv6.delegated, ipv6.delegated_length),
        ] {
            for (position, prefix) in prefixes.iter().enumerate() {
                let key = format!("pool[{index}].{key}[{position}]");
                for text in pool_prefix_errors(&own, *prefix, length) {
                    reader.mistake(&key, text);
                }
                if let Some((other, name)) = earlier.overlapping(*prefix).next() {
                    reader.mistake(&key, format!("{prefix} overlaps {other} of the pool \"{name}\""));
                }
                earlier.add(*prefix, &pool.name);
            }
        }
    }
    users(space, local_users, &own, reader);
}

/// The addresses at which this node listens for L2TP, which it does only in the default VRF.
fn own_addresses(AddressSpace { config, vrf }: AddressSpace<'_>) -> BTreeSet<IpAddr> {
    let anycast = config.anycast.iter().flat_map(|anycast| &anycast.addresses);
    let listen = config.node.listen.iter().map(|listen| listen.ip());
    listen.chain(anycast.copied()).filter(|_| vrf.is_none()).collect()
}

/// Returns the errors of one pool prefix, apart from overlaps with other prefixes.
fn pool_prefix_errors(own: &BTreeSet<IpAddr>, prefix: Ipv6Net, length: u8) -> Vec<String> {
    let mut faults = Vec::new();
    if prefix.prefix_len() < SHORTEST_PREFIX {
        faults.push(format!("{prefix} is too large; the shortest allowed prefix is /{SHORTEST_PREFIX}"));
    }
    if prefix.prefix_len() > length {
        faults.push(format!("{prefix} is too small: each session gets a /{length} from it"));
    }
    faults.extend(not_for_subscribers(own, prefix));
    faults
}

/// Returns an error if the prefix is not unicast or contains one of this node's addresses.
fn not_for_subscribers(own: &BTreeSet<IpAddr>, prefix: Ipv6Net) -> Option<String> {
    if !is_unicast(prefix) {
        return Some(format!("{prefix} is not a global unicast or unique local prefix"));
    }
    let net = IpNet::V6(prefix);
    let address = own.range(net.network()..=net.broadcast()).next()?;
    Some(format!("{prefix} contains this node's address {address}"))
}

fn users(space: AddressSpace<'_>, users: &[(usize, &UserConfig)], own: &BTreeSet<IpAddr>, reader: &Reader) {
    let pools: NetIndex<u8> = space.prefix_units().collect();
    let mut fixed: NetIndex<(usize, &str)> = NetIndex::default();
    for &(index, user) in users {
        let ipv6 = &user.ipv6;
        for (key, prefix) in [("link_prefix", ipv6.link_prefix), ("delegated_prefix", ipv6.delegated_prefix)]
        {
            let Some(prefix) = prefix else { continue };
            let key = format!("user[{index}].{key}");
            let error = length_or_address_error(own, prefix, ipv6.link_prefix == Some(prefix));
            if let Some(text) = error.or_else(|| pool_overlap_error(&pools, prefix)) {
                reader.mistake(&key, text);
            }
            // A user's link prefix may lie inside the same user's delegated prefix, which other lines may share.
            let is_foreign = |(net, (holder, _)): &(IpNet, &(usize, &str))| {
                let other = &space.config.users[*holder];
                let is_shared = other.shares_line_group(user)
                    && outer_prefix(&other.ipv6, *net) == outer_prefix(ipv6, prefix.into());
                *holder != index && !is_shared
            };
            if let Some((_, (_, other))) = fixed.overlapping(prefix).find(is_foreign) {
                reader.mistake(&key, format!("{prefix} overlaps a prefix of the user \"{other}\""));
            }
            fixed.add(prefix, (index, &user.name));
        }
    }
}

/// Returns the user's delegated prefix if it contains `net`, and otherwise `net`.
fn outer_prefix(user: &UserPrefixes, net: IpNet) -> IpNet {
    user.delegated_prefix.map(IpNet::V6).filter(|outer| outer.contains(&net)).unwrap_or(net)
}

/// Why RADIUS cannot assign this prefix or single address, whatever the configuration.
pub fn unfit_prefix(prefix: Ipv6Net) -> Option<String> {
    match prefix.prefix_len() {
        ..SHORTEST_PREFIX => Some(format!("it is larger than a /{SHORTEST_PREFIX}")),
        _ => (!is_unicast(prefix)).then(|| "it is neither global unicast nor unique local".to_owned()),
    }
}

fn length_or_address_error(own: &BTreeSet<IpAddr>, prefix: Ipv6Net, link: bool) -> Option<String> {
    let length = prefix.prefix_len();
    if link && length != LINK_LENGTH {
        return Some(format!("{prefix} must be a /{LINK_LENGTH}"));
    }
    if !(SHORTEST_PREFIX..=LINK_LENGTH).contains(&length) {
        return Some(format!("{prefix} must have a prefix length of {SHORTEST_PREFIX} to {LINK_LENGTH}"));
    }
    not_for_subscribers(own, prefix)
}

/// Returns an error unless a user's prefix is outside all pools, or is exactly one that a pool could assign.
fn pool_overlap_error(pools: &NetIndex<u8>, prefix: Ipv6Net) -> Option<String> {
    // Pools do not overlap, so a prefix that lies inside one touches no other.
    let (pool, length) = pools.overlapping(prefix).next()?;
    let is_whole = pool.contains(&IpNet::V6(prefix)) && prefix.prefix_len() == *length;
    (!is_whole)
        .then(|| format!("{prefix} overlaps the pool prefix {pool} but is not one of its /{length} prefixes"))
}

fn is_unicast(prefix: Ipv6Net) -> bool {
    let ends = [prefix.network(), prefix.broadcast()].map(|end| end.segments()[0]);
    let within = |range: std::ops::RangeInclusive<u16>| ends.iter().all(|end| range.contains(end));
    within(0x2000..=0x3fff) || within(0xfc00..=0xfdff)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::LoadError;

    fn parse(pools: &str, user: &str) -> Result<Config, Vec<String>> {
        let text = format!(
            "[node]\nlisten = [\"0.0.0.0:1701\", \"[2001:db8:1::1]:1701\"]\n\
             [[lac]]\nname = \"any\"\nhost_name = \"*\"\n{pools}\n\
             [[user]]\nname = \"ada\"\npassword = \"p\"\n{user}\n"
        );
        Config::parse(Path::new("test.toml"), &text, std::iter::empty()).map_err(|error| match error {
            LoadError::Mistakes(errors) => errors.into_iter().map(|mistake| mistake.text).collect(),
            other => vec![other.to_string()],
        })
    }

    const DUAL_STACK_POOL: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\nlink_prefixes = [\"2001:db8:100::/48\"]\n\
                        delegated_prefixes = [\"2001:db8:200::/40\"]";

    #[test]
    fn dual_stack_ipv4_only_and_ipv6_only_pools_are_valid() {
        let config = parse(DUAL_STACK_POOL, "").expect("right");
        let ipv6 = &config.pools[0].ipv6;
        assert_eq!((ipv6.link.len(), ipv6.delegated_length), (1, 56));
        assert_eq!(config.prefix_units().map(|(_, unit)| unit).collect::<Vec<_>>(), [64, 56]);
        let six = DUAL_STACK_POOL.replace("prefixes = [\"100.64.0.0/24\"]\n", "");
        let config = parse(&six, "").expect("right");
        assert!(config.gateway().is_unspecified() && config.ipv4_pools().next().is_none());
        let four = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]";
        assert!(parse(four, "").expect("right").pools[0].ipv6.is_empty());
    }

    #[test]
    fn invalid_pool_prefixes_are_reported() {
        let pool = |keys: &str| {
            parse(&format!("[[pool]]\nname = \"p\"\n{keys}"), "").expect_err("a mistake").join("\n")
        };
        for (keys, expected) in [
            ("", "is missing; a pool needs"),
            ("link_prefixes = [\"2001:db8:9::/65\"]", "is too small"),
            ("delegated_prefixes = [\"2001:db8:9::/60\"]", "is too small"),
            ("link_prefixes = [\"2000::/8\"]", "is too large"),
            ("link_prefixes = [\"fe80::/48\"]", "is not a global unicast"),
            ("link_prefixes = [\"2001:db8:1::/48\"]", "contains this node's address"),
            ("link_prefixes = [\"2001:db8:9::1/48\"]", "has host bits set"),
            (
                "link_prefixes = [\"2001:db8:9::/48\"]\ndelegated_prefixes = [\"2001:db8:8::/45\"]",
                "overlaps 2001:db8:9::/48",
            ),
            ("link_prefixes = [\"2001:db8:9::/48\"]\ndelegated_length = 65", "out of range"),
        ] {
            let text = pool(keys);
            assert!(text.contains(expected), "{keys}: {text}");
        }
    }

    #[test]
    fn user_can_have_fixed_ipv6_prefixes() {
        let user = "ipv4 = false\nlink_prefix = \"2001:db8:100:7::/64\"\ndelegated_prefix = \"2001:db8:f000::/48\"\n\
                    interface_id = \"::a:0:0:7\"";
        let config = parse(DUAL_STACK_POOL, user).expect("right");
        let ipv6 = &config.users[0].ipv6;
        assert_eq!(ipv6.interface_id, Some([0, 0xa, 0, 0, 0, 0, 0, 7]));
        assert!(!config.users[0].ipv4 && ipv6.link_prefix.is_some());
    }

    #[test]
    fn invalid_user_prefixes_are_reported() {
        for (user, expected) in [
            ("link_prefix = \"2001:db8:f::/60\"", "must be a /64"),
            ("delegated_prefix = \"2001:db8:200::/48\"", "but is not one of its"),
            ("delegated_prefix = \"2001:db8:100::/40\"", "but is not one of its"),
            ("delegated_prefix = \"fe80::/56\"", "is not a global unicast"),
            ("ipv6 = false\ninterface_id = \"::1\"", "has no effect"),
            ("interface_id = \"::\"", "must be an interface identifier"),
            ("interface_id = \"2001:db8::1\"", "must be an interface identifier"),
            ("ipv4 = false\nipv6 = false", "would get no address"),
            (
                "delegated_prefix = \"2001:db8:f::/56\"\n[[user]]\nname = \"bob\"\npassword = \"p\"\nlink_prefix = \"2001:db8:f::/64\"",
                "overlaps a prefix of the user",
            ),
        ] {
            let text = parse(DUAL_STACK_POOL, user).expect_err("a mistake").join("\n");
            assert!(text.contains(expected), "{user}: {text}");
        }
        let one_number = "link_prefix = \"2001:db8:f::/64\"\ndelegated_prefix = \"2001:db8:f::/56\"";
        parse(DUAL_STACK_POOL, one_number).expect("a user's own prefixes may overlap");
    }
}
