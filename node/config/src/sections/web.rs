//! `[web]` and `[[account]]`: the HTTP API and the console, and who may use them.

mod account_limits;
mod single_sign_on;

use std::collections::HashSet;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use ipnet::IpNet;

pub(crate) use self::account_limits::LIMITED_TOKEN_SCHEME;
pub use self::account_limits::{AccountLimits, Expiry, parse_realm};
pub use self::single_sign_on::{SSO_NAME_PREFIX, SingleSignOn};
use super::http::{TlsFiles, both_or_none, show_files};
use crate::check::{check_unique_addresses, check_unique_names};
use crate::keys::{
    choices, combined, default_from_keys, duration, list, list_of, name, number, secret, section, value,
};
use crate::load::read::{Reader, Section};
use crate::values::AddressWithPort;
use crate::values::duration::{HOUR, MINUTE};
use crate::{Config, Secret};

/// The default TCP port.
pub const PORT: u16 = 9702;
/// The maximum number of accounts. Each request searches all accounts, and members exchange one logout count
/// per account.
pub const ACCOUNTS_MAX: usize = 500;
/// The prefix of a `token_hash`.
pub const TOKEN_SCHEME: &str = "sha256";
/// The prefix of a `password_hash`.
pub const PASSWORD_SCHEME: &str = "pbkdf2-sha256";
/// The allowed PBKDF2 iteration counts. RFC 8018 §4.2 recommends the minimum, and the maximum bounds the time
/// of a login.
const ITERATIONS: std::ops::RangeInclusive<u32> = 1_000..=10_000_000;

section! {
    /// `[web]`: the addresses, certificate and limits of the console and the HTTP API.
    pub struct WebConfig {
        /// TCP addresses of the [HTTP API](api.md) and the [console](console.md). Any address but a loopback address
        /// requires `certificate` and `key`.
        listen: Vec<SocketAddr> = list_of(|address: AddressWithPort<PORT>| address.0).example("10.0.0.1:9702")
            .default(format!("127.0.0.1:{PORT}")).restart().public().per_node(),
        /// The files for HTTPS.
        tls: Option<TlsFiles> = combined(TlsFiles::keys(), both_or_none).formatted_with(show_files),
        /// Requests per second that one account may send to one node. Twice as many may arrive at once.
        requests_per_second: u32 = number(1..=10_000).default(100).public(),
        /// How long a login to the console lasts.
        login_duration: Duration = duration(MINUTE..=720 * HOUR).default("12h").public(),
        /// Addresses or prefixes of [reverse proxies](console.md#reverse-proxy). `X-Forwarded-For` and
        /// `X-Forwarded-Proto` are ignored from any other address.
        trusted_proxies: Vec<IpNet> = list().example("10.0.0.8").unset("none", Vec::new()).public(),
        /// Logins that a trusted proxy has checked.
        sso: SingleSignOn = SingleSignOn::keys(),
    }
}

section! {
    /// `[[account]]`: a person or program that may use the console and the HTTP API.
    pub struct AccountConfig {
        /// The unique name of the person or program. The audit log shows it.
        name: String = name::<64>().example("helpdesk-1").required().personal(),
        /// [What the account may do](api.md#roles).
        role: Role = value().required_or(Role::Read),
        /// For the console: the hash of the password, as `holdfast account password` prints it.
        password_hash: Option<Secret> = secret("password_hash_file", "helpdesk-1", "password hash")
            .example("pbkdf2-sha256:600000:SALT:HASH").optional("no login"),
        /// For the API: the hash of the token, as `holdfast account token` prints it.
        token_hash: Option<Secret> = secret("token_hash_file", "portal", "token hash").example("sha256:HASH")
            .optional("no token"),
        /// What the account may not do in spite of its role.
        limits: AccountLimits = AccountLimits::keys(),
    }
}

