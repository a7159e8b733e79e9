//! Converts an Access-Accept or Access-Reject into a [`SubscriberProfile`] or a rejection, and records the outcome of
//! each attribute.
//!
//! [`holdfast_config::radius_attributes::table`] decides what each attribute does. An attribute that
//! restricts the subscriber and cannot be applied rejects the login. Any other attribute that has no effect
//! is reported.

pub(crate) mod addresses_dns_and_mtu;
pub(crate) mod ipv6;
pub(crate) mod mppe;
mod ms_chap;
pub mod routes;
pub(super) mod switching;

use std::net::SocketAddr;

use holdfast_cluster::limits::IPV6_VERSION;
use holdfast_config::radius_attributes::dictionary::{Code, FRAMED_PROTOCOL_PPP, attribute, service_type};
use holdfast_config::radius_attributes::{
    Action, AddressingAttribute, GrantField, SessionAttribute, StoredValue,
};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use self::addresses_dns_and_mtu::AddressAttributeReader;
use super::attribute_results::{AttributeResult, Outcome};
use super::attributes::Attribute;
use super::classification::{ClassifiedAttribute, items};
use super::packet::Packet;
use super::quota::{self, QuotaCollector};
use super::rates_and_filters::{self, AttributeContext};
use super::stored_values;
use super::unsupported::{self, PART_OF_VOLUME};
use crate::policy::UnknownPolicy;

/// Maximum combined length of the Reply-Messages in bytes, which is what fits into a PAP Ack or Nak
/// (RFC 1334 §2.2.2).
const LONGEST_MESSAGE: usize = 255;

pub(super) const SWITCHED: &str = "the session is switched, so the next LNS provides its service";
const EXPIRED: &str = "the expiry date in WISPr-Session-Terminate-Time has passed";
const OTHER_SERVICE: &str = "accepted for a Service-Type other than Framed";
const OTHER_PROTOCOL: &str = "accepted for a Framed-Protocol other than PPP";

/// Details of the Access-Request that are needed to interpret its reply.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequestInfo<'a> {
    /// The user name as the subscriber sent it.
    pub name: &'a [u8],
    /// The user name as text, under which the user's sessions are counted.
    pub user: &'a str,
    /// Whether the login uses MS-CHAPv2, in which case an Access-Accept must prove that the server has the
    /// password.
    pub ms_chap: bool,
    /// The server group that received the request.
    pub group: &'a str,
    /// Whether the reply may switch the session to another LNS.
    pub passes_on: bool,
    /// Recognizes the endpoints that lead here.
    pub this_lns: &'a dyn OwnEndpoints,
    /// The configuration for interpreting attributes.
    pub context: AttributeContext<'a>,
}

/// Tells whether a tunnel endpoint in a reply is this LNS.
pub trait OwnEndpoints: std::fmt::Debug {
    fn has(&self, endpoint: &LnsAddressOrHostname) -> bool;
}

impl<const N: usize> OwnEndpoints for [SocketAddr; N] {
    fn has(&self, endpoint: &LnsAddressOrHostname) -> bool {
        endpoint.address().is_some_and(|address| self.contains(&address))
    }
}

/// The interpreted reply to an Access-Request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedReply<'a> {
    /// What happens to the login.
    pub decision: LoginDecision,
    /// The outcome of each attribute of an Access-Accept.
    pub findings: Vec<AttributeResult<'a>>,
    /// Whether [`crate::intercept::read`] finds anything. Such attributes are not among the findings.
    pub has_intercept_order: bool,
}

/// What happens to a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginDecision {
    /// The subscriber is accepted.
    Accept(Box<SubscriberProfile>),
    /// The server has refused the subscriber.
    Refuse(AccessRejectReason),
    /// The server has accepted the subscriber on terms that Holdfast cannot apply. The text names the attribute.
    Unusable(String),
    /// The server names a policy or filter that the configuration does not have. The text names the attribute.
    UnknownName(UnknownPolicy, String),
}

/// Why the server has refused a subscriber.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRejectReason {
    /// The message for the subscriber.
    pub message: Vec<u8>,
    /// The `E=` number of MS-CHAP.
    pub ms_chap_error: Option<u16>,
    /// The reason for the log, unless the reply was a plain Access-Reject.
    pub why: Option<&'static str>,
}

/// Interprets a verified reply.
pub fn read<'a>(packet: &Packet<'a>, request: &AccessRequestInfo<'_>) -> ParsedReply<'a> {
    let why = match packet.code() {
        Code::ACCESS_ACCEPT => return read_accept(packet, request),
        Code::ACCESS_CHALLENGE => {
            Some("the server sent an Access-Challenge, which PAP and CHAP cannot answer")
        }
        _ => None,
    };
    ParsedReply {
        decision: LoginDecision::Refuse(refusal(packet, why)),
        findings: Vec::new(),
        has_intercept_order: false,
    }
}

