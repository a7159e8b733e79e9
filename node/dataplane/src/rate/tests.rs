//! Tests the shaper in virtual time, with senders that do not react to loss.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::flow_hash::FlowId;
use super::shaper::PACKETS_MAX;
use super::{EnqueueResult, RateLimit, SLOT_BYTES, Shaper, TokenBucket};
use crate::ip::{self, IpHeaderView};
use crate::samples::builder::ip_packet;
use crate::{checksum, ecn};

const IDS: (u16, u16) = (4, 10);
const EF: u8 = 46 << 2;
const ECT: u8 = 2;
const MBIT: u64 = 1_000_000;

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// A UDP flow with a constant rate.
#[derive(Clone, Copy, Debug)]
struct ConstantRateFlow {
    port: u16,
    bytes: usize,
    tos: u8,
    rate: u64,
}

impl ConstantRateFlow {
    /// Builds a packet whose payload starts with the send time.
    fn packet(&self, now: Duration) -> (Vec<u8>, IpHeaderView) {
        let mut payload = vec![0; self.bytes - 28];
        payload[..8].copy_from_slice(&(now.as_micros() as u64).to_be_bytes());
        let mut packet = ip_packet([192, 0, 2, 9], [10, 0, 0, 1], 64).udp(self.port, 53, &payload);
        packet[1] = self.tos;
        ip::set_checksum(&mut packet[..20]);
        let view = IpHeaderView::parse(&packet).expect("a whole packet");
        (packet, view)
    }
}

fn sender(port: u16, bytes: usize, tos: u8, rate: u64) -> ConstantRateFlow {
    ConstantRateFlow { port, bytes, tos, rate }
}

#[derive(Clone, Copy, Debug, Default)]
struct FlowTotals {
    offered: u64,
    passed: u64,
    marked: u64,
    longest_wait: Duration,
    last_sent: Duration,
}

/// One direction of a session.
struct ShapedLink {
    shaper: Shaper,
    limit: RateLimit,
    bucket: TokenBucket,
    flows: BTreeMap<u16, FlowTotals>,
    passed: Vec<(Duration, usize)>,
    dropped: u64,
}

impl ShapedLink {
    fn new(rate: u64, burst: u32) -> Self {
        Self {
            shaper: Shaper::default(),
            limit: RateLimit::new(rate, burst).expect("a rate"),
            bucket: TokenBucket::default(),
            flows: BTreeMap::new(),
            passed: Vec::new(),
            dropped: 0,
        }
    }

    /// Runs for three seconds in steps of a millisecond, like a packet thread, and then drains the queue.
    fn run(rate: u64, senders: &[ConstantRateFlow]) -> Self {
        let mut line = Self::new(rate, 0);
        for step in 1..=3_000 {
            for sender in senders {
                let due =
                    |step| (sender.rate * step / 8_000 + u64::from(sender.port) * 37) / sender.bytes as u64;
                (due(step - 1)..due(step)).for_each(|_| line.offer(sender, ms(step)));
            }
            line.drain(ms(step));
        }
        line.finish(ms(3_000));
        line
    }

    fn offer(&mut self, sender: &ConstantRateFlow, now: Duration) {
        let (packet, view) = sender.packet(now);
        self.flows.entry(sender.port).or_default().offered += 1;
        match self.shaper.offer(IDS, &packet, &view, now, (self.limit, &self.bucket)) {
            EnqueueResult::Send => self.record_sent(&packet, now),
            EnqueueResult::Waits { dropped } => self.dropped += u64::from(dropped),
            EnqueueResult::Full => panic!("one session cannot fill the shaper"),
        }
    }

    fn drain(&mut self, now: Duration) {
        let mut out = [0; SLOT_BYTES];
        while let Some((number, _)) = self.shaper.take_due(now) {
            loop {
                let popped = self.shaper.pop(number, now, Some((self.limit, &self.bucket)), &mut out);
                self.dropped += u64::from(popped.dropped);
                let Some(length) = popped.length else { break };
                assert_eq!(popped.is_marked, out[1] & ecn::ECN == ecn::CE);
                self.record_sent(&out[..length], now);
            }
        }
    }

    fn finish(&mut self, now: Duration) {
        while let Some(due) = self.shaper.next_due() {
            self.drain(due.max(now));
        }
        let offered: u64 = self.flows.values().map(|flow| flow.offered).sum();
        assert_eq!(self.passed.len() as u64 + self.dropped, offered, "each packet leaves or is counted");
    }

