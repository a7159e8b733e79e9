//! Parses the addresses, pools, routes, DNS servers and MTU in an Access-Accept.

use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use holdfast_config::radius_attributes::{AddressingAttribute as Kind, Family};
use holdfast_lns::subscriber_profile::{AddressAssignment, SubscriberProfile};
use ipnet::Ipv4Net;

use super::ipv6::{self, Ipv6AttributeReader};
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
const OTHER_ADDRESS: &str = "a session has one IPv4 address, and the last one in the reply applies";
pub(super) const OTHER_POOL: &str = "the reply names another pool of this kind, which applies instead";
pub(crate) const FIXED_INSTEAD: &str = "the reply has a fixed value, which applies instead of the pool";

/// Reads the address attributes of a reply into a profile. Attributes that depend on each other are kept until
/// [`Self::finish`]. Each `usize` is the attribute's index in the reply's list of [`AttributeResult`]s.
#[derive(Debug, Default)]
pub(crate) struct AddressAttributeReader {
    netmask: Option<(Ipv4Addr, usize)>,
    /// Every attribute that names an IPv4 address or pool. The last of each applies.
    addresses: Vec<(Ipv4Addr, usize)>,
    pools: Vec<(String, usize)>,
    ipv6: Ipv6AttributeReader,
    mtu: Option<u16>,
}

impl AddressAttributeReader {
    /// Parses one attribute into an otherwise empty profile, so that the value in a CoA or Disconnect request
    /// can be compared with the session's value. Returns `None` if the value is invalid.
    pub(crate) fn profile_from_attribute(
        item: &ClassifiedAttribute<'_>,
        kind: Kind,
    ) -> Option<SubscriberProfile> {
        let (mut network, mut profile) = (Self::default(), SubscriberProfile::default());
        let outcome = network.apply(0, item, kind, &mut profile);
        let mut findings = [AttributeResult { item: item.clone(), outcome }];
        network.finish(&mut profile, &mut findings);
        matches!(findings[0].outcome, Outcome::Applied | Outcome::Ignored(_)).then_some(profile)
    }

    /// Applies one attribute. `index` is its index in the results.
    pub(crate) fn apply(
        &mut self,
        index: usize,
        item: &ClassifiedAttribute<'_>,
        kind: Kind,
        profile: &mut SubscriberProfile,
    ) -> Outcome {
        self.try_apply(index, item, kind, profile).unwrap_or_else(|wrong| match kind {
            // The named pool may be a walled garden, so falling back to the default pool could lift a
            // restriction.
            Kind::Pool { .. } => Outcome::rejected(wrong),
            _ => Outcome::invalid(wrong),
        })
    }

    fn try_apply(
        &mut self,
        index: usize,
        item: &ClassifiedAttribute<'_>,
        kind: Kind,
        profile: &mut SubscriberProfile,
    ) -> Result<Outcome, AttributeValueError> {
        let a = &item.value;
        match kind {
            Kind::Address => self.addresses.push((subscriber_address(item)?, index)),
            Kind::Netmask => self.netmask = Some((a.ipv4()?, index)),
            Kind::Pool { is_standard: true } => self.pools.push((a.text()?.to_owned(), index)),
            Kind::Pool { is_standard: false } => self.pools.insert(0, (a.text()?.to_owned(), index)),
            Kind::Route => return add_route(profile, a, route4(a)?),
            Kind::Route6 => return add_route(profile, a, route6(a)?),
            Kind::LineGroup => {
                let name = Some(a.text()?).filter(|name| !name.is_empty());
                profile.line.group = Some(name.ok_or(a.wrong("must be a name"))?.to_owned());
            }
            Kind::InterfaceId => {
                let id = <[u8; 8]>::try_from(a.value).ok().filter(|id| *id != [0; 8]);
                profile.interface_id = Some(id.ok_or(a.wrong("must be 8 octets that are not all zero"))?);
            }
            Kind::Address6
            | Kind::LinkPrefix
            | Kind::DelegatedPrefix
            | Kind::LinkPool
            | Kind::DelegatedPool
            | Kind::StatefulPool => self.ipv6.add(index, kind, ipv6::source(item, kind)?),
            Kind::AftrName => return ipv6::set_aftr_name(profile, a),
            Kind::Dns { is_primary } => {
                let server = item.binary_or_text(Attribute::ipv4, "must be an IPv4 address")?;
                add_dns(&mut profile.dns, host(a, server)?, is_primary);
            }
            Kind::Dns6 { is_primary } => add_dns(&mut profile.dns6, host(a, a.ipv6()?)?, is_primary),
            Kind::DnsList => return dns_list(&mut profile.dns, a),
            Kind::Dns6List => return dns_list(&mut profile.dns6, a),
            Kind::Mtu => {
                let mtu = item.binary_or_text(Attribute::u32, "must be a number")?;
                self.lower_mtu(
                    u16::try_from(mtu)
                        .ok()
                        .filter(|mtu| *mtu >= 64)
                        .ok_or(a.wrong("must be 64 to 65535 bytes"))?,
                );
            }
            Kind::Mss(family) => {
                let mss: u32 = item.binary_or_text(Attribute::u32, "must be a number")?;
                let mtu = mss.saturating_add(if family == Family::V4 { 40 } else { 60 });
                // IPv6 would not work with less.
                let mtu = u16::try_from(mtu).ok().filter(|mtu| *mtu >= 1_280);
                self.lower_mtu(mtu.ok_or(a.wrong("must leave an MTU of at least 1280 bytes"))?);
            }
        }
        Ok(Outcome::Applied)
    }

