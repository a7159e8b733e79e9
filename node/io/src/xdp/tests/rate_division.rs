//! Tests of a member's part of a rate. The rates are so low that a test's run time does not matter.

use std::time::Duration;

use holdfast_dataplane::rate::Direction::{Down, Up};
use holdfast_dataplane::rate::division::{BucketId, RatePart};
use holdfast_dataplane::rate::{AggregateMembership, RateLimits};

use super::policing::send;
use super::*;

/// 40 bytes per second, with a burst of 160 packets of 1,000 bytes.
const LIMIT: (u64, u32) = (320, 159_500);
const FIFTH: Option<RatePart> = Some(RatePart(51));

fn member() -> XdpFixture {
    build_network();
    let mut bed = XdpFixture::load(&interfaces(), false);
    bed.apply(TableUpdate::Tunnel(tunnel(4)));
    bed
}

fn replace_session(bed: &mut XdpFixture, limits: RateLimits) -> SessionEntry {
    let entry = SessionEntry { limits, ..dual_stack_session() };
    bed.apply(TableUpdate::RemoveSession(entry.tunnel, entry.session));
    bed.apply(TableUpdate::Session(entry.clone()));
    entry
}

#[test]
#[ignore = "needs root: run by the test command"]
fn part_of_a_rate_applies_to_both_families_until_it_expires() {
    let (mut bed, shaped) = (member(), RateLimits::new(LIMIT, LIMIT));
    let map = bed.kernel.rate_samples.expect("a member has the map");
    let membership = AggregateMembership { numbers: [1, 0, 0], weight: 1 };
    bed.kernel.aggregates.set(1, Down, LIMIT.0 / 2, 0);
    let later = crate::clock::since_boot() + Duration::from_secs(3_600);
    for (limits, expiry, packets, verdict) in [
        (shaped, later, 16, PASS),
        (shaped.policing([LIMIT.1; 2]), later, 24, DROP),
        (shaped.within(membership, false), later, 8, PASS),
        (shaped, Duration::from_secs(1), 80, PASS),
    ] {
        let entry = replace_session(&mut bed, limits);
        map.expire_parts_at(expiry);
        entry.shared.set_rate_part(Down, FIFTH);
        assert_eq!(send(&mut bed, Down, (true, 1, 1_000), 4), (4, REDIRECT));
        // A changed session gets new slots, and keeps its part.
        bed.apply(TableUpdate::Session(SessionEntry { mtu: 1_300, ..entry }));
        assert_eq!(send(&mut bed, Down, (false, 1, 1_000), 999), (packets - 4, verdict));
        assert_eq!(send(&mut bed, Up, (false, 1, 1_000), 80), (80, REDIRECT));
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn calls_of_a_bond_always_use_the_slow_path_and_are_still_sampled() {
    let mut bed = member();
    let entry = replace_session(&mut bed, RateLimits::new(LIMIT, LIMIT));
    let bond = Some(holdfast_dataplane::bond::Bond::Packets);
    bed.apply(TableUpdate::Session(SessionEntry { bond, ..entry }));
    assert_eq!(send(&mut bed, Down, (false, 1, 200), 1), (0, PASS));
    let mut samples = Vec::new();
    bed.kernel.rate_samples.expect("a member has the map").drain(&mut samples);
    assert_eq!(samples.len(), 1);
    assert_eq!(send(&mut bed, Down, (false, 1, 1_000), 1), (1, REDIRECT));
    assert_eq!(send(&mut bed, Up, (false, 1, 200), 1), (1, REDIRECT));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packets_are_sampled_by_their_cost_until_the_session_is_measured() {
    let mut bed = member();
    let map = bed.kernel.rate_samples.expect("a member has the map");
    let shared = replace_session(&mut bed, RateLimits::new(LIMIT, (8_000_000, 4_000_000))).shared;
    let mut sampled = |direction, packets| {
        let mut samples = Vec::new();
        assert_eq!(send(&mut bed, direction, (false, 1, 1_000), packets).0, packets);
        map.drain(&mut samples);
        assert!(samples.iter().all(|sample| sample.bucket == BucketId::new((4, 11), direction)));
        samples.iter().map(|sample| sample.weight).sum::<u64>()
    };
    assert_eq!(sampled(Up, 1), 1_490, "25 s in units of 17 ms");
    assert!((45..75).contains(&sampled(Down, 1_000)), "1 s in units of 17 ms");
    shared.set_rate_part(Up, Some(RatePart::WHOLE));
    assert_eq!(sampled(Up, 1), 0);
    shared.set_rate_part(Up, None);
    assert_eq!(sampled(Up, 1), 1_490);
}
