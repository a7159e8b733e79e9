//! Matches a CoA-Request or Disconnect-Request to sessions (RFC 5176 §3). Every identification attribute must match.

use std::hash::BuildHasher;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_cluster::records::{Prefix, SessionRow};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_lns::rows::ipv6::{self, PrefixKind};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use ipnet::Ipv6Net;
use rustc_hash::FxBuildHasher;

use super::ack_nak::{ErrorCause, NakReason};
use crate::address_conflict::UserNameMatcher;
use crate::radius::attributes::{Attribute, MAX_VALUE_LEN};
use crate::radius::error::name;
use crate::radius::reply::addresses_dns_and_mtu::{NAS_PICKS, NO_IPV4, USER_PICKS};
use crate::radius::request::NasIdentity;
use crate::radius::{AttributeValueError, Packet};

/// One identification attribute that a session must match.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SessionCriterion {
    UserName(Vec<u8>),
    NasPort(u32),
    NasPortId(Vec<u8>),
    Address(Ipv4Addr),
    CalledNumber(Vec<u8>),
    CallingNumber(Vec<u8>),
    AcctSessionId(Vec<u8>),
    /// Never matches, because Multilink PPP is not supported.
    MultiSessionId,
    ChargeableUser(Vec<u8>),
    InterfaceId(Vec<u8>),
    Ipv6Address(Ipv6Addr),
    Ipv6Prefix(PrefixKind, Ipv6Net),
    /// A network of the Access-Accept, which the session may have only as a route, or not at all.
    RepeatedIpv6(Ipv6Net),
}

/// The criteria by which a request identifies its sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionSelector(Vec<SessionCriterion>);

/// A digest of one identifier of a session. Other values can have the same digest, so a session that is found
/// by it must still be compared with the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdentifierHash(u32);

impl IdentifierHash {
    /// Hashes an attribute value. Returns `None` if the value is empty.
    fn new(kind: u8, value: &[u8]) -> Option<Self> {
        // Each change of a row hashes all its identifiers. A collision only adds a session to compare.
        (!value.is_empty()).then(|| Self(FxBuildHasher.hash_one((kind, value)) as u32))
    }

    fn of_user(user: &[u8]) -> Option<Self> {
        Self::new(attribute::USER_NAME, &user.to_ascii_lowercase())
    }

    /// One kind of hash serves all IPv6 networks, because they rarely begin with the same address.
    fn of_ipv6(first: Ipv6Addr) -> Option<Self> {
        Self::new(attribute::FRAMED_IPV6_PREFIX, &first.octets())
    }
}

/// Returns the hashes of all identifiers of a session. The L2TP IDs and the IPv4 address are omitted, because
/// they can be looked up directly.
pub fn identifier_hashes(row: &SessionRow) -> Vec<IdentifierHash> {
    let (grant, identity) = (&row.grant, &row.grant.identity);
    let names = [
        row.user().and_then(IdentifierHash::of_user),
        IdentifierHash::of_user(&identity.accounted_user),
        IdentifierHash::new(attribute::CALLED_STATION_ID, clipped(&row.called_number)),
        IdentifierHash::new(attribute::CALLING_STATION_ID, clipped(&row.calling_number)),
        IdentifierHash::new(attribute::ACCT_SESSION_ID, row.acct_session_id.as_bytes()),
        IdentifierHash::new(attribute::CHARGEABLE_USER_IDENTITY, &identity.chargeable_user),
        interface_id(row).and_then(|id| IdentifierHash::new(attribute::FRAMED_INTERFACE_ID, id)),
    ];
    let prefixes =
        ipv6::prefixes(grant).filter(|(kind, net)| *kind == PrefixKind::Delegated || !ipv6::is_address(net));
    let networks = prefixes.map(|(_, net)| net.addr()).chain(ipv6::addresses(row));
    names.into_iter().chain(networks.map(IdentifierHash::of_ipv6)).flatten().collect()
}

/// Returns the subscriber's interface identifier, as negotiated by IPV6CP.
fn interface_id(row: &SessionRow) -> Option<&[u8]> {
    Some(&row.ppp.as_ref()?.ipv6cp.as_deref()?.peer)
}

/// Returns whether the attribute identifies a session or the NAS, rather than requesting a change.
pub(crate) fn is_identification_attribute(kind: u8) -> bool {
    identifies_session(kind) || identifies_nas(kind)
}

