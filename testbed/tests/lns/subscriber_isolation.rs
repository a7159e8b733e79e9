//! Tests that bad RADIUS records and misbehaving subscribers do not affect the other subscribers of a tunnel.

use std::assert_matches;
use std::time::Duration;

use holdfast_cluster::Refusal;
use holdfast_cluster::records::{AccountingKind, Prefix};
use holdfast_lns::entropy::SeededRng;
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::session::AuthorizedLogin;

use crate::commit_before_reply::online;
use crate::world::{FIRST_BAD_CALL, World};
use crate::{seconds, session};

const GOOD: u16 = 12;
const STEP: Duration = Duration::from_millis(150);

/// A subscriber's counts of received LCP Configure-Requests, link ups and link downs.
type LinkEventCounts = (u32, u32, u32);

/// Dials the good subscribers one after another. If `bad_records`, subscribers with bad RADIUS records dial
/// in between.
fn dial_in(seed: u64, bad_records: bool) -> (Vec<LinkEventCounts>, World) {
    let mut world = World::new(seed);
    let mut rng = SeededRng::new(seed);
    world.bad_records = bad_records;
    world.add_lac(0x1001, 0);
    world.run_for(seconds(1));
    for step in 0..100 {
        if step < GOOD {
            world.at_lac(0, |lac, now| lac.place_call(now, step + 1));
        }
        if bad_records {
            disturb(&mut world, FIRST_BAD_CALL + step, &mut rng);
        }
        world.run_for(STEP);
    }
    world.run_for(seconds(20));
    let seen = (1..=GOOD).map(|call| {
        let call = &world.lacs[0].line.calls[&session(call)];
        (call.client.lcp_requests, call.client.ups, call.client.downs)
    });
    (seen.collect(), world)
}

/// Dials one more subscriber with a bad record, and has one such subscriber perform a random action.
fn disturb(world: &mut World, call: u16, rng: &mut SeededRng) {
    world.at_lac(0, |lac, now| lac.place_call(now, call));
    let of_them = u64::from(call - FIRST_BAD_CALL) + 1;
    let one = FIRST_BAD_CALL + (rng.next_u64() % of_them) as u16;
    match rng.next_u64() % 5 {
        0 => world.at_client(0, one, |client, now| client.hang_up(now)),
        1 => world.at_client(0, one, |client, now| client.dial(now)),
        2 => world.at_lac(0, |lac, now| lac.hang_up(now, session(one))),
        3 => {
            let octets = rng.next_u64().to_be_bytes();
            let frame = [&[0xc0, 0x21][..], &octets].concat();
            world.at_client(0, one, |client, _| client.out.push(frame));
        }
        _ => {}
    }
}

#[test]
fn bad_subscribers_cause_no_renegotiation_for_others() {
    let mut refused = 0;
    for seed in 1..=20 {
        let (baseline, _) = dial_in(seed, false);
        assert!(baseline.iter().all(|(_, ups, downs)| (*ups, *downs) == (1, 0)), "{baseline:?}");
        let (among_others, world) = dial_in(seed, true);
        assert_eq!(among_others, baseline, "seed {seed}");
        assert_eq!(world.actor_restarts(), 0, "seed {seed}");
        refused += world.refused.len();
    }
    assert!(refused > 100, "the table had to refuse {refused} times");
}

/// Returns the number of a subscriber of LAC 0x1001, which is also its user name.
const fn user(call: u16) -> u32 {
    0x1001 << 8 | call as u32
}

/// The address of the first subscriber.
const FIRST: [u8; 4] = [10, 16, 1, 1];

/// Hangs up the first subscriber, and then dials a second one whose `record` assigns the same address.
fn reassign_address(record: fn(&mut AuthorizedLogin)) -> World {
    let mut world = online();
    assert_eq!(world.lacs[0].first().client.address().octets(), FIRST);
    world.at_lac(0, |lac, now| lac.hang_up(now, session(1)));
    world.run_for(seconds(1));
    world.records.insert(user(2), record);
    world.at_lac(0, |lac, now| lac.place_call(now, 2));
    world.run_for(seconds(10));
    world
}

#[test]
fn explicitly_reassigned_address_skips_the_reuse_delay() {
    let world = reassign_address(|grant| {
        grant.address = Some(FIRST.into());
        grant.inherits = vec![ReusedPrefix {
            network: Prefix::host(std::net::Ipv4Addr::from(FIRST).into()),
            from: user(1).to_string().into_bytes(),
        }];
    });
    let client = &world.lacs[0].line.calls[&session(2)].client;
    let once = world.lacs[0].first().client.lcp_requests;
    assert_eq!((client.address().octets(), client.ups), (FIRST, 1));
    assert_eq!(client.lcp_requests, once);
    assert!(world.refused.is_empty(), "{:?}", world.refused);
    let pending = world.table().outbox().map(|pending| (pending.kind, pending.session.user()));
    let (first, second) = (user(1).to_string(), user(2).to_string());
    let expected =
        [(AccountingKind::Start, &first), (AccountingKind::Stop, &first), (AccountingKind::Start, &second)];
    let expected = expected.map(|(kind, user)| (kind, Some(user.as_bytes())));
    assert_eq!(pending.collect::<Vec<_>>(), expected, "no session is accounted for in between");
}

#[test]
fn recently_released_address_is_refused_and_the_refusal_names_the_new_user() {
    let world = reassign_address(|grant| grant.address = Some(FIRST.into()));
    let (name, refusal) = world.refused.first().expect("for 30 s");
    assert_eq!(name, user(2).to_string().as_bytes());
    assert_matches!(refusal, Refusal::Address { .. });
    assert_eq!(world.actor_restarts(), 0);
}

#[test]
fn link_prefix_inside_the_delegated_prefix_is_not_a_conflict() {
    let mut world = World::new(1);
    world.records.insert(user(1), |grant| {
        let both = [(PrefixKind::Link, "2001:db8:5:1::/64"), (PrefixKind::Delegated, "2001:db8:5::/56")];
        grant.prefixes = both.map(|(kind, net)| (kind, net.parse().expect("a prefix"))).into();
    });
    world.add_lac(0x1001, 1);
    world.run_for(seconds(10));
    assert_eq!(world.lacs[0].first().client.ups, 1);
    assert!(world.refused.is_empty(), "{:?}", world.refused);
}

/// Each renegotiation costs two table changes and one Access-Request.
#[test]
fn endless_renegotiation_is_throttled() {
    let mut world = online();
    let before = (world.proposed, world.authentications);
    for _ in 0..2_000 {
        world.at_client(0, 1, |client, now| client.dial(now));
        world.run_for(Duration::from_millis(10));
    }
    let (proposed, requests) = (world.proposed - before.0, world.authentications - before.1);
    assert!((5..=10).contains(&requests), "{requests} requests in 20 s");
    assert!(proposed <= 60, "{proposed} changes in 20 s");
    world.run_for(seconds(20));
    assert!(world.lacs[0].first().client.is_up(), "the subscriber is online once it stops renegotiating");
}
