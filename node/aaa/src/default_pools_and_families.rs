//! Applies the address families and default pools of `[login]` and `[[lac]]` to an accepted subscriber's profile.

use holdfast_cluster::records::WithheldCause;
use holdfast_config::{AddressSpace, DefaultPools, PoolConfig};
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use ipnet::IpNet;

/// Why an accepted subscriber gets no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoAddressReason {
    /// No pool is assigned to the subscriber, and no IPv4 pool is a default pool.
    #[error(
        "no address or pool is assigned to this subscriber, and every [[pool]] has default = false; \
         send Framed-IP-Address or Framed-Pool, or set [login] pool"
    )]
    NoDefaultPool,
    /// The same in a VRF.
    #[error(
        "no address or pool is assigned to this subscriber, and the VRF has no default IPv4 pool; send \
         Framed-IP-Address, or add a [[pool]] with this vrf"
    )]
    NoPoolInVrf,
    /// The subscriber has neither IPv4 nor IPv6.
    #[error(
        "this subscriber gets neither IPv4 nor IPv6; check [login] ipv4 and ipv6, the policy's ipv4, and that a \
         subscriber without IPv4 (Framed-IP-Address 0.0.0.0) has an IPv6 prefix or pool"
    )]
    NeitherFamily,
}

/// Sets the default pools where the profile names none, and removes disabled address families. `lac` is the
/// name of the subscriber's `[[lac]]`.
///
/// # Errors
/// The subscriber would have no address.
pub(crate) fn apply_defaults<'c>(
    space: impl Into<AddressSpace<'c>>,
    lac: &str,
    profile: &mut SubscriberProfile,
) -> Result<(), NoAddressReason> {
    let space = space.into();
    let (login, lac) = (&space.config.login, space.config.lac_named(lac));
    // The pools in `[[lac]]` and `[login]` belong to the default VRF.
    let named = |kind: fn(&DefaultPools) -> &Option<String>| {
        let of_lac = lac.and_then(|lac| kind(&lac.pools).clone());
        of_lac.or_else(|| kind(&login.pools).clone()).filter(|_| space.vrf.is_none())
    };
    apply_prefix_pool(space, PrefixKind::Link, named(|pools| &pools.link), profile);
    apply_prefix_pool(space, PrefixKind::Delegated, named(|pools| &pools.delegated), profile);
    if !login.ipv6 {
        (profile.prefixes, profile.withheld, profile.interface_id) = Default::default();
        profile.grant.ipv6 = None;
        profile.routes.retain(|route| matches!(route.net, IpNet::V4(_)));
    }
    // Without any IPv4 pool, the product can only be IPv6.
    let has_no_pool = space.ipv4_pools().next().is_none() && profile.has_ipv6();
    let is_unassigned = profile.ipv4 == Some(AddressAssignment::Pool(None));
    if !login.ipv4 || (is_unassigned && (profile.declines_ipv4 || has_no_pool)) {
        (profile.ipv4, profile.network) = (None, None);
    }
    if profile.ipv4.is_none() {
        let routes = Vec::from_iter(profile.routes.extract_if(.., |route| matches!(route.net, IpNet::V4(_))));
        for route in routes.into_iter().filter(|_| login.ipv4) {
            profile.withhold(WithheldCause::NoIpv4, route.net, "the session has no IPv4");
        }
    }
    let has_ipv6 = profile.has_ipv6();
    match &mut profile.ipv4 {
        Some(AddressAssignment::Pool(pool @ None)) => {
            *pool = named(|pools| &pools.ipv4);
            let is_reserved = (space.vrf.is_some() || space.ipv4_pools().next().is_some())
                && !space.ipv4_pools().any(|pool| pool.default);
            if pool.is_none() && is_reserved {
                return Err(space
                    .vrf
                    .map_or(NoAddressReason::NoDefaultPool, |_| NoAddressReason::NoPoolInVrf));
            }
        }
        None if !has_ipv6 => return Err(NoAddressReason::NeitherFamily),
        Some(_) | None => {}
    }
    Ok(())
}

/// Chooses the pool for one kind of IPv6 prefix. `named` is the default pool that `[[lac]]` or `[login]` names.
fn apply_prefix_pool(
    space: AddressSpace<'_>,
    kind: PrefixKind,
    named: Option<String>,
    profile: &mut SubscriberProfile,
) {
    // A missing prefix means "use the default" in a RADIUS reply, but `ipv6 = false` for a [[user]].
    let by_radius = !profile.grant.identity.server_group.is_empty();
    let has = |pool: &PoolConfig| !pool.ipv6.of(kind).is_empty();
    let first = || space.pools().find(|pool| pool.default && has(pool)).map(|pool| pool.name.clone());
    let pool = match profile.prefixes_of(kind).next() {
        // A VRF has no keys that name its default pools.
        None if by_radius && space.vrf.is_some() => first(),
        None if by_radius => named,
        Some(PrefixAssignment::Pool(None)) => named.or_else(first),
        // A [[user]] has one `pool` setting for both families, and that pool may be IPv4 only. Use the
        // default prefix pool then, if there is one.
        Some(PrefixAssignment::Pool(Some(own))) if !by_radius && !space.pool(own).is_some_and(has) => named,
        _ => return,
    };
    profile.prefixes.retain(|(own, _)| *own != kind);
    profile.prefixes.extend(pool.map(|name| (kind, PrefixAssignment::Pool(Some(name)))));
}

