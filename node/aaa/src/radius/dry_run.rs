//! Works out what a login would make of a reply, with the login's own code but without its session.

use holdfast_config::Config;
use holdfast_config::radius_attributes::{Action, AddressingAttribute, Family};
use holdfast_lns::rows::mppe;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::mppe::Mode;

use super::attribute_results::{AttributeResult, Outcome};
use super::packet::Packet;
use super::rates_and_filters::AttributeContext;
use super::reply::addresses_dns_and_mtu::AddressAttributeReader;
use super::reply::{self, AccessRequestInfo, LoginDecision};
use crate::authorization::{self, Login, Refusal};

#[derive(Debug)]
pub struct DryRun<'a> {
    /// The outcome of each attribute of an Access-Accept, once the configuration has been applied.
    pub findings: Vec<AttributeResult<'a>>,
    pub result: Result<Box<SubscriberProfile>, Failure>,
}

/// Why the subscriber would not get online.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Reply(String),
    #[error(transparent)]
    Login(Refusal),
}

/// The detail of an attribute whose value the profile lists as withheld.
pub const WITHHELD: &str = "the value is withheld";

impl<'a> DryRun<'a> {
    /// Reads a verified reply. `lac` is the name of the `[[lac]]`.
    pub fn of(packet: &Packet<'a>, request: &AccessRequestInfo<'_>, config: &Config, lac: &str) -> Self {
        let reply::ParsedReply { decision, mut findings, .. } = reply::read(packet, request);
        let result = match decision {
            LoginDecision::Accept(mut profile) => {
                authorize(&mut profile, request, config, lac).map(|()| profile)
            }
            LoginDecision::Refuse(refusal) => Err(Failure::Reply(
                refusal.why.unwrap_or("the server rejected the user name or the password").to_owned(),
            )),
            LoginDecision::Unusable(why) | LoginDecision::UnknownName(_, why) => Err(Failure::Reply(why)),
        };
        for finding in &mut findings {
            if let Some(why) =
                result.as_ref().ok().and_then(|profile| removed_later(finding, profile, config))
            {
                finding.outcome = Outcome::Ignored(why);
            }
        }
        Self { findings, result }
    }
}

fn authorize(
    profile: &mut SubscriberProfile,
    request: &AccessRequestInfo<'_>,
    config: &Config,
    lac: &str,
) -> Result<(), Failure> {
    let mppe = config.lac_named(lac).map(|lac| lac.mppe.mode()).unwrap_or_default();
    if !profile.next.is_empty() {
        let is_required = profile.mppe.max(Some(mppe)) == Some(Mode::Required);
        return (!is_required).ok_or_else(|| Failure::Reply(mppe::REJECT_SWITCHED.to_owned()));
    }
    let AttributeContext { policies, table_version, .. } = request.context;
    let login = Login { config, policies, name: request.name, lac, mppe, is_sequenced: false, table_version };
    authorization::authorize(login, profile, |own| own).map(drop).map_err(Failure::Login)
}

/// Why an attribute with a valid value has no effect in the authorized profile.
fn removed_later(
    finding: &AttributeResult<'_>,
    profile: &SubscriberProfile,
    config: &Config,
) -> Option<&'static str> {
    let (Action::Network(kind), Outcome::Applied) = (finding.item.action, &finding.outcome) else {
        return None;
    };
    let has_no_ipv6 = !profile.has_ipv6() && profile.interface_id.is_none() && profile.withheld.is_empty();
    match kind.family() {
        None if matches!(kind, AddressingAttribute::Mss(_)) && !config.ppp.mss_clamp => {
            Some("lowers only the MTU, because [ppp] mss_clamp is false")
        }
        Some(Family::V4) if !config.login.ipv4 => Some("[login] ipv4 is false"),
        Some(Family::V4) if profile.ipv4.is_none() && kind != AddressingAttribute::Address => {
            Some("the session has no IPv4")
        }
        Some(Family::V4) | None => None,
        Some(Family::V6) if !config.login.ipv6 => Some("[login] ipv6 is false"),
        Some(Family::V6) if has_no_ipv6 => Some(NO_IPV6),
        Some(Family::V6) => withheld_detail(finding, profile).map(|_| WITHHELD),
    }
}

pub(super) const NO_IPV6: &str = "the session has no IPv6 address, prefix or route";

/// Why the profile lacks the network or pool of an attribute.
pub(super) fn withheld_detail<'p>(
    finding: &AttributeResult<'_>,
    profile: &'p SubscriberProfile,
) -> Option<&'p str> {
    let Action::Network(kind) = finding.item.action else { return None };
    profile.withheld.first()?;
    let own = AddressAttributeReader::profile_from_attribute(&finding.item, kind)?;
    let is_kept = own.prefixes.iter().all(|it| profile.prefixes.contains(it))
        && own.routes.iter().all(|it| profile.routes.contains(it));
    let value = own.first_network().filter(|_| !is_kept)?;
    Some(&profile.withheld.iter().rfind(|withheld| withheld.value == value)?.detail)
}
