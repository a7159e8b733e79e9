//! Parses Framed-Route and Framed-IPv6-Route, in the formats that are common in RADIUS databases.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_config::values::reserved_networks::ROUTES_MAX;
use holdfast_lns::subscriber_profile::{Route, SubscriberProfile};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::radius::attribute_results::Outcome;
use crate::radius::{Attribute, AttributeValueError};

const FORMAT: &str = "must be \"PREFIX/LENGTH GATEWAY METRIC\"";
const UNUSED_WORDS: &str = "the route applies, but further words such as a name or a second metric do not";

/// Parses `PREFIX[/LENGTH] [GATEWAY [METRIC ...]]` (RFC 2865 §5.22), or Cisco's `PREFIX MASK ...`. The
/// gateway is ignored, because the subscriber is always the next hop.
pub fn route4(a: &Attribute<'_>) -> Result<(Route, Outcome), AttributeValueError> {
    let wrong = a.wrong(FORMAT);
    let mut words = words(a)?.into_iter().peekable();
    let prefix = words.next().ok_or(wrong)?;
    let net = match prefix.parse::<Ipv4Net>() {
        Ok(net) => net,
        Err(_) => {
            let address = prefix.parse::<Ipv4Addr>().map_err(|_| wrong)?;
            let mask = words.peek().and_then(|word| netmask(word));
            if mask.is_some() {
                words.next();
            }
            Ipv4Net::new(address, mask.unwrap_or(class_length(address))).map_err(|_| wrong)?
        }
    };
    Ok(with_metric(net.into(), words))
}

/// Converts a netmask to a prefix length. It must begin with 255, which distinguishes it from a gateway.
fn netmask(word: &str) -> Option<u8> {
    let mask: Ipv4Addr = word.parse().ok().filter(|mask: &Ipv4Addr| mask.octets()[0] == 255)?;
    ipnet::ipv4_mask_to_prefix(mask).ok()
}

/// Parses a Framed-IPv6-Route: `PREFIX[/LENGTH] [GATEWAY [METRIC ...]]` (RFC 3162 §2.5).
pub fn route6(a: &Attribute<'_>) -> Result<(Route, Outcome), AttributeValueError> {
    let wrong = a.wrong(FORMAT);
    let mut words = words(a)?.into_iter();
    let prefix = words.next().ok_or(wrong)?;
    let net = prefix.parse::<Ipv6Net>();
    let net = net.or_else(|_| prefix.parse::<Ipv6Addr>().map(Ipv6Net::from));
    Ok(with_metric(net.map_err(|_| wrong)?.into(), words))
}

/// Splits a route into words and removes `vrf NAME`, which Cisco writes before the prefix and before the
/// gateway. [`crate::radius::vrf_names`] checks the name.
fn words<'a>(a: &Attribute<'a>) -> Result<Vec<&'a str>, AttributeValueError> {
    let (mut all, mut kept) = (a.text()?.split_ascii_whitespace(), Vec::new());
    while let Some(word) = all.next() {
        if !word.eq_ignore_ascii_case("vrf") {
            kept.push(word);
        } else {
            all.next();
        }
    }
    Ok(kept)
}

/// The metric is the number after the gateway, or else Juniper's `distance N` or Nokia's `pref N`, or else 0.
fn with_metric<'t>(net: IpNet, words: impl Iterator<Item = &'t str>) -> (Route, Outcome) {
    let mut words: Vec<&str> = words.skip_while(|word| word.parse::<IpAddr>().is_ok()).collect();
    take_tag(&mut words);
    let named = |pair: &[&str]| match pair[0].to_ascii_lowercase().as_str() {
        "distance" | "pref" | "preference" => Some((pair[1].parse().ok()?, pair.len())),
        _ => None,
    };
    let positional = words.first().and_then(|word| Some((word.parse().ok()?, 1)));
    let (metric, used) = positional.or_else(|| words.windows(2).find_map(named)).unwrap_or((0, 0));
    let outcome = match words.len() > used {
        true => Outcome::Ignored(UNUSED_WORDS),
        false => Outcome::Applied,
    };
    let net = net.trunc();
    (Route { net, metric }, outcome)
}

/// The tag of a route of either family.
pub fn tag(a: &Attribute<'_>) -> Option<u32> {
    take_tag(&mut words(a).ok()?)
}

/// Removes `tag N` from the words, and returns N. As on routers, 0 means no tag.
fn take_tag(words: &mut Vec<&str>) -> Option<u32> {
    let at = words.iter().position(|word| word.eq_ignore_ascii_case("tag"))?;
    let tag = words.get(at + 1)?.parse().ok()?;
    words.drain(at..at + 2);
    (tag != 0).then_some(tag)
}

/// Returns the classful prefix length, which applies if a route has none (RFC 2865 §5.22).
fn class_length(address: Ipv4Addr) -> u8 {
    match address.octets()[0] {
        0..128 => 8,
        128..192 => 16,
        192.. => 24,
    }
}

pub(super) fn add_route(
    profile: &mut SubscriberProfile,
    a: &Attribute<'_>,
    (route, outcome): (Route, Outcome),
) -> Result<Outcome, AttributeValueError> {
    // IPv6 routes get the places that remain, so they never displace an IPv4 route.
    let is_ipv4 = |route: &&Route| route.net.addr().is_ipv4();
    if is_ipv4(&&route) && profile.routes.iter().filter(is_ipv4).count() >= ROUTES_MAX {
        return Err(a.wrong("a subscriber may have at most 64 routes"));
    }
    profile.routes.push(route);
    profile.route_tags.extend(tag(a).map(|tag| (route, tag)));
    Ok(outcome)
}
