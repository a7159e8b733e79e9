//! Completes a login's grant with its addresses and routes, for the session's row.

use std::net::IpAddr;

use holdfast_cluster::limits::IPV6_VERSION;
use holdfast_cluster::records::{Grant, Prefix, Route, Withheld};
use ipnet::{IpNet, Ipv4Net};

use super::ipv6;
use crate::session::AuthorizedLogin;
use crate::subscriber_profile::SubscriberProfile;

/// The shortest prefix length of a Framed-IP-Netmask that always means a subnet of one subscriber.
const NARROW_PREFIX_LEN_MIN: u8 = 28;

/// How many withheld values a row keeps, and how many characters of each text. The log has all of them.
const WITHHELD_MAX: usize = 16;
const WITHHELD_CHARACTERS_MAX: usize = 200;

/// The grant for the row of a link that opens.
pub fn of(login: &AuthorizedLogin) -> Grant {
    let address = login.address.map(|address| Prefix::host(IpAddr::V4(address)));
    let mut grant = Grant {
        addresses: address
            .into_iter()
            .chain(login.claimed_prefixes().map(|net| prefix(net.into())))
            .collect(),
        routes: routes(&login.profile),
        dns6: login.profile.dns6.iter().map(|address| address.octets().to_vec()).collect(),
        ..login.profile.grant.clone()
    };
    login.prefixes.iter().for_each(|(kind, net)| ipv6::add(&mut grant, *kind, *net));
    for Withheld { cause, value, detail } in login.profile.withheld.iter().take(WITHHELD_MAX) {
        let [value, detail] =
            [value, detail].map(|text| text.chars().take(WITHHELD_CHARACTERS_MAX).collect());
        grant.ipv6.get_or_insert_default().withheld.push(Withheld { cause: *cause, value, detail });
    }
    // The login has already moved what must not be lost, which is the networks, to the routes.
    grant.ipv6.take_if(|_| login.table_version < IPV6_VERSION);
    grant
}

/// Whether a netmask's network is so large that it may be the range of many subscribers' addresses.
pub fn is_wide_netmask(network: Ipv4Net) -> bool {
    network.prefix_len() < NARROW_PREFIX_LEN_MIN
}

fn routes(profile: &SubscriberProfile) -> Vec<Route> {
    let wide = profile.network.filter(|network| is_wide_netmask(*network)).map(IpNet::V4);
    let routes = profile.routes.iter().map(|route| {
        let same = profile.routes.iter().filter(|other| other.net == route.net);
        // If a network is listed twice, the route with the lower metric decides.
        let preferred = same.clone().min_by_key(|route| route.metric);
        let tag = profile
            .route_tags
            .iter()
            .find(|(tagged, _)| Some(tagged) == preferred)
            .map_or(0, |(_, tag)| *tag);
        let is_wide_netmask = wide == Some(route.net) && same.count() == 1;
        Route { network: prefix(route.net), metric: route.metric, tag, is_wide_netmask }
    });
    routes.collect()
}

/// Converts a network to its stored form.
pub fn prefix(net: IpNet) -> Prefix {
    Prefix { length: u32::from(net.prefix_len()), ..Prefix::host(net.network()) }
}

