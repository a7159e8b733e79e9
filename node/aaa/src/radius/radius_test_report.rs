//! Describes what Holdfast would do with a reply, for `holdfast radius test`. The reply is read by the code that reads
//! it for a login.

use holdfast_api::SessionQuota;
use holdfast_config::Config;
use holdfast_config::radius_attributes::dictionary::vendor::{ERX, MICROSOFT, microsoft};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_config::radius_attributes::{Action, AddressingAttribute, RateOrFilterAttribute};
use holdfast_lns::ipv6::Ipv6Offer;
use holdfast_lns::ipv6::cpe_options::DomainName;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::rows::quota::Usage;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use holdfast_telemetry::names;
use serde::Serialize;

use super::attribute_results::{AttributeResult, Outcome};
use super::classification::{ClassifiedAttribute, items};
use super::dry_run::{self, DryRun};
use super::packet::Packet;
use super::quota;
use super::reply::AccessRequestInfo;

/// Attributes whose values are passwords or keys: MS-CHAP-MPPE-Keys, MS-MPPE-Send-Key, MS-MPPE-Recv-Key,
/// ERX-Tunnel-Password and so on.
const SECRET_ATTRIBUTES: [(Option<u32>, u8); 7] = [
    (None, attribute::USER_PASSWORD),
    (None, attribute::TUNNEL_PASSWORD),
    (Some(MICROSOFT), 12),
    (Some(MICROSOFT), microsoft::MPPE_SEND_KEY),
    (Some(MICROSOFT), microsoft::MPPE_RECV_KEY),
    (Some(MICROSOFT), microsoft::MS_CHAP2_SUCCESS),
    (Some(ERX), 9),
];

/// The result of a dry run.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The type of the reply, such as `Access-Accept`.
    pub reply: &'static str,
    /// Every attribute of the reply.
    pub attributes: Vec<AttributeReport>,
    /// What would happen to the login.
    pub result: Verdict,
    /// Why the login would be rejected. Empty if it would be accepted.
    pub reason: String,
    /// What the session would get.
    pub session: Option<GrantedSettings>,
}

/// What would happen to a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Holdfast would accept the login and terminate PPP locally.
    Accepted,
    /// Holdfast would switch the session to another LNS.
    Switched,
    /// The subscriber would not get online.
    Rejected,
}

/// What Holdfast would do with one attribute.
#[derive(Debug, Serialize)]
pub struct AttributeReport {
    /// The attribute's name, in the form that `[aaa] ignore_attributes` accepts.
    pub attribute: String,
    /// Its value, unless that is secret.
    pub value: String,
    /// `applied`, `ignored` or `rejected`.
    pub action: &'static str,
    /// Its effect, or the reason why it has none.
    pub detail: String,
}

/// The settings of a session, after its policies were applied.
#[allow(missing_docs)]
#[derive(Debug, Serialize)]
pub struct GrantedSettings {
    pub switched_to: Vec<String>,
    pub ipv4: String,
    /// The networks and pools of each kind, separated by commas.
    pub link_prefix: String,
    pub delegated_prefix: String,
    pub routes: Vec<String>,
    /// The IPv6 values that the session would not get, each with the reason.
    pub withheld: Vec<String>,
    pub aftr_name: String,
    pub nat64_prefix: String,
    /// The numbers of the options that DHCPv6 would offer.
    pub dhcpv6_options: Vec<u16>,
    pub policy: String,
    /// Empty for the default VRF.
    pub vrf: String,
    pub rate_down_bits_per_second: u64,
    pub rate_up_bits_per_second: u64,
    /// The metric, if a policy has `multi_line`.
    pub line_metric: Option<u32>,
    /// Whether that policy bonds the lines.
    pub is_bonded: bool,
    pub filters: Vec<String>,
    pub filter_rules: Vec<String>,
    pub session_timeout_seconds: u32,
    pub quota: Option<SessionQuota>,
    pub idle_timeout_seconds: u32,
}

