//! Authenticates the local users, which are defined in the configuration file.
//!
//! An unknown user costs the same digest computations as a wrong password and gets the same message, so neither the
//! reply nor its timing reveals which names exist. (The lookup itself is an ordinary hash table lookup, and the PAP
//! comparison leaks at most the length of a password.)

use std::collections::HashMap;

use holdfast_cluster::records::Grant;
use holdfast_config::{Config, Mppe, UserConfig, UserPrefixes};
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::rows::multi_line::LineSettings;
use holdfast_lns::rows::vrf::VrfSettings;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, Route, SubscriberProfile};
use holdfast_ppp::mppe::{Keys, Mode};
use holdfast_ppp::{AuthRequest, Secret};
use holdfast_telemetry::names;

use super::address_conflict::UserNameMatcher;

/// Dummy password that an unknown user's credentials are checked against, to equalize timing. The result is
/// ignored.
const DUMMY_PASSWORD: [u8; 16] = [0; 16];

/// All local users by name.
#[derive(Debug)]
pub struct LocalUsers {
    users: HashMap<Vec<u8>, LocalUser>,
    /// Maps a case-folded name to the configured name, or to `None` if several names differ only in case.
    by_lowercase: HashMap<Vec<u8>, Option<Vec<u8>>>,
    same_user: UserNameMatcher,
    decoy: Secret,
}

#[derive(Debug)]
struct LocalUser {
    name: String,
    password: Secret,
    assignment: AddressAssignment,
    max_sessions: Option<u32>,
    policy: Option<String>,
    line_group: Option<String>,
    vrf: Option<String>,
    routes: Vec<Route>,
    route_tag: Option<u32>,
    mppe: Option<Mode>,
    ipv4: bool,
    pool: Option<String>,
    ipv6: UserPrefixes,
}

/// Why a login is rejected. This is only logged; the peer receives [`Rejection::message`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// No such user.
    #[error("unknown user")]
    UnknownUser,
    /// The password or CHAP response is wrong or missing.
    #[error("wrong password")]
    WrongPassword,
    /// The password is correct, but the user has reached the session limit.
    #[error("the user already has {open} sessions, and max_sessions is {limit}")]
    TooManySessions {
        /// The user's current number of sessions.
        open: u32,
        /// The configured `max_sessions`.
        limit: u32,
    },
}

impl LocalUsers {
    /// Loads the users and the default realm of a configuration. A reload creates a new instance.
    pub fn from_config(config: &Config) -> Self {
        Self { same_user: UserNameMatcher::from_config(config), ..Self::new(&config.users) }
    }

    /// Loads these users, without a default realm.
    pub fn new(users: &[UserConfig]) -> Self {
        let user = |user: &UserConfig| LocalUser {
            name: user.name.clone(),
            password: Secret::new(user.password.expose()),
            assignment: match user.address {
                Some(address) => AddressAssignment::Fixed(address),
                None => AddressAssignment::Pool(user.pool.clone()),
            },
            max_sessions: user.max_sessions,
            policy: user.policy.clone(),
            line_group: user.line_group.clone(),
            vrf: user.vrf.clone(),
            route_tag: user.route_tag,
            routes: user.routes.clone(),
            mppe: user.mppe.map(Mppe::mode),
            ipv4: user.ipv4,
            pool: user.pool.clone(),
            ipv6: user.ipv6.clone(),
        };
        let mut by_lowercase = HashMap::new();
        for config in users {
            let name = config.name.as_bytes();
            by_lowercase
                .entry(names::folded(name))
                .and_modify(|only| *only = None)
                .or_insert(Some(name.to_vec()));
        }
        let same_user = UserNameMatcher::new(users);
        let users = users.iter().map(|config| (config.name.clone().into_bytes(), user(config))).collect();
        Self { users, by_lowercase, same_user, decoy: Secret::new(DUMMY_PASSWORD) }
    }

    /// Returns the matcher that decides whether two names belong to the same user.
    pub fn same_user(&self) -> &UserNameMatcher {
        &self.same_user
    }

    /// Whether there is such a user.
    pub fn knows(&self, name: &[u8]) -> bool {
        self.find(name).is_some()
    }

