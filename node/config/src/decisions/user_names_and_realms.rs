//! Strips or appends a user name's realm, and selects the user's RADIUS servers and rule for duplicate logins.

use holdfast_telemetry::names::{eq_folded, without_realm};

use crate::{Config, Duplicate, LocalUse, LoginConfig};

impl LoginConfig {
    /// Returns the rule for duplicate logins of `user`. Letter case is ignored, as it is when sessions are
    /// counted.
    pub fn duplicate_of(&self, user: &str) -> Duplicate {
        let mut shared = self.shared_users.iter();
        let realm = self.default_realm.as_deref();
        let user = without_realm(user.as_bytes(), realm);
        match shared.any(|name| without_realm(name.as_bytes(), realm).eq_ignore_ascii_case(user)) {
            true => Duplicate::Allow,
            false => self.duplicate,
        }
    }

    /// The part of a user name after its last `@`, or else the default realm.
    pub fn realm_of<'a>(&'a self, name: &'a [u8]) -> Option<&'a [u8]> {
        match name.iter().rposition(|byte| *byte == b'@') {
            Some(at) => Some(&name[at + 1..]),
            None if name.is_empty() => None,
            None => self.default_realm.as_deref().map(str::as_bytes),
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

impl Config {
    /// The `[[realm]]` of a user name.
    pub fn realm_of(&self, name: &[u8]) -> Option<&crate::RealmConfig> {
        let realm = self.login.realm_of(name)?;
        let find = |is_same: fn(&[u8], &[u8]) -> bool| {
            self.realms.iter().find(|known| is_same(realm, known.name.as_bytes()))
        };
        // Every spelling that finds a local user must also find the user's realm, or it would leave the realm's VRF.
        find(<[u8]>::eq_ignore_ascii_case).or_else(|| find(eq_folded))
    }

    /// Returns the RADIUS server groups that authenticate the user `name` from a LAC with this profile. An
    /// empty list selects the local users.
    pub fn radius_groups(&self, profile: &str, name: &[u8]) -> &[String] {
        if self.aaa.local == LocalUse::Only {
            return &[];
        }
        let lac = || self.lac_named(profile);
        match self.realm_of(name) {
            Some(realm) => &realm.radius,
            None => lac().and_then(|lac| lac.radius.as_deref()).unwrap_or(&self.aaa.radius),
        }
    }
}
