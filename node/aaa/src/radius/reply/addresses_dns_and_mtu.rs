//! Parses the addresses, prefixes, pools, DNS servers and MTU in an Access-Accept.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_config::LINK_LENGTH;
use holdfast_config::radius_attributes::AddressingAttribute as Kind;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use ipnet::{Ipv4Net, Ipv6Net};

use super::routes::{add_route, route4, route6};
use crate::radius::attribute_results::{AttributeResult, Outcome};
use crate::radius::classification::ClassifiedAttribute;
use crate::radius::{Attribute, AttributeValueError};

/// The Framed-IP-Address value that lets the NAS select the address (RFC 2865 §5.8).
pub(crate) const NAS_PICKS: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 254);
/// The Framed-IP-Address value that lets the user select the address. Holdfast assigns a pool address in this
/// case too.
pub(crate) const USER_PICKS: Ipv4Addr = Ipv4Addr::BROADCAST;
/// The Framed-IP-Address value for an IPv6-only session. It has no effect if the reply names a pool.
pub(crate) const NO_IPV4: Ipv4Addr = Ipv4Addr::UNSPECIFIED;

const NOT_A_HOST: &str = "must be a valid host address";
const INCONSISTENT_IPV6_ADDRESS: &str =
    "must agree with Framed-IPv6-Prefix and Framed-Interface-Id, and its last 64 bits must not be zero";

/// Reads the address attributes of a reply into a profile. Attributes that depend on each other are kept until
/// [`Self::finish`]. Each `usize` is the attribute's index in the reply's list of [`AttributeResult`]s.
#[derive(Debug, Default)]
pub(crate) struct AddressAttributeReader {
    address: Option<(Ipv4Addr, usize)>,
    netmask: Option<(Ipv4Addr, usize)>,
    address6: Option<(Ipv6Addr, usize)>,
    stateful_pool: Option<String>,
    pool: Option<String>,
    mtu: u16,
}

impl AddressAttributeReader {
    /// Parses one attribute into an otherwise empty profile, so that the value in a CoA or Disconnect request
    /// can be compared with the session's value. Returns `None` if the value is invalid.
    pub(crate) fn profile_from_attribute(
        item: &ClassifiedAttribute<'_>,
        kind: Kind,
    ) -> Option<SubscriberProfile> {
        let (mut network, mut profile) = (Self::default(), SubscriberProfile::default());
        let outcome = network.apply(0, &item.value, kind, &mut profile);
        let mut findings = [AttributeResult { item: item.clone(), outcome }];
        network.finish(&mut profile, &mut findings);
        matches!(findings[0].outcome, Outcome::Applied | Outcome::Ignored(_)).then_some(profile)
    }

    /// Applies one attribute. `index` is its index in the results.
    pub(crate) fn apply(
        &mut self,
        index: usize,
        a: &Attribute<'_>,
        kind: Kind,
        profile: &mut SubscriberProfile,
    ) -> Outcome {
        self.try_apply(index, a, kind, profile).unwrap_or_else(|wrong| match kind {
            // The named pool may be a walled garden, so falling back to the default pool could lift a
            // restriction.
            Kind::Pool { .. } => Outcome::rejected(wrong),
            _ => Outcome::invalid(wrong),
        })
    }

    fn try_apply(
        &mut self,
        index: usize,
        a: &Attribute<'_>,
        kind: Kind,
        profile: &mut SubscriberProfile,
    ) -> Result<Outcome, AttributeValueError> {
        let pool = || a.text().map(|name| PrefixAssignment::Pool(Some(name.to_owned())));
        match kind {
            Kind::Address => self.address = Some((subscriber_address(a)?, index)),
            Kind::Netmask => self.netmask = Some((a.ipv4()?, index)),
            Kind::Pool { is_standard: true } => self.pool = Some(a.text()?.to_owned()),
            Kind::Pool { is_standard: false } => _ = self.pool.get_or_insert(a.text()?.to_owned()),
            Kind::Route => return add_route(profile, a, route4(a)?),
            Kind::Route6 => return add_route(profile, a, route6(a)?),
            Kind::LineGroup => {
                let name = Some(a.text()?).filter(|name| !name.is_empty());
                profile.line.group = Some(name.ok_or(a.wrong("must be a name"))?.to_owned());
            }
            Kind::Address6 => self.address6 = Some((host(a, a.ipv6()?)?, index)),
            Kind::InterfaceId => {
                let id = <[u8; 8]>::try_from(a.value).ok().filter(|id| *id != [0; 8]);
                profile.interface_id = Some(id.ok_or(a.wrong("must be 8 octets that are not all zero"))?);
            }
            Kind::LinkPrefix => match unicast_prefix(a)? {
                net if net.prefix_len() == net.max_prefix_len() => self.address6 = Some((net.addr(), index)),
                net => return Ok(set_prefix(&mut profile.link_prefix, net)),
            },
            Kind::DelegatedPrefix => {
                return Ok(set_prefix(&mut profile.delegated_prefix, unicast_prefix(a)?));
            }
            Kind::LinkPool => _ = profile.link_prefix.get_or_insert(pool()?),
            Kind::DelegatedPool => _ = profile.delegated_prefix.get_or_insert(pool()?),
            Kind::StatefulPool => _ = self.stateful_pool.get_or_insert(a.text()?.to_owned()),
            Kind::Dns { is_primary } => add_dns(&mut profile.dns, host(a, a.ipv4()?)?, is_primary),
            Kind::Dns6 { is_primary } => add_dns(&mut profile.dns6, host(a, a.ipv6()?)?, is_primary),
            Kind::DnsList => return dns_list(&mut profile.dns, a),
            Kind::Mtu => {
                let mtu = u16::try_from(a.u32()?).ok().filter(|mtu| *mtu >= 64);
                self.mtu = mtu.ok_or(a.wrong("must be 64 to 65535 bytes"))?;
            }
        }
        Ok(Outcome::Applied)
    }

