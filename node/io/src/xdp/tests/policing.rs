//! Tests of sessions with `rate_mode = "police"`, and of shaped sessions without a daemon. The rates are so
//! low that a test's run time does not matter.

use std::time::Duration;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::rate::{AggregateMembership, Direction, RateLimits};

use super::*;

/// 40 bytes per second in each direction, with a burst of 160 packets of 1,000 bytes.
fn policed(membership: AggregateMembership) -> (XdpFixture, Arc<SharedSessionState>) {
    let (mut owner, limit) = (dual_stack_session(), (320, 159_500));
    owner.limits = RateLimits::new(limit, limit).policing([limit.1; 2]).within(membership, false);
    let shared = owner.shared.clone();
    (XdpFixture::new(&[tunnel(4)], &[owner]), shared)
}

/// How many packets of a flow are forwarded, at most `count`, and the verdict on the last one.
pub(super) fn send(
    bed: &mut XdpFixture,
    direction: Direction,
    (is_v6, port, bytes): (bool, u16, usize),
    count: usize,
) -> (usize, u32) {
    let (interface, frame) = match direction {
        Direction::Down => ("core", ethernet(&reply(is_v6, port, bytes))),
        Direction::Up => {
            let packet = udp(is_v6, port, 7, bytes - if is_v6 { 48 } else { 28 });
            ("access", upstream(&packet))
        }
    };
    let verdicts = (0..count).map(|sent| (sent, bed.kernel.test_run(interface, &frame).0));
    { verdicts }.find(|(_, verdict)| *verdict != REDIRECT).unwrap_or((count, REDIRECT))
}

#[test]
#[ignore = "needs root: run by the test command"]
fn policer_drops_bulk_flows_first_and_small_packets_last() {
    let (mut bed, shared) = policed(AggregateMembership::default());
    for (direction, is_v6) in [(Direction::Down, true), (Direction::Up, false)] {
        let mut send = |port, bytes, count| send(&mut bed, direction, (is_v6, port, bytes), count);
        assert_eq!(send(1, 1_000, 999), (120, DROP), "six eighths of the burst");
        assert_eq!(send(2, 1_000, 999), (5, DROP), "the flow is no longer sparse");
        for port in 3..6 {
            assert_eq!(send(port, 1_000, 5), (5, REDIRECT));
        }
        assert_eq!(send(6, 1_000, 1), (0, DROP), "seven eighths are used");
        assert_eq!(send(1, 400, 999), (49, DROP));
    }
    let totals = shared.totals();
    assert_eq!([totals.sent_octets, totals.received_octets], [159_600; 2]);
    assert_eq!([DropReason::RateUp, DropReason::RateDown].map(|reason| totals.dropped(reason)), [4; 2]);
    assert_eq!(["rate_up", "rate_down", "rate"].map(|outcome| bed.count(outcome)), [4, 4, 0]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn traffic_limited_by_an_aggregate_is_queued_not_policed() {
    let (mut bed, _) = policed(AggregateMembership { numbers: [1, 0, 0], weight: 1 });
    bed.kernel.aggregates.set(1, Direction::Down, 160, 0);
    bed.kernel.aggregates.set(1, Direction::Up, 640, 0);
    let sent = Direction::BOTH.map(|direction| send(&mut bed, direction, (false, 1, 1_000), 999));
    assert_eq!(sent, [(120, DROP), (40, PASS)]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn shaped_session_keeps_small_packets_and_thin_flows_without_packet_threads() {
    // As on a slow line, one packet exceeds the burst.
    let (mut owner, limit) = (ipv4_session(), (40, 700));
    (owner.limits, owner.mtu) = (RateLimits::new(limit, limit), 1_400);
    let shared = owner.shared.clone();
    let mut bed = XdpFixture::new(&[tunnel(4)], &[owner]);
    let rings = bed.kernel.rings.take().expect("the maps").open(1);
    let ring = rings.expect("the kernel has ring buffers").remove(0);
    ring.send_heartbeat(Duration::ZERO);
    let mut forwarded = |port, bytes, count| {
        Direction::BOTH.map(|direction| send(&mut bed, direction, (false, port, bytes), count).0)
    };
    assert_eq!(forwarded(1, 900, 99), [2; 2], "the second packet makes it a bulk flow");
    assert_eq!(forwarded(2, 900, 1), [1; 2], "a thin flow");
    assert_eq!(forwarded(3, 900, 1), [0; 2], "the reserve for thin flows is used");
    assert_eq!(forwarded(4, 300, 1), [1; 2], "a small packet");
    ring.send_heartbeat(crate::clock::since_boot() + Duration::from_secs(3_600));
    assert_eq!(forwarded(4, 300, 1), [0; 2], "the shaper decides again");
    let totals = shared.totals();
    assert_eq!([totals.sent_octets, totals.received_octets], [3_000; 2]);
}