fn identifies_session(kind: u8) -> bool {
    matches!(
        kind,
        attribute::USER_NAME
            | attribute::NAS_PORT
            | attribute::FRAMED_IP_ADDRESS
            | attribute::CALLED_STATION_ID
            | attribute::CALLING_STATION_ID
            | attribute::ACCT_SESSION_ID
            | attribute::ACCT_MULTI_SESSION_ID
            | attribute::NAS_PORT_ID
            | attribute::CHARGEABLE_USER_IDENTITY
            | attribute::FRAMED_INTERFACE_ID
            | attribute::FRAMED_IPV6_ADDRESS
            | attribute::FRAMED_IPV6_PREFIX
            | attribute::DELEGATED_IPV6_PREFIX
    )
}

fn identifies_nas(kind: u8) -> bool {
    matches!(kind, attribute::NAS_IP_ADDRESS | attribute::NAS_IDENTIFIER | attribute::NAS_IPV6_ADDRESS)
}

/// Parses the identification attributes of a request. `addressed` is the request's destination address, which
/// is also accepted as the NAS address.
pub fn parse_selector(
    packet: &Packet<'_>,
    nas: &NasIdentity,
    addressed: IpAddr,
) -> Result<SessionSelector, NakReason> {
    let malformed =
        |wrong: AttributeValueError| NakReason::new(ErrorCause::InvalidRequest, wrong.to_string());
    let mut criteria = Vec::new();
    for a in packet.attributes() {
        if identifies_nas(a.kind) {
            if !matches_nas(&a, nas, addressed).map_err(malformed)? {
                let why = format!("{} identifies a different NAS", name(a.kind, None));
                return Err(NakReason::new(ErrorCause::NasIdentificationMismatch, why));
            }
        } else if identifies_session(a.kind) {
            criteria.push(SessionCriterion::read(&a).map_err(malformed)?);
        }
    }
    // A request that repeats the Access-Accept may contain a special Framed-IP-Address value, such as the one
    // for pool assignment. These identify no session.
    criteria.retain(|criterion| {
        !matches!(criterion, SessionCriterion::Address(NO_IPV4 | NAS_PICKS | USER_PICKS))
    });
    if criteria.is_empty() {
        let why = "the request has no attribute that identifies a session";
        return Err(NakReason::new(ErrorCause::MissingAttribute, why));
    }
    Ok(SessionSelector(criteria))
}

fn matches_nas(a: &Attribute<'_>, nas: &NasIdentity, addressed: IpAddr) -> Result<bool, AttributeValueError> {
    Ok(match a.kind {
        attribute::NAS_IP_ADDRESS => {
            let address = a.ipv4()?;
            nas.ipv4 == Some(address) || addressed == IpAddr::V4(address)
        }
        attribute::NAS_IPV6_ADDRESS => {
            let address: Ipv6Addr = a.ipv6()?;
            nas.ipv6 == Some(address) || addressed == IpAddr::V6(address)
        }
        _ => a.value == nas.identifier.as_bytes(),
    })
}

impl SessionCriterion {
    fn read(a: &Attribute<'_>) -> Result<Self, AttributeValueError> {
        let value = || a.value.to_vec();
        Ok(match a.kind {
            attribute::USER_NAME => Self::UserName(value()),
            attribute::NAS_PORT => Self::NasPort(a.u32()?),
            attribute::NAS_PORT_ID => Self::NasPortId(value()),
            attribute::FRAMED_IP_ADDRESS => Self::Address(a.ipv4()?),
            attribute::CALLED_STATION_ID => Self::CalledNumber(value()),
            attribute::CALLING_STATION_ID => Self::CallingNumber(value()),
            attribute::ACCT_SESSION_ID => Self::AcctSessionId(value()),
            attribute::CHARGEABLE_USER_IDENTITY => Self::ChargeableUser(value()),
            attribute::FRAMED_INTERFACE_ID => Self::InterfaceId(
                <[u8; 8]>::try_from(a.value).map_err(|_| a.wrong("must be 8 octets long"))?.to_vec(),
            ),
            attribute::FRAMED_IPV6_ADDRESS => Self::Ipv6Address(a.ipv6()?),
            attribute::FRAMED_IPV6_PREFIX => match a.prefix()? {
                net if ipv6::is_address(&net) => Self::Ipv6Address(net.addr()),
                net => Self::Ipv6Prefix(PrefixKind::Link, net),
            },
            attribute::DELEGATED_IPV6_PREFIX => Self::Ipv6Prefix(PrefixKind::Delegated, a.prefix()?),
            _ => Self::MultiSessionId,
        })
    }

