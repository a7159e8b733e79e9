//! Checks the attributes that a CoA or Disconnect request cannot change, but may repeat with their current
//! values. Billing systems send the whole plan in a CoA-Request, and copy a Disconnect-Request from an
//! accounting record.

use std::net::Ipv4Addr;

use holdfast_cluster::records::SessionRow;
use holdfast_config::radius_attributes::dictionary::{
    FRAMED_PROTOCOL_PPP, NAS_PORT_TYPE_VIRTUAL, attribute, service_type,
};
use holdfast_config::radius_attributes::{
    Action, AddressingAttribute as Kind, MppeAttribute, REPEATABLE_IN_COA, SessionAttribute,
};
use holdfast_config::{AddressSpace, PoolConfig};
use holdfast_lns::rows;
use holdfast_lns::rows::ipv6::{self, PrefixKind};
use holdfast_lns::rows::{grant_row, mppe};
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, Route, SubscriberProfile};
use ipnet::{Ipv4Net, Ipv6Net};

use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::classification::ClassifiedAttribute;
use crate::radius::reply::addresses_dns_and_mtu::AddressAttributeReader;
use crate::radius::reply::mppe::{ALLOWED, REQUIRED, TYPE_128};
use crate::radius::{Packet, unsupported};

const DIFFERENT: &str = "differs from what the session has, and cannot be changed in an active session";
const NO_EFFECT: &str = "has no effect on this session, and the request changes nothing else";

/// The result of comparing an attribute with the session's current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AttributeComparison {
    Same,
    /// The attribute would have no effect at login either. If the request changes nothing else, an ACK would
    /// wrongly confirm a change.
    NoEffect,
    Different,
}

/// The session that a request is compared with.
struct CurrentSession<'c> {
    space: AddressSpace<'c>,
    row: &'c SessionRow,
    request: &'c Packet<'c>,
}

/// Returns whether this is an attribute that cannot change, but that a request may contain with the session's
/// current value. [`check`] compares the value.
pub(crate) fn is_repeatable(item: &ClassifiedAttribute<'_>) -> bool {
    match item.action {
        Action::Network(_)
        | Action::Vrf
        | Action::Harmless
        | Action::Mppe(MppeAttribute::Policy | MppeAttribute::Types) => true,
        Action::Session(kind) => REPEATABLE_IN_COA.contains(&kind),
        Action::Unsupported(kind) => matches!(unsupported::outcome(item, kind), Outcome::Ignored(_)),
        _ => false,
    }
}

/// Returns whether the attribute has the constant value that every accounting record carries.
pub(crate) fn is_constant(item: &ClassifiedAttribute<'_>) -> bool {
    let value = match (item.whole.vendor, item.whole.kind) {
        (None, attribute::NAS_PORT_TYPE) => NAS_PORT_TYPE_VIRTUAL,
        (None, attribute::SERVICE_TYPE) => service_type::FRAMED,
        (None, attribute::FRAMED_PROTOCOL) => FRAMED_PROTOCOL_PPP,
        _ => return false,
    };
    item.value.u32() == Ok(value)
}

/// Returns the first of the `repeated` attributes that must be rejected for this session. `has_effect` is
/// true if the request changes something else or ends the session.
pub fn check<'a, 'c>(
    request: &Packet<'a>,
    repeated: &[ClassifiedAttribute<'a>],
    has_effect: bool,
    row: &SessionRow,
    space: impl Into<AddressSpace<'c>>,
) -> Option<AttributeResult<'a>> {
    let current = CurrentSession { space: space.into(), row, request };
    repeated.iter().find_map(|item| {
        let why = match current.compare(item) {
            AttributeComparison::Different => DIFFERENT,
            AttributeComparison::NoEffect if !has_effect => NO_EFFECT,
            AttributeComparison::NoEffect | AttributeComparison::Same => return None,
        };
        Some(AttributeResult { item: item.clone(), outcome: Outcome::Rejected(why) })
    })
}

fn same_if(is_same: bool) -> AttributeComparison {
    if is_same { AttributeComparison::Same } else { AttributeComparison::Different }
}

