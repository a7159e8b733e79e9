//! Reads the changes that a CoA-Request or Disconnect-Request asks for (RFC 5176 §3.2, §3.3). Either all changes apply
//! or none does.
//!
//! An attribute in the request replaces all values that the session had for it, and an absent attribute leaves them
//! unchanged. Rate limits are treated separately, whichever attribute carries them: a Filter-Id with a rate leaves the
//! filters unchanged, and a Filter-Id with a name leaves the rate limits unchanged.

use holdfast_config::radius_attributes::dictionary::{FRAMED_PROTOCOL_PPP, attribute, service_type};
use holdfast_config::radius_attributes::{Action, RateOrFilterAttribute, SessionAttribute};
use holdfast_lns::rows::vrf::VrfSettings;
use holdfast_lns::session_change::SessionSettingsChange;

use super::ack_nak::{ErrorCause, NakReason};
use super::acl_merge::ReplacedFilterScopes;
use super::immutable_attributes::{is_constant, is_repeatable};
use super::session_match::is_identification_attribute;
use crate::intercept::is_part_of_order;
use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::classification::{ClassifiedAttribute, items};
use crate::radius::quota::QuotaCollector;
use crate::radius::rates_and_filters::{self, AttributeContext, RequestedRatesAndFilters};
use crate::radius::{Attribute, AttributeValueError, Packet};
use crate::radius::{stored_values, vrf_names};

/// Maximum Class attributes per session. A request with more is rejected.
const CLASSES_MAX: usize = 16;

const UNCHANGEABLE: &str = "cannot be changed in an active session";
const OTHER_SERVICE: &str = "must be Framed-User";

/// A parsed CoA or Disconnect request.
#[derive(Debug)]
pub struct ParsedRequest<'a> {
    /// The requested change, or the reason to reject the request.
    pub change: Result<SessionSettingsChange, NakReason>,
    /// The directions and address families that the request's access lists cover.
    pub replaced: ReplacedFilterScopes,
    /// The outcome of each attribute, except those that only identify the session.
    pub findings: Vec<AttributeResult<'a>>,
    /// The attributes that cannot change, and are accepted only if they repeat the session's current value.
    /// [`super::immutable_attributes::check`] must still compare them.
    pub repeated: Vec<ClassifiedAttribute<'a>>,
}

/// Parses the changes in a CoA-Request.
pub fn parse_coa<'a>(packet: &Packet<'a>, context: AttributeContext<'_>) -> ParsedRequest<'a> {
    let (mut change, mut service) =
        (SessionSettingsChange::default(), rates_and_filters::RateAndFilterCollector::new(context));
    let (mut repeated, mut volume) = (Vec::new(), QuotaCollector::default());
    let mut findings = collect_results(packet, context, |index, item| {
        match (service.take(index, item), item.action) {
            // Reject instead of ignoring, because an ACK would wrongly confirm the change.
            (Some(Outcome::Ignored(why)), Action::Service(RateOrFilterAttribute::OptionalFilter)) => {
                Outcome::Rejected(why)
            }
            (Some(Outcome::Ignored(_)), _) => Outcome::Rejected(UNCHANGEABLE),
            (Some(outcome), _) => outcome,
            (None, _) if is_repeatable(item) => {
                repeated.push(item.clone());
                Outcome::Applied
            }
            (None, Action::Quota(kind)) => volume.take(item, kind),
            // Until the table can store it, it is as harmless as in the previous release.
            (None, Action::Stored(stored)) if !stored.restricts && context.table_version < stored.since => {
                Outcome::Ignored(stored_values::NOT_FINALIZED)
            }
            (None, Action::Stored(stored)) if stored.is_changeable => {
                stored_values::read(&mut change.grant, stored, &item.value, context)
                    .map_or_else(Outcome::rejected, |()| Outcome::Applied)
            }
            (None, Action::Session(kind)) => {
                read_session_attribute(&mut change, &item.value, kind).unwrap_or_else(Outcome::rejected)
            }
            (None, _) => Outcome::Rejected(UNCHANGEABLE),
        }
    });
    change.quota = volume.finish(&mut findings);
    let wanted = service.finish(&mut findings);
    let replaced = replaced_scopes(&wanted, context);
    let change = with_service(change, wanted);
    let change = match first_rejection(&findings) {
        Some(refusal) => Err(refusal),
        None if change.is_empty() && repeated.is_empty() => Err(NakReason::new(
            ErrorCause::MissingAttribute,
            "the request has no attribute that changes the session",
        )),
        None => Ok(change),
    };
    ParsedRequest { change, replaced, findings, repeated }
}