    fn matches(&self, tunnel: TunnelId, row: &SessionRow) -> bool {
        let (grant, identity) = (&row.grant, &row.grant.identity);
        match self {
            Self::UserName(name) => {
                row.user().is_some_and(|user| user.eq_ignore_ascii_case(name))
                    || identity.accounted_user == *name
            }
            Self::NasPort(port) => row.nas_port == *port,
            Self::NasPortId(id) => *id == format!("{tunnel}/{}", row.session_id).as_bytes(),
            Self::Address(address) => {
                let address = Prefix::host(IpAddr::V4(*address));
                grant.addresses.contains(&address)
            }
            Self::CalledNumber(number) => clipped(&row.called_number) == number.as_slice(),
            Self::CallingNumber(number) => clipped(&row.calling_number) == number.as_slice(),
            Self::AcctSessionId(id) => row.acct_session_id.as_bytes() == id.as_slice(),
            Self::MultiSessionId => false,
            Self::ChargeableUser(user) => identity.chargeable_user == *user,
            Self::InterfaceId(id) => interface_id(row) == Some(id),
            Self::Ipv6Address(address) => ipv6::addresses(row).any(|own| own == *address),
            Self::Ipv6Prefix(kind, net) => ipv6::of_kind(grant, *kind).any(|own| own == *net),
            Self::RepeatedIpv6(net) => {
                let assigned =
                    ipv6::prefixes(grant).map(|(_, own)| own).chain(ipv6::addresses(row).map(Into::into));
                let routed = grant.routes.iter().filter_map(|route| ipv6::to_net(&route.network));
                assigned.chain(routed).any(|own| own == *net)
                    || grant.withheld().iter().any(|withheld| withheld.value == net.to_string())
            }
        }
    }

    /// Returns the hash that a matching session must have, if this kind of criterion is hashed.
    fn identifier_hash(&self) -> Option<IdentifierHash> {
        match self {
            Self::UserName(user) => IdentifierHash::of_user(user),
            Self::CalledNumber(number) => IdentifierHash::new(attribute::CALLED_STATION_ID, number),
            Self::CallingNumber(number) => IdentifierHash::new(attribute::CALLING_STATION_ID, number),
            Self::AcctSessionId(id) => IdentifierHash::new(attribute::ACCT_SESSION_ID, id),
            Self::ChargeableUser(user) => IdentifierHash::new(attribute::CHARGEABLE_USER_IDENTITY, user),
            Self::InterfaceId(id) => IdentifierHash::new(attribute::FRAMED_INTERFACE_ID, id),
            Self::Ipv6Address(address) => IdentifierHash::of_ipv6(*address),
            Self::Ipv6Prefix(_, net) => IdentifierHash::of_ipv6(net.addr()),
            Self::NasPort(_)
            | Self::NasPortId(_)
            | Self::Address(_)
            | Self::MultiSessionId
            | Self::RepeatedIpv6(_) => None,
        }
    }
}

/// Truncates a value to the maximum attribute length, as when it was sent to the server.
fn clipped(octets: &[u8]) -> &[u8] {
    &octets[..octets.len().min(MAX_VALUE_LEN)]
}

impl SessionSelector {
    /// Whether the request names an address or a prefix, which several VRFs can have.
    pub fn has_network(&self) -> bool {
        use SessionCriterion::{Address, Ipv6Address, Ipv6Prefix};
        self.0.iter().any(|criterion| matches!(criterion, Address(_) | Ipv6Address(_) | Ipv6Prefix(..)))
    }

    /// Returns the selector to try if this one matches nothing, because the request may repeat IPv6 values of the
    /// Access-Accept that the session did not get. Another attribute must then identify the session.
    pub fn with_repeated_ipv6(&self, is_ipv6_enabled: bool) -> Option<Self> {
        let (mut others, mut repeated) = (Vec::new(), Vec::new());
        for criterion in &self.0 {
            match *criterion {
                SessionCriterion::Ipv6Address(address) => repeated.push(address.into()),
                SessionCriterion::Ipv6Prefix(_, net) => repeated.push(net),
                _ => others.push(criterion.clone()),
            }
        }
        if others.is_empty() || repeated.is_empty() {
            return None;
        }
        others.extend(repeated.into_iter().filter(|_| is_ipv6_enabled).map(SessionCriterion::RepeatedIpv6));
        Some(Self(others))
    }

    /// Returns this selector, and a variant with the default realm added to or removed from the User-Name.
    pub fn realm_variants(self, users: &UserNameMatcher) -> Vec<Self> {
        let mut other = self.clone();
        for criterion in &mut other.0 {
            if let SessionCriterion::UserName(name) = criterion {
                *name = users.spellings(name).pop().expect("the name matches itself");
            }
        }
        let mut both = vec![self, other];
        both.dedup();
        both
    }

