//! Parses Framed-Route and Framed-IPv6-Route, in the formats that are common in RADIUS databases.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::lns::profile::Route;
use crate::radius::{Attribute, WrongValue};

/// `PREFIX[/LENGTH] [GATEWAY [METRIC ...]]` (RFC 2865 §5.22), or `PREFIX MASK ...` as Cisco has it. The subscriber is the next hop,
/// whatever gateway is named.
pub fn route4(a: &Attribute<'_>) -> Result<Route, WrongValue> {
    let wrong = a.wrong("must be \"PREFIX/LENGTH GATEWAY METRIC\"");
    let mut words = a.text()?.split_ascii_whitespace().peekable();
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
    Ok(Route {
        net: IpNet::V4(net.trunc()),
        metric: metric::<Ipv4Addr>(words),
    })
}

/// The length that a netmask stands for. No gateway looks like one.
fn netmask(word: &str) -> Option<u8> {
    let mask: Ipv4Addr = word
        .parse()
        .ok()
        .filter(|mask: &Ipv4Addr| mask.octets()[0] == 255)?;
    ipnet::ipv4_mask_to_prefix(mask).ok()
}

/// The same for IPv6 (RFC 3162 §2.5).
pub fn route6(a: &Attribute<'_>) -> Result<Route, WrongValue> {
    let wrong = a.wrong("must be \"PREFIX/LENGTH GATEWAY METRIC\"");
    let mut words = a.text()?.split_ascii_whitespace();
    let prefix = words.next().ok_or(wrong)?;
    let net = prefix.parse::<Ipv6Net>();
    let net = net.or_else(|_| prefix.parse::<Ipv6Addr>().map(Ipv6Net::from));
    Ok(Route {
        net: IpNet::V6(net.map_err(|_| wrong)?.trunc()),
        metric: metric::<Ipv6Addr>(words),
    })
}

/// The metric behind a gateway, 0 without one. Whatever else stands there (`tag 5`, `pref 100`) is for other routers.
fn metric<'t, A: std::str::FromStr>(words: impl Iterator<Item = &'t str>) -> u32 {
    let mut words = words.skip_while(|word| word.parse::<A>().is_ok());
    words.next().and_then(|metric| metric.parse().ok()).unwrap_or(0)
}

/// Without a length the address' class gives it (RFC 2865 §5.22).
fn class_length(address: Ipv4Addr) -> u8 {
    match address.octets()[0] {
        0..128 => 8,
        128..192 => 16,
        192.. => 24,
    }
}