/// Parses a Disconnect-Request. The only change that it can carry is new Class attributes for the Stop
/// record.
pub fn parse_disconnect<'a>(packet: &Packet<'a>, context: AttributeContext<'_>) -> ParsedRequest<'a> {
    let (mut change, mut repeated) = (SessionSettingsChange::default(), Vec::new());
    let findings = collect_results(packet, context, |_, item| {
        match (item.whole.vendor, item.whole.kind) {
            (None, attribute::CLASS) => {
                read_session_attribute(&mut change, &item.value, SessionAttribute::Class)
                    .unwrap_or_else(Outcome::rejected)
            }
            (None, attribute::ACCT_TERMINATE_CAUSE) => Outcome::Applied,
            // A quota ends with its session, whatever its value.
            _ if matches!(item.action, Action::Quota(_)) => Outcome::Applied,
            // Billing systems repeat the plan.
            _ if let Action::Stored(stored) = item.action
                && stored.is_changeable
                && !stored.restricts =>
            {
                Outcome::Applied
            }
            _ if is_repeatable(item) => {
                repeated.push(item.clone());
                Outcome::Applied
            }
            _ => Outcome::Rejected(UNCHANGEABLE),
        }
    });
    let change = first_rejection(&findings).map_or(Ok(change), Err);
    ParsedRequest { change, replaced: ReplacedFilterScopes::default(), findings, repeated }
}

/// Calls `take` for each attribute that requests a change, and collects the outcomes.
fn collect_results<'a>(
    packet: &Packet<'a>,
    context: AttributeContext<'_>,
    mut take: impl FnMut(usize, &ClassifiedAttribute<'a>) -> Outcome,
) -> Vec<AttributeResult<'a>> {
    let finding = |(index, item): (usize, ClassifiedAttribute<'a>)| AttributeResult {
        outcome: match context.settings.ignores(&item.name) {
            true => Outcome::IgnoredOnPurpose,
            false if vrf_names::read(&item, context.policies, &mut VrfSettings::default()).is_some() => {
                Outcome::Rejected(UNCHANGEABLE)
            }
            false => take(index, &item),
        },
        item,
    };
    let items = items(packet).into_iter().filter(|item| !changes_nothing(item));
    items.enumerate().map(finding).collect()
}

/// Whether the request has an intercept order, and no other change.
pub fn is_only_intercept(packet: &Packet<'_>) -> bool {
    let items = items(packet);
    items.iter().any(is_part_of_order)
        && items.iter().all(|item| changes_nothing(item) || item.action == Action::Vrf)
}

/// An intercept order counts as no change, because [`crate::intercept`] reads it.
fn changes_nothing(item: &ClassifiedAttribute<'_>) -> bool {
    let is_of_the_packet = matches!(
        item.action,
        Action::Session(
            SessionAttribute::Envelope | SessionAttribute::State | SessionAttribute::ReplyMessage
        )
    );
    let is_standard = item.whole.vendor.is_none();
    is_of_the_packet
        || is_constant(item)
        || is_part_of_order(item)
        || (is_standard && (is_identification_attribute(item.whole.kind) || item.whole.value.is_empty()))
}