fn read_accept<'a>(packet: &Packet<'a>, request: &AccessRequestInfo<'_>) -> ParsedReply<'a> {
    let finding = |item: ClassifiedAttribute<'a>| AttributeResult {
        outcome: match (item.action, request.context.settings) {
            (Action::Tunnel(_), settings) if !settings.ignores_switching(&item.name) => Outcome::Applied,
            (_, settings) if settings.ignores(&item.name) => Outcome::IgnoredOnPurpose,
            _ => Outcome::Applied,
        },
        item,
    };
    let mut items = items(packet);
    let has_intercept_order =
        items.extract_if(.., |item| crate::intercept::is_part_of_order(item)).count() > 0;
    let mut findings = Vec::from_iter(items.into_iter().map(finding));
    let mut profile = SubscriberProfile {
        user: request.user.to_owned(),
        next: switching::read(&mut findings, request),
        ..SubscriberProfile::default()
    };
    profile.grant.identity.server_group = request.group.to_owned();
    let is_switched = !profile.next.is_empty();
    let (mut service, mut network) =
        (rates_and_filters::RateAndFilterCollector::new(request.context), AddressAttributeReader::default());
    let mut volume = QuotaCollector::default();
    let mut mppe = mppe::MppeCollector::default();
    for (index, AttributeResult { item, outcome }) in findings.iter_mut().enumerate() {
        if *outcome != Outcome::Applied {
            continue;
        }
        let as_service = if is_switched {
            None
        } else {
            super::vrf_names::read(item, request.context.policies, &mut profile.vrf)
                .or_else(|| service.take(index, item))
        };
        *outcome = match (item.action, as_service) {
            (_, Some(rejected @ Outcome::Rejected(_))) => rejected,
            (Action::Session(kind), _) => apply_session_attribute(&mut profile, &item.value, kind, request),
            (Action::Stored(stored), _) => {
                apply_stored_value(&mut profile, stored, &item.value, request.context)
            }
            (Action::Tunnel(_), _) => Outcome::Applied,
            (Action::Quota(kind), None) => volume.take(item, kind),
            // A quota also applies to a switched session, so it is not left to the next LNS.
            (Action::Unsupported(kind), None) if quota::is_unreadable(item) => {
                unsupported::outcome(item, kind)
            }
            (
                Action::Network(_)
                | Action::Vrf
                | Action::Service(_)
                | Action::Mppe(_)
                | Action::Unsupported(_),
                _,
            ) if is_switched => Outcome::Ignored(SWITCHED),
            (Action::Network(AddressingAttribute::AftrName), _)
                if request.context.table_version < IPV6_VERSION =>
            {
                Outcome::Ignored(stored_values::NOT_FINALIZED)
            }
            (Action::Network(kind), _) => network.apply(index, item, kind, &mut profile),
            (Action::Vrf, _) => Outcome::Applied,
            (Action::Mppe(kind), _) => mppe.add_attribute(index, &item.value, kind),
            (_, Some(outcome)) => outcome,
            (Action::Unsupported(kind), None) => unsupported::outcome(item, kind),
            (Action::Ignore | Action::Harmless | Action::Service(_), None) => Outcome::Ignored(item.effect),
        };
    }
    let requested = service.finish(&mut findings);
    (profile.grant.service, profile.policy_down) = (requested.service, requested.policy_down);
    network.finish(&mut profile, &mut findings);
    ipv6::withhold_invalid(&mut profile, &findings);
    mppe.finish(&mut profile, &mut findings);
    let limits = volume.finish(&mut findings).unwrap_or_default();
    profile.grant.quota = limits.applied(None).map(Box::new);
    unsupported::join_volumes(&mut findings);
    profile.message.truncate(LONGEST_MESSAGE);
    let decision = decide(packet, request, profile, &findings);
    ParsedReply { decision, findings, has_intercept_order }
}

