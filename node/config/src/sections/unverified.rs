//! The keys for unverified sessions, and the rules that keep these sessions from becoming a way in.

use std::collections::BTreeSet;

use holdfast_ppp::mppe::Mode;

use crate::keys::{list, name, section};
use crate::load::read::{Reader, Section};
use crate::{AuthMethod, Config, DEFAULT_VRF, LacConfig, RadiusConfig};

/// Each login is compared with all of `unverified_realms`.
const REALMS_MAX: usize = 1_024;
/// The limit of User-Password (RFC 2865 §5.2).
const PASSWORD_BYTES_MAX: usize = 128;

section! {
    /// The keys of a `[[lac]]` for unverified sessions.
    pub struct UnverifiedConfig {
        /// The `[[policy]]` of the [unverified sessions](radius.md#unverified-sessions) that any name and password gets
        /// while RADIUS is down.
        outage_policy: Option<String> = name::<253>().example("limited").optional("logins fail").public(),
        /// The `[[policy]]` of the unverified sessions that rejected logins get. It must have a filter.
        reject_policy: Option<String> = name::<253>().example("limited").optional("logins fail").public(),
        /// The realms that can get unverified sessions, at most 1,024. `""` stands for the names without a realm.
        realms: Vec<String> = list().named("unverified_realms").example("isp.example").default("").public(),
        /// The `[[pool]]` with the addresses and prefixes of unverified sessions. It must serve no other sessions.
        pool: Option<String> = name::<64>().named("unverified_pool").example("unverified").optional("none")
            .public(),
    }
}

impl UnverifiedConfig {
    /// The keys that are set, with the names of their policies.
    fn policies(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let keys = [("outage_policy", &self.outage_policy), ("reject_policy", &self.reject_policy)];
        keys.into_iter().filter_map(|(key, policy)| Some((key, policy.as_ref()?)))
    }

    /// Each realm, with a user name in it.
    fn sample_names(&self) -> impl Iterator<Item = (&String, Vec<u8>)> {
        self.realms.iter().map(|realm| (realm, format!("user@{realm}").trim_end_matches('@').into()))
    }
}

pub(super) fn lac_rules(lac: &LacConfig, s: &Section<'_>) {
    let UnverifiedConfig { realms, pool, .. } = &lac.unverified;
    let Some((key, _)) = lac.unverified.policies().next() else { return };
    let is_anywhere = lac.addresses.is_empty() || lac.addresses.iter().any(|net| net.prefix_len() == 0);
    for (is_wrong, text) in [
        (is_anywhere, "would admit anyone who reaches this LNS; list the carrier's LACs in addresses"),
        (
            !lac.require_challenge && !lac.require_digest,
            "needs tunnel authentication; set a secret, and leave require_challenge on",
        ),
        (
            lac.mppe.mode() != Mode::Off,
            "cannot be used with mppe, whose keys depend on the password; remove one",
        ),
        (pool.is_none(), "needs unverified_pool; add a [[pool]] with default = false for these sessions"),
        (
            !(1..=REALMS_MAX).contains(&realms.len()),
            "needs unverified_realms, with 1 to 1,024 realms that have no VRFs and no switched sessions",
        ),
    ] {
        if is_wrong {
            s.add_error(key, text);
        }
    }
    if realms.iter().any(|realm| realm.contains(['@', '*'])) {
        s.add_error("unverified_realms", "must list each realm in full, without the @");
    }
}

pub(super) fn server_rules(server: &RadiusConfig, s: &Section<'_>) {
    let Some(_) = server.test_user else { return };
    if server.test_password.as_ref().is_none_or(|it| it.expose().len() > PASSWORD_BYTES_MAX) {
        s.add_error("test_user", "needs a test_password of at most 128 bytes");
    }
}

pub(crate) fn check(config: &Config, reader: &Reader) {
    for (index, lac) in config.lacs.iter().enumerate() {
        let Some((first, _)) = lac.unverified.policies().next() else { continue };
        let of_policies = lac.unverified.policies().map(|(key, name)| (key, policy_error(config, key, name)));
        let of_pool = lac.unverified.pool.as_ref().and_then(|name| pool_error(config, name));
        for (key, text) in
            of_policies.chain([("unverified_pool", of_pool), (first, server_error(config, lac))])
        {
            text.into_iter().for_each(|text| reader.mistake(&format!("lac[{index}].{key}"), text));
        }
    }
}