/// Returns the NAK reason for the first rejected attribute. Unknown policy and filter names are checked later
/// by [`crate::Policies::complete_change`].
fn first_rejection(findings: &[AttributeResult<'_>]) -> Option<NakReason> {
    findings.iter().find_map(|finding| {
        let cause = match finding.outcome {
            Outcome::Rejected(UNCHANGEABLE) => ErrorCause::UnsupportedAttribute,
            Outcome::Rejected(OTHER_SERVICE) => ErrorCause::UnsupportedService,
            Outcome::Rejected(_) => ErrorCause::InvalidAttributeValue,
            _ => return None,
        };
        Some(NakReason::new(cause, finding.to_string()))
    })
}

fn read_session_attribute(
    change: &mut SessionSettingsChange,
    a: &Attribute<'_>,
    kind: SessionAttribute,
) -> Result<Outcome, AttributeValueError> {
    match kind {
        SessionAttribute::ServiceType if a.u32()? != service_type::FRAMED => {
            return Err(a.wrong(OTHER_SERVICE));
        }
        SessionAttribute::FramedProtocol if a.u32()? != FRAMED_PROTOCOL_PPP => {
            return Err(a.wrong("must be PPP"));
        }
        SessionAttribute::ServiceType | SessionAttribute::FramedProtocol => {}
        SessionAttribute::Class => {
            let classes = change.classes.get_or_insert_default();
            classes.push(a.value.to_vec());
            if classes.len() > CLASSES_MAX {
                return Err(a.wrong("a session may have at most 16 Class attributes"));
            }
        }
        _ => return Err(a.wrong(UNCHANGEABLE)),
    }
    Ok(Outcome::Applied)
}

fn replaced_scopes(
    RequestedRatesAndFilters { service, policy_down, lists, .. }: &RequestedRatesAndFilters,
    context: AttributeContext<'_>,
) -> ReplacedFilterScopes {
    // A QoS attribute replaces all filters with those of its policy.
    let names_policy = !service.policy.is_empty() || !policy_down.is_empty();
    let named = service.filters.iter().filter(|_| !names_policy);
    ReplacedFilterScopes {
        filters: named.filter_map(|name| Some(context.policies.resolve(name)?.1)).collect(),
        rules: lists.clone(),
    }
}

fn with_service(
    change: SessionSettingsChange,
    RequestedRatesAndFilters { service, policy_down, up, down, .. }: RequestedRatesAndFilters,
) -> SessionSettingsChange {
    let named = |policy: String| Some(policy).filter(|policy| !policy.is_empty());
    let listed = |list: Vec<String>| Some(list).filter(|list| !list.is_empty());
    SessionSettingsChange {
        policy: named(service.policy),
        policy_down: named(policy_down),
        filters: listed(service.filters),
        rules: listed(service.rules),
        rate_up: up.map(|limit| limit.rate),
        rate_down: down.map(|limit| limit.rate),
        // A new rate without a burst has the default burst, not the old one.
        burst_up: up.map(|limit| limit.burst),
        burst_down: down.map(|limit| limit.burst),
        ..change
    }
}

#[cfg(test)]
mod tests {
    use holdfast_config::radius_attributes::dictionary::Code;

    use super::*;
    use crate::fixtures::encoded;
    use crate::radius::Builder;

    fn parse_request(
        read: for<'a> fn(&Packet<'a>, AttributeContext<'_>) -> ParsedRequest<'a>,
        fill: impl FnOnce(&mut Builder),
    ) -> Result<SessionSettingsChange, ErrorCause> {
        let octets = encoded(Code::COA_REQUEST, |b| {
            fill(b.text(1, "bob").octets(33, b"p").octets(24, b"s").u32(55, 7).u32(5, 9))
        });
        let packet = Packet::parse(&octets).expect("well-formed");
        read(&packet, AttributeContext::default()).change.map_err(|refusal| refusal.cause)
    }

    fn coa(fill: impl FnOnce(&mut Builder)) -> Result<SessionSettingsChange, ErrorCause> {
        parse_request(parse_coa, fill)
    }

    fn rates(up: u64, down: u64) -> SessionSettingsChange {
        let nonzero = |rate| Some(rate).filter(|rate| *rate > 0);
        SessionSettingsChange {
            rate_up: nonzero(up),
            rate_down: nonzero(down),
            burst_up: nonzero(up).map(|_| 0),
            burst_down: nonzero(down).map(|_| 0),
            ..SessionSettingsChange::default()
        }
    }

    #[test]
    fn all_changeable_attributes_are_parsed() {
        let change = coa(|b| {
            b.u32(27, 3600).u32(28, 0).u32(85, 5).u32(6, 2).u32(7, 1);
            b.octets(25, b"gold")
                .octets(25, b"\x00\x01")
                .text(11, "garden")
                .text(11, "no-smtp")
                .text(92, "deny in ip from any to any");
            b.vendor(4874, 26, b"slow");
        });
        let expected = SessionSettingsChange {
            policy: Some("slow".to_owned()),
            filters: Some(vec!["garden".to_owned(), "no-smtp".to_owned()]),
            rules: Some(vec!["deny in ip from any to any".to_owned()]),
            grant: holdfast_cluster::records::Grant {
                session_timeout_s: Some(3600),
                idle_timeout_s: Some(0),
                interim_interval_s: Some(60),
                ..Default::default()
            },
            classes: Some(vec![b"gold".to_vec(), vec![0, 1]]),
            ..SessionSettingsChange::default()
        };
        assert_eq!(change, Ok(expected));
    }

    #[test]
    fn rate_limits_are_parsed_from_all_vendor_formats() {
        let million = 1_000_000;
        assert_eq!(coa(|b| _ = b.text(11, "20M/5M")), Ok(rates(5 * million, 20 * million)));
        assert_eq!(coa(|b| _ = b.vendor(14122, 8, &2_000_000_u32.to_be_bytes())), Ok(rates(0, 2 * million)));
        assert_eq!(coa(|b| _ = b.vendor(14988, 8, b"1M/2M")), Ok(rates(million, 2 * million)));
        let command = b"lcp:interface-config#1=rate-limit input 3000000 9000";
        let change = coa(|b| _ = b.vendor(9, 1, command)).map(|change| (change.rate_up, change.burst_up));
        assert_eq!(change, Ok((Some(3 * million), Some(9000))));
    }

    #[test]
    fn vendor_filter_attributes_are_parsed() {
        let filters = |change: Result<SessionSettingsChange, _>| change.map(|change| change.filters);
        let garden = Ok(Some(vec!["garden".to_owned()]));
        assert_eq!(filters(coa(|b| _ = b.vendor(4874, 10, b"garden").vendor(4874, 11, b"garden"))), garden);
        assert_eq!(filters(coa(|b| _ = b.vendor(9, 57, b"garden"))), garden);
        let many = coa(|b| {
            for number in 0..17 {
                b.vendor(9, 57, format!("acl-{number}").as_bytes());
            }
        });
        assert_eq!(many, Err(ErrorCause::InvalidAttributeValue));
    }

    /// A request with one valid and one unknown attribute changes nothing.
    #[test]
    fn s_158_one_unknown_attribute_rejects_the_whole_request() {
        let unknown = Err(ErrorCause::UnsupportedAttribute);
        assert_eq!(coa(|b| _ = b.u32(27, 60).octets(200, b"x")), unknown);
        assert_eq!(coa(|b| _ = b.octets(200, b"x").u32(27, 60)), unknown);
        assert_eq!(coa(|b| _ = b.u32(27, 60).vendor(99_999, 1, b"x")), unknown);
        assert_eq!(coa(|b| _ = b.u32(27, 60).vendor(9, 1, b"ip:vrf-id=a")), unknown);
        assert_eq!(
            coa(|b| _ = b.u32(27, 60).vendor(14988, 19, b"nowhere")),
            Err(ErrorCause::InvalidAttributeValue)
        );
        assert_eq!(
            coa(|b| _ = b.u32(27, 60).octets(26, &[0, 0, 1, 55, 1, 0])),
            unknown,
            "unrecognised format"
        );
        let known = [&[0, 0, 0x37, 0x2a, 8, 6][..], &2_000_000_u32.to_be_bytes()].concat();
        let with = |tail: &[u8]| coa(|b| _ = b.octets(26, &[&known, tail].concat()));
        assert!(with(&[]).is_ok());
        // An unknown sub-attribute, and malformed ones: no length, a length beyond the end, and no value.
        for tail in [&[77, 3, 1][..], &[77], &[77, 9, 1], &[77, 2]] {
            assert_eq!(with(tail), unknown, "{tail:?}");
        }
    }

    #[test]
    fn cisco_access_lists_are_parsed() {
        let named = coa(|b| _ = b.vendor(9, 1, b"ip:inacl=garden")).expect("a name");
        assert_eq!((named.filters, named.rules), (Some(vec!["garden.in".to_owned()]), None));
        let listed = coa(|b| _ = b.vendor(9, 1, b"ip:outacl#1=deny ip any any")).expect("a list");
        let rules = ["deny out ip from any to any", "permit both ip from any to any"];
        assert_eq!((listed.filters, listed.rules), (None, Some(rules.map(str::to_owned).to_vec())));
        assert_eq!(
            coa(|b| _ = b.vendor(9, 1, b"ip:inacl#1=deny ip any any tos 1")),
            Err(ErrorCause::InvalidAttributeValue)
        );
    }

    #[test]
    fn attribute_configured_as_ignored_causes_no_nak() {
        let settings = holdfast_config::AttributeSettings {
            ignored: vec!["Framed-Pool".parse().expect("a name")],
            rates: Vec::new(),
        };
        let context = AttributeContext { settings: &settings, ..AttributeContext::default() };
        let octets =
            encoded(Code::COA_REQUEST, |b| _ = b.text(1, "bob").text(88, "other-pool").text(25, "gold"));
        let packet = Packet::parse(&octets).expect("well-formed");
        for read in [parse_coa, parse_disconnect] {
            let classes = read(&packet, context).change.map(|change| change.classes);
            assert_eq!(classes, Ok(Some(vec![b"gold".to_vec()])));
        }
    }

    #[test]
    fn a_rate_of_0_lifts_the_limit() {
        let up = coa(|b| _ = b.vendor(14122, 7, &[0; 4])).expect("a rate");
        assert_eq!((up.rate_up, up.rate_down), (Some(0), None));
        let both = coa(|b| _ = b.text(11, "0/0")).expect("rates");
        assert_eq!((both.rate_up, both.rate_down), (Some(0), Some(0)));
    }

    #[test]
    fn invalid_requests_get_the_matching_error_cause() {
        let wrong = Err(ErrorCause::InvalidAttributeValue);
        assert_eq!(coa(|b| _ = b.octets(27, &[1])), wrong);
        assert_eq!(coa(|b| _ = b.u32(7, 2)), wrong);
        assert_eq!(coa(|b| _ = b.text(11, "0/999999999")), wrong, "not a rate");
        assert_eq!(coa(|b| _ = b.vendor(14122, 7, &[0, 0, 0, 9])), wrong);
        assert_eq!(coa(|b| _ = b.octets(11, b"\xff")), wrong);
        assert_eq!(coa(|b| (0..17).for_each(|n| _ = b.text(11, &format!("f{n}")))), wrong);
        assert_eq!(coa(|b| (0..17).for_each(|_| _ = b.text(25, "c"))), wrong);
        assert_eq!(coa(|b| _ = b.u32(6, 17)), Err(ErrorCause::UnsupportedService));
        assert_eq!(coa(|b| _ = b.u32(6, 1)), Err(ErrorCause::UnsupportedService));
        assert_eq!(coa(|_| ()), Err(ErrorCause::MissingAttribute));
    }

    #[test]
    fn value_that_the_table_cannot_store_yet_fails_a_request_only_if_it_restricts() {
        fn before_finalization<'a>(packet: &Packet<'a>, context: AttributeContext<'_>) -> ParsedRequest<'a> {
            parse_coa(packet, AttributeContext { table_version: 1, ..context })
        }
        let change = parse_request(before_finalization, |b| _ = b.text(25, "gold").u32(85, 600));
        assert_eq!(
            change.map(|it| (it.classes, it.grant.interim_interval_s)),
            Ok((Some(vec![b"gold".to_vec()]), None))
        );
        let change = parse_request(before_finalization, |b| _ = b.text(25, "gold").u32(27, 600));
        assert_eq!(change, Err(ErrorCause::InvalidAttributeValue));
    }

    #[test]
    fn disconnect_request_can_change_only_class() {
        let parse = |fill: fn(&mut Builder)| parse_request(parse_disconnect, fill);
        assert_eq!(parse(|b| _ = b.u32(49, 6).text(18, "bye")), Ok(SessionSettingsChange::default()));
        let classes = parse(|b| _ = b.text(25, "last")).map(|change| change.classes);
        assert_eq!(classes, Ok(Some(vec![b"last".to_vec()])));
        assert_eq!(parse(|b| _ = b.u32(85, 600)), Ok(SessionSettingsChange::default()));
        assert_eq!(parse(|b| _ = b.u32(27, 60)), Err(ErrorCause::UnsupportedAttribute));
        assert_eq!(
            parse(|b| _ = b.u32(6, 17)),
            Err(ErrorCause::UnsupportedAttribute),
            "405 is never for a Disconnect"
        );
    }
}
