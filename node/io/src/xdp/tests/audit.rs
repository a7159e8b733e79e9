//! Tests that an audit finds each kind of wrong entry in the kernel's maps.

use std::assert_matches;

use holdfast_dataplane::filter::{DenyReply, FilterSet};
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::vrf::VrfId;
use holdfast_dataplane::xdp::audit::differences;

use super::*;
use crate::samples::filters::filter;

#[test]
#[ignore = "needs root: run by the test command"]
fn audit_finds_a_lost_rate_limit_wrong_keys_and_wrong_rules() {
    let routes = ["10.1.0.0/22", "2020:2020::/32"].map(|net| net.parse().expect("a prefix")).to_vec();
    let private = SessionEntry { vrf: VrfId(3), routes: routes.clone(), ..session(4, 12, [10, 0, 0, 1]) };
    let limits = RateLimits::new((0, 0), (5_000_000, 0));
    let entry = SessionEntry { limits, routes, filters: 1, ..ipv4_session() };
    let mut bed = XdpFixture::new(&[tunnel(4)], &[entry.clone(), private]);
    let no_mail = filter(&["deny in tcp from any to any 25"], DenyReply::Silence);
    bed.apply(TableUpdate::Filters(1, Arc::new(FilterSet::Filters(vec![no_mail]))));
    assert_eq!(differences(&bed.plan, &bed.kernel), [""; 0]);

    // The entry is built while a second writer has briefly restored the limits from before the login.
    entry.shared.buckets.set(&RateLimits::default());
    bed.apply(TableUpdate::Path(entry.tunnel));
    entry.shared.buckets.set(&limits);
    let mut known = differences(&bed.plan, &bed.kernel);
    assert_eq!(known, ["session 4/11 has wrong flow entries"]);

    for (damage, report) in [
        (MapUpdate::Ids([0, 4, 0, 99], Some(0)), "Ids([0, 4, 0, 99]) has the slot Some(0) instead of None"),
        (MapUpdate::Address([10, 0, 0, 1].into(), None), "Address(10.0.0.1) has the slot None"),
        (MapUpdate::Address([10, 0, 0, 2].into(), Some(1)), "Address(10.0.0.2) has the slot Some(1)"),
        (MapUpdate::Prefix(entry.routes[1].net, None), "Prefix(VrfId(0), 2020:2020::/32) has the slot None"),
        (MapUpdate::VrfPrefix(VrfId(3), entry.routes[0].net, Some(1)), "Prefix(VrfId(3), 10.1.0.0/22)"),
        // The upstream IPv4 packets get the list for the downstream.
        (MapUpdate::Filters(6, 1), "filter set 1 has wrong rules"),
    ] {
        bed.kernel.apply(&damage).expect("a map");
        let mut new = differences(&bed.plan, &bed.kernel);
        new.retain(|it| !known.contains(it));
        assert_matches!(&new[..], [one] if one.starts_with(report), "{report}: {new:?}");
        known.extend(new);
    }
}
