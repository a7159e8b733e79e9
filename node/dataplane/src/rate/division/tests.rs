//! Runs the real buckets, samplers, dividers and reports of a cluster in virtual time.

use std::sync::Arc;
use std::time::Duration;

use super::report::MESSAGE_ENTRIES;
use super::*;
use crate::SharedSessionState;
use crate::rate::Direction::{Down, Up};
use crate::rate::{AccessLine, AggregateMembership, Aggregates, Medium, RateLimit, RateLimits};
use crate::sequence::SendSequence;

const RATE: u64 = 10_000_000;
const PACKET: usize = 1_492;
/// A demand above the rate.
const BULK: f64 = 2.0;

fn limits(rate: u64) -> RateLimits {
    RateLimits::new((rate, 0), (rate, 0))
}

fn session(limits: &RateLimits) -> Arc<SharedSessionState> {
    let session = SharedSessionState::new(1, SendSequence::default());
    session.buckets.set(limits);
    Arc::new(session)
}

fn numbered(number: usize) -> BucketId {
    BucketId::new(((number / 1_000 + 1) as u16, (number % 1_000 + 1) as u16), Down)
}

struct Node {
    session: Arc<SharedSessionState>,
    sampler: RateSampler,
    samples: RateSamples,
    divider: RateDivider,
    /// This node's reports, as the others have received them.
    reported: PeerUsage,
    /// Neither sends nor receives reports, like a member that is cut off or has an earlier release.
    is_silent: bool,
    offered_packets: f64,
}

impl Node {
    fn forward(&mut self, now: Duration, packets: f64) {
        self.offered_packets += packets;
        while self.offered_packets >= 1.0 {
            self.offered_packets -= 1.0;
            let (limit, bucket) = self.session.buckets.rate(Down).expect("a limit");
            if self.session.buckets.part(Down).is_none()
                && let Some(weight) = self.sampler.select(&limit, PACKET)
            {
                self.samples.record(RateSample { bucket: numbered(0), weight });
            }
            if bucket.take(&limit, now, PACKET) {
                self.session.count_sent(0, PACKET);
            }
        }
    }
}

struct Cluster<const N: usize> {
    nodes: [Node; N],
    /// Demands and results are fractions of this rate.
    rate: u64,
    now: Duration,
    messages: usize,
}

impl<const N: usize> Cluster<N> {
    fn new(limits: RateLimits) -> Self {
        let node = |_| Node {
            session: session(&limits),
            sampler: RateSampler::default(),
            samples: RateSamples::default(),
            divider: RateDivider::default(),
            reported: PeerUsage::default(),
            is_silent: false,
            offered_packets: 0.0,
        };
        Self {
            nodes: std::array::from_fn(node),
            rate: limits.down.expect("a limit").ip_rate(),
            now: Duration::ZERO,
            messages: 0,
        }
    }

    /// Returns what each node has forwarded. The nodes' steps are not in phase.
    fn run(&mut self, ms: u64, demands: [f64; N]) -> [f64; N] {
        let sent = |node: &Node| node.session.totals().sent_packets as f64;
        let (before, packets_per_ms) =
            (self.nodes.each_ref().map(sent), self.rate as f64 / 8e3 / PACKET as f64);
        for _ in 0..ms {
            self.now += Duration::from_millis(1);
            for (at, demand) in demands.into_iter().enumerate() {
                self.nodes[at].forward(self.now, demand * packets_per_ms);
                if (self.now.as_millis() + 37 * at as u128).is_multiple_of(STEP_INTERVAL.as_millis()) {
                    self.step(at);
                }
            }
        }
        std::array::from_fn(|at| (sent(&self.nodes[at]) - before[at]) / packets_per_ms / ms as f64)
    }

    fn step(&mut self, at: usize) {
        let others = (0..N).filter(|other| *other != at && !self.nodes[at].is_silent);
        let peers = Vec::from_iter(others.filter_map(|other| self.nodes[other].reported.current(self.now)));
        let (node, mut samples) = (&mut self.nodes[at], Vec::new());
        node.samples.drain(&mut samples);
        let step = node.divider.step(self.now, samples, N, &peers, |_| Some(node.session.clone()));
        for message in step.report.iter().filter(|_| !node.is_silent).flat_map(UsageReport::encode) {
            assert!(node.reported.handle_input(self.now, &message));
            self.messages += 1;
        }
    }

    /// Checks the third second.
    #[track_caller]
    fn assert_settles(&mut self, demands: [f64; N], expected: [f64; N]) {
        self.run(2_000, demands);
        assert_near(self.run(1_000, demands), expected);
    }
}

#[track_caller]
fn assert_near<const N: usize>(found: [f64; N], expected: [f64; N]) {
    let error: f64 = found.iter().zip(expected).map(|(found, expected)| (found - expected).abs()).sum();
    assert!(error < 0.02, "{found:?} instead of {expected:?}");
}