    /// Returns whether the session matches all criteria.
    pub fn fits(&self, tunnel: TunnelId, row: &SessionRow) -> bool {
        self.0.iter().all(|criterion| criterion.matches(tunnel, row))
    }

    /// Returns the tunnel and session IDs, if the request contains them in NAS-Port or NAS-Port-Id.
    pub fn ids(&self) -> Option<SessionIds> {
        let (tunnel, session) = self.0.iter().find_map(|criterion| match criterion {
            SessionCriterion::NasPort(port) => Some(((port >> 16) as u16, *port as u16)),
            SessionCriterion::NasPortId(id) => {
                let (tunnel, session) = str::from_utf8(id).ok()?.split_once('/')?;
                Some((tunnel.parse().ok()?, session.parse().ok()?))
            }
            _ => None,
        })?;
        TunnelId::new(tunnel).zip(SessionId::new(session))
    }

    /// Returns the identifier hashes that a matching session must have.
    pub fn names(&self) -> Vec<IdentifierHash> {
        self.0.iter().filter_map(SessionCriterion::identifier_hash).collect()
    }

    /// Returns whether the request contains an Acct-Session-Id, which is never reused for another session.
    pub fn is_exact(&self) -> bool {
        let mut criteria = self.0.iter();
        criteria.any(|criterion| matches!(criterion, SessionCriterion::AcctSessionId(_)))
    }

