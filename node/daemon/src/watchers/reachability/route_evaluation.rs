//! Decides from the routes and the routers' states whether the LACs and the core are reachable. This module
//! does no I/O.
//!
//! The routers' states take precedence: a route through a router that is down is ignored, and the default
//! route proves nothing while any router is down. If the operator has assigned the routers to sides
//! (`[anycast] lac_neighbours`, `core_neighbours`), a side is reachable while one of its routers is up and
//! the kernel has a route.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use holdfast_cluster::reachability::Found;
use holdfast_io::anycast::bird_client::BgpNeighbours;
use holdfast_io::netlink::MatchedRoute;

/// The kernel's route to each destination, if there is one.
pub(crate) type RoutesByDestination = BTreeMap<IpAddr, Option<MatchedRoute>>;

/// The routes and router states that one poll has found.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteSnapshot {
    /// The routes to the LACs, with the address that each LAC dials as the source.
    pub lacs: RoutesByDestination,
    /// The routes that a subscriber's packet would take to sample addresses on the internet.
    pub core: RoutesByDestination,
    /// The routes to the configured routers.
    pub neighbours: RoutesByDestination,
    /// The routers' states according to BIRD. `None` if BIRD could not be queried.
    pub routers: Option<BgpNeighbours>,
}

/// The configured assignment of routers to the LAC side and the core side. A router may be in neither list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LacAndCoreRouters {
    /// The routers towards the LACs.
    pub lacs: BTreeSet<IpAddr>,
    /// The routers towards the core.
    pub core: BTreeSet<IpAddr>,
}

impl RouteSnapshot {
    /// Returns the routers that are down according to BIRD. A router that BIRD does not report is down if no
    /// link leads to it.
    pub(super) fn down(&self) -> BTreeSet<IpAddr> {
        let is_down = |router: &IpAddr| match self.routers.as_ref().and_then(|routers| routers.get(router)) {
            Some(found) => !found.is_up,
            // Only a directly connected link gives a route to a router that is more specific than the default
            // route.
            None => {
                !is_ipv6_link_local(*router) && self.neighbours[router].is_none_or(|route| route.prefix == 0)
            }
        };
        self.neighbours.keys().copied().filter(is_down).collect()
    }

    /// Classifies the route to each LAC. A route through the TUN device `tun` is unusable.
    pub(super) fn lacs(&self, sides: &LacAndCoreRouters, tun: Option<u32>) -> BTreeMap<IpAddr, Found> {
        let down = self.down();
        let classify = |route: &Option<MatchedRoute>| classify_route(*route, &sides.lacs, &down, tun);
        self.lacs.iter().map(|(lac, route)| (*lac, classify(route))).collect()
    }

    /// Classifies the routes to the core, by looking up sample internet addresses. Any route is sufficient,
    /// including the default route.
    ///
    /// A network without internet access never has such a route. Until one has been `seen`, the state of the
    /// core-side routers decides.
    pub(super) fn core(
        &self,
        sides: &LacAndCoreRouters,
        tun: Option<u32>,
        seen: bool,
    ) -> BTreeMap<IpAddr, Found> {
        let down = self.down();
        let classify = |route: &Option<MatchedRoute>| match classify_route(*route, &sides.core, &down, tun) {
            Found::Nothing => Found::Nothing,
            Found::Default | Found::Specific => Found::Specific,
        };
        let routes: BTreeMap<IpAddr, Found> =
            self.core.iter().map(|(target, route)| (*target, classify(route))).collect();
        if seen || self.shows_internet() {
            return routes;
        }
        let state = |router: IpAddr| match down.contains(&router) {
            true => Found::Nothing,
            false => Found::Specific,
        };
        let routers = self.core_routers(sides).into_iter();
        routers.map(|router| (router, state(router))).collect()
    }

    /// Whether there is a route to any of the sample addresses on the internet.
    pub(crate) fn shows_internet(&self) -> bool {
        self.core.values().any(Option::is_some)
    }

    /// Returns the configured core-side routers, or by default the routers that are not the next hop to any
    /// LAC.
    fn core_routers(&self, sides: &LacAndCoreRouters) -> BTreeSet<IpAddr> {
        if !sides.core.is_empty() {
            return sides.core.clone();
        }
        let gateways: BTreeSet<IpAddr> =
            self.lacs.values().flatten().filter_map(|route| route.gateway).collect();
        let others = self.neighbours.keys().copied();
        match gateways.is_empty() {
            true => BTreeSet::new(),
            false => others.filter(|router| !gateways.contains(router)).collect(),
        }
    }
}

fn classify_route(
    route: Option<MatchedRoute>,
    side: &BTreeSet<IpAddr>,
    down: &BTreeSet<IpAddr>,
    tun: Option<u32>,
) -> Found {
    let all_down = !side.is_empty() && side.is_subset(down);
    match route {
        None => Found::Nothing,
        Some(_) if all_down => Found::Nothing,
        Some(route) if tun.is_some() && route.interface == tun => Found::Nothing,
        Some(route) if route.gateway.is_some_and(|gateway| down.contains(&gateway)) => Found::Nothing,
        Some(route) if route.prefix == 0 && side.is_empty() => Found::Default,
        Some(_) => Found::Specific,
    }
}

