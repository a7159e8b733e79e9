//! Tests of quotas in a cluster of three. With `--nocapture`, they print the overshoot.

use std::time::Instant;

use holdfast_lns::terminate_cause;

use super::*;
use crate::line_rate::session;
use crate::test_lac::{open_tunnel, place_call_as};

/// The IP bytes of a ping and its reply.
const PING_BYTES: u64 = 2 * 32;
/// The quota in pings. It lasts for several reporting intervals.
const LIMIT: u64 = 600;

/// A subscriber with a quota, whose session node 1 owns.
struct Subscriber {
    daemons: Vec<Process>,
    server: MockRadius,
    line: PingingLac,
    client: CoaClient,
    cluster: TestCluster,
}

impl Subscriber {
    fn online() -> Self {
        let cluster = TestCluster::new();
        let (server, daemons) = start(&cluster);
        let mut subscriber = Self {
            daemons,
            server,
            line: PingingLac::dial(&cluster, 1, false),
            client: CoaClient::new(&cluster),
            cluster,
        };
        subscriber.until_shown("online");
        subscriber.set_limit(LIMIT);
        subscriber
    }

    fn set_limit(&mut self, pings: u64) {
        let bytes = ((pings * PING_BYTES) as u32).to_be_bytes();
        let reply = self.client.ask(&self.cluster, &mut self.line, 2, Code::COA_REQUEST, |b| {
            b.text(attribute::USER_NAME, USER).vendor(vendor::MIKROTIK, 17, &bytes);
        });
        assert_eq!(reply, (Code::COA_ACK, None));
    }

    /// Pings until this many pings are answered, or the call is cleared. Returns the pings sent and answered.
    fn ping_until(&mut self, nodes: &[u8], answered: u64) -> [u64; 2] {
        let mut pings = [0; 2];
        self.cluster.until("the pings are answered or the session ends", || {
            pings = self.line.ping_once(&self.cluster, nodes);
            pings[1] >= answered || self.line.is_cleared()
        });
        pings
    }

    fn kill_owner(&mut self) {
        self.daemons.remove(0).stop(Signal::SIGKILL);
        self.line.node = l2tp_address(&self.cluster, 2);
    }

    fn until_shown(&mut self, words: &str) {
        self.line.until(words, |_| self.cluster.stdout(2, &["why", USER]).contains(words));
    }

    /// Pings until the session ends. The Stop may lack the pings that a killed node has not reported.
    fn expect_end(&mut self, case: &str, nodes: &[u8], unreported: u64) {
        self.ping_until(nodes, LIMIT);
        let since = Instant::now();
        // Too few pings for one node, or the survivors of a failover, to reach the limit alone.
        self.ping_until(nodes, LIMIT * 7 / 4);
        let [sent, answered] = self.ping_until(&[], u64::MAX);
        let delay = since.elapsed();
        self.until_shown("the quota is used up (total limit of 38400 bytes)");
        self.cluster.until("RADIUS has the Stop", || !self.server.records(STOP).is_empty());
        let stop = self.server.records(STOP).remove(0);
        let bytes = |kind| u64::from(stop.number(kind).expect("a counter"));
        let billed =
            (bytes(attribute::ACCT_INPUT_OCTETS) + bytes(attribute::ACCT_OUTPUT_OCTETS)) / PING_BYTES;
        println!(
            "{case}: ended after {delay:.1?}; pings: {LIMIT} allowed, {answered} answered, {billed} billed"
        );
        assert!((LIMIT.max(answered - unreported)..=sent).contains(&billed));
        assert_eq!(stop.number(attribute::ACCT_TERMINATE_CAUSE), Some(terminate_cause::SESSION_TIMEOUT));
    }
}

mod long {
    use super::*;

    #[test]
    fn traffic_through_all_nodes_counts_and_is_billed() {
        Subscriber::online().expect_end("no fault", &[1, 2, 3], 0);
    }

