//! `[login]`: rules for every login that is not switched to another LNS, whether RADIUS or a `[[user]]`
//! accepts it.

use ipnet::IpNet;

use crate::DEFAULT_VRF;
use crate::keys::{choices, default_from_keys, keys_of, list, name, number, section, value};
use crate::load::read::{Reader, Section};
use crate::{Config, PoolConfig};

/// The most names that `shared_users` may have. The list is searched at each login.
const SHARED_USERS_MAX: usize = 256;

section! {
    /// `[login]`: default pools and rules for every login that is not switched to another LNS.
    pub struct LoginConfig {
        /// The default pools. A `[[lac]]` may name others.
        pools: DefaultPools = keys_of!(DefaultPools {
            /// The `[[pool]]` that supplies the IPv4 address when neither RADIUS nor the `[[user]]` assigns
            /// an address or a pool. A default pool is one with `default = true`.
            ipv4: Option<String> = value().named("pool").example("business")
                .optional("the first default pool").public(),
            /// The `[[pool]]` that supplies the IPv6 /64 for the link when no prefix or pool is assigned.
            /// Without this key, a RADIUS subscriber gets a link prefix only if the Access-Accept asks for
            /// one.
            link: Option<String> = value().named("link_pool").example("business").optional("none").public(),
            /// The `[[pool]]` that supplies the delegated IPv6 prefix when no prefix or pool is assigned.
            /// Without this key, a RADIUS subscriber gets a delegated prefix only if the Access-Accept asks
            /// for one.
            delegated: Option<String> = value().named("delegated_pool").example("business").optional("none").public(),
        }),
        /// With `false`, no subscriber gets IPv4 addresses or routes, even if RADIUS assigns them.
        ipv4: bool = value().default(true),
        /// With `false`, no subscriber gets IPv6 prefixes or routes, even if RADIUS assigns them.
        ipv6: bool = value().default(true),
        /// What happens when a user who is online on any node logs in again. `allow`: both sessions stay.
        /// `replace`: the old session ends. `refuse`: the new login is rejected. Two logins at the same
        /// instant can both succeed, whatever the setting.
        duplicate: Duplicate = value().default("allow"),
        /// User names that are exempt from `duplicate`, at most 256.
        shared_users: Vec<String> = list().example("guest").default("").personal(),
        /// Remove the first `@` and everything after it from the user name in Access-Requests, and in accounting with
        /// `authenticated_name`. `[[realm]]` and `[[forward]]` still use the whole name. MS-CHAPv2 fails if this changes the name.
        strip_realm: bool = value().default(false),
        /// The [realm of user names that have none](radius.md#default-realm). It is appended in Access-Requests, also
        /// after `strip_realm`, and counts wherever a realm does. An MS-CHAPv2 response covers the user name, so
        /// MS-CHAPv2 fails if `strip_realm` or `default_realm` changes the name.
        default_realm: Option<String> = name::<253>().example("isp.example").optional("none").public(),
        /// The IPv4 and IPv6 blocks from which RADIUS or a `[[user]]` assigns [fixed addresses, prefixes and
        /// routes](routers.md#fixed-addresses-and-routes). Each block is routed and announced whole, instead of one
        /// route per network.
        fixed_blocks: Vec<IpNet> = list().example("198.18.0.0/16, 2001:db8:8000::/33").default("").public(),
        /// Which [netmasks](routers.md#netmasks) from RADIUS (Framed-IP-Netmask) route their network
        /// to the subscriber. `narrow` means /28 to /31. Framed-Route is not affected.
        netmask_routes: Option<NetmaskRoutes> = value().optional("`\"narrow\"`"),
        /// Maximum number of [unverified sessions](radius.md#unverified-sessions) in the cluster.
        max_unverified: usize = number(1..=10_000_000).default(100_000).public(),
        /// How many of the unverified sessions can come from rejected logins. With an `outage_policy`, they get at most half of
        /// `max_unverified` and of its `unverified_pool`.
        max_rejected: usize = number(1..=10_000_000).default(10_000).public(),
    }
}

default_from_keys!(LoginConfig);

/// The pools that are used if neither RADIUS nor the `[[user]]` names one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultPools {
    /// The pool for the IPv4 address.
    pub ipv4: Option<String>,
    /// The pool for the link's IPv6 /64.
    pub link: Option<String>,
    /// The pool for the delegated prefix.
    pub delegated: Option<String>,
}

choices! {
    /// The values of `[login] duplicate`.
    pub enum Duplicate {
        Allow = "allow",
        Replace = "replace",
        Refuse = "refuse",
    }
}

choices! {
    /// The values of `[login] netmask_routes`.
    pub enum NetmaskRoutes {
        All = "all",
        Narrow = "narrow",
        None = "none",
    }
}