/// Whether `address` is IPv6 link-local. The route to such an address depends on the interface, which the
/// configuration does not name.
fn is_ipv6_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use holdfast_io::anycast::bird_client::BgpNeighbourState;

    use super::*;

    const TUN: Option<u32> = Some(9);
    const NO_SIDES: &LacAndCoreRouters = &LacAndCoreRouters { lacs: BTreeSet::new(), core: BTreeSet::new() };

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    fn route(prefix: u8, interface: u32, gateway: &str) -> Option<MatchedRoute> {
        Some(MatchedRoute { prefix, interface: Some(interface), gateway: gateway.parse().ok() })
    }

    /// Builds a snapshot with router r1 towards the LACs and r2 towards the core. `up` has their states
    /// according to BIRD.
    fn snapshot(lac: Option<MatchedRoute>, core: Option<MatchedRoute>, up: [bool; 2]) -> RouteSnapshot {
        let router = |is_up| BgpNeighbourState { is_up, announced: 1 };
        RouteSnapshot {
            lacs: [(ip("10.10.1.1"), lac)].into(),
            core: [(ip("198.41.0.4"), core)].into(),
            neighbours: [(ip("10.1.1.1"), route(24, 1, "")), (ip("10.2.1.1"), route(24, 2, ""))].into(),
            routers: Some([(ip("10.1.1.1"), router(up[0])), (ip("10.2.1.1"), router(up[1]))].into()),
        }
    }

    fn first_result(found: &BTreeMap<IpAddr, Found>) -> Option<Found> {
        found.values().next().copied()
    }

    #[test]
    fn route_through_tun_or_a_down_router_is_unusable() {
        let cases = [
            (None, Found::Nothing),
            (route(24, 9, ""), Found::Nothing),
            (route(0, 9, ""), Found::Nothing),
            (route(16, 1, "10.1.1.1"), Found::Nothing),
            (route(16, 2, "10.2.1.1"), Found::Specific),
            (route(0, 2, "10.2.1.1"), Found::Default),
            (route(24, 3, ""), Found::Specific),
        ];
        for (found, expected) in cases {
            let routes = snapshot(found, None, [false, true]);
            assert_eq!(first_result(&routes.lacs(NO_SIDES, TUN)), Some(expected), "{found:?}");
        }
    }

    #[test]
    fn configured_lac_and_core_routers_take_precedence_over_routes() {
        let sides = LacAndCoreRouters { lacs: [ip("10.1.1.1")].into(), core: [ip("10.2.1.1")].into() };
        let by_default = route(0, 2, "10.2.1.1");
        let up = snapshot(by_default, by_default, [true, true]);
        assert_eq!(first_result(&up.lacs(&sides, TUN)), Some(Found::Specific), "r1 is up: any route will do");
        let down = snapshot(route(16, 2, "10.2.1.1"), by_default, [false, true]);
        assert_eq!(first_result(&down.lacs(&sides, TUN)), Some(Found::Nothing));
        assert_eq!(first_result(&down.core(&sides, TUN, true)), Some(Found::Specific));
        let by_r1 = snapshot(None, route(0, 1, "10.1.1.1"), [true, false]);
        assert_eq!(first_result(&by_r1.core(&sides, TUN, true)), Some(Found::Nothing));
        assert_eq!(
            first_result(&by_r1.core(NO_SIDES, TUN, true)),
            Some(Found::Specific),
            "a router that offers a route has one"
        );
    }

    #[test]
    fn core_reachability_follows_router_state_without_an_internet_route() {
        let lac = route(16, 1, "10.1.1.1");
        for (up, expected) in [(true, Found::Specific), (false, Found::Nothing)] {
            let routes = snapshot(lac, None, [true, up]);
            let core = routes.core(NO_SIDES, TUN, false);
            assert_eq!(core, [(ip("10.2.1.1"), expected)].into());
            assert_eq!(first_result(&routes.core(NO_SIDES, TUN, true)), Some(Found::Nothing));
        }
        let unknown = snapshot(None, None, [true, true]).core(NO_SIDES, TUN, false);
        assert!(unknown.is_empty());
    }

    #[test]
    fn router_state_falls_back_to_link_routes_without_bird() {
        let mut routes = snapshot(None, None, [true, true]);
        routes.routers = None;
        assert!(routes.down().is_empty());
        routes.neighbours.insert(ip("10.1.1.1"), route(0, 2, "10.2.1.1"));
        routes.neighbours.insert(ip("10.2.1.1"), None);
        routes.neighbours.insert(ip("fe80::1"), None);
        assert_eq!(routes.down(), [ip("10.1.1.1"), ip("10.2.1.1")].into());
    }
}