    fn record_sent(&mut self, packet: &[u8], now: Duration) {
        assert_eq!(checksum::of(&packet[..20]), 0);
        let sent = Duration::from_micros(u64::from_be_bytes(*packet[28..].first_chunk().expect("a time")));
        let flow = self.flows.entry(u16::from_be_bytes([packet[20], packet[21]])).or_default();
        assert!(sent >= flow.last_sent, "a flow stays in order");
        flow.last_sent = sent;
        flow.passed += 1;
        flow.marked += u64::from(packet[1] & ecn::ECN == ecn::CE);
        flow.longest_wait = flow.longest_wait.max(now - sent);
        self.passed.push((now, packet.len()));
    }

    /// Returns these senders' fraction of all forwarded bytes.
    fn share(&self, senders: &[ConstantRateFlow]) -> f64 {
        let theirs = senders.iter().map(|sender| self.flows[&sender.port].passed * sender.bytes as u64);
        theirs.sum::<u64>() as f64 / self.passed.iter().map(|(_, bytes)| *bytes).sum::<usize>() as f64
    }
}

/// Flows of full-size packets that together offer twice the rate.
fn bulk(flows: u16, rate: u64) -> Vec<ConstantRateFlow> {
    Vec::from_iter((0..flows).map(|port| sender(port, 1_492, 0, 2 * rate / u64::from(flows))))
}

/// Sixteen flows of 50 packets per second.
fn voice_calls(bytes: usize, tos: u8) -> Vec<ConstantRateFlow> {
    Vec::from_iter((5_000..5_016).map(|port| sender(port, bytes, tos, bytes as u64 * 8 * 50)))
}

#[test]
fn two_threads_with_one_bucket_both_send_and_keep_the_rate() {
    for rate in [MBIT, 10 * MBIT] {
        let (mut line, mut other_thread) = (ShapedLink::new(rate, 0), Shaper::default());
        // The same thread always runs first.
        for (step, port) in (1..=10_000).flat_map(|step| [(step, 1), (step, 2)]) {
            line.offer(&sender(port, 1_400, 0, 0), ms(step));
            line.drain(ms(step));
            std::mem::swap(&mut line.shaper, &mut other_thread);
        }
        let percent = [1, 2].map(|port| line.flows[&port].passed * 1_400 * 8 * 10 / rate);
        assert!(percent.iter().all(|share| *share >= 20), "{percent:?}");
        assert!((98..=102).contains(&(percent[0] + percent[1])), "{percent:?}");
    }
}

#[test]
fn the_rate_holds_within_two_percent_for_any_packet_size() {
    for (rate, bytes) in [(MBIT, 1_000), (MBIT, 64), (50 * MBIT, 1_492), (200 * MBIT, 1_492)] {
        let line = ShapedLink::run(rate, &[sender(1, bytes, 0, 2 * rate)]);
        let in_time = line.passed.iter().filter(|(at, _)| *at <= ms(3_000));
        let ratio = (in_time.count() * bytes * 8) as f64 / (3 * rate) as f64;
        assert!((0.98..1.02).contains(&ratio), "{rate} bit/s, {bytes} bytes: {ratio}");
    }
}

#[test]
fn voice_has_no_delay_or_loss_alongside_bulk_flows() {
    for (flows, calls) in [(1, voice_calls(200, EF)), (32, voice_calls(200, EF)), (32, voice_calls(280, 0))] {
        let line = ShapedLink::run(10 * MBIT, &[bulk(flows, 10 * MBIT), calls.clone()].concat());
        assert!(line.dropped > 1_000);
        for flow in calls.iter().map(|call| line.flows[&call.port]) {
            assert_eq!((flow.passed, flow.longest_wait), (150, Duration::ZERO), "beside {flows} flows");
        }
    }
}

#[test]
fn sparse_flow_of_large_packets_is_not_delayed_by_bulk_flows() {
    let video = sender(5_000, 1_200, 0, 200_000);
    let flow = ShapedLink::run(50 * MBIT, &[bulk(32, 50 * MBIT), vec![video]].concat()).flows[&video.port];
    assert!(flow.passed == flow.offered && flow.longest_wait < ms(10), "{flow:?}");
}

#[test]
fn a_bulk_flow_gains_nothing_from_ef_or_from_small_packets() {
    for (bytes, tos) in [(1_492, EF), (200, EF), (200, 0)] {
        let greedy = sender(5_000, bytes, tos, 10 * MBIT);
        let share = ShapedLink::run(10 * MBIT, &[bulk(9, 10 * MBIT), vec![greedy]].concat()).share(&[greedy]);
        assert!((0.08..0.13).contains(&share), "{bytes} bytes, TOS {tos}: {share}");
    }
}