    /// Returns the request's Framed-IP-Address, if it has one.
    pub fn address(&self) -> Option<Ipv4Addr> {
        self.0.iter().find_map(|criterion| match criterion {
            SessionCriterion::Address(address) => Some(*address),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Grant, Identity, NcpRow, PppRow};
    use holdfast_config::radius_attributes::dictionary::Code;
    use ipnet::Ipv6Net;

    use super::*;
    use crate::fixtures::encoded;
    use crate::radius::Builder;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn nas() -> NasIdentity {
        NasIdentity {
            identifier: "lns".to_owned(),
            ipv4: Some([10, 0, 0, 9].into()),
            ipv6: Some("2001:db8::9".parse().expect("valid address")),
        }
    }

    fn tunnel() -> TunnelId {
        TunnelId::new(0x0102).expect("nonzero ID")
    }

    fn row() -> SessionRow {
        let ncp = NcpRow { open: true, peer: vec![1; 8], ..NcpRow::default() };
        let prefix = Prefix {
            address: "2001:db8:1::".parse::<Ipv6Addr>().expect("valid address").octets().to_vec(),
            length: 64,
        };
        let ppp = PppRow { user: b"bob".to_vec(), ipv6cp: Some(Box::new(ncp)), ..PppRow::default() };
        let grant = Grant {
            addresses: vec![Prefix::host(IpAddr::from([100, 64, 0, 7])), prefix.clone()],
            delegated_prefix: Some(Prefix { length: 56, ..prefix.clone() }),
            link_prefix: Some(prefix),
            identity: Identity {
                accounted_user: b"bob@isp".to_vec(),
                chargeable_user: b"line-7".to_vec(),
                ..Identity::default()
            },
            ..Grant::default()
        };
        SessionRow {
            session_id: 5,
            nas_port: 0x0102_0005,
            calling_number: b"0301234".to_vec(),
            called_number: b"0190".to_vec(),
            acct_session_id: "0001-0002".to_owned(),
            ppp: Some(ppp),
            grant,
            ..SessionRow::default()
        }
    }

    fn selector_from(fill: impl FnOnce(&mut Builder)) -> Result<SessionSelector, ErrorCause> {
        let octets = encoded(Code::DISCONNECT_REQUEST, fill);
        let packet = Packet::parse(&octets).expect("well-formed");
        parse_selector(&packet, &nas(), HERE).map_err(|refusal| refusal.cause)
    }

    fn matches_row(fill: impl FnOnce(&mut Builder)) -> bool {
        let wanted = selector_from(fill).expect("valid selector");
        let fits = wanted.fits(tunnel(), &row());
        let has = identifier_hashes(&row());
        assert!(!fits || wanted.names().iter().all(|name| has.contains(name)));
        fits
    }

    #[test]
    fn each_identification_attribute_matches_only_the_right_value() {
        let prefix = |text: &str| text.parse::<Ipv6Net>().expect("a prefix");
        let port_id = format!("{}/5", tunnel());
        let cases: [(u8, &[u8], &[u8]); 9] = [
            (1, b"bob", b"eve"),
            (5, &[1, 2, 0, 5], &[1, 2, 0, 6]),
            (8, &[100, 64, 0, 7], &[100, 64, 0, 8]),
            (30, b"0190", b"01901"),
            (31, b"0301234", b"030123"),
            (44, b"0001-0002", b"0001-0003"),
            (87, port_id.as_bytes(), b"1/5"),
            (89, b"line-7", b"line-8"),
            (96, &[1; 8], &[2; 8]),
        ];
        for (kind, right, wrong) in cases {
            assert!(matches_row(|b| _ = b.octets(kind, right)), "{kind}");
            assert!(!matches_row(|b| _ = b.octets(kind, wrong)), "{kind}");
        }
        assert!(matches_row(|b| _ = b.text(1, "bob@isp")), "the user name used in accounting");
        assert!(!matches_row(|b| _ = b.text(50, "any")), "no session is part of a bundle");
        assert!(matches_row(|b| _ = b.prefix(97, prefix("2001:db8:1::/64"))));
        assert!(!matches_row(|b| _ = b.prefix(97, prefix("2001:db8:1::/63"))));
        assert!(matches_row(|b| _ = b.prefix(123, prefix("2001:db8:1::/56"))));
        assert!(!matches_row(|b| _ = b.prefix(123, prefix("2001:db8:2::/56"))));
        assert!(matches_row(|b| _ = b.text(1, "bob").ipv4(8, NO_IPV4)));
        assert_eq!(selector_from(|b| _ = b.ipv4(8, NAS_PICKS)), Err(ErrorCause::MissingAttribute));
    }

    #[test]
    fn all_identification_attributes_must_match() {
        assert!(matches_row(|b| _ = b.text(1, "bob").text(44, "0001-0002").text(32, "lns")));
        assert!(!matches_row(|b| _ = b.text(1, "bob").text(44, "0001-0003")));
        assert!(!matches_row(|b| _ = b.text(1, "bob").text(1, "eve")));
    }

    #[test]
    fn requests_for_another_nas_are_refused() {
        let of = |fill: fn(&mut Builder)| selector_from(|b| fill(b.text(1, "bob"))).map(|_| ());
        let foreign = Err(ErrorCause::NasIdentificationMismatch);
        assert_eq!(of(|b| _ = b.ipv4(4, [10, 0, 0, 9].into())), Ok(()));
        assert_eq!(of(|b| _ = b.ipv4(4, [192, 0, 2, 1].into())), Ok(()), "the request's destination address");
        assert_eq!(of(|b| _ = b.ipv4(4, [10, 0, 0, 8].into())), foreign);
        assert_eq!(of(|b| _ = b.text(32, "lns")), Ok(()));
        assert_eq!(of(|b| _ = b.text(32, "lns2")), foreign);
        assert_eq!(of(|b| _ = b.ipv6(95, nas().ipv6.expect("set"))), Ok(()));
        assert_eq!(of(|b| _ = b.ipv6(95, Ipv6Addr::LOCALHOST)), foreign);
    }

    #[test]
    fn missing_or_malformed_identification_is_rejected() {
        assert_eq!(selector_from(|b| _ = b.text(32, "lns")), Err(ErrorCause::MissingAttribute));
        assert_eq!(selector_from(|b| _ = b.octets(5, &[1, 2])), Err(ErrorCause::InvalidRequest));
        assert_eq!(selector_from(|b| _ = b.octets(96, &[1; 7])), Err(ErrorCause::InvalidRequest));
        assert_eq!(selector_from(|b| _ = b.octets(4, &[1; 5])), Err(ErrorCause::InvalidRequest));
    }

    #[test]
    fn selector_provides_keys_for_direct_lookup() {
        let ids = selector_from(|b| _ = b.text(1, "bob").u32(5, 0x0102_0005)).map(|wanted| wanted.ids());
        assert_eq!(ids, Ok(Some((tunnel(), SessionId::new(5).expect("nonzero ID")))));
        let ids = selector_from(|b| _ = b.text(87, "258/5")).map(|wanted| wanted.ids());
        assert_eq!(ids, Ok(Some((tunnel(), SessionId::new(5).expect("nonzero ID")))));
        assert_eq!(selector_from(|b| _ = b.u32(5, 7)).map(|wanted| wanted.ids()), Ok(None));
        let named = |kind| selector_from(|b| _ = b.octets(kind, &[1; 8])).map(|wanted| wanted.names().len());
        assert!([1, 30, 31, 44, 89, 96].into_iter().all(|kind| named(kind) == Ok(1)));
        let address = Ipv4Addr::new(100, 64, 0, 7);
        assert_eq!(
            selector_from(|b| _ = b.ipv4(8, address)).map(|wanted| wanted.address()),
            Ok(Some(address))
        );
    }
}
