//! Seeded property tests of merging traffic counters, and tests of their exchange between members.

use std::time::Duration;

use holdfast_cluster::NodeId;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::counter_files::{self, CounterFileContents};
use super::exchange::{CounterExchange, CounterExchangePeer, ReportScope};
use super::tally::{NODE_PARTS_MAX, ProcessIncarnation, ProcessTraffic, SessionTrafficByProcess, total};
use super::{CounterStore, TotalsBySession, TrafficTotals, counter_store};

const ID: &str = "session";
const SEEDS: u64 = 200;

fn bytes(count: u64) -> TrafficTotals {
    TrafficTotals {
        rx_packets: count,
        rx_octets: 2 * count,
        tx_packets: 3 * count,
        tx_octets: 4 * count,
        drops: 0,
    }
}

fn identity(node: u64, number: u64) -> (NodeId, ProcessIncarnation) {
    (NodeId::new(node), ProcessIncarnation { recovery_id: number / 3, number: number % 3 + 1 })
}

/// Returns every state that three nodes have had in a random history, and the traffic that they have
/// forwarded.
///
/// A node restarts from any earlier state of any node or from nothing, and receives arbitrarily old states.
fn history(
    rng: &mut StdRng,
    starts_max: u64,
    is_lossy: bool,
) -> (Vec<SessionTrafficByProcess>, TrafficTotals) {
    let (mut states, mut forwarded) = (vec![SessionTrafficByProcess::default()], 0);
    let mut nodes = [(); 3].map(|()| (SessionTrafficByProcess::default(), 1, 0));
    for _ in 0..80 {
        let (at, old) = (rng.random_range(0..3), &states[rng.random_range(0..states.len())]);
        let (tally, starts, counted) = &mut nodes[at];
        let before = tally.sum();
        match rng.random_range(0..10) {
            0..2 if *starts < starts_max => {
                *tally = if rng.random() { old.clone() } else { SessionTrafficByProcess::default() };
                (*starts, *counted) = (*starts + 1, 0);
                continue;
            }
            2 if is_lossy => tally.compact(),
            // Merge only each node's total, as if the member that held this state had been rolled back to the
            // previous release.
            3 if is_lossy => assert!(
                old.by_node().all(|parts| tally.add(ProcessTraffic::at_least(parts[0].node, total(parts))))
            ),
            4..6 => assert!(tally.merge(old)),
            _ => {
                let (more, (node, incarnation)) =
                    (rng.random_range(0..1000), identity(at as u64 + 1, *starts));
                (*counted, forwarded) = (*counted + more, forwarded + more);
                tally.count(node, incarnation, bytes(*counted));
                assert_eq!(tally.sum(), before.plus(bytes(more)), "new traffic counts once");
            }
        }
        assert!((before.rx_packets..=forwarded).contains(&tally.sum().rx_packets), "{tally:?}");
        states.push(tally.clone());
    }
    (states, bytes(forwarded))
}

fn merged<'a>(states: impl IntoIterator<Item = &'a SessionTrafficByProcess>) -> SessionTrafficByProcess {
    let mut all = SessionTrafficByProcess::default();
    for state in states {
        let least = all.sum().highest(state.sum());
        assert!(all.merge(&SessionTrafficByProcess::decode(&state.encode()).expect("just encoded")));
        assert_eq!(all.sum().highest(least), all.sum(), "a merge loses nothing");
    }
    all
}

#[test]
fn merge_is_exact_in_any_order_grouping_and_repetition() {
    for seed in 0..SEEDS {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut states, forwarded) = history(rng, NODE_PARTS_MAX as u64, false);
        let in_order = merged(&states);
        assert_eq!(in_order.sum(), forwarded, "seed {seed}");
        states.extend_from_within(..20);
        states.shuffle(rng);
        let groups: Vec<_> = states.chunks(rng.random_range(1..20)).map(merged).collect();
        assert_eq!(merged(&groups), in_order, "seed {seed}");
    }
}

