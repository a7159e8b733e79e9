//! Tests the netlink route lookups that a node uses, in their own network namespace. Needs root.

mod namespace;

use std::net::IpAddr;
use std::time::{Duration, Instant};

use holdfast_io::netlink::{MatchedRoute, Netlink};

use namespace::{enter_new_namespace, ip};

/// The local address that LACs connect to. [`OTHER`] is a local address that they do not use.
const OWN: &str = "192.0.2.1";
const OTHER: &str = "10.1.1.2";
const LAC: &str = "10.10.1.1";

fn index(device: &str) -> u32 {
    nix::net::if_::if_nametoindex(device).expect("the device exists")
}

struct RouteLookup(Netlink);

impl RouteLookup {
    /// Returns the prefix length and the interface of the route from a local address to the LAC.
    fn route_to_lac(&mut self, from: &str) -> Option<(u8, Option<u32>)> {
        self.route_to(from, LAC)
    }

    /// Repeats [`Self::route_to_lac`] until it returns `expected`.
    fn expect_soon(&mut self, expected: Option<(u8, Option<u32>)>, what: &str) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while self.route_to_lac(OWN) != expected && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(self.route_to_lac(OWN), expected, "{what}");
    }

    fn route_to(&mut self, from: &str, to: &str) -> Option<(u8, Option<u32>)> {
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        let found = self.0.find_route(Some(address(from)), address(to));
        let found = found.expect("the kernel answers");
        found.map(|MatchedRoute { prefix, interface, .. }| (prefix, interface))
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn route_lookup_respects_prefixes_rules_route_types_and_carrier() {
    let _guard = enter_new_namespace();
    for side in [1, 2] {
        ip(&format!("link add r{side} type veth peer name far{side}"));
        ip(&format!("addr add 10.{side}.1.2/24 dev r{side}"));
        ip(&format!("link set r{side} up"));
        ip(&format!("link set far{side} up"));
    }
    ip("addr add 192.0.2.1/32 dev lo");
    let mut lookup = RouteLookup(Netlink::open().expect("a socket"));
    let (r1, r2) = (Some(index("r1")), Some(index("r2")));
    assert_eq!(lookup.route_to_lac(OWN), None, "no route");

    ip("route add default via 10.2.1.1");
    assert_eq!(lookup.route_to_lac(OWN), Some((0, r2)));
    ip("route add 10.10.0.0/16 nexthop via 10.1.1.1 nexthop via 10.2.1.1");
    assert_eq!(lookup.route_to_lac(OWN), Some((16, None)), "two next hops");
    ip("route replace 10.10.0.0/16 via 10.1.1.1");
    assert_eq!(lookup.route_to_lac(OWN), Some((16, r1)));

    // The kernel reports a carrier change with a short delay.
    ip("link set far1 down");
    lookup.expect_soon(None, "no carrier");
    ip("link set far1 up");
    lookup.expect_soon(Some((16, r1)), "the carrier is back");

    for kind in ["blackhole", "unreachable", "prohibit"] {
        ip(&format!("route replace {kind} 10.10.0.0/16"));
        assert_eq!(lookup.route_to_lac(OWN), None, "{kind}");
    }
    ip("route del 10.10.0.0/16");
    assert_eq!(lookup.route_to_lac(OWN), Some((0, r2)), "the default route remains");

    // The relevant route is that of our replies, whose source is the address that LACs connect to.
    ip("rule add from 192.0.2.1 lookup 100");
    ip("route add unreachable default table 100");
    assert_eq!(lookup.route_to_lac(OWN), None, "the policy rule applies");
    assert_eq!(lookup.route_to_lac(OTHER), Some((0, r2)));
    ip("route replace 10.10.1.0/24 via 10.1.1.1 table 100");
    assert_eq!(lookup.route_to_lac(OWN), Some((24, r1)), "the policy rule applies");

    ip("addr add 2001:db8::1/128 dev lo");
    let (own, lac) = ("2001:db8::1", "2001:db8:10::1");
    assert_eq!(lookup.route_to(own, lac), None, "IPv6: no route");
    ip("-6 route add default dev r2");
    assert_eq!(lookup.route_to(own, lac), Some((0, r2)), "IPv6");
    ip("-6 route add unreachable 2001:db8:10::/48");
    assert_eq!(lookup.route_to(own, lac), None, "IPv6: unreachable");
    ip("-6 route del unreachable 2001:db8:10::/48");
    ip("-6 route add 2001:db8:10::/48 dev r1");
    assert_eq!(lookup.route_to(own, lac), Some((48, r1)), "IPv6");
}
