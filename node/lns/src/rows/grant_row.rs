//! Stores a subscriber's grant (addresses, routes, timeouts and limits) in the session's row, so that it
//! survives a failover.

use std::net::IpAddr;

use holdfast_cluster::records::{Identity as IdentityRow, PppRow, Prefix, Service as ServiceRow};
use ipnet::{IpNet, Ipv6Net};

use crate::session::AuthorizedLogin;
use crate::subscriber_profile::{RadiusIdentity, ServiceSettings};

/// Writes a grant into the row of a link that opens.
pub fn write(ppp: &mut PppRow, grant: &AuthorizedLogin) {
    let profile = &grant.profile;
    let prefix = |net: Option<Ipv6Net>| net.map(|net| prefix(net.into()));
    ppp.link_prefix = prefix(grant.link_prefix);
    ppp.delegated_prefix = prefix(grant.delegated_prefix);
    ppp.addresses = exclusive_prefixes(grant);
    ppp.routes = profile.routes.iter().map(|route| self::prefix(route.net)).collect();
    ppp.route_metrics = profile.routes.iter().map(|route| route.metric).collect();
    ppp.classes.clone_from(&profile.identity.classes);
    ppp.session_timeout = profile.session_timeout_s;
    ppp.idle_timeout = profile.idle_timeout_s;
    ppp.interim_interval = profile.interim_interval_s;
    ppp.service = service_row(&profile.service);
    ppp.identity = identity_row(&profile.identity);
    if profile.network.is_none() {
        crate::rows::netmask::protect_framed_route(ppp);
    }
    ppp.dns6 = profile.dns6.iter().map(|address| address.octets().to_vec()).collect();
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

/// Copies the grant from the row of the link's previous opening.
pub(crate) fn copy_previous(ppp: &mut PppRow, before: &PppRow) {
    ppp.addresses.clone_from(&before.addresses);
    ppp.link_prefix.clone_from(&before.link_prefix);
    ppp.delegated_prefix.clone_from(&before.delegated_prefix);
    ppp.routes.clone_from(&before.routes);
    ppp.route_metrics.clone_from(&before.route_metrics);
    ppp.classes.clone_from(&before.classes);
    ppp.session_timeout = before.session_timeout;
    ppp.idle_timeout = before.idle_timeout;
    ppp.interim_interval = before.interim_interval;
    ppp.service.clone_from(&before.service);
    ppp.identity.clone_from(&before.identity);
    ppp.dns6.clone_from(&before.dns6);
}

/// Converts a network to its stored form.
pub fn prefix(net: IpNet) -> Prefix {
    Prefix { length: u32::from(net.prefix_len()), ..Prefix::host(net.network()) }
}

/// Converts a service to its stored form. Returns `None` for a session without limits, which is the common
/// case and saves space.
pub fn service_row(service: &ServiceSettings) -> Option<ServiceRow> {
    (*service != ServiceSettings::default()).then(|| ServiceRow {
        policy: service.policy.clone(),
        rate_up: service.rate_up,
        rate_down: service.rate_down,
        burst_up: service.burst_up,
        burst_down: service.burst_down,
        filters: service.filters.clone(),
        rules: service.rules.clone(),
        mtu: u32::from(service.mtu),
    })
}

/// Reads a session's limits from its row, except for those that
/// [`crate::line_percent_and_overhead::LineRatePolicy::of`] reads.
pub fn service(row: Option<&ServiceRow>) -> ServiceSettings {
    row.map_or_else(ServiceSettings::default, |row| ServiceSettings {
        policy: row.policy.clone(),
        rate_up: row.rate_up,
        rate_down: row.rate_down,
        burst_up: row.burst_up,
        burst_down: row.burst_down,
        filters: row.filters.clone(),
        rules: row.rules.clone(),
        mtu: u16::try_from(row.mtu).unwrap_or(u16::MAX),
        ..ServiceSettings::default()
    })
}

pub(crate) fn identity_row(identity: &RadiusIdentity) -> Option<IdentityRow> {
    let row = IdentityRow {
        accounted_user: identity.accounted_user.clone(),
        chargeable_user: identity.chargeable_user.clone(),
        state: identity.state.clone(),
        termination_action: identity.termination_action,
        server_group: identity.server_group.clone(),
    };
    (row != IdentityRow::default()).then_some(row)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber_profile::{Route, SubscriberProfile};

    fn grant() -> AuthorizedLogin {
        let service = ServiceSettings {
            rate_up: 1_000_000,
            filters: vec!["voice".to_owned()],
            mtu: 1400,
            ..ServiceSettings::default()
        };
        let identity = RadiusIdentity {
            classes: vec![vec![1], vec![2]],
            chargeable_user: vec![7],
            ..RadiusIdentity::default()
        };
        let profile = SubscriberProfile {
            routes: vec![Route { net: "192.0.2.0/28".parse().expect("a network"), metric: 5 }],
            dns6: vec!["2001:db8::53".parse().expect("an address")],
            session_timeout_s: 3600,
            idle_timeout_s: 600,
            interim_interval_s: 900,
            service,
            identity,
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
    fn grant_is_stored_and_preserved_when_the_link_reopens() {
        let mut row = PppRow::default();
        write(&mut row, &grant());
        let lengths: Vec<u32> = row.addresses.iter().map(|prefix| prefix.length).collect();
        assert_eq!(lengths, [32, 64, 56], "unique in the cluster");
        assert_eq!((row.routes[0].length, row.route_metrics[0]), (28, 5));
        assert_eq!(row.classes, [[1], [2]]);
        assert_eq!((row.session_timeout, row.idle_timeout, row.interim_interval), (3600, 600, 900));
        assert_eq!(service(row.service.as_ref()), grant().profile.service);
        let mut again = PppRow::default();
        copy_previous(&mut again, &row);
        assert_eq!(again, row);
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
            let (mut grant, mut row) = (grant(), PppRow::default());
            grant.profile.identity.server_group = "default".to_owned();
            grant.profile.network = netmask.map(net);
            let routes = framed.into_iter().chain(netmask);
            grant.profile.routes.extend(routes.map(|text| Route { net: net(text).into(), metric: 0 }));
            write(&mut row, &grant);
            assert_eq!(crate::rows::netmask::wide_route(&row), expected.map(net), "{framed:?} {netmask:?}");
        }
    }

    #[test]
    fn link_prefix_inside_the_delegated_prefix_is_not_claimed_separately() {
        let addresses = |link: &str, delegated: &str| {
            let mut row = PppRow::default();
            let net = |text: &str| Some(text.parse().expect("a network"));
            let (link_prefix, delegated_prefix) = (net(link), net(delegated));
            write(&mut row, &AuthorizedLogin { link_prefix, delegated_prefix, ..grant() });
            assert!(row.link_prefix.is_some() && row.delegated_prefix.is_some());
            row.addresses.iter().map(|prefix| prefix.length).collect::<Vec<_>>()
        };
        assert_eq!(addresses("2001:db8:5:1::/64", "2001:db8:5::/56"), [32, 56]);
        assert_eq!(addresses("2001:db8:5::/64", "2001:db8:5::/64"), [32, 64]);
        assert_eq!(addresses("2001:db8:6::/64", "2001:db8:5::/56"), [32, 64, 56]);
    }

    #[test]
    fn grant_without_limits_stores_only_the_address() {
        let mut row = PppRow::default();
        let grant = AuthorizedLogin {
            profile: SubscriberProfile::default(),
            link_prefix: None,
            delegated_prefix: None,
            ..grant()
        };
        write(&mut row, &grant);
        let expected = PppRow { addresses: vec![Prefix::host([100, 64, 0, 9].into())], ..PppRow::default() };
        assert_eq!(row, expected);
    }
}
