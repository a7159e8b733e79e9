//! Finds the walled gardens that block the subscribers' DNS servers. Such a subscriber never reaches the portal.

use std::net::IpAddr;

use holdfast_dataplane::filter::{DenyReply, Filter, walled_garden};
use ipnet::IpNet;

use crate::{AddressSpace, Config, FilterConfig};

pub(super) fn warnings(config: &Config) -> impl Iterator<Item = String> {
    config.filters.iter().filter_map(|filter| {
        let mut blocked = Vec::from_iter(spaces_of(config, filter).flat_map(|space| blocked_servers(filter, space)));
        blocked.sort_unstable();
        blocked.dedup();
        Some(format!(
            "the [[filter]] \"{}\" is a walled garden that blocks the DNS server {}, so its subscribers cannot look up \
             names there; add the rule \"permit both udp from any to {} 53\" for each server",
            filter.name,
            Vec::from_iter(blocked.iter().map(IpAddr::to_string)).join(", "),
            blocked.first()?,
        ))
    })
}

/// The VRFs of the policies that have the filter. Without one, RADIUS names the filter, probably in the default VRF.
fn spaces_of<'c>(config: &'c Config, filter: &FilterConfig) -> impl Iterator<Item = AddressSpace<'c>> {
    let policies = config.policies.iter().filter(|policy| policy.filters.contains(&filter.name));
    let vrfs = Vec::from_iter(policies.map(|policy| policy.vrf.as_deref().unwrap_or(crate::DEFAULT_VRF)));
    config
        .spaces()
        .filter(move |space| vrfs.contains(&space.name()) || (vrfs.is_empty() && space.vrf.is_none()))
}

fn blocked_servers(config: &FilterConfig, space: AddressSpace<'_>) -> Vec<IpAddr> {
    // A filter that permits nothing is meant to block DNS too.
    if config.portal.is_none()
        && !config.rules.iter().any(|rule| rule.action == holdfast_dataplane::filter::Action::Permit)
    {
        return Vec::new();
    }
    let filter = Filter::new(&config.name, config.rules.clone(), DenyReply::Silence, Default::default());
    let networks = space.networks();
    let is_blocked = |server: &IpAddr| {
        // Without a pool of this family, any address stands for the fixed ones from RADIUS.
        let subscriber = networks.iter().map(IpNet::network).find(|own| own.is_ipv4() == server.is_ipv4());
        let subscriber = subscriber.unwrap_or(*server);
        (config.portal.is_some() || walled_garden::denies_by_default(&filter, subscriber))
            && !walled_garden::permits_dns(&filter, subscriber, *server)
    };
    let servers =
        space.dns().iter().map(|it| IpAddr::from(*it)).chain(space.dns6().iter().map(|it| IpAddr::from(*it)));
    servers.filter(is_blocked).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_garden_without_a_rule_for_a_server_is_reported() {
        let warnings = |rules: &str| {
            let text = format!(
                "[ppp]\ndns = ['192.0.2.53']\ndns6 = ['2001:db8::53']\n[[filter]]\nname = 'f'\nrules = [{rules}]\n"
            );
            Vec::from_iter(super::warnings(&crate::test_config::with(&text))).concat()
        };
        let ipv4 = "'permit both udp from any to 192.0.2.53 53'";
        assert!(warnings(ipv4).contains("blocks the DNS server 2001:db8::53, so"), "{}", warnings(ipv4));
        assert!(warnings("'permit both tcp from any to 192.0.2.80 80'").contains("192.0.2.53, 2001:db8::53"));
        assert!(
            warnings("'permit in udp from any to any 53'").contains("192.0.2.53"),
            "the replies are blocked"
        );
        for rules in [
            &format!("{ipv4}, 'permit both udp from any to 2001:db8::53 53'"),
            "'permit both udp from any to any 53'",
            "'deny in tcp from any to any 25'",
            "'deny both ip from any to any'",
            "",
        ] {
            assert_eq!(warnings(rules), "", "{rules}");
        }
    }
}
