//! The keys of `[[account]]` that limit it in time, to graph links or to realms.

use std::str::FromStr;

use holdfast_telemetry::{dates, names};

use super::{AccountConfig, TOKEN_SCHEME};
use crate::digest_format;
use crate::digest_text::digest_texts;
use crate::keys::{default_from_keys, list_of, section, value};
use crate::load::read::{RawValue, Scalar, Section};

/// The prefix of the `token_hash` of an account with limits. A release that knows no limits rejects this prefix,
/// so deleting the keys that it complains about cannot give the token more rights.
pub(crate) const LIMITED_TOKEN_SCHEME: &str = "limited-sha256";

section! {
    /// The limits of an account. The default is none.
    pub struct AccountLimits {
        /// When the account ends, with its token, logins, links and streams. A date means 00:00, and the default time
        /// zone is UTC.
        expires: Option<Expiry> = value().example("2030-06-30T18:00Z").optional("never").public(),
        /// The token can [only create graph links](api.md#limited-tokens).
        links_only: bool = value().default(false),
        /// The token sees [only the subscribers of these realms](api.md#limited-tokens).
        realms: Option<Vec<String>> = list_of(|realm: Realm| realm.0).example("reseller.example")
            .optional("all subscribers").public(),
    }
}

default_from_keys!(AccountLimits);

/// The first second in which an account is no longer valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub unix_s: u64,
}

struct Realm(String);

impl AccountLimits {
    /// Whether the account may use only the routes that were written for its limits.
    pub fn restricts_routes(&self) -> bool {
        self.links_only || self.realms.is_some()
    }

    /// When the account ends, in seconds since 1970.
    pub fn end_unix_s(&self) -> u64 {
        self.expires.map_or(u64::MAX, |expiry| expiry.unix_s)
    }

    /// The prefix that the account's `token_hash` must have.
    pub fn token_scheme(&self) -> &'static str {
        match self.restricts_routes() || self.expires.is_some() {
            true => LIMITED_TOKEN_SCHEME,
            false => TOKEN_SCHEME,
        }
    }
}

/// Validates an item of `realms`, and converts it to lower case.
pub fn parse_realm(text: &str) -> Result<String, String> {
    let is_wrong = |c: char| "@*,".contains(c) || c.is_whitespace() || names::is_unprintable(c);
    match text.is_empty() || text.contains(is_wrong) {
        true => {
            Err("must be the part of a user name after the @, without spaces, commas or wildcards".into())
        }
        false => Ok(text.to_ascii_lowercase()),
    }
}

impl FromStr for Expiry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Members in different time zones must agree.
        let unix_s = dates::parse_unix_s(text, dates::UTC).and_then(|time| time.try_into().ok());
        let unix_s =
            unix_s.ok_or("must be a date or a time, such as \"2030-06-30\" or \"2030-06-30T18:00+02:00\"")?;
        Ok(Self { unix_s })
    }
}

digest_texts! {
    Expiry => |it| digest_format!("Expiry {{ unix_s: {} }}", it.unix_s);
}

impl Scalar for Expiry {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        raw.text()?.parse()
    }
}

impl Scalar for Realm {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        parse_realm(raw.text()?).map(Self)
    }
}

pub(super) fn rules(account: &AccountConfig, s: &Section<'_>) {
    let limits = &account.limits;
    if limits.realms.as_ref().is_some_and(Vec::is_empty) {
        s.add_error("realms", "is empty; list at least one realm, or remove the account");
    }
    if limits.restricts_routes() && account.password_hash.is_some() {
        s.add_error(
            if limits.links_only { "links_only" } else { "realms" },
            "cannot be combined with a password, because the console shows all subscribers; remove password_hash",
        );
    }
    let is_read = s.has("token_hash") || s.reads_secret_files();
    let are_limits_valid = ["expires", "links_only", "realms"].iter().all(|key| s.has(key) == s.is_set(key));
    let hash = account.token_hash.as_ref().filter(|_| is_read && are_limits_valid);
    if hash.is_some_and(|hash| !hash.expose().starts_with(limits.token_scheme().as_bytes())) {
        let text = match limits.token_scheme() {
            TOKEN_SCHEME => "is that of a limited token; restore the account's expires, links_only or realms",
            _ => {
                "must begin with \"limited-sha256:\", so that no older release accepts the token without its limits; \
                 create one with \"holdfast account token\" and --expires, --links-only or --realm"
            }
        };
        s.add_error(if s.has("token_hash") { "token_hash" } else { "token_hash_file" }, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config;

    fn account(scheme: &str, rest: &str) -> String {
        format!(
            "[[account]]\nname = 'a'\nrole = 'read'\ntoken_hash = '{scheme}:{}'\n{rest}\n",
            "0".repeat(64)
        )
    }

    #[test]
    fn expiry_is_in_utc_unless_it_has_an_offset() {
        for time in ["'2030-01-01'", "2030-01-01", "'2030-01-01T02:00+02:00'"] {
            let config = test_config::with(&account(LIMITED_TOKEN_SCHEME, &format!("expires = {time}")));
            assert_eq!(config.accounts[0].limits.end_unix_s(), 1_893_456_000, "{time}");
        }
    }

    #[test]
    fn limit_that_could_be_lost_or_misread_is_an_error() {
        for (scheme, rest, hint) in [
            (TOKEN_SCHEME, "realms = ['a']", "older release"),
            (TOKEN_SCHEME, "links_only = true", "older release"),
            (TOKEN_SCHEME, "expires = '2030-01-01'", "older release"),
            (LIMITED_TOKEN_SCHEME, "", "restore"),
            (LIMITED_TOKEN_SCHEME, "realms = []", "is empty"),
            (LIMITED_TOKEN_SCHEME, "realms = ['*.example']", "wildcards"),
            (LIMITED_TOKEN_SCHEME, "expires = '30d'", "must be a date"),
            (LIMITED_TOKEN_SCHEME, "realms = ['a']\npassword_hash_file = 'a'", "console"),
        ] {
            let error = test_config::parse(&account(scheme, rest)).unwrap_err().to_string();
            assert!(error.contains(hint), "{rest}: {error}");
        }
    }
}