#[test]
fn compaction_and_restarts_never_double_count_and_stay_bounded() {
    for seed in 0..SEEDS {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut states, forwarded) = history(rng, u64::MAX, true);
        assert_eq!(merged(&states).sum(), forwarded, "seed {seed}");
        states.shuffle(rng);
        let mut all = merged(&states);
        let sum = all.sum();
        assert_eq!(sum.highest(forwarded), forwarded, "seed {seed}");
        assert!(all.by_node().all(|parts| parts.len() <= NODE_PARTS_MAX + 1), "seed {seed}");
        all.compact();
        assert_eq!(all.sum(), sum, "seed {seed}");
        assert!(all.by_node().all(|parts| parts.len() <= 2), "seed {seed}");
    }
}

/// The files of node 1 if it has this tally.
fn files_of(tally: &SessionTrafficByProcess) -> CounterFileContents {
    let reports = CounterStore::default();
    reports.begin(identity(1, 1000));
    let session = crate::peers::proto::SessionTally { acct_session_id: ID.into(), tally: tally.encode() };
    assert_eq!(reports.merge(&[session]), 0);
    CounterFileContents::of(&reports, [(ID, bytes(0))].into_iter())
}

#[test]
fn counter_files_keep_per_node_totals_and_are_backward_compatible() {
    for seed in 0..SEEDS {
        let (states, _) = history(&mut StdRng::seed_from_u64(seed), u64::MAX, true);
        let tally = states.last().expect("never empty");
        let (files, read) = (files_of(tally), CounterStore::default());
        assert!(read.restore_own(identity(1, 1001), &files.text) && read.restore(&files.others));
        assert!(read.tally(ID).by_node().eq(tally.by_node()), "seed {seed}");
        let others = files
            .others
            .lines()
            .skip(1)
            .filter_map(|line| counter_files::read_totals(&mut line.split(' ').skip(2)));
        let (own, is_intact) = counter_files::salvage(&files.text);
        assert!(is_intact, "seed {seed}");
        assert_eq!(others.fold(own[ID], TrafficTotals::plus), tally.sum(), "seed {seed}");
    }
}

#[test]
fn truncated_file_restores_exactly_its_complete_lines() {
    let tally = merged(&history(&mut StdRng::seed_from_u64(1), 3, false).0);
    let text = files_of(&tally).others;
    for cut in (0..text.len()).map(|length| &text[..length]) {
        let read = CounterStore::default();
        assert_eq!(read.restore(cut), cut.ends_with('\n'));
        let whole = tally.by_node().skip(1).take(cut.matches('\n').count().saturating_sub(1));
        assert!(read.tally(ID).by_node().eq(whole), "{cut}");
    }
}

struct TestMember {
    node: NodeId,
    exchange: CounterExchange,
    reported: TotalsBySession,
}

impl TestMember {
    fn start(node: u64, number: u64) -> Self {
        let exchange = CounterExchange::default();
        exchange.reports.begin(identity(node, number));
        Self { node: NodeId::new(node), exchange, reported: TotalsBySession::default() }
    }

    fn peers(&self, connected: &[&Self]) -> Vec<CounterExchangePeer> {
        let peer = |node| {
            let is_heard = connected.iter().any(|other| other.node == node);
            CounterExchangePeer { node, is_connected: is_heard, is_heard, votes: true, forwards: true }
        };
        (1..=3).map(NodeId::new).filter(|node| *node != self.node).map(peer).collect()
    }

    fn report(&mut self, second: u64, counted: u64, connected: &[&Self]) -> Vec<ReportScope> {
        let (now, peers) = (Duration::from_secs(second), self.peers(connected));
        self.exchange.freshness.set_members(now, &peers, Duration::from_secs(600));
        let plan = self.exchange.plan(now, &peers);
        let sums = CounterFileContents::of(&self.exchange.reports, [(ID, bytes(counted))].into_iter()).sums;
        for ((_, scope), other) in plan.recipients.iter().zip(connected) {
            for message in self.exchange.report(&plan, *scope, &sums, &self.reported) {
                other.exchange.handle_message(now, self.node, &message).expect("well-formed");
            }
        }
        self.reported = sums;
        plan.recipients.iter().map(|(_, scope)| *scope).collect()
    }

    fn query(&self, connected: &[&Self]) -> bool {
        let (query, messages) = self.exchange.query(self.peers(connected), [ID].into_iter());
        for other in connected {
            assert!(!self.exchange.is_answered(&query));
            let outcome = other.exchange.handle_message(Duration::ZERO, self.node, &messages[0]);
            for reply in outcome.expect("well-formed").replies {
                self.exchange.handle_message(Duration::ZERO, other.node, &reply);
            }
        }
        assert!(self.exchange.is_answered(&query));
        self.exchange.finish(query)
    }

