//! Tests of rate limits and filters on the fast path.

use std::time::Duration;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::filter::{DenyReply, Direction, FilterSet, PacketFields, Rule};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::rate::RateLimits;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::*;
use crate::clock;
use crate::samples::filters::filter;
use crate::samples::random::{any_packet_spec, packets};

fn rule() -> impl Strategy<Value = String> {
    let word = |words: &[&'static str]| prop::sample::select(words.to_vec());
    let end = || {
        let nets = ["any", "any", "10.0.0.1", "!10.0.0.1", "192.0.2.0/24", "2020::/16", "!2121::/16"];
        let ports = ["", "", " 53", " 80", " 0-2", " 1,4-5,80"];
        (word(&nets), word(&ports)).prop_map(|(net, ports)| format!("{net}{ports}"))
    };
    let head = (word(&["permit", "deny"]), word(&["in", "out", "both"]), word(&["ip", "tcp", "udp"]));
    let options = word(&["", "", "", " established", " setup", " frag"]);
    let text =
        (head, end(), end(), options).prop_map(|((action, direction, protocol), from, to, options)| {
            format!("{action} {direction} {protocol} from {from} to {to}{options}")
        });
    text.prop_filter("the rule must be valid", |text| text.parse::<Rule>().is_ok())
}

#[test]
#[ignore = "needs root: run by the test command"]
fn filters_give_the_same_verdicts_as_on_the_slow_path() {
    let owner = SessionEntry { filters: 7, ..dual_stack_session() };
    let bed = std::cell::RefCell::new(XdpFixture::new(&[tunnel(4)], &[owner]));
    let counts = std::cell::Cell::new([0; 2]);
    let rules = || prop::collection::vec(rule(), 0..5);
    let cases = (rules(), rules(), prop::collection::vec(any_packet_spec(), 1..12));
    let outcome = TestRunner::new(Config::with_cases(300)).run(&cases, |(first, second, steps)| {
        let mut bed = bed.borrow_mut();
        let filters = [&first, &second].map(|rules| {
            let rules: Vec<_> = rules.iter().map(String::as_str).collect();
            filter(&rules, DenyReply::Silence)
        });
        let set = Arc::new(FilterSet::Filters(filters.to_vec()));
        bed.apply(TableUpdate::Filters(7, set.clone()));
        for packet in packets(&steps) {
            let before = bed.count("filter");
            let (verdict, _) = bed.kernel.test_run("access", &upstream(&packet));
            let is_denied = bed.count("filter") > before;
            if verdict != REDIRECT && !is_denied {
                continue;
            }
            let view = IpHeaderView::parse(&packet).expect("the XDP program validated it");
            let passes = set.judge(Direction::In, &view, &packet, 1).is_ok();
            let is_fragment = view.later_fragment || PacketFields::of(&view, &packet).is_none();
            prop_assert!(is_denied != passes || is_fragment && is_denied, "{:?}", view);
            let [denied, passed] = counts.get();
            counts.set([denied + u32::from(is_denied), passed + u32::from(passes)]);
        }
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("{error}"));
    let [denied, passed] = counts.get();
    assert!(denied > 100 && passed > 100, "{denied} {passed}");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn fast_and_slow_path_share_one_rate_limit() {
    /// Bytes per second. The rate is so low that the test's run time does not matter.
    const RATE: u64 = 10;
    let packet = udp(false, 4000, 7, 72);
    assert_eq!(packet.len(), 100);
    let mut owner = ipv4_session();
    owner.limits = RateLimits::new((RATE * 8, 1_000), (RATE * 8, 1_000));
    let shared = owner.shared.clone();
    let mut bed = XdpFixture::new(&[tunnel(4)], &[owner]);
    let mut verdicts = |interface, frame: &[u8]| -> Vec<u32> {
        (0..20).map(|_| bed.kernel.test_run(interface, frame).0).collect()
    };

    let up = verdicts("access", &upstream(&packet));
    assert_eq!(up, [vec![REDIRECT; 6], vec![PASS; 11], vec![DROP; 3]].concat(), "the last ones are a flood");
    assert_eq!(shared.totals().dropped(DropReason::RateUp), 3);
    let down = verdicts("core", &ethernet(&reply(false, 4000, packet.len())));
    assert_eq!(down, [vec![REDIRECT; 6], vec![PASS; 14]].concat(), "half of the burst is for the slow path");
    let now = clock::since_boot();
    let rest = |bucket: &holdfast_dataplane::rate::TokenBucket| {
        let limit = bucket.limit().expect("a rate");
        (0..15).filter(|_| bucket.take(&limit, now, packet.len())).count()
    };
    assert_eq!((rest(&shared.buckets.up), rest(&shared.buckets.down)), (5, 5));
    assert!(shared.buckets.up.wait(&shared.buckets.up.limit().expect("a rate"), now) > Duration::ZERO);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn fast_and_slow_path_charge_the_same_access_line_overhead() {
    use holdfast_dataplane::rate::{AccessLine, Medium, RateLimit, TokenBucket};

    let packet = udp(false, 4000, 7, 29);
    let frame = upstream(&packet);
    let mut bed = XdpFixture::new(&[tunnel(4)], &[]);
    // The rates are so low that the test's run time does not matter.
    for (medium, fixed, expected) in
        [(Medium::Ethernet, 0, 21), (Medium::Atm, 0, 14), (Medium::Atm, 48, 28), (Medium::Ptm, 32, 36)]
    {
        let line = AccessLine { rate: 130, medium, overhead: 40 };
        let limit = RateLimit::on_line(fixed, 4_000, Some(line)).expect("a limit");
        let mut owner = ipv4_session();
        owner.limits.up = Some(limit);
        let ids = (owner.tunnel, owner.session);
        bed.apply(TableUpdate::Session(owner));
        let fast = (0..100).take_while(|_| bed.kernel.test_run("access", &frame).0 == REDIRECT);
        // The fast path uses half of the burst.
        let (half, bucket) =
            (RateLimit::on_line(fixed, 2_000, Some(line)).expect("a limit"), TokenBucket::default());
        let slow = (0..100).take_while(|_| bucket.take(&half, Duration::ZERO, packet.len()));
        assert_eq!((fast.count(), slow.count()), (expected, expected), "{line:?} and {fixed} bit/s");
        bed.apply(TableUpdate::RemoveSession(ids.0, ids.1));
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn aggregate_rate_limit_counts_bytes_and_throttles_its_sessions() {
    use holdfast_dataplane::rate::{AggregateMembership, Direction};

    let frame = upstream(&udp(false, 4000, 7, 72));
    let mut owner = ipv4_session();
    // The burst lasts 100 s, so the test's run time does not matter.
    let membership = AggregateMembership { numbers: [1, 0, 255], weight: 2 };
    owner.limits = RateLimits::new((8_000, 100_000), (0, 0)).within(membership, false);
    let mut bed = XdpFixture::new(&[tunnel(4)], &[owner]);
    let aggregates = bed.kernel.aggregates;
    aggregates.set(1, Direction::Up, 400, 0);
    aggregates.set(1, Direction::Down, 1, 0);
    aggregates.set(255, Direction::Up, 50, 20);
    let passed = (0..100).take_while(|_| bed.kernel.test_run("access", &frame).0 == REDIRECT);
    assert_eq!(passed.count(), 7, "half of the burst, at 8 s per packet");
    let carried =
        [1, 255, 2].map(|number| Direction::BOTH.map(|direction| aggregates.carried(number, direction)));
    assert_eq!(carried, [[700, 0], [840, 0], [0, 0]]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn protected_address_takes_the_slow_path_but_adjacent_ones_do_not() {
    use holdfast_dataplane::ProtectedAddresses;

    let mut bed = XdpFixture::new(&[tunnel(4)], &[dual_stack_session()]);
    for is_v6 in [false, true] {
        let packet = udp(is_v6, 4000, 7, 72);
        let to = IpHeaderView::parse(&packet).expect("a packet").destination;
        let around = |address, unused: u8| {
            ipnet::IpNet::new(address, if is_v6 { 128_u8 } else { 32 } - unused).expect("a prefix")
        };
        let neighbour = around(to, 1).hosts().find(|other| *other != to).expect("two addresses");
        for (nets, lacs, expected) in [
            (vec![around(neighbour, 0)], vec![], REDIRECT),
            (vec![around(neighbour, 0), around(to, 0)], vec![], PASS),
            (vec![around(neighbour, 1)], vec![], PASS),
            (vec![], vec![neighbour], REDIRECT),
            (vec![around(to, if is_v6 { 112 } else { 24 })], vec![], PASS),
            (vec![], vec![to], PASS),
            (vec![], vec![], REDIRECT),
        ] {
            let case = format!("{to} with {nets:?} and {lacs:?}");
            bed.apply(TableUpdate::Protected(Arc::new(ProtectedAddresses::new(nets, lacs, Vec::new()))));
            let (verdict, _) = bed.kernel.test_run("access", &upstream(&packet));
            assert_eq!(verdict, expected, "{case}");
        }
    }
}
