//! Decides which outages a login, an ended call or a refusal is evidence for or against.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use holdfast_api::support::disconnect_reasons::is_overload;
use holdfast_cluster::records::Why;
use holdfast_config::{Config, LacConfig, LacIpsec};
use holdfast_lns::rows::ethernet;
use holdfast_lns::tunnel::CallRefusal;
use holdfast_telemetry::names;

use super::detector::Input;
use super::evidence::{Caller, Failure};
use super::known_lacs::KnownLacs;
use super::mass_disconnects::Disconnect;
use super::rules::{Kind, lac_name};
use crate::history::CallRecord;

/// The subject of the problems of `[[user]]` logins.
pub(crate) const LOCAL_USERS: &str = "local users";
/// A shorter prefix in `addresses` describes the Internet rather than a carrier's LACs.
const LISTED_PREFIX_MIN: u8 = 8;
/// The refusals that an operator has asked for.
const PLANNED_REFUSALS: [CallRefusal; 4] = [
    CallRefusal::ShuttingDown,
    CallRefusal::NotAllowed,
    CallRefusal::OutgoingCallsOff,
    CallRefusal::NumberNotAllowed,
];

/// What has accepted a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcceptedBy {
    LocalUsers,
    Radius,
    NextLns,
    RadiusAndNextLns,
    /// The session is unverified.
    LacProfile,
}

/// A call or a tunnel, with what is known about its LAC.
#[derive(Debug)]
pub(super) struct Call<'a> {
    config: &'a Config,
    record: &'a CallRecord,
    address: IpAddr,
    lac: String,
    profile: Option<&'a LacConfig>,
    /// Whether the LAC is listed in its profile, or has had several subscribers.
    is_known: bool,
}

impl<'a> Call<'a> {
    /// Returns `None` for sites and pseudowires, which have their own problems.
    pub(super) fn new(config: &'a Config, known: &KnownLacs, record: &'a CallRecord) -> Option<Self> {
        let address = record.lac_address()?;
        let (lac, profile) = (lac_name(&record.lac, address), config.lac(&record.lac, address));
        let is_known = known.contains(&lac) || profile.is_some_and(|profile| is_listed(profile, address));
        let is_subscriber = !record.is_line && !record.user.starts_with(ethernet::PREFIX.as_bytes());
        is_subscriber.then_some(Self { config, record, address, lac, profile, is_known })
    }

    /// Classifies an ended or refused call. `serial` must differ for each.
    pub(super) fn ended(&self, serial: u64) -> Vec<Input> {
        let (record, why) = (self.record, self.record.why());
        let is_planned = PLANNED_REFUSALS
            .iter()
            .any(|it| why == Why::CallRefused && record.detail.ends_with(it.text().as_bytes()));
        let (kinds, is_conclusive): (&[Kind], _) = match () {
            // The problem `mass_redial` stands for these calls.
            () if is_overload(why, &record.detail) => (&[], false),
            () if is_planned || self.profile.is_some_and(|profile| !profile.allowed) => (&[], false),
            () if record.is_lac_turned_away() => self.of_refused_tunnel(),
            () if self.profile.is_none() => (&[], false),
            () if record.was_online() => of_disconnect(why),
            () => (of_failed_login(why), false),
        };
        let is_impersonal = record.is_lac_turned_away()
            || matches!(why, Why::RadiusSilent | Why::NoFreeAddress | Why::LacClosedTunnel)
            || (why == Why::CallRefused && record.user.is_empty());
        let failure = |kind: &Kind| Failure {
            key: kind.of(&self.subject(*kind, matches!(why, Why::WrongPassword | Why::UnknownUser))),
            caller: self.caller(*kind).unwrap_or(Caller::Attempt(serial)),
            at_s: record.over_ms / 1_000,
            why,
            detail: names::text(if is_impersonal { &record.detail } else { &[] }),
            is_conclusive,
        };
        kinds.iter().map(failure).map(Input::Failed).collect()
    }

    /// Returns `None` for a call that was never online.
    pub(super) fn disconnect(&self) -> Option<Disconnect> {
        self.record.was_online().then(|| Disconnect {
            lac: self.lac.clone(),
            profile: self.subject(Kind::ProfileOutage, false),
            why: self.record.why(),
            caller: digest((&self.lac, &self.record.user)),
            online_ms: self.record.online_ms,
        })
    }

    /// Classifies a successful login, for the kinds that `has_failures`.
    pub(super) fn online(&self, by: AcceptedBy, has_failures: impl Fn(Kind) -> bool) -> Vec<Input> {
        let specific: &[Kind] = match by {
            AcceptedBy::LocalUsers => &[Kind::LoginsRejected, Kind::PoolExhausted],
            AcceptedBy::Radius => &[Kind::LoginsRejected, Kind::LoginsUnanswered, Kind::PoolExhausted],
            AcceptedBy::RadiusAndNextLns => {
                &[Kind::LoginsRejected, Kind::LoginsUnanswered, Kind::SwitchingFailing]
            }
            AcceptedBy::LacProfile => &[],
            AcceptedBy::NextLns => &[Kind::SwitchingFailing],
        };
        let success = |kind: &Kind| {
            let key = kind.of(&self.subject(*kind, by == AcceptedBy::LocalUsers));
            Input::Succeeded(key, self.caller(*kind).unwrap_or(Caller::Attempt(u64::MAX)))
        };
        let always = [Kind::LacOutage, Kind::ProfileOutage, Kind::CallsRefused, Kind::CallsFailing];
        always.iter().chain(specific).filter(|kind| has_failures(**kind)).map(success).collect()
    }

