//! Converts the address ranges of other LNSs to prefixes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use holdfast_config::ends_in_0_or_255;
use ipnet::{Ipv4Net, Ipv4Subnets};
use toml_edit::Value;

use super::draft::ValueWithOrigin;
use super::source::SourceLocation;

/// The shortest prefix length that a pool allows.
const PREFIX_LENGTH_MIN: u8 = 10;

/// An inclusive address range from one line of the old configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    pub first: Ipv4Addr,
    pub last: Ipv4Addr,
    pub origin: SourceLocation,
}

/// Parses `192.0.2.0/24` as the range from the given address to the end of its network.
pub(crate) fn parse_cidr_range(text: &str) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let net: Ipv4Net = text.parse().ok()?;
    Some((net.addr(), net.broadcast()))
}

/// Parses a range of the form `192.0.2.10-200`.
pub(crate) fn parse_last_octet_range(text: &str) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (first, last) = text.split_once('-')?;
    let (first, last): (Ipv4Addr, u8) = (first.parse().ok()?, last.parse().ok()?);
    let [a, b, c, d] = first.octets();
    (d <= last).then(|| (first, Ipv4Addr::new(a, b, c, last)))
}

/// Returns prefixes that cover the ranges, and the number of addresses that are lost because Holdfast does
/// not assign a prefix's first and last address.
///
/// `gateway` is never assigned either. A range that omits only the gateway, network and broadcast addresses
/// becomes the whole network.
pub(crate) fn prefixes(mut ranges: Vec<Range>, gateway: Option<Ipv4Addr>) -> (Vec<ValueWithOrigin>, u64) {
    ranges.sort_by_key(|range| (range.first, range.last));
    let mut joined: Vec<Range> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if u32::from(range.first) <= u32::from(last.last).saturating_add(1) => {
                last.last = last.last.max(range.last);
            }
            _ => joined.push(range),
        }
    }
    let (mut items, mut lost) = (Vec::new(), 0);
    for range in joined {
        for prefix in covering_prefixes(range.first, range.last, gateway) {
            let ends = [prefix.network(), prefix.broadcast()];
            let inside = |address: &Ipv4Addr| (range.first..=range.last).contains(address);
            if prefix.prefix_len() < 31 {
                // Operators do not expect addresses that end in .0 or .255 to be assigned.
                lost += ends.iter().filter(|end| inside(end) && !ends_in_0_or_255(**end)).count() as u64;
            }
            items.push(ValueWithOrigin::new(Value::from(prefix.to_string()), range.origin.clone()));
        }
    }
    (items, lost)
}

fn covering_prefixes(first: Ipv4Addr, last: Ipv4Addr, gateway: Option<Ipv4Addr>) -> Vec<Ipv4Net> {
    let around = Ipv4Net::new_assert(first, common_length(first, last)).trunc();
    let is_outside = |address: &Ipv4Addr| around.contains(address) && !(first..=last).contains(address);
    let ends = [Some(around.network()), Some(around.broadcast()), gateway];
    let reserved: BTreeSet<Ipv4Addr> = ends.into_iter().flatten().filter(is_outside).collect();
    let [network, first_bits, last_bits, broadcast] =
        [around.network(), first, last, around.broadcast()].map(u32::from);
    let spare = (first_bits - network) as usize + (broadcast - last_bits) as usize;
    let (from, to) =
        if spare == reserved.len() { (around.network(), around.broadcast()) } else { (first, last) };
    Ipv4Subnets::new(from, to, PREFIX_LENGTH_MIN).collect()
}

/// Returns the length of the longest prefix that contains both addresses.
fn common_length(first: Ipv4Addr, last: Ipv4Addr) -> u8 {
    (u32::from(first) ^ u32::from(last)).leading_zeros() as u8
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range(first: &str, last: &str) -> Range {
        let [first, last] = [first, last].map(|text| text.parse().expect("valid address"));
        let origin = SourceLocation { file: 0, line: 1, what: "a range".into() };
        Range { first, last, origin }
    }

    fn convert_ranges(ranges: &[(&str, &str)], gateway: Option<&str>) -> (Vec<String>, u64) {
        let gateway = gateway.map(|text| text.parse().expect("valid address"));
        let ranges = ranges.iter().map(|(first, last)| range(first, last)).collect();
        let (items, lost) = prefixes(ranges, gateway);
        let text = |item: ValueWithOrigin| item.value.as_str().expect("a string").to_owned();
        (items.into_iter().map(text).collect(), lost)
    }

    #[test]
    fn ranges_become_prefixes() {
        let one = |text: &str| (vec![text.to_owned()], 0);
        assert_eq!(convert_ranges(&[("192.0.2.0", "192.0.2.255")], None), one("192.0.2.0/24"));
        // The range omits the network address and the gateway.
        let range = ("192.168.0.2", "192.168.0.255");
        assert_eq!(convert_ranges(&[range], Some("192.168.0.1")), one("192.168.0.0/24"));
        assert_eq!(convert_ranges(&[("192.168.0.1", "192.168.0.254")], None), one("192.168.0.0/24"));
        // Adjacent and overlapping ranges are merged.
        let halves = [("10.0.0.128", "10.0.0.255"), ("10.0.0.0", "10.0.0.127"), ("10.0.0.7", "10.0.0.7")];
        assert_eq!(convert_ranges(&halves, None), one("10.0.0.0/24"));
        let (prefixes, lost) = convert_ranges(&[("192.0.2.10", "192.0.2.19")], None);
        assert_eq!(prefixes, ["192.0.2.10/31", "192.0.2.12/30", "192.0.2.16/30"]);
        assert_eq!(lost, 4);
        let (prefixes, _) = convert_ranges(&[("10.0.0.0", "10.255.255.255")], None);
        assert_eq!(prefixes, ["10.0.0.0/10", "10.64.0.0/10", "10.128.0.0/10", "10.192.0.0/10"]);
    }

    #[test]
    fn both_range_syntaxes_are_parsed() {
        let ends = |ends: Option<(Ipv4Addr, Ipv4Addr)>| ends.map(|(first, last)| format!("{first} {last}"));
        assert_eq!(ends(parse_cidr_range("10.0.0.5/24")).as_deref(), Some("10.0.0.5 10.0.0.255"));
        assert_eq!(ends(parse_last_octet_range("10.0.0.5-9")).as_deref(), Some("10.0.0.5 10.0.0.9"));
        for wrong in ["10.0.0.9-5", "10.0.0.9-256", "10.0.0.9", "x-1"] {
            assert_eq!(parse_last_octet_range(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn prefixes_hold_every_address_of_a_range(first: u32, length in 0..70_000_u32) {
            let last = first.saturating_add(length);
            let prefixes = covering_prefixes(first.into(), last.into(), None);
            for address in [first, first + length.min(last - first) / 2, last] {
                prop_assert!(prefixes.iter().any(|prefix| prefix.contains(&Ipv4Addr::from(address))));
            }
            let all: u64 = prefixes.iter().map(|prefix| 1_u64 << (32 - prefix.prefix_len())).sum();
            prop_assert!(all <= u64::from(last - first) + 3, "{prefixes:?}");
        }
    }
}
