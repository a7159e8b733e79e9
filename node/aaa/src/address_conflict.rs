//! Resolves address conflicts, in which a login is assigned an address or prefix that another session has.
//! This module decides which names belong to the same user, and whether the other session is replaced.
//!
//! The session table only keeps addresses unique and compares names byte by byte, so it needs these decisions
//! as input. [`DisplacedSession::key`] names the session to replace. `holdfast_lns::hold_down_transfer` handles a
//! recently released address that is still reserved for another spelling of the user's name.

use std::collections::HashSet;

use holdfast_cluster::commands::SessionKey;
use holdfast_config::{AddressConflict, Config, UserConfig};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;

/// Decides whether two names belong to the same user. It ignores letter case, as most RADIUS databases do,
/// and the default realm. The exception is names for which several `[[user]]`s differ only in case or realm.
#[derive(Clone, Debug, Default)]
pub struct UserNameMatcher {
    /// Case-folded names, without the default realm, that several local users share.
    case_sensitive: HashSet<Vec<u8>>,
    default_realm: Option<String>,
}

impl UserNameMatcher {
    /// Creates a matcher for these local users, without a default realm.
    pub fn new(users: &[UserConfig]) -> Self {
        Self::in_realm(users, None)
    }

    /// Creates a matcher for the local users and the default realm of a configuration.
    pub fn from_config(config: &Config) -> Self {
        Self::in_realm(&config.users, config.login.default_realm.as_deref())
    }

    fn in_realm(users: &[UserConfig], realm: Option<&str>) -> Self {
        let mut seen = HashSet::with_capacity(users.len());
        let folded =
            users.iter().map(|user| names::folded(names::without_realm(user.name.as_bytes(), realm)));
        Self {
            case_sensitive: folded.filter(|name| !seen.insert(name.clone())).collect(),
            default_realm: realm.map(str::to_owned),
        }
    }

    /// `[login] default_realm`.
    pub fn default_realm(&self) -> Option<&str> {
        self.default_realm.as_deref()
    }

    /// Returns a key that is equal for all spellings of one user's name.
    pub fn key(&self, name: impl AsRef<[u8]>) -> Vec<u8> {
        let folded = names::folded(self.strip_default_realm(name.as_ref()));
        match self.case_sensitive.contains(&folded) {
            true => name.as_ref().to_vec(),
            false => folded,
        }
    }

    /// Whether another spelling of this name may be another user.
    pub fn is_case_sensitive(&self, name: &[u8]) -> bool {
        self.case_sensitive.contains(&names::folded(self.strip_default_realm(name)))
    }

    /// Returns whether two names belong to the same user.
    pub fn matches(&self, one: impl AsRef<[u8]>, other: impl AsRef<[u8]>) -> bool {
        let (one, other) = (one.as_ref(), other.as_ref());
        one == other
            || (names::eq_folded(self.strip_default_realm(one), self.strip_default_realm(other))
                && !self.is_case_sensitive(one))
    }

    /// The names under which the user can be online, apart from letter case.
    pub fn spellings(&self, name: &[u8]) -> Vec<Vec<u8>> {
        names::realm_variants(name, self.default_realm().filter(|_| !self.is_case_sensitive(name)))
    }

    fn strip_default_realm<'n>(&self, name: &'n [u8]) -> &'n [u8] {
        names::without_realm(name, self.default_realm())
    }
}

/// A login that is assigned a specific address or prefix.
#[derive(Clone, Copy, Debug)]
pub struct FixedAddressClaim<'a> {
    /// The user name as the subscriber sent it and as the session's row will store it, converted by
    /// [`names::text`].
    pub user: &'a str,
    /// The session that is logging in.
    pub session: SessionIds,
    /// `[ppp] address_conflict`.
    pub conflict: AddressConflict,
    /// The last Raft log index applied by every node that still forwards; see
    /// [`super::AllocationRequest::horizon`].
    pub horizon: u64,
}

/// The session that currently has the claimed address or prefix.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConflictingSession<'a> {
    pub(super) user: &'a str,
    pub(super) session: SessionIds,
    /// The session has only reserved the address, and is still negotiating.
    pub(super) is_pending: bool,
}

/// A session that is terminated because a new session takes its address or prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplacedSession {
    /// The session to terminate.
    pub session: SessionIds,
    /// The session's address is not in the table yet, so the node must terminate the session itself.
    pub is_pending: bool,
    has_other_name: bool,
}

impl FixedAddressClaim<'_> {
    /// Whether the policy lets this login replace a session of `user`.
    pub(super) fn may_replace(&self, users: &UserNameMatcher, user: &str) -> bool {
        match self.conflict {
            AddressConflict::Replace => true,
            AddressConflict::ReplaceSameUser => users.matches(self.user, user),
            AddressConflict::Refuse => false,
        }
    }

    /// Returns the session to displace, or `None` if it is the claiming session itself. The policy must allow
    /// the replacement.
    pub(super) fn displace(&self, conflict: ConflictingSession<'_>) -> Option<DisplacedSession> {
        (conflict.session != self.session).then_some(DisplacedSession {
            session: conflict.session,
            is_pending: conflict.is_pending,
            has_other_name: conflict.user != self.user,
        })
    }
}

impl DisplacedSession {
    /// Returns the key by which the new session's row refers to the displaced session.
    pub fn key(self) -> SessionKey {
        SessionKey { any_user: self.has_other_name, ..SessionKey::new(self.session.0, self.session.1) }
    }
}