#[cfg(test)]
mod tests {
    use holdfast_config::Config;
    use std::path::Path;

    use holdfast_lns::subscriber_profile::Route;

    use super::*;

    const POOLS: &str = r#"
        [[pool]]
        name = "unpaid"
        default = false
        prefixes = ["10.1.0.0/24"]
        link_prefixes = ["2001:db8:100::/48"]
        [[pool]]
        name = "homes"
        default = false
        prefixes = ["10.2.0.0/24"]
        [[lac]]
        name = "north"
        host_name = "north"
        pool = "unpaid"
        [[lac]]
        name = "any"
        host_name = "*"
    "#;

    fn completed(
        login: &str,
        lac: &str,
        mut profile: SubscriberProfile,
    ) -> Result<SubscriberProfile, NoAddressReason> {
        let text = format!("{POOLS}\n[login]\n{login}");
        let config = Config::parse(Path::new("h.toml"), &text, []).expect("valid");
        apply_defaults(&config, lac, &mut profile).map(|()| profile)
    }

    fn pool(name: &str) -> Option<AddressAssignment> {
        Some(AddressAssignment::Pool(Some(name.to_owned())))
    }

    fn by_radius(ipv4: Option<AddressAssignment>) -> SubscriberProfile {
        let mut profile = SubscriberProfile { ipv4, ..SubscriberProfile::default() };
        profile.grant.identity.server_group = "default".into();
        profile
    }

    #[test]
    fn non_default_pool_serves_only_subscribers_assigned_to_it() {
        let ipv4 =
            |login, lac, assignment| completed(login, lac, by_radius(assignment)).map(|profile| profile.ipv4);
        let any = || Some(AddressAssignment::Pool(None));
        assert_eq!(ipv4("", "any", any()), Err(NoAddressReason::NoDefaultPool));
        assert_eq!(ipv4("", "any", pool("unpaid")), Ok(pool("unpaid")));
        assert_eq!(ipv4("pool = \"homes\"", "any", any()), Ok(pool("homes")));
        assert_eq!(ipv4("pool = \"homes\"", "north", any()), Ok(pool("unpaid")));
        assert_eq!(ipv4("", "north", pool("homes")), Ok(pool("homes")));
    }

    #[test]
    fn ipv6_comes_from_the_named_default_pool() {
        let link = |login, profile| {
            completed(login, "any", profile)
                .expect("valid address")
                .prefixes_of(PrefixKind::Link)
                .next()
                .cloned()
        };
        let local = |link: Option<_>| SubscriberProfile {
            ipv4: pool("homes"),
            prefixes: Vec::from_iter(link.map(|source| (PrefixKind::Link, source))),
            ..SubscriberProfile::default()
        };
        let of = |name: &str| Some(PrefixAssignment::Pool(Some(name.to_owned())));
        let named = "link_pool = \"unpaid\"";
        assert_eq!(link("", by_radius(pool("homes"))), None);
        assert_eq!(link("", local(Some(PrefixAssignment::Pool(None)))), None);
        assert_eq!(link(named, by_radius(pool("homes"))), of("unpaid"));
        assert_eq!(link(named, local(of("homes"))), of("unpaid"));
        assert_eq!(link("", local(of("homes"))), None, "an IPv4 pool asks for no prefix");
        assert_eq!(link(named, local(None)), None, "the user has ipv6 = false");
    }

    #[test]
    fn disabled_address_family_is_removed_from_the_profile() {
        let route = |net: &str| Route { net: net.parse().expect("a prefix"), metric: 1 };
        let both = || SubscriberProfile {
            prefixes: vec![(
                PrefixKind::Link,
                PrefixAssignment::Fixed("2001:db8::/64".parse().expect("a prefix")),
            )],
            routes: vec![route("192.0.2.0/28"), route("2001:db8:1::/48")],
            ..by_radius(pool("homes"))
        };
        let four = completed("ipv6 = false", "any", both()).expect("IPv4");
        assert_eq!((four.prefixes, four.routes), (vec![], vec![route("192.0.2.0/28")]));
        let six = completed("ipv4 = false", "any", both()).expect("IPv6");
        assert_eq!((six.ipv4, six.routes), (None, vec![route("2001:db8:1::/48")]));
        let none = completed("ipv4 = false", "any", by_radius(pool("homes")));
        assert_eq!(none, Err(NoAddressReason::NeitherFamily));
    }
}