/// The inverse of [`prefix`].
pub fn net(prefix: &Prefix) -> Option<IpNet> {
    IpNet::new(prefix.ip()?, u8::try_from(prefix.length).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::ipv6::{PrefixKind, SessionPrefixes};
    use crate::subscriber_profile::Route;

    fn grant() -> AuthorizedLogin {
        let profile = SubscriberProfile {
            routes: vec![Route { net: "192.0.2.0/28".parse().expect("a network"), metric: 5 }],
            dns6: vec!["2001:db8::53".parse().expect("an address")],
            grant: Grant {
                classes: vec![vec![1], vec![2]],
                session_timeout_s: Some(3600),
                ..Grant::default()
            },
            ..SubscriberProfile::default()
        };
        AuthorizedLogin {
            address: Some([100, 64, 0, 9].into()),
            prefixes: prefixes(&["2001:db8:1::/64"], &["2001:db8:2::/56"]),
            table_version: IPV6_VERSION,
            ..AuthorizedLogin::elsewhere(profile)
        }
    }

    fn prefixes(links: &[&str], delegated: &[&str]) -> SessionPrefixes {
        let of = |kind, texts: &[&str]| {
            Vec::from_iter(texts.iter().map(|it| (kind, it.parse().expect("a network"))))
        };
        [of(PrefixKind::Link, links), of(PrefixKind::Delegated, delegated)].concat()
    }

    #[test]
    fn addresses_and_routes_are_added_to_the_grant() {
        let row = of(&grant());
        let lengths: Vec<u32> = row.addresses.iter().map(|prefix| prefix.length).collect();
        assert_eq!(lengths, [32, 64, 56], "unique in the cluster");
        assert_eq!((row.routes[0].network.length, row.routes[0].metric, row.dns6.len()), (28, 5, 1));
        assert_eq!((row.session_timeout_s, row.classes), (Some(3600), vec![vec![1], vec![2]]));
    }

    #[test]
    fn wide_netmask_route_is_distinguished_from_framed_routes() {
        let (wide, narrow) = ("100.64.0.0/27", "100.64.0.0/28");
        for (framed, netmask, expected) in [
            (None, Some(wide), Some(wide)),
            (Some("100.64.0.0/24"), Some(wide), Some(wide)),
            (None, Some(narrow), None),
            (Some(wide), None, None),
            (Some(wide), Some(wide), None),
            (Some(wide), Some(narrow), None),
        ] {
            let net = |text: &str| text.parse::<ipnet::Ipv4Net>().expect("a network");
            let mut grant = grant();
            grant.profile.network = netmask.map(net);
            let routes = framed.into_iter().chain(netmask);
            grant.profile.routes.extend(routes.map(|text| Route { net: net(text).into(), metric: 0 }));
            let marked = of(&grant).routes.into_iter().find(|route| route.is_wide_netmask);
            assert_eq!(
                marked.map(|route| route.network),
                expected.map(|text| prefix(net(text).into())),
                "{framed:?} {netmask:?}"
            );
        }
    }

    #[test]
    fn link_prefix_inside_the_delegated_prefix_is_not_claimed_separately() {
        let addresses = |links: &[&str], delegated: &[&str]| {
            let login = AuthorizedLogin { prefixes: prefixes(links, delegated), ..grant() };
            let row = of(&login);
            assert_eq!(Vec::from_iter(ipv6::prefixes(&row)), login.prefixes);
            row.addresses.iter().map(|prefix| prefix.length).collect::<Vec<_>>()
        };
        assert_eq!(addresses(&["2001:db8:5:1::/64"], &["2001:db8:5::/56"]), [32, 56]);
        assert_eq!(addresses(&["2001:db8:5::/64"], &["2001:db8:5::/64"]), [32, 64]);
        assert_eq!(addresses(&["2001:db8:6::/64"], &["2001:db8:5::/56"]), [32, 64, 56]);
        let links = ["2001:db8:6::/64", "2001:db8:6::1/128", "2001:db8:7::1/128"];
        assert_eq!(addresses(&links, &["2001:db8:5::/56", "2001:db8:8::/48"]), [32, 64, 128, 56, 48]);
    }

    #[test]
    fn withheld_values_are_bounded_and_wait_for_their_table_version() {
        let mut login = grant();
        (0..100).for_each(|_| login.profile.withhold(Default::default(), "é".repeat(253), "x"));
        let stored = of(&login);
        assert_eq!((stored.withheld().len(), stored.withheld()[0].value.chars().count()), (16, 200));
        assert_eq!(of(&AuthorizedLogin { table_version: IPV6_VERSION - 1, ..login }).ipv6, None);
    }

    #[test]
    fn grant_without_limits_stores_only_the_address() {
        let grant =
            AuthorizedLogin { profile: SubscriberProfile::default(), prefixes: Vec::new(), ..grant() };
        let expected = Grant { addresses: vec![Prefix::host([100, 64, 0, 9].into())], ..Grant::default() };
        assert_eq!(of(&grant), expected);
    }
}