    fn of_refused_tunnel(&self) -> (&'static [Kind], bool) {
        let is_configured = match self.profile {
            Some(_) => self.is_known,
            None => self.config.lacs.iter().any(|lac| lac.allowed && lists_address(lac, self.address)),
        };
        let may_be_lac = self.record.why() == Why::LacSecret
            && self.profile.is_some_and(|lac| lac.secret.is_some() && lac.ipsec != LacIpsec::Required);
        (if is_configured || may_be_lac { &[Kind::LacCannotConnect] } else { &[] }, is_configured)
    }

    fn subject(&self, kind: Kind, is_local: bool) -> String {
        let profile = self.profile.map_or("", |profile| &profile.name);
        match kind {
            Kind::LacOutage | Kind::LacCannotConnect | Kind::CallsFailing => self.lac.clone(),
            Kind::ProfileOutage | Kind::PoolExhausted | Kind::CallsRefused | Kind::SwitchingFailing => {
                profile.to_owned()
            }
            Kind::LoginsUnanswered | Kind::LoginsRejected => {
                match self.config.radius_groups(profile, &self.record.user) {
                    groups if is_local || groups.is_empty() => LOCAL_USERS.to_owned(),
                    groups => groups.join(","),
                }
            }
        }
    }

    /// Identifies the subscriber, so that one who keeps redialling counts once.
    fn caller(&self, kind: Kind) -> Option<Caller> {
        let record = self.record;
        let user =
            names::folded(names::without_realm(&record.user, self.config.login.default_realm.as_deref()));
        let line = [&record.circuit_id, &record.remote_id, &record.calling_number]
            .into_iter()
            .find(|id| !id.is_empty());
        let is_trusted = self.is_known || self.profile.is_some_and(|profile| profile.require_challenge);
        match () {
            () if kind == Kind::LacCannotConnect => None,
            () if kind.is_disconnect() => Some(digest(user)),
            // Any host can open such a tunnel, and try many names in it.
            () if !is_trusted => Some(digest(self.address)),
            // Some LACs change the line's ID at each redial.
            () if kind == Kind::LoginsRejected => Some(digest(user)),
            () if kind == Kind::CallsFailing => Some(digest(line.unwrap_or(&user))),
            () if kind == Kind::CallsRefused || user.is_empty() => line.map(digest),
            () => Some(digest((user, line))),
        }
    }
}

/// Whether a profile selects a LAC by more than a wildcard.
pub(super) fn is_listed(profile: &LacConfig, address: IpAddr) -> bool {
    lists_address(profile, address) || profile.host_name.as_str().contains(|it| it != '*' && it != '?')
}

fn lists_address(profile: &LacConfig, address: IpAddr) -> bool {
    profile
        .addresses
        .iter()
        .any(|net| net.prefix_len() >= LISTED_PREFIX_MIN && net.contains(&address.to_canonical()))
}

/// Also returns whether the reason is conclusive. A VPN client closes its tunnel when its user logs out, so that
/// does not count for the profile.
fn of_disconnect(why: Why) -> (&'static [Kind], bool) {
    match why {
        Why::Operator
        | Why::Shutdown
        | Why::RadiusOrder
        | Why::SessionTimeout
        | Why::IdleTimeout
        | Why::Replaced
        | Why::HungUp => (&[], false),
        Why::LacSilent | Why::Internal | Why::Protocol => (&[Kind::LacOutage, Kind::ProfileOutage], true),
        Why::LacClosedTunnel | Why::LacRestarted => (&[Kind::LacOutage], true),
        Why::Silent => (&[Kind::LacOutage, Kind::ProfileOutage], false),
        _ => (&[Kind::LacOutage], false),
    }
}

fn of_failed_login(why: Why) -> &'static [Kind] {
    match why {
        Why::Operator | Why::Shutdown | Why::RadiusOrder | Why::Replaced => &[],
        Why::RadiusSilent => &[Kind::LoginsUnanswered],
        Why::RadiusRefused
        | Why::RadiusUnusable
        | Why::Refused
        | Why::WrongPassword
        | Why::UnknownUser
        | Why::TooManySessions
        | Why::Misconfigured
        | Why::AddressInUse => &[Kind::LoginsRejected],
        Why::NoFreeAddress => &[Kind::PoolExhausted],
        Why::CallRefused | Why::Internal => &[Kind::CallsRefused],
        Why::OnwardSilent => &[Kind::SwitchingFailing],
        _ => &[Kind::CallsFailing],
    }
}

fn digest(value: impl Hash) -> Caller {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    Caller::Known(hasher.finish())
}