#[test]
fn priority_is_limited_to_a_quarter_of_the_rate_and_voice_comes_first() {
    let (limit, bucket) = (RateLimit::new(8 * MBIT, 0).expect("a rate"), TokenBucket::default());
    let (mut small, mut voice) = (0, 0);
    for now in (0..1_000).map(ms) {
        small +=
            (0..10).filter(|_| bucket.take_ahead(&limit, now, 100, super::QueueBypassReason::Small)).count();
        voice += usize::from(bucket.take_ahead(&limit, now, 100, super::QueueBypassReason::Voice));
    }
    assert_eq!(voice, 1_000);
    assert!((2_500..2_600).contains(&(small + voice)), "{small}");
}

#[test]
fn standing_queue_marks_ecn_flows_and_drops_from_non_ecn_flows() {
    let [with, without] =
        [ECT, 0].map(|tos| ShapedLink::run(10 * MBIT, &[sender(1, 1_000, tos, 10_300_000)]));
    assert!(with.dropped == 0 && with.flows[&1].marked > 10, "{:?}", with.flows);
    assert!(without.dropped > 10 && without.flows[&1].marked == 0, "{:?}", without.flows);
}

#[test]
fn queue_delay_is_bounded_for_a_flow_that_ignores_ecn_marks() {
    let flow = ShapedLink::run(10 * MBIT, &[sender(1, 1_000, ECT, 11 * MBIT)]).flows[&1];
    assert!(flow.passed < flow.offered && flow.longest_wait <= ms(126), "{flow:?}");
}

#[test]
fn flooded_sessions_leave_buffer_space_for_others() {
    let (limit, mut shaper) = (RateLimit::new(1_000 * MBIT, 1_600).expect("a rate"), Shaper::default());
    let (packet, view) = sender(1, 1_000, 0, 0).packet(ms(0));
    let buckets = Vec::from_iter((0..=100).map(|_| TokenBucket::default()));
    buckets.iter().for_each(|bucket| bucket.charge(&limit, ms(0), 1_000_000));
    let mut offer = |session: u16| {
        shaper.offer((4, session), &packet, &view, ms(0), (limit, &buckets[usize::from(session)]))
    };
    assert!((0..30_000).filter(|at| offer(1 + at % 100) == EnqueueResult::Full).count() > 10_000);
    assert!((0..50).all(|_| offer(0) == EnqueueResult::Waits { dropped: 0 }));

    let long = [&packet[..], &[0; SLOT_BYTES]].concat();
    assert_eq!(shaper.offer((4, 0), &long, &view, ms(0), (limit, &buckets[0])), EnqueueResult::Full);
    let mut queued = 0;
    while let Some((number, _)) = shaper.take_due(ms(1_000)) {
        queued += shaper.discard(number);
    }
    assert!((PACKETS_MAX * 9 / 10..PACKETS_MAX).contains(&queued), "{queued}");
    assert!(!shaper.has_waiting((4, 0)));
}

#[test]
fn flow_hash_includes_ports_except_for_fragments() {
    let id = |port, fragment: Option<(bool, u16)>| {
        let (mut packet, _) = sender(port, 100, 0, 0).packet(ms(0));
        fragment.inspect(|(more, offset)| ip::set_fragment_word(&mut packet, *more, *offset));
        FlowId::of(&packet, &IpHeaderView::parse(&packet).expect("a whole packet")).0
    };
    let ids = std::collections::BTreeSet::from_iter((0..1_000).map(|port| id(port, None)));
    assert_eq!(ids.len(), 1_000);
    assert_eq!(id(1, Some((true, 0))), id(2, Some((false, 185))));
}

proptest! {
    #[test]
    fn throughput_never_exceeds_rate_plus_burst_in_any_interval(
        rate in 500_000_u64..100_000_000,
        arrivals in prop::collection::vec((0_u64..2_000, 0_u16..8, 40_usize..1_500, prop::sample::select(&[0, EF, ECT])), 50..400),
    ) {
        let (mut line, mut now) = (ShapedLink::new(rate, 1_600), ms(1_000));
        for (gap, port, bytes, tos) in arrivals {
            now += Duration::from_micros(gap);
            line.drain(now);
            line.offer(&sender(port, bytes, tos, 0), now);
        }
        line.finish(now);
        // The burst is at least 4 ms and the priority burst 10 ms. One packet may exceed each.
        let bursts = line.limit.bytes_in(ms(4)).max(1_600) + line.limit.bytes_in(ms(10)) + 2 * 1_500;
        for (from, (begin, _)) in line.passed.iter().enumerate() {
            let mut bytes = 0;
            for (end, length) in &line.passed[from..] {
                bytes += length;
                let allowed = (*end - *begin).as_secs_f64() * rate as f64 / 8.0 + bursts as f64;
                prop_assert!(bytes as f64 <= allowed, "{bytes} bytes in {:?}", *end - *begin);
            }
        }
    }
}