    fn lower_mtu(&mut self, mtu: u16) {
        self.mtu = Some(self.mtu.map_or(mtu, |other| other.min(mtu)));
    }

    /// Resolves the settings that depend on several attributes, and updates those attributes' outcomes.
    pub(crate) fn finish(self, profile: &mut SubscriberProfile, findings: &mut [AttributeResult<'_>]) {
        profile.grant.service.mtu = self.mtu.unwrap_or(0).into();
        self.ipv6.finish(profile, findings);
        let address = self.addresses.last().map(|(address, _)| *address);
        let pool = self.pools.last().map(|(name, _)| name.clone());
        profile.ipv4 = match address {
            Some(NO_IPV4) if pool.is_none() => None,
            None | Some(NAS_PICKS | USER_PICKS | NO_IPV4) => Some(AddressAssignment::Pool(pool.clone())),
            Some(address) => Some(AddressAssignment::Fixed(address)),
        };
        for (_, index) in self.addresses.iter().filter(|(other, _)| Some(*other) != address) {
            findings[*index].outcome = Outcome::Ignored(OTHER_ADDRESS);
        }
        for (name, index) in &self.pools {
            if matches!(profile.ipv4, Some(AddressAssignment::Fixed(_))) {
                findings[*index].outcome = Outcome::Ignored(FIXED_INSTEAD);
            } else if Some(name) != pool.as_ref() {
                findings[*index].outcome = Outcome::Ignored(OTHER_POOL);
            }
        }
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

/// Adds a DNS server unless it is already listed. A reply for several router vendors repeats the same server.
fn add_dns<A: PartialEq>(servers: &mut Vec<A>, server: A, is_primary: bool) {
    if !servers.contains(&server) {
        servers.insert(if is_primary { 0 } else { servers.len() }, server);
    }
}

fn dns_list<A>(servers: &mut Vec<A>, a: &Attribute<'_>) -> Result<Outcome, AttributeValueError>
where
    A: Copy + PartialEq + FromStr + Into<IpAddr>,
{
    let mut outcome = Outcome::Applied;
    for word in a.text()?.split_ascii_whitespace() {
        match word.parse().ok().and_then(|server| host(a, server).ok()) {
            Some(server) => add_dns(servers, server, false),
            None => outcome = Outcome::Invalid("must be addresses of DNS servers"),
        }
    }
    Ok(outcome)
}

fn subscriber_address(item: &ClassifiedAttribute<'_>) -> Result<Ipv4Addr, AttributeValueError> {
    let a = &item.value;
    match item.binary_or_text(Attribute::ipv4, "must be an IPv4 address")? {
        special @ (NAS_PICKS | USER_PICKS | NO_IPV4) => Ok(special),
        address => host(a, address),
    }
}

/// Checks that `address` is a valid host address.
pub(super) fn host<A: Copy + Into<IpAddr>>(a: &Attribute<'_>, address: A) -> Result<A, AttributeValueError> {
    let ip = address.into();
    let is_reserved = matches!(ip, IpAddr::V4(v4) if !(1..240).contains(&v4.octets()[0]));
    match is_reserved || ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() {
        true => Err(a.wrong(NOT_A_HOST)),
        false => Ok(address),
    }
}
