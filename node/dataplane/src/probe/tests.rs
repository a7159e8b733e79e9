use std::collections::VecDeque;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::SessionTotals;
use crate::samples::entries::{session_id, tunnel_id};

const PLAN: ProbeSettings = ProbeSettings { node: 7, interval_s: 1, is_prober: true, keepalive_s: 0 };
const MS: Duration = Duration::from_millis(1);

/// A probed line with a simulated CPE. The CPE is a closure that gets the time in milliseconds and returns
/// the delay of its reply, if any.
struct LineFixture {
    line: LineProber,
    meter: LineQualityMeter,
    second: u64,
    sent: u64,
    replies: VecDeque<(Duration, u8)>,
}

impl LineFixture {
    fn new() -> Self {
        Self {
            line: LineProber::new(0),
            meter: LineQualityMeter::default(),
            second: 0,
            sent: 0,
            replies: VecDeque::new(),
        }
    }

    fn run(&mut self, seconds: u64, mut cpe: impl FnMut(u64) -> Option<u32>) -> LineQualitySample {
        for _ in 0..seconds {
            self.second += 1;
            let now = Duration::from_secs(self.second);
            while let Some((at, id)) = self.replies.pop_front_if(|(at, _)| *at <= now) {
                let sender = Some(PLAN.node);
                self.line.receive(at, EchoReply { id, sender }, PLAN, &self.meter);
            }
            if self.line.visit(PLAN, &self.meter) {
                let id = self.line.send(now);
                self.sent += 1;
                self.replies.extend(cpe(self.second * 1_000).map(|delay| (now + delay * MS, id)));
            }
        }
        self.meter.take(&SessionTotals::default())
    }
}

/// Returns a seeded generator of pseudo-random numbers below 100.
fn random_percent(mut seed: u64) -> impl FnMut() -> u64 {
    move || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % 100
    }
}

fn token_bucket(period_ms: u64, burst: u64) -> impl FnMut(u64) -> Option<u32> {
    let mut full_at = 0;
    move |now| {
        let next = full_at.max(now) + period_ms;
        (next <= now + burst * period_ms).then(|| full_at = next).map(|()| 10)
    }
}

#[test]
fn a_reply_names_the_node_that_sent_the_probe() {
    let mut frame = request(5, 0x0102_0304, 7);
    assert_eq!(frame, *b"\xff\x03\xc0\x21\x09\x05\x00\x0c\x01\x02\x03\x04HF\0\x07");
    assert_eq!(EchoReply::parse(&frame), None);
    frame[4] = ECHO_REPLY;
    let reply = |sender| Some(EchoReply { id: 5, sender });
    assert_eq!(EchoReply::parse(&frame), reply(Some(7)));
    assert_eq!(EchoReply::parse(&frame[2..]), reply(Some(7)));
    assert_eq!(EchoReply::parse(&frame[..15]), None);
    frame[7] = 8;
    assert_eq!(EchoReply::parse(&frame), reply(None), "the data is padding");
}

#[test]
fn probes_excluded_from_loss_statistics_still_measure_latency() {
    let mut bench = LineFixture::new();
    bench.run(100, |_| Some(10));
    bench.run(4, |now| (now == 104_000).then_some(10));
    bench.line.exclude_probes_from_loss();
    let reading = bench.run(6, |_| None);
    assert_eq!((reading.replies, reading.probes, reading.lost), (1, 2, 2));
}

#[test]
fn latency_is_measured_and_a_late_reply_is_a_loss() {
    let mut bench = LineFixture::new();
    let reading = bench.run(101, |now| Some(if now % 2_000 == 0 { 10 } else { 30 }));
    assert_eq!((reading.replies, reading.probes, reading.lost), (100, 97, 0));
    let times = [reading.round_trip_min_us, reading.round_trip_sum_us, reading.round_trip_max_us];
    assert_eq!(times, [10_000, 2_000_000, 30_000]);
    let reading = bench.run(20, |_| Some(3_900));
    assert_eq!((reading.lost, reading.round_trip_max_us), (0, 3_900_000));
    bench.run(10, |_| Some(4_100));
    let reading = bench.run(20, |_| Some(4_100));
    assert_eq!((reading.replies, reading.probes, reading.lost), (0, 20, 20));
}