    /// Resolves the settings that depend on several attributes, and updates those attributes' outcomes.
    pub(crate) fn finish(self, profile: &mut SubscriberProfile, findings: &mut [AttributeResult<'_>]) {
        profile.grant.service.mtu = self.mtu.into();
        if let Some((address, index)) = self.address6
            && !set_address6(profile, address)
        {
            findings[index].outcome = Outcome::Invalid(INCONSISTENT_IPV6_ADDRESS);
        }
        if let Some(pool) = self.stateful_pool {
            profile.link_prefix.get_or_insert(PrefixAssignment::Pool(Some(pool)));
        }
        profile.ipv4 = match self.address {
            Some((NO_IPV4, index)) if self.pool.is_none() => {
                if profile.link_prefix.is_none() && profile.delegated_prefix.is_none() {
                    findings[index].outcome = Outcome::Rejected(
                        "is 0.0.0.0 (no IPv4), and the reply assigns no IPv6 prefix or IPv4 pool",
                    );
                }
                None
            }
            None | Some((NAS_PICKS | USER_PICKS | NO_IPV4, _)) => Some(AddressAssignment::Pool(self.pool)),
            Some((address, _)) => Some(AddressAssignment::Fixed(address)),
        };
        if let (Some(AddressAssignment::Fixed(address)), Some((netmask, index))) =
            (&profile.ipv4, self.netmask)
        {
            match Ipv4Net::with_netmask(*address, netmask) {
                // The masks 0.0.0.0 and 255.255.255.255 do not define a routed network.
                Ok(net) => {
                    profile.network = Some(net.trunc()).filter(|net| (1..32).contains(&net.prefix_len()))
                }
                Err(_) => findings[index].outcome = Outcome::Invalid("must be a contiguous netmask"),
            }
        }
    }
}

/// Assigns a single IPv6 address, as the link's /64 and the interface identifier for IPV6CP. Returns false if
/// the identifier is zero or other attributes conflict.
fn set_address6(profile: &mut SubscriberProfile, address: Ipv6Addr) -> bool {
    let net = Ipv6Net::new_assert(address, LINK_LENGTH).trunc();
    let id = (u128::from(address) as u64).to_be_bytes();
    let has_other_prefix =
        matches!(&profile.link_prefix, Some(PrefixAssignment::Fixed(prefix)) if *prefix != net);
    let has_other_id = profile.interface_id.is_some_and(|own| own != id);
    if id == [0; 8] || has_other_prefix || has_other_id {
        return false;
    }
    profile.link_prefix = Some(PrefixAssignment::Fixed(net));
    profile.interface_id = Some(id);
    true
}

/// Sets a fixed prefix. It takes precedence over a pool, but not over an earlier fixed prefix.
fn set_prefix(into: &mut Option<PrefixAssignment>, net: Ipv6Net) -> Outcome {
    match into {
        Some(PrefixAssignment::Fixed(first)) if *first != net => {
            Outcome::Ignored("a session has only one prefix of this kind, and the first one applies")
        }
        _ => {
            *into = Some(PrefixAssignment::Fixed(net));
            Outcome::Applied
        }
    }
}

/// Adds a DNS server unless it is already listed. A reply for several router vendors repeats the same server.
fn add_dns<A: PartialEq>(servers: &mut Vec<A>, server: A, is_primary: bool) {
    if !servers.contains(&server) {
        servers.insert(if is_primary { 0 } else { servers.len() }, server);
    }
}

fn dns_list(servers: &mut Vec<Ipv4Addr>, a: &Attribute<'_>) -> Result<Outcome, AttributeValueError> {
    let mut outcome = Outcome::Applied;
    for word in a.text()?.split_ascii_whitespace() {
        match word.parse().ok().and_then(|server| host(a, server).ok()) {
            Some(server) => add_dns(servers, server, false),
            None => outcome = Outcome::Invalid("must be addresses of DNS servers"),
        }
    }
    Ok(outcome)
}

fn subscriber_address(a: &Attribute<'_>) -> Result<Ipv4Addr, AttributeValueError> {
    match a.ipv4()? {
        special @ (NAS_PICKS | USER_PICKS | NO_IPV4) => Ok(special),
        address => host(a, address),
    }
}

/// Checks that `address` is a valid host address.
fn host<A: Copy + Into<IpAddr>>(a: &Attribute<'_>, address: A) -> Result<A, AttributeValueError> {
    let ip = address.into();
    let is_reserved = matches!(ip, IpAddr::V4(v4) if !(1..240).contains(&v4.octets()[0]));
    match is_reserved || ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() {
        true => Err(a.wrong(NOT_A_HOST)),
        false => Ok(address),
    }
}

fn unicast_prefix(a: &Attribute<'_>) -> Result<Ipv6Net, AttributeValueError> {
    let net = a.prefix()?;
    match host(a, net.network()).is_ok() && !net.network().is_unicast_link_local() {
        true => Ok(net),
        false => Err(a.wrong("must be a prefix of unicast addresses")),
    }
}
