//! `[protect]`: the networks that subscribers must not reach, and the exceptions.

use holdfast_dataplane::filter::{Action, Direction, Rule};
use ipnet::IpNet;

use crate::keys::{default_from_keys, list, section};
use crate::load::read::Section;
use crate::model::Config;

/// The maximum number of entries in `networks`.
const NETWORKS_MAX: usize = 1_024;
/// The maximum number of exceptions. Each packet to a protected address may be compared with all of them.
const OPEN_MAX: usize = 256;

section! {
    /// `[protect]`: further networks that subscribers must not reach, and the exceptions.
    pub struct ProtectConfig {
        /// Further addresses and prefixes that subscribers must not reach, at most 1,024.
        networks: Vec<IpNet> = list().example("10.99.0.0/16").default("").public(),
        /// Exceptions that let subscribers reach protected addresses, written as [filter
        /// rules](filters.md#rules); at most 256.
        open: Vec<Rule> = list().example("permit in tcp from any to 10.99.0.7 443").default("").personal_addresses(),
    }
}

default_from_keys!(ProtectConfig);

pub(crate) fn protect_rules(ProtectConfig { networks, open }: &mut ProtectConfig, s: &Section<'_>) {
    check_lists(s, "networks", networks, open);
}

pub(super) fn check_lists(s: &Section<'_>, networks_key: &str, networks: &[IpNet], open: &[Rule]) {
    for (key, length, most) in [(networks_key, networks.len(), NETWORKS_MAX), ("open", open.len(), OPEN_MAX)]
    {
        if length > most {
            s.add_error(key, format!("has {length} entries; the limit is {most}"));
        }
    }
    let is_open = |rule: &Rule| rule.action == Action::Permit && rule.direction != Some(Direction::Out);
    if !open.iter().all(is_open) {
        s.add_error(
            "open",
            "must contain only permit rules for traffic from subscribers, such as \"permit in tcp from any \
             to 192.0.2.7 443\"",
        );
    }
}

impl Config {
    /// Returns the rules for traffic that subscribers may send to protected addresses: pings to the gateways,
    /// access to portals, and `[protect] open`.
    pub fn open_to_subscribers(&self) -> Vec<Rule> {
        let gateways = self.ipv4_pools().map(|pool| {
            let rule = format!("permit in icmp from any to {} icmptypes 8", pool.gateway);
            rule.parse().expect("valid rule")
        });
        let portals = self.filters.iter().flat_map(|filter| filter.portal_access_rules());
        gateways.chain(portals).chain(self.protect.open.iter().cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config;

    #[test]
    fn gateways_and_portals_are_reachable_by_default() {
        let garden = "[[filter]]\nname = \"garden\"\nportal = \"http://192.0.2.80/\"\nrules = [\"permit both udp from any to 192.0.2.53 53\", \
                      \"permit both tcp from any to 192.0.2.80 80,443\", \"permit in icmp from any to any\"]\n\
                      [[filter]]\nname = \"other\"\nrules = [\"permit in tcp from any to 192.0.2.9 22\"]\n\
                      [protect]\nnetworks = [\"10.99.0.0/16\"]\nopen = [\"permit in tcp from any to 10.99.0.7 443\"]\n";
        let config = test_config::with(garden);
        let expected = [
            "permit in icmp from any to 100.64.0.1 icmptypes 8",
            "permit both udp from any to 192.0.2.53 53",
            "permit both tcp from any to 192.0.2.80 80,443",
            "permit in tcp from any to 192.0.2.80 80",
            "permit in tcp from any to 10.99.0.7 443",
        ];
        let expected = expected.map(|rule| rule.parse::<Rule>().expect("a rule"));
        assert_eq!(config.open_to_subscribers(), expected);
        assert_eq!(config.protect.networks.len(), 1);
    }

    #[test]
    fn protect_open_setting_accepts_only_inbound_permit_rules() {
        for rule in ["deny in ip from any to 10.99.0.7", "permit out ip from 10.99.0.7 to any"] {
            let error = test_config::parse(&format!("[protect]\nopen = [\"{rule}\"]\n")).expect_err(rule);
            assert!(error.to_string().contains("must contain only permit rules"), "{error}");
        }
    }
}