#[test]
fn a_cpe_that_never_answers_has_no_loss_and_is_probed_rarely() {
    let mut bench = LineFixture::new();
    let reading = bench.run(600, |_| None);
    assert_eq!((reading.probes, reading.echoes), (0, EchoBehaviour::Ignored));
    assert!(bench.sent < 35, "{}", bench.sent);
    let reading = bench.run(100, |_| Some(5));
    assert_eq!((reading.lost, reading.echoes), (0, EchoBehaviour::Normal));
    assert!(reading.probes > 60, "{reading:?}");
}

#[test]
fn a_rate_limit_is_not_reported_as_loss() {
    for (period_ms, burst) in [(1_300, 1), (2_000, 1), (3_000, 1), (5_000, 3), (10_000, 1), (2_000, 5)] {
        let (mut bench, mut cpe) = (LineFixture::new(), token_bucket(period_ms, burst));
        let reading = bench.run(1_500, &mut cpe);
        assert_eq!((reading.lost, reading.echoes), (0, EchoBehaviour::RateLimited), "{period_ms} {burst}");
        let reading = bench.run(600, |_| None);
        assert!(reading.lost >= 20, "real loss still shows: {reading:?}");
    }
}

#[test]
fn cpe_rate_limit_with_a_large_burst_is_eventually_detected() {
    let mut answered = (0, 0);
    let mut ten_per_minute = |now| {
        answered = (now / 60_000, if answered.0 == now / 60_000 { answered.1 + 1 } else { 1 });
        (answered.1 <= 10).then_some(10)
    };
    let cpes: [&mut dyn FnMut(u64) -> Option<u32>; 3] =
        [&mut ten_per_minute, &mut token_bucket(4_000, 20), &mut token_bucket(2_000, 40)];
    for mut cpe in cpes {
        let mut bench = LineFixture::new();
        bench.run(1_800, &mut cpe);
        let reading = bench.run(600, &mut cpe);
        assert_eq!((reading.lost, reading.echoes), (0, EchoBehaviour::RateLimited));
    }
}

#[test]
fn real_loss_is_reported_at_its_true_value() {
    let mut misclassified = 0;
    for (percent, seed) in
        [1, 4, 10, 25, 50, 80].into_iter().flat_map(|percent| (0..40).map(move |seed| (percent, seed)))
    {
        let mut roll = random_percent(seed);
        let reading = LineFixture::new().run(3_000, |_| (roll() >= percent).then_some(10));
        let measured = 100.0 * reading.lost as f64 / reading.probes as f64;
        misclassified += u32::from(reading.echoes != EchoBehaviour::Normal);
        assert!((measured - percent as f64).abs() < 5.0, "{percent} {seed}: {reading:?}");
    }
    assert!(misclassified <= 2, "{misclassified} of 240 lines were misclassified as rate-limited");
}

#[test]
fn periodic_or_temporary_loss_is_not_classified_as_a_rate_limit() {
    let mut count = 0;
    let every_third = |_| {
        count += 1;
        (count % 3 != 0).then_some(10)
    };
    let reading = LineFixture::new().run(300, every_third);
    assert_eq!((reading.echoes, reading.lost), (EchoBehaviour::Normal, reading.probes / 3));
    let reading = LineFixture::new().run(300, |now| (now > 16_000 || now % 2_000 != 0).then_some(10));
    assert_eq!((reading.echoes, reading.lost), (EchoBehaviour::Normal, 8));
}

#[test]
fn probes_whose_replies_the_node_may_have_missed_do_not_count_as_lost() {
    let mut bench = LineFixture::new();
    bench.run(100, |_| Some(10));
    bench.run(3, |_| None);
    bench.line.forget_probes();
    assert_eq!(bench.run(20, |_| Some(10)).lost, 0);
}

#[test]
fn replies_are_dispatched_by_the_probing_node_id() {
    let (mut line, meter) = (LineProber::new(0), LineQualityMeter::default());
    let receive =
        |line: &mut LineProber, id, sender| line.receive(MS, EchoReply { id, sender }, PLAN, &meter);
    let id = line.send(Duration::ZERO);
    assert_eq!(receive(&mut line, id + 1, None), ReplyAction::Keepalive);
    assert_eq!(receive(&mut line, id, None), ReplyAction::Measured);
    assert_eq!(receive(&mut line, id, None), ReplyAction::Keepalive);
    assert_eq!(receive(&mut line, id, Some(7)), ReplyAction::Stray);
    let id = line.send(Duration::ZERO);
    assert_eq!(receive(&mut line, id, None), ReplyAction::Keepalive, "this CPE copies data");
    let passed = (0..100).filter(|_| receive(&mut line, id, Some(8)) == ReplyAction::Pass(8));
    assert_eq!(passed.count(), 4);
    assert_eq!(receive(&mut line, id, Some(7)), ReplyAction::Measured);
}