fn policy_error(config: &Config, key: &str, name: &str) -> Option<String> {
    let problem = match config.policies.iter().find(|policy| policy.name == name) {
        None => return Some(format!("there is no [[policy]] named {name:?}")),
        Some(it) if it.vrf.as_ref().is_some_and(|vrf| vrf != DEFAULT_VRF) || it.line_metric().is_some() => {
            "has vrf or multi_line, which an unverified session must not get; use another policy"
        }
        Some(it) if key == "reject_policy" && it.filters.is_empty() => {
            "would give rejected subscribers full access; add filters to it"
        }
        Some(_) => return None,
    };
    Some(format!("the [[policy]] {name:?} {problem}"))
}

fn pool_error(config: &Config, name: &String) -> Option<String> {
    let Some(pool) = config.default_space().pool(name) else {
        return Some(format!("the default VRF has no [[pool]] named {name:?}"));
    };
    let defaults = config.lacs.iter().map(|lac| &lac.pools).chain([&config.login.pools]);
    let named = defaults.flat_map(|pools| [&pools.ipv4, &pools.link, &pools.delegated]);
    let named =
        named.chain(config.pools.iter().map(|it| &it.next)).chain(config.users.iter().map(|it| &it.pool));
    (pool.default || pool.next.is_some() || named.flatten().any(|other| other == name)).then(|| {
        format!(
            "unverified sessions could use up the addresses of other subscribers; give the [[pool]] {name:?} \
             default = false and no next, and name it only in unverified_pool"
        )
    })
}

fn server_error(config: &Config, lac: &LacConfig) -> Option<String> {
    let names = lac.unverified.sample_names();
    let groups = BTreeSet::from_iter(names.flat_map(|(_, name)| config.radius_groups(&lac.name, &name)));
    if groups.is_empty() && lac.unverified.outage_policy.is_some() && !lac.unverified.realms.is_empty() {
        return Some("has no effect, because no realm of unverified_realms uses RADIUS".to_owned());
    }
    let mut servers = config.radius.iter().filter(|it| it.auth_port != 0 && groups.contains(&it.group));
    let RadiusConfig { host, group, .. } = servers.find(|server| server.test_user.is_none())?;
    Some(format!(
        "needs a test account on every server of these realms; set test_user and test_password in the [[radius]] \
         {host} of the group {group:?}"
    ))
}

pub(crate) fn warnings(config: &Config) -> Vec<String> {
    let mut all = Vec::new();
    for lac in config.lacs.iter().filter(|lac| lac.unverified.policies().next().is_some()) {
        let of_realms = lac.unverified.sample_names().filter_map(|(realm, name)| {
            Some(format!("unverified_realms lists {realm:?}, but {}", realm_warning(config, lac, &name)?))
        });
        let of_method = (lac.auth.as_ref().unwrap_or(&config.ppp.auth).first()
            == Some(&AuthMethod::MsChapV2))
        .then(|| {
            "logins with MS-CHAPv2 get no unverified session; list \"chap-md5\" first in auth".to_owned()
        });
        let found = of_realms.chain(of_method);
        all.extend(found.map(|text| format!("[[lac]] {:?}: {text}", lac.name)));
    }
    all
}

fn realm_warning(config: &Config, lac: &LacConfig, name: &[u8]) -> Option<String> {
    // Searching the list for each of its own entries would take quadratic time. A bare name may be in the default realm.
    let obstacle = if name.contains(&b'@') {
        config.obstacle_in_listed_realm(lac, name)
    } else {
        config.unverified_obstacle(lac, name)
    };
    if let Some(obstacle) = obstacle {
        return Some(format!("such a login gets no unverified session, because {obstacle}"));
    }
    (config.aaa.forward && !config.radius_groups(&lac.name, name).is_empty()).then(|| {
        "RADIUS may select another LNS for it ([aaa] forward), and an unverified session would put such a line on \
         the Internet; list only realms that are never switched"
            .to_owned()
    })
}

#[cfg(test)]
mod tests;