pub(crate) fn login_rules(config: &mut LoginConfig, s: &Section<'_>) {
    if !config.ipv4 && !config.ipv6 {
        s.add_error("ipv4", "ipv4 and ipv6 are both false, so no subscriber could get online");
    }
    if config.shared_users.len() > SHARED_USERS_MAX {
        s.add_error("shared_users", format!("has more than {SHARED_USERS_MAX} names"));
    }
    if config.default_realm.iter().any(|realm| realm.contains('@')) {
        s.add_error("default_realm", "must not contain an @; write only the part after the @");
    }
}

/// Reports references to pools that do not exist, or that lack the needed kind of address or prefix.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let expect = |key: String, vrf: &str, name: &Option<String>, list: &str, has: fn(&PoolConfig) -> bool| {
        let Some(name) = name else { return };
        match config.pool(name) {
            None => reader.mistake(&key, format!("there is no [[pool]] named \"{name}\"")),
            Some(pool) if !has(pool) => reader.mistake(&key, format!("the pool \"{name}\" has no {list}")),
            Some(pool) if pool.vrf_name() != vrf => {
                reader.mistake(&key, format!("the pool \"{name}\" is not in the VRF \"{vrf}\""))
            }
            Some(_) => {}
        }
    };
    let has_ipv4 = |pool: &PoolConfig| !pool.prefixes.is_empty();
    let lacs = config.lacs.iter().enumerate();
    let lacs = lacs.map(|(index, lac)| (format!("lac[{index}]"), &lac.pools));
    for (table, pools) in lacs.chain([("login".to_owned(), &config.login.pools)]) {
        let key = |key: &str| format!("{table}.{key}");
        expect(key("pool"), DEFAULT_VRF, &pools.ipv4, "prefixes", has_ipv4);
        expect(key("link_pool"), DEFAULT_VRF, &pools.link, "link_prefixes", |pool| {
            !pool.ipv6.link.is_empty()
        });
        expect(key("delegated_pool"), DEFAULT_VRF, &pools.delegated, "delegated_prefixes", |pool| {
            !pool.ipv6.delegated.is_empty()
        });
    }
    for (index, pool) in config.pools.iter().enumerate() {
        expect(format!("pool[{index}].next"), pool.vrf_name(), &pool.next, "prefixes", has_ipv4);
    }
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    #[test]
    fn default_realm_applies_to_all_realm_matching() {
        let with = |login: &str, selector: &str| {
            crate::test_config::with(&format!(
                "[login]\ndefault_realm = 'Shop'\nduplicate = 'refuse'\nshared_users = ['ada@shop']\n{login}\n\
             [[radius]]\naddress = '192.0.2.5'\nsecret = 'a long random secret'\n\
             [[realm]]\nname = 'shop'\nradius = []\n\
             [[forward]]\nname = 'f'\n{selector}\nendpoints = ['192.0.2.7']\n\
             [[aggregate]]\nname = 'a'\nrealms = ['shop']\nrate_down = '1G'\n"
            ))
        };
        let is_limited = |config: &crate::Config, user| {
            let terms = crate::AggregateTerms { user, ..Default::default() };
            config.membership(&terms, |_| 1).numbers.contains(&1)
        };
        for selector in ["realms = ['shop']", "users = ['a*@shop']"] {
            let config = with("", selector);
            for (user, expected) in [("ada", true), ("ada@shop", true), ("ada@other", false), ("", false)] {
                let found = [
                    config.radius_groups("any", user.as_bytes()).is_empty(),
                    config.forward("any", Some(user.as_bytes())).is_some(),
                    config.login.duplicate_of(user) == super::Duplicate::Allow,
                    is_limited(&config, user.as_bytes()),
                ];
                assert_eq!(found, [expected; 4], "{user}");
            }
        }
        assert!(is_limited(&with("strip_realm = true", "realms = ['x']"), b"ada@other"));
    }

    #[test]
    fn realms_are_stripped_and_appended() {
        for (keys, expected) in [
            ("", ["ada", "ada@a@b"]),
            ("strip_realm = true", ["ada", "ada"]),
            ("default_realm = \"isp\"", ["ada@isp", "ada@a@b"]),
            ("strip_realm = true\ndefault_realm = \"isp\"", ["ada@isp", "ada@isp"]),
        ] {
            let login = test_config::with(&format!("[login]\n{keys}\n")).login;
            let names = ["ada", "ada@a@b"].map(|name| login.radius_name(name.as_bytes()));
            assert_eq!(names, expected.map(str::as_bytes), "{keys}");
        }
    }

    #[test]
    fn invalid_login_settings_are_reported_with_their_cause() {
        for (keys, expected) in [
            ("pool = \"q\"", "there is no [[pool]] named \"q\""),
            ("[login]\nlink_pool = \"p\"", "the pool \"p\" has no link_prefixes"),
            ("[login]\nipv4 = false\nipv6 = false", "no subscriber could get online"),
            ("[login]\ndefault_realm = \"@isp\"", "must not contain an @"),
            ("[[pool]]\nname = \"q\"\nprefixes = [\"10.0.0.0/24\"]\nnext = \"r\"", "named \"r\""),
        ] {
            let error = test_config::parse(keys).expect_err(keys).to_string();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