#[test]
fn session_owner_gets_one_probe_reply_per_keepalive_period() {
    let (mut line, plan) = (LineProber::new(3), ProbeSettings { keepalive_s: 20, ..PLAN });
    let mut keepalive_due = || {
        line.visit(plan, &LineQualityMeter::default());
        line.take_keepalive()
    };
    assert_eq!((0..100).filter(|_| keepalive_due()).count(), 5);
    assert_eq!(ProbeSettings::unpack(plan.pack()), plan);
}

#[test]
fn long_interval_needs_full_visits_only_around_each_probe() {
    let plan = ProbeSettings { interval_s: 50, keepalive_s: 20, ..PLAN };
    let run = |may_skip: bool| {
        let (mut line, meter) = (LineProber::new(10), LineQualityMeter::default());
        let (mut full_visits, mut probes, mut keepalives) = (0, Vec::new(), 0);
        for second in 1..=100 {
            if !(may_skip && line.skip_visit(plan)) {
                full_visits += 1;
                if line.visit(plan, &meter) {
                    line.send(Duration::from_secs(second));
                    probes.push(second);
                }
            }
            keepalives += u32::from(line.take_keepalive());
        }
        (full_visits, probes, keepalives)
    };
    assert_eq!(run(false), (100, vec![40, 90], 5));
    assert_eq!(run(true), (10, vec![40, 90], 5));
}

#[test]
fn sessions_are_scheduled_once_per_second_and_evenly_spread() {
    let mut schedule = ProbeSchedule::new(Duration::ZERO);
    let ids = |number: u16| (tunnel_id(1 + number % 7), session_id(number));
    (1..=10_000).for_each(|number| schedule.add(u32::from(number) - 1, ids(number)));
    let (mut visits, mut now) = (std::collections::BTreeMap::<_, Vec<_>>::new(), Duration::ZERO);
    while now < 3_000 * MS {
        let mut at_once = 0;
        while schedule.is_due(now) {
            for index in schedule.next_due::<32>(now, |_| 0).into_iter().flatten() {
                visits.entry(index).or_default().push(now.as_millis());
                at_once += 1;
            }
        }
        assert!((60..=140).contains(&at_once), "{at_once}");
        now += schedule.wait(now);
    }
    assert_eq!(visits.len(), 10_000);
    assert!(visits.values().all(|at| at[..] == [at[0], at[0] + 1_000, at[0] + 2_000]));
}

proptest! {
    #[test]
    fn any_frame_can_be_parsed(tail in prop::collection::vec(any::<u8>(), 0..24), length in 0u8..32) {
        let frame = [&[0xc0, 0x21, ECHO_REPLY, 1, 0, length], &tail[..]].concat();
        let is_whole = (8..=tail.len() + 4).contains(&length.into());
        prop_assert_eq!(EchoReply::parse(&frame).is_some(), is_whole);
    }

    #[test]
    fn reported_loss_never_exceeds_actual_loss(pattern in prop::collection::vec(any::<bool>(), 1..40)) {
        let (mut outcomes, mut lost) = (pattern.iter().cycle(), 0);
        let cpe = |_| {
            let is_lost = *outcomes.next()?;
            lost += u64::from(is_lost);
            (!is_lost).then_some(10)
        };
        let reading = LineFixture::new().run(2_000, cpe);
        prop_assert!(reading.lost <= lost && reading.lost <= reading.probes);
    }
}

#[test]
fn the_streak_counts_the_latest_probes_with_the_same_outcome() {
    let mut line = LineFixture::new();
    let mut streak_after = |seconds, delay| {
        line.run(seconds, |_| delay);
        let streak = line.meter.streak();
        (streak.is_lost, streak.probes, streak.has_answered)
    };
    // The outcomes of the last four probes are still open.
    assert_eq!(streak_after(6, None), (true, 2, false));
    assert_eq!(streak_after(300, Some(10)), (false, 296, true));
    assert_eq!(streak_after(30, None), (true, 26, true));
    assert_eq!(streak_after(5, Some(10)), (false, 1, true));
}