    /// Whether there is such a user with a VRF or with MPPE.
    pub(crate) fn is_private(&self, config: &Config, name: &[u8]) -> bool {
        self.find(name).is_some_and(|user| {
            user.vrf.as_ref().is_some_and(|vrf| vrf != holdfast_config::DEFAULT_VRF)
                || config.selects_vrf(user.policy.as_deref())
                || user.mppe.is_some_and(|mode| mode != Mode::Off)
        })
    }

    fn find(&self, name: &[u8]) -> Option<&LocalUser> {
        let in_default_realm =
            || self.find_in_any_case(&names::with_realm(name, self.same_user.default_realm())?);
        self.find_in_any_case(name).or_else(in_default_realm)
    }

    /// Looks up the exact name first, and then ignores case, because CPEs send names in any letter case.
    fn find_in_any_case(&self, name: &[u8]) -> Option<&LocalUser> {
        let other_case = || {
            let written = self.by_lowercase.get(&names::folded(name))?.as_ref()?;
            self.users.get(written)
        };
        self.users.get(name).or_else(other_case)
    }

    /// Authenticates a user, and checks the session limit. `open_sessions` returns a user's current number of
    /// sessions.
    pub fn judge(
        &self,
        request: &AuthRequest,
        open_sessions: impl FnOnce(&str) -> u32,
    ) -> Result<SubscriberProfile, Rejection> {
        let user = self.find(&request.name);
        let accepted = request.verify(user.map_or(&self.decoy, |user| &user.password));
        let user = user.ok_or(Rejection::UnknownUser)?;
        let accepted = accepted.ok_or(Rejection::WrongPassword)?;
        let profile = SubscriberProfile {
            user: user.name.clone(),
            ipv4: user.ipv4.then(|| user.assignment.clone()),
            prefixes: user.prefixes(),
            interface_id: user.ipv6.interface_id,
            max_sessions: user.max_sessions,
            grant: Grant::of_policy(user.policy.clone().unwrap_or_default()),
            routes: user.routes.clone(),
            route_tags: user.routes.iter().filter_map(|route| Some((*route, user.route_tag?))).collect(),
            line: LineSettings { group: user.line_group.clone(), ..LineSettings::default() },
            vrf: VrfSettings { named: Vec::from_iter(user.vrf.clone()), ..VrfSettings::default() },
            ms_chap_success: accepted.ms_chap_success,
            mppe: user.mppe,
            mppe_keys: Keys::of_server(request, &user.password),
            ..SubscriberProfile::default()
        };
        check_session_limit(&profile, open_sessions)?;
        Ok(profile)
    }
}

/// Checks a user's number of sessions against the limit from the configuration or from RADIUS.
///
/// # Errors
/// The user has reached the limit.
pub fn check_session_limit(
    profile: &SubscriberProfile,
    open_sessions: impl FnOnce(&str) -> u32,
) -> Result<(), Rejection> {
    // A fixed address that is not shared already limits its user to one session, because a new login replaces the
    // stale session.
    let replaces =
        matches!(profile.ipv4, Some(AddressAssignment::Fixed(_))) && profile.grant.multi_line.is_none();
    let Some(limit) = profile.max_sessions.filter(|_| !replaces) else {
        return Ok(());
    };
    let open = open_sessions(&profile.user);
    if open >= limit {
        return Err(Rejection::TooManySessions { open, limit });
    }
    Ok(())
}

impl LocalUser {
    fn prefixes(&self) -> Vec<(PrefixKind, PrefixAssignment)> {
        let pool = || PrefixAssignment::Pool(self.pool.clone());
        let both =
            [(PrefixKind::Link, self.ipv6.link_prefix), (PrefixKind::Delegated, self.ipv6.delegated_prefix)];
        let both = both.into_iter().filter(|_| self.ipv6.enabled);
        both.map(|(kind, fixed)| (kind, fixed.map_or_else(pool, PrefixAssignment::Fixed))).collect()
    }
}