choices! {
    /// What an account may do.
    pub enum Role {
        Read = "read",
        Support = "support",
        Operate = "operate",
        Intercept = "intercept",
    }
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Read, Self::Support, Self::Operate, Self::Intercept];

    /// Whether this role may do all that `other` may. Intercepts are separate in both directions.
    pub fn includes(self, other: Self) -> bool {
        self == other
            || matches!(
                (self, other),
                (Self::Support | Self::Operate, Self::Read) | (Self::Operate, Self::Support)
            )
    }

    /// The role with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }
}

default_from_keys!(WebConfig);

impl WebConfig {
    /// The origin of the console at one of its addresses.
    pub fn url(&self, address: SocketAddr) -> String {
        format!("{}://{address}", if self.tls.is_some() { "https" } else { "http" })
    }
}

/// The parts of a `password_hash`.
#[derive(Clone, Copy, Debug)]
pub struct PasswordHash<'a> {
    pub iterations: NonZeroU32,
    pub salt: &'a str,
}

impl<'a> PasswordHash<'a> {
    /// Parses a `password_hash`. Returns `None` if it is malformed.
    pub fn parse(hash: &'a Secret) -> Option<Self> {
        let parts: Vec<&str> = str::from_utf8(hash.expose()).ok()?.split(':').collect();
        let [PASSWORD_SCHEME, count, salt, digest] = parts[..] else {
            return None;
        };
        let iterations: NonZeroU32 = count.parse().ok().filter(|_| !count.starts_with(['0', '+']))?;
        let is_valid = ITERATIONS.contains(&iterations.get()) && !salt.is_empty() && is_digest(digest);
        is_valid.then_some(Self { iterations, salt })
    }
}

impl Config {
    /// The `[[account]]` with this name.
    pub fn account(&self, name: &str) -> Option<&AccountConfig> {
        self.accounts.iter().find(|account| account.name == name)
    }
}

pub(crate) fn account_rules(account: &mut AccountConfig, s: &Section<'_>) {
    let wrong = |key: &str, what: &str| {
        let key = if s.has(key) { key.to_owned() } else { format!("{key}_file") };
        s.add_error(
            &key,
            format!("is not a valid hash; create one with \"holdfast account {what}\", and never put the {what} itself here"),
        );
    };
    let is_token_hash = |hash: &Secret| {
        let parts = str::from_utf8(hash.expose()).ok().and_then(|text| text.split_once(':'));
        parts.is_some_and(|(scheme, digest)| {
            [TOKEN_SCHEME, LIMITED_TOKEN_SCHEME].contains(&scheme) && is_digest(digest)
        })
    };
    // Skip hashes in files that were not read. The Helm chart is validated without its secret files.
    let is_read = |key: &str| s.has(key) || s.reads_secret_files();
    if is_read("password_hash")
        && account.password_hash.as_ref().is_some_and(|hash| PasswordHash::parse(hash).is_none())
    {
        wrong("password_hash", "password");
    }
    if is_read("token_hash") && account.token_hash.as_ref().is_some_and(|hash| !is_token_hash(hash)) {
        wrong("token_hash", "token");
    }
    account_limits::rules(account, s);
    let keys = ["password_hash", "password_hash_file", "token_hash", "token_hash_file"];
    if !keys.into_iter().any(|key| s.has(key)) {
        s.add_error(
            "password_hash",
            "is missing; an account needs password_hash for the console, token_hash for the API, or both",
        );
    }
}

pub(crate) fn web_rules(web: &mut WebConfig, s: &Section<'_>) {
    if web.trusted_proxies.iter().any(|network| network.prefix_len() == 0) {
        s.add_error(
            "trusted_proxies",
            "would let every client choose its own address; list only the proxies",
        );
    }
    single_sign_on::rules(web, s);
}

