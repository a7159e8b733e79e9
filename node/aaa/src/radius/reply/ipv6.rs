//! Parses the IPv6 addresses, prefixes and pools in an Access-Accept, and the name of the DS-Lite tunnel endpoint.

use holdfast_cluster::records::WithheldCause;
use holdfast_config::radius_attributes::{Action, AddressingAttribute as Kind, Family};
use holdfast_lns::ipv6::cpe_options::DomainName;
use holdfast_lns::rows::ipv6::{LINK_LENGTH, PrefixKind, is_address};
use holdfast_lns::subscriber_profile::{PrefixAssignment, SubscriberProfile};
use ipnet::Ipv6Net;

use super::addresses_dns_and_mtu::{FIXED_INSTEAD, OTHER_POOL, host};
use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::classification::ClassifiedAttribute;
use crate::radius::{Attribute, AttributeValueError};

/// The networks and pools of a reply, each with its attribute's index in the list of [`AttributeResult`]s.
#[derive(Debug, Default)]
pub(super) struct Ipv6AttributeReader(Vec<(Purpose, PrefixAssignment, usize)>);

/// What a network or a pool is for, in the order in which a session lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Link,
    Address,
    Delegated,
}

/// Reads the network or the pool's name in an attribute.
pub(crate) fn source(
    item: &ClassifiedAttribute<'_>,
    kind: Kind,
) -> Result<PrefixAssignment, AttributeValueError> {
    let net: Ipv6Net = match kind {
        Kind::Address6 => item.binary_or_text(Attribute::ipv6, "must be an IPv6 address")?.into(),
        // The words after the prefix of a Cisco pair are lifetimes and flags, for which Holdfast has its own.
        Kind::LinkPrefix | Kind::DelegatedPrefix => {
            item.binary_or_text(Attribute::prefix, "must be an IPv6 prefix")?
        }
        _ => return Ok(PrefixAssignment::Pool(Some(item.value.text()?.to_owned()))),
    };
    let first = net.network();
    match host(&item.value, first).is_err() || first.is_unicast_link_local() {
        true => Err(item.value.wrong("must be a unicast address or prefix that is not link-local")),
        false => Ok(PrefixAssignment::Fixed(net.trunc())),
    }
}

impl Ipv6AttributeReader {
    pub(super) fn add(&mut self, index: usize, kind: Kind, source: PrefixAssignment) {
        let purpose = match kind {
            Kind::DelegatedPrefix | Kind::DelegatedPool => Purpose::Delegated,
            _ if kind == Kind::StatefulPool || source.fixed().is_some_and(|net| is_address(&net)) => {
                Purpose::Address
            }
            _ => Purpose::Link,
        };
        self.0.push((purpose, source, index));
    }

    /// Adds every fixed network to the profile, and the first pool for each purpose that has no fixed network.
    pub(super) fn finish(mut self, profile: &mut SubscriberProfile, findings: &mut [AttributeResult<'_>]) {
        self.0.sort_by_key(|(purpose, ..)| *purpose);
        for same in self.0.chunk_by(|a, b| a.0 == b.0) {
            let has_fixed = same.iter().any(|(_, source, _)| source.fixed().is_some());
            for (purpose, source, index) in same {
                let kind =
                    if *purpose == Purpose::Delegated { PrefixKind::Delegated } else { PrefixKind::Link };
                match source {
                    PrefixAssignment::Pool(_) if has_fixed => {
                        findings[*index].outcome = Outcome::Ignored(FIXED_INSTEAD)
                    }
                    PrefixAssignment::Pool(_) if *source != same[0].1 => {
                        findings[*index].outcome = Outcome::Ignored(OTHER_POOL);
                    }
                    // A reply for several vendors repeats its values.
                    _ if profile.prefixes_of(kind).any(|known| known == source) => {}
                    _ => profile.prefixes.push((kind, source.clone())),
                }
            }
        }
        profile.interface_id = profile.interface_id.or_else(|| interface_id_for_slaac(profile));
    }
}

/// The identifier with which SLAAC gives the session's single address too, for a CPE without a DHCPv6 client.
fn interface_id_for_slaac(profile: &SubscriberProfile) -> Option<[u8; 8]> {
    let links = || profile.prefixes_of(PrefixKind::Link).filter_map(PrefixAssignment::fixed);
    let is_on_link =
        |address: &Ipv6Net| links().any(|link| link.prefix_len() == LINK_LENGTH && link.contains(address));
    let id = links().filter(is_address).find(is_on_link)?.addr().to_bits() as u64;
    // IPV6CP allows neither zero nor this side's own identifier.
    (id > 1).then(|| id.to_be_bytes())
}

/// RFC 6519 §4.1 prescribes DNS labels, but the dictionaries of RADIUS servers make the attribute a text.
pub(super) fn set_aftr_name(
    profile: &mut SubscriberProfile,
    a: &Attribute<'_>,
) -> Result<Outcome, AttributeValueError> {
    let name = a.text().ok().and_then(|text| text.parse().ok()).or_else(|| DomainName::from_wire(a.value));
    let name = name.ok_or(a.wrong("must be a DNS name"))?.to_string();
    let own = &mut profile.grant.ipv6.get_or_insert_default().aftr_name;
    if own.is_empty() {
        own.clone_from(&name);
    }
    Ok(if *own == name {
        Outcome::Applied
    } else {
        Outcome::Ignored("a session has one such name, and the first one applies")
    })
}

/// Records the IPv6 attributes whose value is invalid, so that `why` can name them.
pub(super) fn withhold_invalid(profile: &mut SubscriberProfile, findings: &[AttributeResult<'_>]) {
    for AttributeResult { item, outcome } in findings {
        if let (Action::Network(kind), Outcome::Invalid(why)) = (item.action, outcome)
            && kind.family() == Some(Family::V6)
        {
            profile.withhold(WithheldCause::Invalid, &item.name, format!("its value {why}"));
        }
    }
}
