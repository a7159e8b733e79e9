//! The keys of `[web]` for single sign-on through a reverse proxy.

use super::{AccountConfig, Role, WebConfig};
use crate::Secret;
use crate::keys::{Key, default_from_keys, list_of, secret, section};
use crate::load::read::{RawValue, Reader, Scalar, Section};

/// Precedes the name of a proxy's user, so that the audit log and the limits keep it apart from an `[[account]]`.
pub const SSO_NAME_PREFIX: &str = "sso:";
/// Users see a token that is derived from the secret, so the secret must withstand offline guessing.
const SECRET_BYTES_MIN: usize = 32;

section! {
    /// How the proxy proves itself, and the roles of its groups.
    pub struct SingleSignOn {
        /// Turns on [single sign-on](console.md#single-sign-on). A trusted proxy proves itself with this secret
        /// of at least 32 random characters.
        secret: Option<Secret> = secret("sso_secret_file", "sso", "proxy's secret").named("sso_secret")
            .example("OUTPUT-OF-openssl-rand-hex-32-GOES-HERE").optional("off"),
        /// The proxy's groups whose users get the role `read`.
        read_groups: Vec<String> = groups("sso_read_groups", "sales").personal(),
        /// The proxy's groups whose users get the role `support`.
        support_groups: Vec<String> = groups("sso_support_groups", "helpdesk").personal(),
        /// The proxy's groups whose users get the role `operate`.
        operate_groups: Vec<String> = groups("sso_operate_groups", "noc").personal(),
    }
}

default_from_keys!(SingleSignOn);

struct Group(String);

impl SingleSignOn {
    /// The highest role that is mapped to a group.
    pub fn role_of(&self, group: &str) -> Option<Role> {
        let has_group = |role: &Role| self.groups(*role).iter().any(|name| name == group);
        Role::ALL.into_iter().rfind(has_group)
    }

    pub(super) fn warning(&self) -> Option<&'static str> {
        match (&self.secret, Role::ALL.iter().all(|role| self.groups(*role).is_empty())) {
            (Some(_), true) => Some(
                "single sign-on refuses every user; set sso_read_groups, sso_support_groups or sso_operate_groups in [web]",
            ),
            (None, false) => {
                Some("single sign-on is off, so its groups have no effect; set sso_secret in [web]")
            }
            _ => None,
        }
    }

    fn groups(&self, role: Role) -> &[String] {
        match role {
            Role::Read => &self.read_groups,
            Role::Support => &self.support_groups,
            Role::Operate => &self.operate_groups,
            Role::Intercept => &[],
        }
    }
}

impl Scalar for Group {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        match text.is_empty() || text.contains(',') || text != text.trim() {
            true => Err("must be the name of one group, without commas and without spaces around it".into()),
            false => Ok(Self(text.to_owned())),
        }
    }
}

fn groups(key: &'static str, example: &'static str) -> Key<Vec<String>> {
    list_of(|group: Group| group.0).named(key).example(example).unset("none", Vec::new())
}

pub(super) fn rules(web: &WebConfig, s: &Section<'_>) {
    let Some(secret) = web.sso.secret.as_ref().map(Secret::expose) else {
        return;
    };
    let is_usable = secret.len() >= SECRET_BYTES_MIN && secret.iter().all(u8::is_ascii_graphic);
    if !is_usable && (s.has("sso_secret") || s.reads_secret_files()) {
        s.add_error(
            if s.has("sso_secret") { "sso_secret" } else { "sso_secret_file" },
            format!(
                "the secret must have at least {SECRET_BYTES_MIN} ASCII characters and no spaces; create one with \
                 \"openssl rand -hex 32\""
            ),
        );
    }
    if web.trusted_proxies.is_empty() {
        s.add_error("trusted_proxies", "is missing; single sign-on needs the address of the proxy");
    }
}

pub(super) fn check_account_names(sso: &SingleSignOn, accounts: &[AccountConfig], reader: &Reader) {
    for (index, account) in accounts.iter().enumerate() {
        if sso.secret.is_some() && account.name.starts_with(SSO_NAME_PREFIX) {
            let text =
                format!("\"{SSO_NAME_PREFIX}\" marks the users of single sign-on; choose another name");
            reader.mistake(&format!("account[{index}].name"), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    #[test]
    fn unsafe_proxy_settings_are_errors() {
        for (keys, hint) in [
            ("sso_secret_file = 'sso'", "address of the proxy"),
            ("sso_secret = 'hunter2'", "at least 32"),
            ("trusted_proxies = ['::/0']", "every client"),
            ("sso_read_groups = ['']", "one group"),
            ("sso_read_groups = ['cn=noc,dc=isp']", "one group"),
            (
                "trusted_proxies = ['::1']\nsso_secret_file = 'sso'\n\
                 [[account]]\nname = 'sso:ann'\nrole = 'read'\ntoken_hash_file = 'ann'",
                "another name",
            ),
        ] {
            let error = test_config::parse(&format!("[web]\n{keys}\n")).unwrap_err().to_string();
            assert!(error.contains(hint) && !error.contains("hunter2"), "{error}");
        }
    }
}