/// Reads a verified reply as a login would.
pub fn report(packet: &Packet<'_>, request: &AccessRequestInfo<'_>, config: &Config, lac: &str) -> Report {
    let DryRun { findings, result } = DryRun::of(packet, request, config, lac);
    let report = |finding| {
        let mut report = attribute_report(finding, config.aaa.unknown_policy.as_deref());
        if let (Ok(profile), dry_run::WITHHELD) = (&result, report.detail.as_str()) {
            dry_run::withheld_detail(finding, profile).unwrap_or_default().clone_into(&mut report.detail);
        }
        report
    };
    let (reply, attributes) = match packet.code() {
        Code::ACCESS_ACCEPT => ("Access-Accept", findings.iter().map(report).collect()),
        Code::ACCESS_CHALLENGE => ("Access-Challenge", reject_attribute_reports(packet)),
        _ => ("Access-Reject", reject_attribute_reports(packet)),
    };
    let granted = result.map(|profile| granted(*profile, request)).map_err(|failure| failure.to_string());
    Report {
        reply,
        attributes,
        result: match &granted {
            Ok(session) if session.switched_to.is_empty() => Verdict::Accepted,
            Ok(_) => Verdict::Switched,
            Err(_) => Verdict::Rejected,
        },
        reason: granted.as_ref().err().cloned().unwrap_or_default(),
        session: granted.ok(),
    }
}

fn attribute_report(finding: &AttributeResult<'_>, fallback: Option<&str>) -> AttributeReport {
    let (action, detail) = match (&finding.outcome, fallback) {
        (Outcome::UnknownName(_), Some(policy)) => {
            ("applied", format!("unknown name, so [aaa] unknown_policy applies: {policy}"))
        }
        (Outcome::Applied, _) => ("applied", finding.detail()),
        (Outcome::IgnoredOnPurpose | Outcome::Ignored(_) | Outcome::Invalid(_), _) => {
            ("ignored", finding.detail())
        }
        (Outcome::Rejected(_) | Outcome::UnknownName(_), _) => ("rejected", finding.detail()),
    };
    AttributeReport {
        attribute: finding.item.name.to_string(),
        value: format_value(&finding.item),
        action,
        detail,
    }
}

/// Reports the attributes of an Access-Reject or Access-Challenge. Only their messages reach the subscriber.
fn reject_attribute_reports(packet: &Packet<'_>) -> Vec<AttributeReport> {
    let finding = |item: ClassifiedAttribute<'_>| {
        let outcome = match (item.whole.vendor, item.whole.kind) {
            (None, attribute::REPLY_MESSAGE | attribute::MESSAGE_AUTHENTICATOR) => Outcome::Applied,
            (Some(MICROSOFT), microsoft::MS_CHAP_ERROR) => Outcome::Applied,
            _ => Outcome::Ignored("has no effect in a reply that rejects the login"),
        };
        attribute_report(&AttributeResult { item, outcome }, None)
    };
    items(packet).into_iter().filter(|item| !crate::intercept::is_part_of_order(item)).map(finding).collect()
}

fn granted(profile: SubscriberProfile, request: &AccessRequestInfo<'_>) -> GrantedSettings {
    let pool = |name: &Option<String>| {
        name.as_ref().map_or("default pool".to_owned(), |name| format!("pool {name}"))
    };
    let prefixes = |kind| {
        let all = profile.prefixes_of(kind).map(|source| match source {
            PrefixAssignment::Fixed(net) => net.to_string(),
            PrefixAssignment::Pool(name) => pool(name),
        });
        Vec::from_iter(all).join(", ")
    };
    let ipv4 = match profile.ipv4.as_ref().filter(|_| profile.next.is_empty()) {
        Some(AddressAssignment::Pool(name)) => pool(name),
        Some(AddressAssignment::Fixed(address)) => address.to_string(),
        None => String::new(),
    };
    let options =
        request.context.policies.cpe_options(&profile.grant).filter(|_| profile.has_ipv6()).cloned();
    let offer = Ipv6Offer { options, ..Ipv6Offer::default() };
    let until_expiry = profile
        .grant
        .expires_unix_s
        .map(|date| u32::try_from(date.saturating_sub(request.context.time.unix_s)).unwrap_or(u32::MAX));
    let timeouts = until_expiry.into_iter().chain([profile.grant.session_timeout_s()]);
    GrantedSettings {
        switched_to: profile.next.iter().map(|next| next.endpoint.to_string()).collect(),
        ipv4,
        link_prefix: prefixes(PrefixKind::Link),
        delegated_prefix: prefixes(PrefixKind::Delegated),
        routes: profile.routes.iter().map(|route| route.net.to_string()).collect(),
        withheld: profile.withheld.iter().map(|it| format!("{}: {}", it.value, it.detail)).collect(),
        aftr_name: offer.aftr_name(&profile.grant).map(|name| name.to_string()).unwrap_or_default(),
        nat64_prefix: offer.nat64_prefix().map(|prefix| prefix.to_string()).unwrap_or_default(),
        dhcpv6_options: offer.dhcp_options(&profile.grant).iter().map(|option| option.code).collect(),
        policy: profile.grant.service.policy,
        vrf: profile.grant.vrf.map(|vrf| vrf.name).unwrap_or_default(),
        line_metric: profile.line.metric,
        is_bonded: profile.line.bond.is_some(),
        rate_down_bits_per_second: profile.grant.service.rate_down,
        rate_up_bits_per_second: profile.grant.service.rate_up,
        filters: profile.grant.service.filters,
        filter_rules: profile.grant.service.rules,
        session_timeout_seconds: timeouts.filter(|seconds| *seconds > 0).min().unwrap_or(0),
        quota: profile.grant.quota.map(|limits| quota::report(&limits, Usage::default())),
        idle_timeout_seconds: profile.grant.idle_timeout_s.unwrap_or(0),
    }
}