fn decide(
    packet: &Packet<'_>,
    request: &AccessRequestInfo<'_>,
    profile: SubscriberProfile,
    findings: &[AttributeResult<'_>],
) -> LoginDecision {
    let has_fallback = request.context.policies.has_fallback();
    let refused = findings.iter().find_map(|finding| match &finding.outcome {
        // An Accept for a service that Holdfast does not offer is treated as a Reject (RFC 2865 §5.6, §5.7).
        Outcome::Rejected(why @ (OTHER_SERVICE | OTHER_PROTOCOL)) => {
            Some(LoginDecision::Refuse(refusal(packet, Some(why))))
        }
        // Report a normal rejection: the reply is valid, but the account has expired.
        Outcome::Rejected(EXPIRED) => Some(LoginDecision::Refuse(AccessRejectReason {
            why: Some(EXPIRED),
            ..AccessRejectReason::default()
        })),
        Outcome::Rejected(PART_OF_VOLUME) => None,
        Outcome::Rejected(_) => Some(LoginDecision::Unusable(finding.to_string())),
        Outcome::UnknownName(name) if !has_fallback => {
            Some(LoginDecision::UnknownName(name.clone(), finding.to_string()))
        }
        _ => None,
    });
    // A switched session needs no MS-CHAP2-Success, because the next LNS authenticates it.
    let lacks_proof = request.ms_chap && profile.next.is_empty() && profile.ms_chap_success.is_none();
    match refused {
        Some(decision) => decision,
        None if lacks_proof => {
            LoginDecision::Unusable("MS-CHAP2-Success: missing, but required for MS-CHAPv2".to_owned())
        }
        None => LoginDecision::Accept(Box::new(profile)),
    }
}

fn apply_stored_value(
    profile: &mut SubscriberProfile,
    stored: &StoredValue,
    a: &Attribute<'_>,
    context: AttributeContext<'_>,
) -> Outcome {
    match (stored_values::read(&mut profile.grant, stored, a, context), &stored.field) {
        (Err(wrong), _) if stored.restricts => Outcome::rejected(wrong),
        (Err(wrong), _) => Outcome::invalid(wrong),
        (Ok(()), GrantField::Deadline(field)) if *field(&mut profile.grant) <= Some(context.time.unix_s) => {
            Outcome::Rejected(EXPIRED)
        }
        (Ok(()), _) => Outcome::Applied,
    }
}

/// Applies an attribute about the session as a whole.
fn apply_session_attribute(
    profile: &mut SubscriberProfile,
    a: &Attribute<'_>,
    kind: SessionAttribute,
    request: &AccessRequestInfo<'_>,
) -> Outcome {
    let is_switched = !profile.next.is_empty();
    let identity = &mut profile.grant.identity;
    let mut take = || {
        match kind {
            SessionAttribute::Envelope => {}
            SessionAttribute::ServiceType => match a.u32().map_err(Outcome::rejected)? {
                service_type::FRAMED => {}
                // Cisco marks a tunnel profile with Service-Type Outbound.
                service_type::OUTBOUND if is_switched => {}
                _ => return Err(Outcome::Rejected(OTHER_SERVICE)),
            },
            SessionAttribute::FramedProtocol => match a.u32().map_err(Outcome::rejected)? {
                FRAMED_PROTOCOL_PPP => {}
                _ => return Err(Outcome::Rejected(OTHER_PROTOCOL)),
            },
            SessionAttribute::UserName if a.value == request.name => {}
            SessionAttribute::UserName => identity.accounted_user = a.value.to_vec(),
            SessionAttribute::Class => profile.grant.classes.push(a.value.to_vec()),
            SessionAttribute::State => identity.state = a.value.to_vec(),
            SessionAttribute::ReplyMessage => profile.message.extend_from_slice(a.value),
            SessionAttribute::TerminationAction => {
                identity.termination_action = a.u32().map_err(Outcome::invalid)?;
                if identity.termination_action != 0 {
                    return Err(Outcome::Ignored(
                        "the session ends at its timeout and is not reauthenticated",
                    ));
                }
            }
            SessionAttribute::MsChapSuccess if is_switched => return Err(Outcome::Ignored(SWITCHED)),
            SessionAttribute::MsChapSuccess if !request.ms_chap => {
                return Err(Outcome::Ignored("the login did not use MS-CHAPv2"));
            }
            SessionAttribute::MsChapSuccess => {
                profile.ms_chap_success = Some(ms_chap::success(a).map_err(Outcome::rejected)?)
            }
        }
        Ok(())
    };
    take().err().unwrap_or(Outcome::Applied)
}

fn refusal(packet: &Packet<'_>, why: Option<&'static str>) -> AccessRejectReason {
    let ms_chap = ms_chap::error(packet);
    let messages = packet.all(attribute::REPLY_MESSAGE);
    let mut message: Vec<u8> = messages.flat_map(|a| a.value).copied().take(LONGEST_MESSAGE).collect();
    if let Some(error) = ms_chap.as_ref().filter(|_| message.is_empty()) {
        message.clone_from(&error.message);
    }
    AccessRejectReason { message, ms_chap_error: ms_chap.map(|error| error.code), why }
}

#[cfg(test)]
mod fail_closed_tests;
#[cfg(test)]
mod tests;