impl CurrentSession<'_> {
    fn compare(&self, item: &ClassifiedAttribute<'_>) -> AttributeComparison {
        let (has_mppe, a) = (self.row.ppp.as_ref().is_some_and(mppe::is_on), &item.value);
        let number = a.u32().ok();
        match item.action {
            Action::Network(Kind::Pool { is_standard: false })
                if self.request.first(attribute::FRAMED_POOL).is_some() =>
            {
                AttributeComparison::NoEffect
            }
            Action::Network(Kind::Pool { .. }) => {
                a.text().map_or(AttributeComparison::Different, |name| self.compare_pool(name))
            }
            Action::Network(Kind::Netmask) => {
                a.ipv4().map_or(AttributeComparison::Different, |mask| self.compare_netmask(mask))
            }
            Action::Network(kind) => match AddressAttributeReader::profile_from_attribute(item, kind) {
                wanted if self.is_withheld(item, wanted.as_ref()) => AttributeComparison::NoEffect,
                wanted => {
                    wanted.map_or(AttributeComparison::Different, |wanted| self.compare_network(&wanted))
                }
            },
            Action::Mppe(MppeAttribute::Policy) => {
                same_if(number == Some(ALLOWED) || (number == Some(REQUIRED) && has_mppe))
            }
            Action::Mppe(MppeAttribute::Types) => {
                same_if(number.is_some_and(|types| types & TYPE_128 != 0 || !has_mppe))
            }
            Action::Session(SessionAttribute::TerminationAction) => {
                same_if(number == Some(self.row.grant.identity.termination_action))
            }
            // An unsupported attribute with a neutral value, such as a time limit of 0.
            Action::Unsupported(_) => AttributeComparison::Same,
            // The session has been selected by this VRF.
            Action::Vrf => AttributeComparison::Same,
            _ => AttributeComparison::NoEffect,
        }
    }

    fn address(&self) -> Option<Ipv4Addr> {
        self.row.grant.ipv4_address()
    }

    fn is_in(&self, pool: &PoolConfig) -> bool {
        self.address().is_some_and(|address| pool.prefixes.iter().any(|net| net.contains(&address)))
    }

    fn is_in_any_pool(&self) -> bool {
        self.space.pools().any(|pool| self.is_in(pool))
    }

    fn compare_pool(&self, name: &str) -> AttributeComparison {
        let config = self.space.config;
        let overflow = std::iter::successors(self.space.pool(name), |pool| config.pool(pool.next.as_ref()?));
        if overflow.take(config.pools.len()).any(|pool| self.is_in(pool)) {
            return AttributeComparison::Same;
        }
        // A fixed address takes precedence over a pool name. A pool address in the request only identifies
        // the session.
        let named = self.request.first(attribute::FRAMED_IP_ADDRESS).and_then(|a| a.ipv4().ok());
        let is_fixed = named.is_some() && named == self.address() && !self.is_in_any_pool();
        if is_fixed || !config.login.ipv4 {
            AttributeComparison::NoEffect
        } else {
            AttributeComparison::Different
        }
    }

    fn compare_netmask(&self, mask: Ipv4Addr) -> AttributeComparison {
        let Some(address) = self.address() else {
            return AttributeComparison::NoEffect;
        };
        let Ok(net) = Ipv4Net::with_netmask(address, mask) else {
            return AttributeComparison::Different;
        };
        let would_be_routed = self.space.config.login.routes_netmask(net);
        match () {
            // Accounting reports this mask for every session.
            () if mask == Ipv4Addr::BROADCAST => AttributeComparison::NoEffect,
            () if self
                .row
                .grant
                .routes
                .iter()
                .any(|route| route.network == grant_row::prefix(net.into())) =>
            {
                AttributeComparison::Same
            }
            () if would_be_routed && !self.is_in_any_pool() => AttributeComparison::Different,
            () => AttributeComparison::NoEffect,
        }
    }

    /// Compares the session's network settings with `wanted`, a profile that was built from a single
    /// attribute.
    fn compare_network(&self, wanted: &SubscriberProfile) -> AttributeComparison {
        let (grant, servers) = (&self.row.grant, rows::dns_servers(self.row));
        if wanted.has_ipv6() && !self.space.config.login.ipv6 {
            return AttributeComparison::NoEffect;
        }
        same_if(
            !matches!(wanted.ipv4, Some(AddressAssignment::Fixed(address)) if Some(address) != self.address())
                && wanted.routes.iter().all(|route| self.has_route(route))
                && wanted.dns.iter().all(|server| servers.contains(&(*server).into()))
                && wanted.dns6.iter().all(|server| servers.contains(&(*server).into()))
                && wanted.prefixes.iter().all(|(kind, source)| self.has_prefix(*kind, source))
                && wanted
                    .grant
                    .ipv6
                    .iter()
                    .all(|it| grant.ipv6.as_ref().is_some_and(|own| own.aftr_name == it.aftr_name))
                && wanted.interface_id.is_none_or(|id| {
                    self.row.ppp.iter().flat_map(|ppp| &ppp.ipv6cp).all(|ncp| ncp.peer == id)
                })
                // The lowest of a reply's values applies.
                && (wanted.grant.service.mtu == 0 || (1..=wanted.grant.service.mtu).contains(&grant.service.mtu)),
        )
    }

    fn has_route(&self, route: &Route) -> bool {
        self.row
            .grant
            .routes
            .iter()
            .any(|own| own.network == grant_row::prefix(route.net) && own.metric == route.metric)
    }

    fn has_prefix(&self, kind: PrefixKind, wanted: &PrefixAssignment) -> bool {
        let holder = |own: &Ipv6Net| {
            let contains = |nets: &[Ipv6Net]| nets.iter().any(|net| net.contains(own));
            self.space.pools().find(|pool| contains(&pool.ipv6.link) || contains(&pool.ipv6.delegated))
        };
        ipv6::of_kind(&self.row.grant, kind).any(|own| match (wanted, holder(&own)) {
            (PrefixAssignment::Fixed(net), _) => *net == own,
            (PrefixAssignment::Pool(name), Some(pool)) => name.as_ref() == Some(&pool.name),
            // A fixed prefix or address takes precedence over a pool name.
            (PrefixAssignment::Pool(_), None) => self.request.attributes().any(|a| {
                a.prefix().is_ok_and(|net| own.contains(&net))
                    || a.ipv6().is_ok_and(|address| own.contains(&address))
            }),
        })
    }

    /// Whether the login had this value too, and the session is without it. A billing system that repeats the plan must
    /// still be able to change the rate.
    fn is_withheld(&self, item: &ClassifiedAttribute<'_>, wanted: Option<&SubscriberProfile>) -> bool {
        let value =
            wanted.and_then(SubscriberProfile::first_network).unwrap_or_else(|| item.name.to_string());
        self.row.grant.withheld().iter().any(|withheld| withheld.value == value)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{self, Grant, Prefix};
    use holdfast_config::Config;
    use std::path::Path;

    use super::*;
    use crate::coa::change::parse_coa;
    use crate::fixtures::encoded;
    use crate::radius::rates_and_filters::AttributeContext;
    use crate::radius::{Builder, Code};

    const CONFIG: &str = "[[lac]]\nname = 'all'\nhost_name = '*'\n[[user]]\nname = 'u'\npassword = 'p'\n\
        [[pool]]\nname = 'full'\nprefixes = ['100.64.0.0/24']\nnext = 'homes'\n\
        [[pool]]\nname = 'homes'\nprefixes = ['100.64.1.0/24']\ndelegated_prefixes = ['2001:db8:100::/40']\n\
        [[pool]]\nname = 'unpaid'\nprefixes = ['100.64.2.0/24']\n";
    const POOLED: [u8; 4] = [100, 64, 1, 9];
    const FIXED: [u8; 4] = [198, 51, 100, 9];

    fn is_accepted(address: [u8; 4], fill: impl FnOnce(&mut Builder) -> &mut Builder) -> bool {
        let config = Config::parse(Path::new("h.toml"), CONFIG, []).expect("valid");
        let prefix = |text: &str| grant_row::prefix(text.parse().expect("a network"));
        let grant = Grant {
            addresses: vec![Prefix::host(address.into())],
            delegated_prefix: Some(prefix("2001:db8:100::/56")),
            routes: vec![records::Route {
                network: prefix("203.0.113.8/29"),
                metric: 1,
                ..Default::default()
            }],
            dns6: vec![vec![0x20; 16]],
            ..Grant::default()
        };
        let row = SessionRow { grant, ..SessionRow::default() };
        let bytes = encoded(Code::COA_REQUEST, |b| _ = fill(b));
        let packet = Packet::parse(&bytes).expect("well-formed");
        let reading = parse_coa(&packet, AttributeContext::default());
        reading.change.is_ok_and(|change| {
            check(&packet, &reading.repeated, !change.is_empty(), &row, &config).is_none()
        })
    }

    #[test]
    fn current_value_is_accepted_and_different_value_is_rejected() {
        let cases: [(u8, &[u8], &[u8]); 8] = [
            (88, b"homes", b"unpaid"),
            (88, b"full", b"unknown"),
            (22, b"203.0.113.8/29 0.0.0.0 1", b"203.0.113.8/29 0.0.0.0 2"),
            (22, b"203.0.113.8 255.255.255.248 distance 1 tag 5", b"nonsense"),
            (171, b"homes", b"unpaid"),
            (169, &[0x20; 16], &[0x21; 16]),
            // pfSense-Max-Total-Octets.
            (26, b"\0\0\x35\x4c\x03\x06\0\0\0\0", b"\0\0\x35\x4c\x03\x06\0\0\0\x01"),
            (29, &[0; 4], &[0, 0, 0, 1]),
        ];
        for (kind, same, other) in cases {
            assert!(is_accepted(POOLED, |b| b.octets(kind, same)), "{kind}");
            assert!(
                !is_accepted(POOLED, |b| b.text(11, "2M").octets(8, &POOLED).octets(kind, other)),
                "{kind}"
            );
        }
        assert!(!is_accepted(POOLED, |b| b.text(11, "2M").u32(12, 1400)));
        assert!(!is_accepted(POOLED, |b| b.text(11, "2M").vendor(311, 7, &[0, 0, 0, 2])));
    }

    #[test]
    fn attribute_without_effect_is_accepted_only_with_another_change() {
        let cases: [(u8, &[u8]); 3] = [(88, b"homes"), (9, &[255, 255, 255, 0]), (13, &[0, 0, 0, 1])];
        for (kind, value) in cases {
            assert!(is_accepted(FIXED, |b| b.octets(8, &FIXED).octets(kind, value).text(11, "2M")), "{kind}");
            assert!(!is_accepted(FIXED, |b| b.octets(8, &FIXED).octets(kind, value)), "{kind}");
        }
        assert!(!is_accepted(FIXED, |b| b.text(11, "2M").text(88, "unpaid")));
        assert!(!is_accepted(FIXED, |b| b.text(11, "2M").octets(9, &[255, 255, 255, 248])));
    }
}