    fn sum(&self) -> TrafficTotals {
        self.exchange.reports.tally(ID).sum()
    }

    fn reported_until(&self) -> u64 {
        self.exchange.freshness.reported_until().as_secs()
    }
}

#[test]
fn counters_are_relayed_only_while_two_members_are_disconnected() {
    let [mut one, mut two, mut three] = [1, 2, 3].map(|node| TestMember::start(node, 1));
    assert_eq!(three.report(1, 0, &[&one, &two]), [ReportScope::All; 2]);
    for (second, scope) in [(5, ReportScope::All), (10, ReportScope::Changed)] {
        one.report(second, second, &[&three]);
        two.report(second, 0, &[&three]);
        assert_eq!(three.report(second + 1, 0, &[&one, &two]), [scope; 2]);
        assert_eq!((two.sum(), two.reported_until()), (bytes(second), second));
        assert!(!three.exchange.take_settled());
    }
    one.report(15, 15, &[&two, &three]);
    two.report(15, 0, &[&one, &three]);
    assert_eq!(three.report(16, 0, &[&one, &two]), [ReportScope::Own; 2]);
    assert!(three.exchange.take_settled());
}

#[test]
fn counter_query_needs_a_majority_and_returns_already_billed_totals() {
    let [one, two, three] = [1, 2, 3].map(|node| TestMember::start(node, 1));
    one.exchange.reports.count(ID, bytes(70));
    one.exchange.reports.bill(ID, bytes(50));
    let starting = TestMember { exchange: CounterExchange::default(), ..TestMember::start(3, 1) };
    assert!(!one.query(&[]) && !one.query(&[&starting]));
    assert!(one.query(&[&three]) && two.query(&[&three]));
    assert_eq!((two.exchange.reports.bill(ID, bytes(0)), two.sum()), (bytes(50), bytes(70)));

    let with_new_disk = TestMember::start(1, 2);
    with_new_disk.exchange.reports.count(ID, bytes(100));
    assert!(with_new_disk.query(&[&two]));
    assert_eq!([with_new_disk.sum(), two.sum()], [bytes(170); 2]);
}

#[test]
fn missing_report_is_awaited_until_the_member_exits_or_times_out() {
    let mut one = TestMember::start(1, 1);
    let hear = |one: &TestMember, second, node, report: &[u8]| {
        one.exchange.handle_totals(Duration::from_secs(second), NodeId::new(node), report)
    };
    let periodic = counter_store::encode_path_mtus(Duration::ZERO, []);
    one.report(1, 0, &[]);
    hear(&one, 5, 2, &periodic);
    assert_eq!(one.reported_until(), 0);
    hear(&one, 7, 3, &periodic);
    hear(&one, 9, 2, &counter_store::encode_closing(Duration::ZERO, std::iter::empty(), 4)[0]);
    assert_eq!(one.reported_until(), 5, "a closed Stop does not count as a report");
    one.exchange.freshness.note_exit(Duration::from_secs(10), NodeId::new(2));
    one.report(606, 0, &[]);
    assert_eq!(one.reported_until(), 7);
    hear(&one, 606, 2, &periodic);
    one.report(607, 0, &[]);
    assert_eq!(one.reported_until(), 606);
}

#[test]
fn damaged_messages_cause_no_panic_and_leave_readable_files() {
    let (one, rng) = (TestMember::start(1, 1), &mut StdRng::seed_from_u64(1));
    assert!(one.exchange.reports.restore(&files_of(&merged(&history(rng, 9, true).0)).others));
    let (_, messages) = one.exchange.query(Vec::new(), [ID].into_iter());
    for _ in 0..2000 {
        let (two, mut message) = (TestMember::start(2, 1), messages[0].clone());
        message[rng.random_range(0..messages[0].len())] = rng.random();
        two.exchange.handle_message(Duration::ZERO, one.node, &message);
        let files = CounterFileContents::of(&two.exchange.reports, [(ID, bytes(1))].into_iter());
        assert!(CounterStore::default().restore(&files.others), "{}", files.others);
    }
}