/// Formats a value according to the type that its action expects. The type of any other attribute is guessed,
/// because there is no dictionary of types.
fn format_value(item: &ClassifiedAttribute<'_>) -> String {
    let a = &item.value;
    let is_pair = !item.name.key().is_empty();
    let lower = item.whole.value.to_ascii_lowercase();
    let mentions = |word: &[u8]| lower.windows(word.len()).any(|part| part == word);
    if SECRET_ATTRIBUTES.contains(&(a.vendor, a.kind))
        || (is_pair && (mentions(b"password") || mentions(b"secret")))
    {
        return "(hidden)".to_owned();
    }
    let typed = match item.action {
        Action::Network(_) if is_pair => None,
        Action::Network(AddressingAttribute::AftrName) => {
            DomainName::from_wire(a.value).map(|name| name.to_string())
        }
        Action::Network(
            AddressingAttribute::Address | AddressingAttribute::Netmask | AddressingAttribute::Dns { .. },
        ) => a.ipv4().map(|value| value.to_string()).ok(),
        Action::Network(AddressingAttribute::Address6 | AddressingAttribute::Dns6 { .. }) => {
            a.ipv6().map(|value| value.to_string()).ok()
        }
        Action::Network(AddressingAttribute::LinkPrefix | AddressingAttribute::DelegatedPrefix) => {
            a.prefix().map(|value| value.to_string()).ok()
        }
        Action::Quota(_)
        | Action::Service(
            RateOrFilterAttribute::Rate(..)
            | RateOrFilterAttribute::PeakRate(_)
            | RateOrFilterAttribute::ZteRate(_)
            | RateOrFilterAttribute::AscendDataRate,
        ) => a.u32().map(|value| value.to_string()).ok(),
        Action::Service(RateOrFilterAttribute::FilterRules) => {
            Some(names::text(a.value).replace("\\x{00}", "; "))
        }
        Action::Tunnel(_) if !is_pair => Some(format_tagged(item)),
        _ => None,
    };
    typed
        .or_else(|| a.text().map(str::to_owned).ok())
        .or_else(|| a.u32().map(|value| value.to_string()).ok())
        .unwrap_or_else(|| hexadecimal(a.value))
}

fn format_tagged(item: &ClassifiedAttribute<'_>) -> String {
    let a = &item.value;
    let is_number = [attribute::TUNNEL_TYPE, attribute::TUNNEL_MEDIUM_TYPE, attribute::TUNNEL_PREFERENCE]
        .contains(&a.kind);
    let (tag, value) = match a.tagged_u24() {
        Ok((tag, number)) if is_number && a.vendor.is_none() => (tag, number.to_string()),
        _ => (a.tagged_octets().0, names::text(a.tagged_octets().1)),
    };
    match tag {
        0 => value,
        tag => format!("{value} (tag {tag})"),
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    if bytes.is_empty() { String::new() } else { format!("0x{}", hex::encode(bytes)) }
}
