//! Completes a login's grant with its addresses and routes, for the session's row.

use std::net::IpAddr;

use holdfast_cluster::records::{Grant, Prefix, Route};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::session::AuthorizedLogin;
use crate::subscriber_profile::SubscriberProfile;

/// The shortest prefix length of a Framed-IP-Netmask that always means a subnet of one subscriber.
const NARROW_PREFIX_LEN_MIN: u8 = 28;

/// The grant for the row of a link that opens.
pub fn of(login: &AuthorizedLogin) -> Grant {
    let prefix = |net: Option<Ipv6Net>| net.map(|net| prefix(net.into()));
    Grant {
        link_prefix: prefix(login.link_prefix),
        delegated_prefix: prefix(login.delegated_prefix),
        addresses: exclusive_prefixes(login),
        routes: routes(&login.profile),
        dns6: login.profile.dns6.iter().map(|address| address.octets().to_vec()).collect(),
        ..login.profile.grant.clone()
    }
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

/// Returns the addresses and prefixes that must be unique in the cluster. The table accepts each network only
/// once, so a prefix that lies inside the subscriber's other prefix is omitted.
fn exclusive_prefixes(grant: &AuthorizedLogin) -> Vec<Prefix> {
    let [link, delegated] = [grant.link_prefix, grant.delegated_prefix];
    let link = link.filter(|link| delegated.is_none_or(|delegated| !delegated.contains(link)));
    let delegated = delegated.filter(|delegated| link.is_none_or(|link| !link.contains(delegated)));
    let address = grant.address.map(|address| Prefix::host(IpAddr::V4(address)));
    let prefixes = [link, delegated].into_iter().flatten();
    address.into_iter().chain(prefixes.map(|net| prefix(net.into()))).collect()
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
            profile,
            address: Some([100, 64, 0, 9].into()),
            link_prefix: Some("2001:db8:1::/64".parse().expect("a network")),
            delegated_prefix: Some("2001:db8:2::/56".parse().expect("a network")),
            local: [100, 64, 0, 1].into(),
            dns: [None, None],
            replaces: None,
            inherits: Vec::new(),
        }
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
        let addresses = |link: &str, delegated: &str| {
            let net = |text: &str| Some(text.parse().expect("a network"));
            let (link_prefix, delegated_prefix) = (net(link), net(delegated));
            let row = of(&AuthorizedLogin { link_prefix, delegated_prefix, ..grant() });
            assert!(row.link_prefix.is_some() && row.delegated_prefix.is_some());
            row.addresses.iter().map(|prefix| prefix.length).collect::<Vec<_>>()
        };
        assert_eq!(addresses("2001:db8:5:1::/64", "2001:db8:5::/56"), [32, 56]);
        assert_eq!(addresses("2001:db8:5::/64", "2001:db8:5::/64"), [32, 64]);
        assert_eq!(addresses("2001:db8:6::/64", "2001:db8:5::/56"), [32, 64, 56]);
    }

    #[test]
    fn grant_without_limits_stores_only_the_address() {
        let grant = AuthorizedLogin {
            profile: SubscriberProfile::default(),
            link_prefix: None,
            delegated_prefix: None,
            ..grant()
        };
        let expected = Grant { addresses: vec![Prefix::host([100, 64, 0, 9].into())], ..Grant::default() };
        assert_eq!(of(&grant), expected);
    }
}
