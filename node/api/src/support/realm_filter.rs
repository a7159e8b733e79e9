//! Selects the subscribers of some realms, for a reseller's token.

/// A set of realms. A user's realm follows the last `@` of the name, as it does for the choice of RADIUS servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RealmFilter {
    pub realms: Vec<String>,
    /// The realm of a name without `@`.
    pub default_realm: Option<String>,
}

impl RealmFilter {
    /// Whether a call belongs to one of the realms. A call without a user name and the call of a site never do.
    pub fn includes(&self, user: &[u8], site: &str) -> bool {
        let realm = match user.iter().rposition(|byte| *byte == b'@') {
            Some(at) => Some(&user[at + 1..]),
            None => self.default_realm.as_deref().map(str::as_bytes),
        };
        let is_listed =
            |realm: &[u8]| self.realms.iter().any(|own| own.as_bytes().eq_ignore_ascii_case(realm));
        !user.is_empty() && site.is_empty() && realm.is_some_and(is_listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_last_realm_or_the_default_realm_matches() {
        let filter = |default_realm: &str| RealmFilter {
            realms: vec!["a.net".into()],
            default_realm: Some(default_realm.into()),
        };
        for own in ["ann@a.net", "ann@A.NET", "ann@b.net@a.net", "ann"] {
            assert!(filter("a.net").includes(own.as_bytes(), ""), "{own}");
        }
        for other in ["", "ann@", "ann@aa.net", "ann@x.a.net", "ann@a.net.b", "ann@a.net@b.net"] {
            assert!(!filter("a.net").includes(other.as_bytes(), ""), "{other}");
        }
        assert!(!filter("b.net").includes(b"a.net", ""));
        assert!(!filter("a.net").includes(b"ann@a.net", "paris"));
    }
}