impl Rejection {
    /// Returns the failure message to send to the peer.
    pub fn message(&self) -> &'static str {
        match self {
            Self::UnknownUser | Self::WrongPassword => "Authentication failed",
            Self::TooManySessions { .. } => "Too many sessions",
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ppp::Credential;

    use super::*;
    use crate::fixtures::local_user;

    fn users() -> LocalUsers {
        LocalUsers::new(&[
            UserConfig { pool: Some("q".to_owned()), max_sessions: Some(2), ..local_user("ada", "secret") },
            UserConfig {
                address: Some([10, 0, 0, 2].into()),
                max_sessions: Some(1),
                ..local_user("bob", "builder")
            },
        ])
    }

    fn pap(name: &str, password: &[u8]) -> AuthRequest {
        let credential = Credential::Pap { password: Secret::new(password) };
        AuthRequest { name: name.as_bytes().to_vec(), credential }
    }

    #[test]
    fn pap_accepts_only_the_correct_password() {
        let users = users();
        let grant = users.judge(&pap("ada", b"secret"), |_| 0).expect("accepted");
        assert_eq!(
            (grant.user.as_str(), grant.ipv4),
            ("ada", Some(AddressAssignment::Pool(Some("q".to_owned()))))
        );
        let check = |name: &str, password: &[u8]| users.judge(&pap(name, password), |_| 0);
        assert_eq!(check("ada", b"Secret"), Err(Rejection::WrongPassword));
        assert_eq!(check("ADA", b"secret").map(|profile| profile.user), Ok("ada".to_owned()));
        assert_eq!(check("", b""), Err(Rejection::UnknownUser));
        assert_eq!(check("ada", b""), Err(Rejection::WrongPassword));
        assert_eq!(
            check("eve", &DUMMY_PASSWORD),
            Err(Rejection::UnknownUser),
            "the decoy password never authenticates"
        );
        assert_eq!(Rejection::UnknownUser.message(), Rejection::WrongPassword.message());
    }

    #[test]
    fn address_families_can_be_disabled_and_prefixes_can_be_fixed() {
        let of = |user: UserConfig| {
            let users = LocalUsers::new(&[user]);
            users.judge(&pap("ada", b"secret"), |_| 0).expect("accepted")
        };
        let ada = |ipv4, ipv6| UserConfig { ipv4, ipv6, ..local_user("ada", "secret") };
        let both = of(ada(true, UserPrefixes::default()));
        let kinds = [PrefixKind::Link, PrefixKind::Delegated];
        assert_eq!(both.prefixes, kinds.map(|kind| (kind, PrefixAssignment::Pool(None))));
        assert!(both.ipv4.is_some());
        let six = of(ada(false, UserPrefixes::default()));
        assert!(six.ipv4.is_none() && six.has_ipv6());
        let none = UserPrefixes { enabled: false, ..UserPrefixes::default() };
        let four = of(ada(true, none));
        assert_eq!(four.prefixes, []);
        let prefix = "2001:db8:7::/56".parse().expect("a prefix");
        let fixed = UserPrefixes { delegated_prefix: Some(prefix), ..UserPrefixes::default() };
        let fixed = of(ada(true, fixed));
        assert_eq!(fixed.prefixes[1], (PrefixKind::Delegated, PrefixAssignment::Fixed(prefix)));
    }

    #[test]
    fn chap_response_is_verified_and_missing_credentials_are_rejected() {
        let users = users();
        let request = |response: u128| AuthRequest {
            name: b"ada".to_vec(),
            credential: Credential::ChapMd5 {
                id: 7,
                challenge: 0x00112233445566778899aabbccddeeff_u128.to_be_bytes().to_vec(),
                response: response.to_be_bytes(),
            },
        };
        assert!(users.judge(&request(0x15c1682eb7ac3daca85d727884af20a0), |_| 0).is_ok());
        assert_eq!(users.judge(&request(1), |_| 0), Err(Rejection::WrongPassword));
        let none = AuthRequest { name: b"ada".to_vec(), credential: Credential::None };
        assert_eq!(users.judge(&none, |_| 0), Err(Rejection::WrongPassword));
    }

    #[test]
    fn max_sessions_is_enforced_except_for_fixed_addresses() {
        let users = users();
        let check =
            |open: u32| users.judge(&pap("ada", b"secret"), |user| if user == "ada" { open } else { 99 });
        assert!(check(1).is_ok());
        assert_eq!(check(2), Err(Rejection::TooManySessions { open: 2, limit: 2 }));
        let redial = users.judge(&pap("bob", b"builder"), |_| 1).expect("replaces the stale session");
        assert_eq!(redial.ipv4, Some(AddressAssignment::Fixed([10, 0, 0, 2].into())));
    }

    #[test]
    fn debug_shows_no_password() {
        let shown = format!("{:?}", users());
        assert!(!shown.contains("secret") && !shown.contains("builder"), "{shown}");
    }
}
