//! Parses l2tpns's `ip_pool` file. Each line is a prefix, an address, or `ADDRESS:PREFIX` for the server that listens
//! on that address.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::{Variable, split_list};
use crate::addresses::Range;
use crate::draft::DraftConfig;
use crate::source::SourceLine;

/// Returns the address ranges that this l2tpns server assigns.
pub(super) fn ranges(
    lines: &[SourceLine],
    variables: &BTreeMap<String, Variable>,
    draft: &mut DraftConfig,
) -> Vec<Range> {
    let value = |name: &str| variables.get(name).map(|variable| variable.value.as_str());
    // If the server has several addresses, the first one identifies it.
    let own = match value("bind_multi_address") {
        Some(several) => split_list(several).next(),
        None => value("bind_address"),
    };
    let used = lines.iter().filter(|line| !line.text.is_empty() && !line.text.trim_start().starts_with('#'));
    let mut ranges = Vec::new();
    for line in used {
        // l2tpns ignores what follows the prefix length.
        let text = line.text.split('#').next().unwrap_or_default().trim();
        let origin = line.origin(text);
        let (server, addresses) = match text.split_once(':') {
            Some((server, addresses)) => (Some(server.trim()), addresses),
            None => (None, text),
        };
        if server.is_some() && server != own {
            draft.leave(origin, "applies to an l2tpns server with a different bind_address");
            continue;
        }
        let single = |text: &str| text.parse::<Ipv4Addr>().ok().map(|address| (address, address));
        match parse_network_range(addresses.trim()).or_else(|| single(addresses.trim())) {
            Some((first, last)) => ranges.push(Range { first, last, origin }),
            None => draft.warn(origin, "is left out: it is neither a prefix nor an address"),
        }
    }
    ranges
}

/// Parses a prefix as the range of its whole network, ignoring any host bits.
fn parse_network_range(text: &str) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let net: Ipv4Net = text.parse().ok()?;
    Some((net.network(), net.broadcast()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceLocation;

    fn first_range(variables: &[(&str, &str)], text: &str) -> Option<String> {
        let origin = SourceLocation { file: 0, line: 1, what: "set".into() };
        let variable = |(name, value): &(&str, &str)| {
            let variable = Variable { value: (*value).to_owned(), origin: origin.clone(), is_latin1: false };
            ((*name).to_owned(), variable)
        };
        let line = SourceLine { file: 1, number: 1, text: text.to_owned(), is_latin1: false };
        let variables = variables.iter().map(variable).collect();
        let ranges = ranges(&[line], &variables, &mut DraftConfig::default());
        ranges.first().map(|range| format!("{}-{}", range.first, range.last))
    }

    #[test]
    fn prefix_with_host_bits_means_the_whole_network() {
        assert_eq!(first_range(&[], "10.30.0.5/24").as_deref(), Some("10.30.0.0-10.30.0.255"));
        assert_eq!(first_range(&[], "10.30.0.5").as_deref(), Some("10.30.0.5-10.30.0.5"));
        assert_eq!(first_range(&[], "10.30.0.5-9"), None);
    }

    #[test]
    fn per_server_lines_match_only_the_first_bind_address() {
        let single = ("bind_address", "192.0.2.9");
        for several in ["192.0.2.1,192.0.2.2", "192.0.2.1, 192.0.2.2", " 192.0.2.1 192.0.2.2"] {
            let variables = [single, ("bind_multi_address", several)];
            let is_ours = |line| first_range(&variables, line).is_some();
            assert!(is_ours("192.0.2.1:10.5.0.0/24"), "{several}");
            assert!(!is_ours("192.0.2.2:10.5.0.0/24"), "{several}");
            assert!(!is_ours("192.0.2.9:10.5.0.0/24"), "{several}");
        }
        assert!(first_range(&[single], "192.0.2.9:10.5.0.0/24").is_some());
        assert_eq!(first_range(&[], "192.0.2.9:10.5.0.0/24"), None);
    }
}
