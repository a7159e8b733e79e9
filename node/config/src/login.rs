//! `[login]`: rules for every login that is served here, whether RADIUS or a `[[user]]` accepts it.

use super::model::{Config, PoolConfig};
use super::read::{Raw, Reader, Scalar, Section};
use super::values::Name;

/// The most names that `shared_users` may have. The list is searched at each login.
const SHARED_USERS_MAX: usize = 256;

/// `[login]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginConfig {
    /// A `[[lac]]` may name others.
    pub pools: DefaultPools,
    /// With `false` no subscriber gets IPv4, whatever RADIUS or a `[[user]]` assigns.
    pub ipv4: bool,
    /// The same for IPv6.
    pub ipv6: bool,
    /// What happens when a user who is online logs in again.
    pub duplicate: Duplicate,
    /// User names that are exempt from `duplicate`.
    pub shared_users: Vec<String>,
    /// Whether an Access-Request carries the user name only up to its first `@`.
    pub strip_realm: bool,
    /// Appended in an Access-Request to a user name without a realm.
    pub default_realm: Option<String>,
}

/// The names of the pools for subscribers for whom RADIUS or their `[[user]]` names none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultPools {
    /// For the IPv4 address.
    pub ipv4: Option<String>,
    /// For the /64 of the link.
    pub link: Option<String>,
    /// For the delegated prefix.
    pub delegated: Option<String>,
}

/// What happens when a user who is online logs in again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duplicate {
    /// Both sessions stay.
    Allow,
    /// The old session ends.
    Replace,
    /// The new login is rejected.
    Refuse,
}

impl Default for LoginConfig {
    fn default() -> Self {
        Self {
            pools: DefaultPools::default(),
            ipv4: true,
            ipv6: true,
            duplicate: Duplicate::Allow,
            shared_users: Vec::new(),
            strip_realm: false,
            default_realm: None,
        }
    }
}

impl LoginConfig {
    /// The rule for this user name. Letter case is ignored, as it is when sessions are counted.
    pub fn duplicate_of(&self, user: &str) -> Duplicate {
        let mut shared = self.shared_users.iter();
        match shared.any(|name| name.eq_ignore_ascii_case(user)) {
            true => Duplicate::Allow,
            false => self.duplicate,
        }
    }

    /// The User-Name of the Access-Request for a subscriber who logs in as `name`.
    pub fn radius_name(&self, name: &[u8]) -> Vec<u8> {
        let user = match name.iter().position(|byte| *byte == b'@') {
            Some(at) if self.strip_realm => &name[..at],
            Some(_) => return name.to_vec(),
            None => name,
        };
        match &self.default_realm {
            Some(realm) => [user, b"@", realm.as_bytes()].concat(),
            None => user.to_vec(),
        }
    }
}

impl Scalar for Duplicate {
    fn from_raw(raw: &Raw) -> Result<Self, String> {
        match raw.text()? {
            "allow" => Ok(Self::Allow),
            "replace" => Ok(Self::Replace),
            "refuse" => Ok(Self::Refuse),
            other => Err(format!(
                "must be \"allow\", \"replace\" or \"refuse\", not \"{other}\""
            )),
        }
    }
}

/// Reads the section.
pub(super) fn login(mut s: Section<'_>) -> LoginConfig {
    let default = LoginConfig::default();
    let config = LoginConfig {
        pools: default_pools(&mut s),
        ipv4: s.value("ipv4", default.ipv4),
        ipv6: s.value("ipv6", default.ipv6),
        duplicate: s.value("duplicate", default.duplicate),
        shared_users: s.list("shared_users").unwrap_or_default(),
        strip_realm: s.value("strip_realm", default.strip_realm),
        default_realm: s.optional::<Name<253>>("default_realm").map(|name| name.0),
    };
    if !config.ipv4 && !config.ipv6 {
        s.mistake(
            "ipv4",
            "ipv4 and ipv6 are both false, so no subscriber could get online",
        );
    }
    if config.shared_users.len() > SHARED_USERS_MAX {
        s.mistake("shared_users", format!("has more than {SHARED_USERS_MAX} names"));
    }
    if config.default_realm.iter().any(|realm| realm.contains('@')) {
        s.mistake(
            "default_realm",
            "must not contain an @; write only the part after the @",
        );
    }
    s.finish();
    config
}

/// Reads the keys that `[login]` and `[[lac]]` have in common.
pub(super) fn default_pools(s: &mut Section<'_>) -> DefaultPools {
    DefaultPools {
        ipv4: s.optional("pool"),
        link: s.optional("link_pool"),
        delegated: s.optional("delegated_pool"),
    }
}

/// Every pool that is named must exist and have addresses of the right kind.
pub(super) fn check(config: &Config, reader: &Reader) {
    let expect = |key: String, name: &Option<String>, list: &str, has: fn(&PoolConfig) -> bool| {
        let Some(name) = name else { return };
        match config.pool(name) {
            None => reader.mistake(&key, format!("there is no [[pool]] named \"{name}\"")),
            Some(pool) if !has(pool) => reader.mistake(&key, format!("the pool \"{name}\" has no {list}")),
            Some(_) => {}
        }
    };
    let has_ipv4 = |pool: &PoolConfig| !pool.prefixes.is_empty();
    let lacs = config.lacs.iter().enumerate();
    let lacs = lacs.map(|(index, lac)| (format!("lac[{index}]"), &lac.pools));
    for (table, pools) in lacs.chain([("login".to_owned(), &config.login.pools)]) {
        let key = |key: &str| format!("{table}.{key}");
        expect(key("pool"), &pools.ipv4, "prefixes", has_ipv4);
        expect(key("link_pool"), &pools.link, "link_prefixes", |pool| {
            !pool.ipv6.link.is_empty()
        });
        expect(
            key("delegated_pool"),
            &pools.delegated,
            "delegated_prefixes",
            |pool| !pool.ipv6.delegated.is_empty(),
        );
    }
    for (index, pool) in config.pools.iter().enumerate() {
        expect(format!("pool[{index}].next"), &pool.next, "prefixes", has_ipv4);
    }
}

#[cfg(test)]
mod tests {
    use crate::least;

    #[test]
    fn realms_are_stripped_and_appended() {
        for (keys, expected) in [
            ("", ["ada", "ada@a@b"]),
            ("strip_realm = true", ["ada", "ada"]),
            ("default_realm = \"isp\"", ["ada@isp", "ada@a@b"]),
            (
                "strip_realm = true\ndefault_realm = \"isp\"",
                ["ada@isp", "ada@isp"],
            ),
        ] {
            let login = least::with(&format!("[login]\n{keys}\n")).login;
            let names = ["ada", "ada@a@b"].map(|name| login.radius_name(name.as_bytes()));
            assert_eq!(names, expected.map(str::as_bytes), "{keys}");
        }
    }

    #[test]
    fn errors_name_their_cause() {
        for (keys, expected) in [
            ("pool = \"q\"", "there is no [[pool]] named \"q\""),
            (
                "[login]\nlink_pool = \"p\"",
                "the pool \"p\" has no link_prefixes",
            ),
            (
                "[login]\nipv4 = false\nipv6 = false",
                "no subscriber could get online",
            ),
            ("[login]\ndefault_realm = \"@isp\"", "must not contain an @"),
            (
                "[[pool]]\nname = \"q\"\nprefixes = [\"10.0.0.0/24\"]\nnext = \"r\"",
                "named \"r\"",
            ),
        ] {
            let error = least::parse(keys).expect_err(keys).to_string();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