#[test]
fn nodes_share_one_rate_max_min_fairly_whatever_the_kind_of_limit() {
    let line = AccessLine { rate: RATE, medium: Medium::Atm, overhead: 40 };
    let on_line = RateLimits { down: RateLimit::on_line(RATE, 0, Some(line)), ..limits(RATE) };
    for limits in [limits(RATE), limits(RATE).policing([0; 2]), on_line] {
        let mut cluster = Cluster::new(limits);
        cluster.assert_settles([BULK; 3], [1.0 / 3.0; 3]);
        cluster.assert_settles([BULK, 0.1, BULK], [0.45, 0.1, 0.45]);
        cluster.assert_settles([0.3, BULK, 0.05], [0.3, 0.65, 0.05]);
        cluster.assert_settles([0.0, 0.0, BULK], [0.0, 0.0, 1.0]);
        cluster.assert_settles([0.6, 0.2, 0.1], [0.6, 0.2, 0.1]);
        assert_eq!(cluster.nodes[0].session.buckets.part(Up), None);
    }
}

#[test]
fn excess_is_found_although_no_node_reaches_the_rate() {
    Cluster::new(limits(RATE)).assert_settles([0.4; 3], [1.0 / 3.0; 3]);
    Cluster::new(limits(RATE)).assert_settles([0.25; 5], [0.2; 5]);
    Cluster::new(limits(RATE)).assert_settles([0.95, 0.1, 0.1], [0.8, 0.1, 0.1]);
}

#[test]
fn rate_holds_if_one_packet_takes_longer_than_a_step() {
    let mut cluster = Cluster::new(limits(64_000));
    cluster.run(2_000, [10.0; 3]);
    assert_near(cluster.run(60_000, [10.0; 3]), [1.0 / 3.0; 3]);
}

#[test]
fn traffic_through_one_node_gets_the_whole_rate_at_once() {
    assert_near(Cluster::new(limits(RATE)).run(1_000, [0.0, BULK, 0.0]), [0.0, 1.0, 0.0]);
}

#[test]
fn others_use_the_part_of_a_silent_member_which_allows_at_most_the_whole_rate() {
    let mut cluster = Cluster::new(limits(RATE));
    cluster.run(2_000, [BULK; 3]);
    cluster.nodes[2].is_silent = true;
    cluster.run(1_400, [BULK; 3]);
    assert_near(cluster.run(600, [BULK; 3]), [0.5, 0.5, 1.0]);
    cluster.nodes[2].is_silent = false;
    cluster.assert_settles([BULK; 3], [1.0 / 3.0; 3]);
}

#[test]
fn share_of_a_full_aggregate_is_divided_too() {
    let membership = AggregateMembership { numbers: [1, 0, 0], weight: 1 };
    for own in [RateLimits::default(), limits(2 * RATE)] {
        let (mut cluster, aggregates) =
            (Cluster::new(own.within(membership, false)), Arc::new(Aggregates::new(1)));
        cluster.nodes.iter().for_each(|node| node.session.join(&aggregates));
        aggregates.set(1, Down, RATE, 0);
        cluster.rate = RATE;
        cluster.assert_settles([BULK, BULK, 0.2], [0.4, 0.4, 0.2]);
    }
}

#[test]
fn light_traffic_is_neither_measured_nor_reported() {
    let mut cluster = Cluster::new(limits(RATE));
    cluster.run(1_000, [BULK; 3]);
    cluster.run(2_000, [0.05; 3]);
    assert!(std::mem::take(&mut cluster.messages) > 0);
    cluster.run(5_000, [0.05; 3]);
    assert_eq!(cluster.messages, 0);
    assert_eq!(cluster.nodes.each_ref().map(|node| node.session.buckets.part(Down)), [None; 3]);
}

#[test]
fn samples_and_measured_sessions_are_bounded() {
    let all =
        Vec::from_iter((0..=MEASURED_MAX).map(|number| RateSample { bucket: numbered(number), weight: 12 }));
    let (buffer, mut kept) = (RateSamples::default(), Vec::new());
    all[..SAMPLES_MAX + 7].iter().for_each(|sample| buffer.record(*sample));
    assert_eq!((buffer.drain(&mut kept), buffer.drain(&mut kept), kept.len()), (7, 0, SAMPLES_MAX));

    let session = session(&limits(RATE));
    let step = RateDivider::default().step(STEP_INTERVAL, all, 3, &[], |_| Some(session.clone()));
    assert_eq!((step.measured, step.is_full), (MEASURED_MAX, true));
    let (report, mut peer) = (step.report.expect("a report"), PeerUsage::default());
    assert!(report.encode().iter().all(|message| peer.handle_input(Duration::ZERO, message)));
    assert_eq!(peer.current(Duration::ZERO).as_deref(), Some(&report));
}

#[test]
fn malformed_or_incomplete_report_leaves_the_last_one_in_place() {
    let (mut peer, now) = (PeerUsage::default(), Duration::ZERO);
    let report = UsageReport(vec![(BucketId::new((0x0102, 0x0304), Down), RatePart(85))]);
    let bytes = [0, 1, 2, 3, 4, 1, 85];
    assert_eq!(report.encode(), [bytes]);
    assert!(peer.handle_input(now, &bytes));

    let long = UsageReport((0..2 * MESSAGE_ENTRIES).map(|number| (numbered(number), RatePart(1))).collect())
        .encode();
    assert!(peer.handle_input(now, &long[0]));
    let unsorted = [&bytes[..], &[0, 1, 0, 1, 0, 9]].concat();
    for message in [&long[2][..], &[], &bytes[..6], &unsorted] {
        assert!(!peer.handle_input(now, message), "{message:?}");
    }
    assert_eq!(peer.current(now).as_deref(), Some(&report));
}
