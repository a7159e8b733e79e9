//! Checks the fixed address, prefixes and routes of a subscriber's profile before they are assigned.

use holdfast_cluster::limits::IPV6_VERSION;
use holdfast_cluster::records::WithheldCause;
use holdfast_config::AddressSpace;
use holdfast_config::values::reserved_networks::{InfrastructureAddresses, ROUTES_MAX};
use holdfast_lns::rows::ipv6::{PrefixKind, is_address};
use holdfast_lns::subscriber_profile::{AddressAssignment, Route, SubscriberProfile};
use ipnet::{IpNet, Ipv4Net};

/// The cluster-wide limit on subscribers' fixed networks outside the pools and `[login] fixed_blocks`. It
/// allows an address, two prefixes and a route for every session. Each is a route in every node's kernel and
/// in the routers. At the limit, a login that needs another is rejected.
pub const NON_POOL_NETWORKS_MAX: usize = 4 * holdfast_cluster::limits::SESSIONS_MAX;

/// A session has at most this many link prefixes, single addresses and delegated prefixes, each.
const PREFIXES_PER_KIND_MAX: usize = 4;

/// Why an IPv4 address or route from RADIUS or the configuration cannot be assigned to a subscriber.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentError {
    /// An address, prefix or route is not allowed.
    #[error("cannot assign {net} to the subscriber: {why}")]
    Network {
        /// The rejected network.
        net: IpNet,
        /// The reason, for the error message.
        why: String,
    },
    /// The subscriber has more than [`ROUTES_MAX`] routes.
    #[error("the subscriber has {0} routes; the limit is {ROUTES_MAX}")]
    Routes(usize),
    /// [`NON_POOL_NETWORKS_MAX`] is reached.
    #[error(
        "{NON_POOL_NETWORKS_MAX} fixed networks are routed one by one, which is the limit; list their blocks in [login] fixed_blocks"
    )]
    Outside,
}

/// Checks a subscriber's fixed addresses and routes against the infrastructure addresses, the reserved ranges and the
/// limits. An IPv6 network that fails is withheld, so that the subscriber keeps IPv4.
///
/// # Errors
/// The profile has too many IPv4 routes, or one of its IPv4 networks is not allowed.
pub fn check(profile: &mut SubscriberProfile, own: &InfrastructureAddresses) -> Result<(), AssignmentError> {
    let assigned = Vec::from_iter(profile.fixed_prefixes());
    profile.withhold_networks(WithheldCause::Invalid, |net| {
        own.forbids(&net.into())
            .or_else(|| holdfast_config::unfit_prefix(net).filter(|_| assigned.contains(&net)))
    });
    while profile.routes.len() > ROUTES_MAX {
        let last = profile.routes.iter().rposition(|route| route.net.addr().is_ipv6());
        let net = profile.routes.remove(last.ok_or(AssignmentError::Routes(profile.routes.len()))?).net;
        profile.withhold(WithheldCause::Limit, net, format!("a session has at most {ROUTES_MAX} routes"));
    }
    fixed(profile).try_for_each(|net| {
        own.forbids(&net).map_or(Ok(()), |why| Err(AssignmentError::Network { net, why }))
    })
}

/// Turns the fixed IPv6 networks for which a row has no place into routes. They then reach the subscriber, but the CPE
/// does not learn of them.
pub fn route_surplus(profile: &mut SubscriberProfile, table_version: u32) {
    let mut counts = [0; 3];
    let surplus = profile.prefixes.extract_if(.., |(kind, source)| {
        let (class, limit) = match source.fixed() {
            _ if table_version < IPV6_VERSION => (*kind as usize, 1),
            Some(net) if is_address(&net) && *kind == PrefixKind::Link => (2, PREFIXES_PER_KIND_MAX),
            Some(_) => (*kind as usize, PREFIXES_PER_KIND_MAX),
            None => return false,
        };
        counts[class] += 1;
        counts[class] > limit
    });
    for (_, source) in Vec::from_iter(surplus) {
        profile.routes.extend(source.fixed().map(|net| Route { net: net.into(), metric: 0 }));
        let detail = match table_version {
            IPV6_VERSION.. => format!(
                "it is only routed, because a CPE is told of at most {PREFIXES_PER_KIND_MAX} networks of a kind"
            ),
            _ => "a CPE is told of only one network of each kind until the upgrade is finalized".to_owned(),
        };
        profile.withhold(WithheldCause::Limit, source, detail);
    }
}

/// The fixed address, prefixes and routes of a profile.
pub fn fixed(profile: &SubscriberProfile) -> impl Iterator<Item = IpNet> {
    let address = match profile.ipv4 {
        Some(AddressAssignment::Fixed(address)) => Some(IpNet::V4(Ipv4Net::from(address))),
        Some(AddressAssignment::Pool(_)) | None => None,
    };
    let prefixes = profile.fixed_prefixes().map(IpNet::V6);
    let routes = profile.routes.iter().map(|Route { net, .. }| *net);
    address.into_iter().chain(prefixes).chain(routes)
}

/// Turns a profile's Framed-IP-Netmask into its last route, or removes it.
pub fn route_netmask(
    space: AddressSpace<'_>,
    own: &InfrastructureAddresses,
    profile: &mut SubscriberProfile,
) {
    let route = profile.network.and_then(|network| route_of_netmask(space, own, network));
    profile.network.take_if(|_| route.is_none());
    profile.routes.extend(route);
}