    #[test]
    fn a_new_owner_enforces_the_quota_with_the_traffic_of_the_dead_one() {
        let mut subscriber = Subscriber::online();
        subscriber.ping_until(&[1, 1, 1], LIMIT / 4);
        subscriber
            .cluster
            .until("node 1 has reported", || session(&subscriber.cluster, 2).tx_packets >= LIMIT / 4);
        let reported = session(&subscriber.cluster, 2).tx_packets;
        let [sent, _] = subscriber.ping_until(&[1, 1, 1], LIMIT - 30);
        subscriber.kill_owner();
        subscriber.expect_end("failover", &[2, 3, 3], sent - reported);
    }

    #[test]
    fn the_quota_takes_effect_when_the_quorum_returns() {
        let mut subscriber = Subscriber::online();
        let signal = |daemons: &[Process], signal| {
            daemons[1..].iter().for_each(|it| it.signal(signal).expect("it runs"));
        };
        signal(&subscriber.daemons, Signal::SIGSTOP);
        subscriber.ping_until(&[1, 1, 1], 2 * LIMIT);
        assert!(!subscriber.line.is_cleared());
        signal(&subscriber.daemons, Signal::SIGCONT);
        subscriber.expect_end("return of the quorum", &[1, 1, 1], 0);
    }

    #[test]
    fn a_throttled_session_survives_a_failover_until_its_top_up() {
        let mut subscriber = Subscriber::online();
        let policy = "[aaa]\nquota_policy = 'slow'\n[[policy]]\nname = 'slow'\nrate_down = '1M'\n";
        for node in 1..=3 {
            let cluster = &subscriber.cluster;
            cluster.edit(node, |old| format!("{old}\n{policy}"));
            cluster.succeed(node, &["reload"]);
        }
        subscriber.until_shown("Quota: 37.5 KiB of 37.5 KiB left (total).");
        subscriber.ping_until(&[1, 2, 3], LIMIT);
        subscriber.until_shown("The quota is used up, so the policy slow restricts");
        subscriber.kill_owner();
        subscriber.cluster.until_all_groups_owned(2, &[2, 3]);
        for (limit, rate) in [(LIMIT, 1_000_000), (10 * LIMIT, 0)] {
            subscriber.set_limit(limit);
            assert_eq!(session(&subscriber.cluster, 2).rate_down_bits_per_second, rate);
        }
    }
}

#[test]
fn unconfirmed_stops_are_deducted_from_the_next_quota() {
    let cluster = crate::members::finalize::standalone();
    let server = MockRadius::accepting_all(&cluster.address(0), |reply| {
        reply.vendor(vendor::MIKROTIK, 17, &((LIMIT * PING_BYTES) as u32).to_be_bytes());
    });
    cluster.rewrite(1, |file| file + &crate::accounting::radius_section(&server));
    let _daemon = cluster.start(1);
    let why = || cluster.stdout(1, &["why", USER]);
    server.set_silent(true);

    let mut line = PingingLac::dial(&cluster, 1, false);
    let first = u64::from(line.ping_evenly(&cluster, &[1]));
    line.hang_up();
    line.until_acknowledged();
    let mut line = PingingLac::dial(&cluster, 1, false);
    let sessions = cluster.run(1, &["sessions", "--json"]).stdout;
    let limit = ((LIMIT - first) * PING_BYTES).to_string();
    assert!(first > 0 && text(&sessions).contains(&limit), "{limit}: {}", text(&sessions));

    cluster.until("the rest is used up", || {
        line.ping_once(&cluster, &[1]);
        line.is_cleared()
    });
    let mut lac = open_tunnel(&cluster, 1, 7);
    let call = place_call_as(&mut lac, 1, USER);
    lac.until("the login is refused", |caller| caller.lac.call(call).over);
    cluster.until("why names the cause", || why().contains("whose Stops RADIUS has not confirmed"));
}
