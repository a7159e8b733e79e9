//! The kinds of outage, and how much evidence raises each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use holdfast_api::ConditionCode;
use holdfast_telemetry::names;
use serde::{Deserialize, Serialize};

/// Fewer subscribers than this are a case for support, not an outage.
pub(crate) const MANY: u64 = 5;
/// The same, for failures that single subscribers cause every day, such as a wrong password.
const MANY_IF_COMMON: u64 = 10;
/// This many lost subscribers are an outage on a LAC of any size.
const MANY_ON_ANY_LAC: u64 = 200;
/// The failed tunnel setups after which a configured LAC "keeps trying".
const ATTEMPTS: u64 = 3;
/// A peer that only a wildcard matches must try more often and for this long, which a scan does not do.
const UNLISTED_ATTEMPTS: u64 = 5;
const UNLISTED_SPAN_S: u64 = 8;
/// Longer host names are truncated.
const HOST_NAME_BYTES_MAX: usize = 255;

/// See the [`ConditionCode`] of the same name. LACs come before profiles, and are evaluated first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    LacOutage,
    ProfileOutage,
    LacCannotConnect,
    LoginsUnanswered,
    LoginsRejected,
    PoolExhausted,
    CallsRefused,
    CallsFailing,
    SwitchingFailing,
}

/// Identifies an outage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    pub kind: Kind,
    /// A LAC as `HOST@ADDRESS`, the name of a `[[lac]]`, or RADIUS server groups.
    pub subject: String,
}

/// What has failed lately, for one [`Key`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tally {
    /// Subscribers, or attempts to open a tunnel.
    pub failed: u64,
    /// Those of them whose cause cannot be ordinary behaviour.
    pub conclusive: u64,
    /// The time from the first failure to the last.
    pub span_s: u64,
}

/// The state of the whole cluster, according to this node's session table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Census {
    /// Whether the table is current. A stale table proves no recovery.
    pub is_current: bool,
    /// Whether calls wait for their turn.
    pub is_mass_redial: bool,
    /// The table's replicated clock.
    pub table_ms: u64,
    /// The LACs with an established tunnel, by [`lac_name`].
    pub lacs: BTreeMap<String, ConnectedLac>,
    /// The outages whose cause is still there: a full pool, or a session limit that is reached.
    pub exhausted: BTreeSet<Key>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ConnectedLac {
    pub profile: String,
    /// Whether the profile selects the LAC by more than a wildcard.
    pub is_listed: bool,
    pub online: u64,
    /// When its newest tunnel was created, on the table's clock.
    pub newest_tunnel_ms: u64,
}

impl Kind {
    pub(super) fn of(self, subject: &str) -> Key {
        Key { kind: self, subject: subject.to_owned() }
    }

    pub(super) const fn code(self) -> ConditionCode {
        match self {
            Self::LacOutage => ConditionCode::LacOutage,
            Self::ProfileOutage => ConditionCode::ProfileOutage,
            Self::LacCannotConnect => ConditionCode::LacCannotConnect,
            Self::LoginsUnanswered => ConditionCode::LoginsUnanswered,
            Self::LoginsRejected => ConditionCode::LoginsRejected,
            Self::PoolExhausted => ConditionCode::PoolExhausted,
            Self::CallsRefused => ConditionCode::CallsRefused,
            Self::CallsFailing => ConditionCode::CallsFailing,
            Self::SwitchingFailing => ConditionCode::SwitchingFailing,
        }
    }

    /// Whether the subscribers were online before.
    pub(super) const fn is_disconnect(self) -> bool {
        matches!(self, Self::LacOutage | Self::ProfileOutage)
    }

    /// Whether single subscribers fail in this way every day, so that it is an outage only if no login succeeds.
    pub(crate) const fn is_common(self) -> bool {
        matches!(self, Self::LoginsRejected | Self::CallsFailing)
    }

    /// For how long a failure counts towards raising an outage.
    pub(crate) const fn window_s(self) -> u64 {
        // A LAC may wait for minutes between its attempts.
        if matches!(self, Self::LacCannotConnect) { 900 } else { 120 }
    }

    /// Whether the failures are an outage. `online` counts the unaffected subscribers. `is_learning` means that the
    /// subscribers who always fail, such as suspended ones, are not known yet.
    pub(super) fn is_outage(self, tally: Tally, online: impl Fn() -> u64, is_learning: bool) -> bool {
        let Tally { failed, conclusive, span_s } = tally;
        let is_share =
            |least: u64, percent: u64| failed >= least && failed * 100 >= (failed + online()) * percent;
        match self {
            Self::LacOutage => {
                conclusive >= MANY
                    || is_share(MANY, 50)
                    || is_share(4 * MANY, 10)
                    || failed >= MANY_ON_ANY_LAC
            }
            Self::ProfileOutage => is_share(MANY_IF_COMMON, 50),
            Self::LacCannotConnect => {
                conclusive >= ATTEMPTS || (failed >= UNLISTED_ATTEMPTS && span_s >= UNLISTED_SPAN_S)
            }
            Self::LoginsRejected | Self::CallsFailing => {
                is_share(MANY_IF_COMMON, if is_learning { 2 } else { 0 })
            }
            Self::LoginsUnanswered | Self::PoolExhausted | Self::CallsRefused | Self::SwitchingFailing => {
                failed >= MANY
            }
        }
    }
}

/// Whether so few of an outage's subscribers are left that it is over. Some CPEs never redial.
pub(crate) fn is_nearly_over(left: u64, peak: u64, online: u64) -> bool {
    left <= peak / 10 || ((left < MANY || left <= online / 100) && left <= peak / 3)
}

impl Census {
    /// Counts the online subscribers with which an outage is compared.
    pub(super) fn online(&self, key: &Key) -> u64 {
        if matches!(key.kind, Kind::LacOutage | Kind::CallsFailing) {
            return self.lacs.get(&key.subject).map_or(0, |lac| lac.online);
        }
        let is_included = |lac: &&ConnectedLac| key.kind != Kind::ProfileOutage || lac.profile == key.subject;
        self.lacs.values().filter(is_included).map(|lac| lac.online).sum()
    }
}

/// Returns `HOST@ADDRESS`.
pub(super) fn lac_name(host_name: &[u8], address: IpAddr) -> String {
    let host_name = &host_name[..host_name.len().min(HOST_NAME_BYTES_MAX)];
    format!("{}@{}", names::text(host_name), address.to_canonical())
}

/// Splits a [`lac_name`].
pub(crate) fn host_and_address(lac: &str) -> (&str, &str) {
    lac.rsplit_once('@').unwrap_or((lac, ""))
}