/// Returns the route for a subscriber's Framed-IP-Netmask. There is none if the network overlaps a pool, or
/// contains an entry of `[login] fixed_blocks` or an infrastructure address, because such a network does not
/// belong to one subscriber. `[login] netmask_routes` may exclude further networks.
fn route_of_netmask<'c>(
    space: impl Into<AddressSpace<'c>>,
    own: &InfrastructureAddresses,
    network: Ipv4Net,
) -> Option<Route> {
    let (space, net) = (space.into(), IpNet::V4(network));
    let overlaps = |pool: &IpNet| pool.contains(&net) || net.contains(pool);
    let is_shared =
        space.networks().iter().any(overlaps) || space.fixed_blocks().iter().any(|block| net.contains(block));
    let is_wanted = space.config.login.routes_netmask(network);
    (is_wanted && !is_shared && own.forbids(&net).is_none()).then_some(Route { net, metric: 0 })
}

#[cfg(test)]
mod tests {
    use holdfast_config::Config;

    use super::*;

    fn own() -> InfrastructureAddresses {
        InfrastructureAddresses::default()
            .and([192, 0, 2, 1].into(), "the anycast address")
            .and("2001:db8::1".parse().expect("valid address"), "the anycast address")
    }

    fn with_route(net: &str) -> SubscriberProfile {
        let net = net.parse().expect("a network");
        SubscriberProfile { routes: vec![Route { net, metric: 1 }], ..SubscriberProfile::default() }
    }

    #[test]
    fn route_that_covers_an_own_or_reserved_address_rejects_the_login_or_is_withheld() {
        for (net, why) in [
            ("192.0.2.0/24", "it contains 192.0.2.1, the anycast address"),
            ("192.0.2.1/32", "it is the anycast address"),
            ("128.0.0.0/1", "it contains 192.0.2.1, the anycast address"),
            ("0.0.0.0/0", "it is the default route"),
            ("::/0", "it is the default route"),
            ("0.0.0.0/1", "it overlaps the reserved range 0.0.0.0/8"),
            ("127.0.0.1/32", "it overlaps the loopback range"),
            ("169.254.7.0/24", "it overlaps the link-local range"),
            ("239.1.0.0/16", "it overlaps the multicast range"),
            ("255.255.255.255/32", "it overlaps a reserved range"),
            ("2001:db8::/32", "it contains 2001:db8::1, the anycast address"),
            ("::1/128", "it overlaps the unspecified and loopback addresses"),
            ("fe80::/64", "it overlaps the link-local range"),
            ("ff02::/16", "it overlaps the multicast range"),
        ] {
            let mut profile = with_route(net);
            match check(&mut profile, &own()) {
                Err(error) if !net.contains(':') => {
                    assert_eq!(error.to_string(), format!("cannot assign {net} to the subscriber: {why}"))
                }
                result => {
                    assert_eq!((result, profile.routes.len()), (Ok(()), 0), "{net}");
                    assert_eq!([&profile.withheld[0].value, &profile.withheld[0].detail], [net, why]);
                }
            }
        }
        for net in ["192.0.2.2/32", "198.51.100.0/24", "10.0.0.0/8", "2001:db8:1::/48"] {
            assert_eq!(check(&mut with_route(net), &own()), Ok(()), "{net}");
        }
    }

    #[test]
    fn fixed_addresses_prefixes_and_route_count_are_checked() {
        let mut address = SubscriberProfile {
            ipv4: Some(AddressAssignment::Fixed([192, 0, 2, 1].into())),
            ..SubscriberProfile::default()
        };
        assert!(check(&mut address, &own()).is_err());
        let routes = vec![with_route("198.51.100.0/24").routes[0]; ROUTES_MAX + 1];
        let mut many = SubscriberProfile { routes, ..SubscriberProfile::default() };
        assert_eq!(check(&mut many, &own()), Err(AssignmentError::Routes(ROUTES_MAX + 1)));
        many.routes[0] = with_route("2001:db8:1::/48").routes[0];
        assert_eq!((check(&mut many, &own()), many.has_ipv6(), many.withheld.len()), (Ok(()), false, 1));
    }

    #[test]
    fn netmask_that_covers_a_pool_fixed_block_or_own_address_creates_no_route() {
        let text = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/16\"]\n[[lac]]\nname = \"a\"\nhost_name = \"a*\"\n";
        let mut config = Config::parse(std::path::Path::new("h.toml"), text, []).expect("valid config");
        config.login.fixed_blocks = vec!["198.51.100.0/24".parse().expect("a network")];
        let route = |net: &str| route_of_netmask(&config, &own(), net.parse().expect("a network"));
        assert_eq!(route("100.64.3.0/24"), None, "inside a pool");
        assert_eq!(route("100.0.0.0/8"), None, "covers a pool");
        assert_eq!(route("198.51.100.0/24"), None, "inside a block");
        assert_eq!(route("192.0.2.0/24"), None, "contains a local address");
        let net = "198.51.100.8/29".parse().expect("a network");
        assert_eq!(route("198.51.100.8/29"), Some(Route { net, metric: 0 }));
    }
}