pub(crate) fn check(config: &Config, reader: &Reader) {
    check_unique_names("account", config.accounts.iter().map(|account| account.name.as_str()), reader);
    if config.accounts.len() > ACCOUNTS_MAX {
        let text = format!("there can be at most {ACCOUNTS_MAX} accounts; remove some");
        reader.mistake(&format!("account[{ACCOUNTS_MAX}].name"), text);
    }
    let mut tokens = HashSet::new();
    for (index, account) in config.accounts.iter().enumerate() {
        if account
            .token_hash
            .as_ref()
            .is_some_and(|hash| !tokens.insert(hash.expose().rsplit(|byte| *byte == b':').next()))
        {
            let text =
                "is also that of an earlier account; create another token with \"holdfast account token\"";
            reader.mistake(&format!("account[{index}].token_hash"), text);
        }
    }
    let Some(web) = &config.web else { return };
    single_sign_on::check_account_names(&web.sso, &config.accounts, reader);
    check_unique_addresses("web.listen", &web.listen, reader);
    let http = config.http.iter().flat_map(|http| &http.listen);
    for (index, address) in web.listen.iter().enumerate() {
        let key = format!("web.listen[{index}]");
        if web.tls.is_none() && !address.ip().to_canonical().is_loopback() {
            let text = format!(
                "{address} is not a loopback address, so passwords and tokens would cross the network in clear text; \
                 set certificate and key in [web]"
            );
            reader.mistake(&key, text);
        }
        if http.clone().any(|other| other == address) {
            reader.mistake(&key, format!("[http] already listens on {address}; use another port"));
        }
    }
}

pub(crate) fn warning(config: &Config) -> Option<String> {
    let text = match (&config.web, config.accounts.is_empty()) {
        (Some(web), _) if web.sso != SingleSignOn::default() => web.sso.warning()?,
        (Some(_), true) => {
            "[web] has no [[account]], so every login fails; create one with \"holdfast account password\""
        }
        (None, false) => "[[account]] has no effect without [web]; add that section and restart the node",
        _ => return None,
    };
    Some(text.to_owned())
}

/// Whether `text` is 256 bits in lower-case hexadecimal.
fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    fn account(name: &str, rest: &str) -> String {
        format!("[[account]]\nname = \"{name}\"\nrole = \"read\"\n{rest}\n")
    }

    fn token() -> String {
        format!("token_hash = \"sha256:{}\"", "a".repeat(64))
    }

    #[test]
    fn web_is_off_by_default_and_needs_tls_except_on_loopback() {
        assert_eq!(test_config::with("").web, None);
        let web = test_config::with("[web]\n").web.unwrap();
        assert_eq!(web.url(web.listen[0]), "http://127.0.0.1:9702");
        test_config::with("[web]\nlisten = [\"[::1]:80\", \"127.1.2.3:80\"]\n");
        test_config::with("[web]\nlisten = [\"0.0.0.0:80\"]\ncertificate = \"/a\"\nkey = \"/b\"\n");
        for address in ["0.0.0.0:80", "[::]:80", "192.0.2.1:80"] {
            let error =
                test_config::parse(&format!("[web]\nlisten = [\"{address}\"]\n")).unwrap_err().to_string();
            assert!(error.contains("clear text"), "{error}");
        }
    }

    #[test]
    fn account_needs_a_valid_and_unique_hash() {
        let digest = "0".repeat(64);
        let wrong = [
            (account("a", ""), "password_hash: is missing"),
            (account("a", "password_hash = \"my secret\""), "is not a valid hash"),
            (account("a", "token_hash = \"my secret\""), "is not a valid hash"),
            (account("a", &format!("password_hash = \"pbkdf2-sha256:1:s:{digest}\"")), "is not a valid hash"),
            (account("a", &token()) + &account("b", &token()), "earlier account"),
        ];
        for (text, hint) in wrong {
            let error = test_config::parse(&text).unwrap_err().to_string();
            assert!(error.contains(hint) && !error.contains("my secret"), "{error}");
        }
        let config = test_config::with(&account("a", &token()));
        assert!(config.warnings().iter().any(|text| text.contains("no effect without [web]")));
    }
}
