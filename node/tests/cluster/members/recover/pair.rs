//! Tests of a cluster of only two nodes, and of promotion: turning the survivor into a one-member cluster.
//! The `pair-*` chaos scenarios add routers and partitions.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::accounting::{INPUT_PACKETS, radius_section, wait_for_records};
use crate::fixture::{POOL, TestCluster, member, stop_all, text};
use crate::mock_radius::{MockRadius, START, STOP};
use crate::single_call_lac::SingleCallLac;
use crate::subscriber_traffic::{self, l2tp_address};
use crate::test_lac::open_tunnel;

const PAIR: [u8; 2] = [1, 2];

fn start_pair(cluster: &TestCluster, pool: &str, more: &str) -> [Process; 2] {
    let daemons = PAIR.map(|node| {
        cluster.configure(node, &PAIR, pool, more);
        cluster.start(node)
    });
    PAIR.iter().for_each(|node| cluster.until_balanced(*node, &PAIR));
    daemons
}

fn promote(cluster: &TestCluster, node: u8) {
    let done = cluster.cluster(node, &["promote", "--force"]);
    assert!(done.status.success(), "{done:?}\n{}", cluster.logs());
    assert_eq!(member(&cluster.status(node), node, "groups"), 256);
}

fn assert_refused(cluster: &TestCluster, node: u8, flags: &[&str], reason: &str) {
    let refused = cluster.cluster(node, &[&["promote"], flags].concat());
    assert!(!refused.status.success() && text(&refused.stderr).contains(reason), "{refused:?}");
    assert!(!cluster.path(&format!("{node}/promote")).exists());
}

fn status(cluster: &TestCluster, node: u8) -> std::process::Output {
    cluster.run(node, &["status", "--json"])
}

pub(crate) fn has_condition(cluster: &TestCluster, node: u8, code: &str) -> bool {
    let status = cluster.json(node, &["status"]);
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["code"] == code)
}

/// Starts a node that has no quorum.
fn start_waiting(cluster: &TestCluster, node: u8) -> Process {
    let daemon = cluster.start(node);
    cluster.until("the node suggests a promotion", || {
        text(&status(cluster, node).stderr).contains("cluster promote")
    });
    daemon
}

fn assert_exits_as_obsolete(cluster: &TestCluster, node: u8, daemon: Process) {
    assert_eq!(daemon.end(), Some(1));
    assert!(cluster.log(node).contains("this node's data is obsolete"), "{}", cluster.logs());
}

#[test]
fn promotion_and_rejoin_keep_the_session_and_its_counters() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    let [_first, second] = start_pair(&cluster, POOL, &radius_section(&server));
    let mut line = subscriber_traffic::PingingLac::dial(&cluster, 2, false);
    let start = wait_for_records(&mut line, &server, START, 1).remove(0);
    line.ping_evenly(&cluster, &PAIR);
    assert_refused(&cluster, 1, &["--force"], "node 2 answers at");
    // The query makes the node write its counters.
    cluster.run(2, &["sessions"]);
    second.signal(Signal::SIGSTOP).unwrap();
    cluster.until("the survivor reports how to recover", || has_condition(&cluster, 1, "promotion_needed"));
    assert_refused(&cluster, 1, &["--force"], "power off all other members first");
    second.stop(Signal::SIGKILL);
    assert_refused(&cluster, 1, &[], "add --force");
    assert_refused(&cluster, 2, &["--force"], "holdfast cluster recover");

    promote(&cluster, 1);
    assert_refused(&cluster, 1, &["--force"], "already the only voting member");
    line.node = l2tp_address(&cluster, 1);
    line.ping_evenly(&cluster, &[1]);
    SingleCallLac::dial(&cluster, 1, 2).until_up();

    assert_exits_as_obsolete(&cluster, 2, cluster.start(2));
    cluster.configure(2, &PAIR, POOL, &format!("join = true\n{}", radius_section(&server)));
    let _second = cluster.start(2);
    cluster.retry_on_leader(1, &["add", "2"]);
    cluster.retry_on_leader(1, &["undrain", "2"]);
    cluster.until_balanced(2, &PAIR);
    let pings = line.ping_evenly(&cluster, &PAIR);
    line.hang_up();
    let stop = wait_for_records(&mut line, &server, STOP, 1).remove(0);
    assert_eq!((&stop.name, stop.number(INPUT_PACKETS)), (&start.name, Some(pings)));
}

#[test]
fn if_both_nodes_are_promoted_the_lower_id_wins() {
    for order in [[1, 2], [2, 1]] {
        let cluster = TestCluster::new();
        stop_all(start_pair(&cluster, POOL, ""), Signal::SIGKILL);
        for node in order {
            let daemon = start_waiting(&cluster, node);
            promote(&cluster, node);
            assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
        }
        let [first, second] = PAIR.map(|node| cluster.start(node));
        assert_exits_as_obsolete(&cluster, 2, second);
        cluster.until_all_groups_owned(1, &[1]);
        first.stop(Signal::SIGKILL);
        assert_exits_as_obsolete(&cluster, 2, cluster.start(2));
    }
}

#[test]
fn loser_of_a_mistaken_promotion_saves_its_bills_except_for_online_sessions() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    let daemons = start_pair(&cluster, POOL, &format!("automatic = true\n{}", radius_section(&server)));
    let mut shared = subscriber_traffic::PingingLac::dial(&cluster, 2, false);
    wait_for_records(&mut shared, &server, START, 1);
    stop_all(daemons, Signal::SIGKILL);
    server.set_silent(true);

    let second = start_waiting(&cluster, 2);
    promote(&cluster, 2);
    shared.hang_up();
    shared.until_acknowledged();
    let mut lost = subscriber_traffic::PingingLac::dial(&cluster, 2, false);
    let pings = lost.ping_evenly(&cluster, &[2]);
    assert_eq!(second.stop(Signal::SIGTERM), Some(0));
    let _first = start_waiting(&cluster, 1);
    promote(&cluster, 1);
    assert_exits_as_obsolete(&cluster, 2, cluster.start(2));
    let _second = cluster.start(2);
    cluster.until("a problem names the file", || has_condition(&cluster, 2, "records_undelivered"));

    let file = cluster.path("2/undelivered/default.txt");
    let records = std::fs::read_to_string(&file).unwrap();
    let values = |name: &str| Vec::from_iter(records.lines().filter_map(|line| line.strip_prefix(name)));
    assert_eq!(values("Acct-Status-Type = "), ["Start", "Stop"], "{records}");
    assert_eq!(values("Acct-Input-Packets = "), [pings.to_string()]);

    let user = values("User-Name = ")[0].trim_matches('"');
    cluster.run(1, &["forget", user, "--yes"]);
    cluster.until("the records and the problem are gone", || {
        !file.exists() && !has_condition(&cluster, 2, "records_undelivered")
    });
}

#[test]
fn node_with_obsolete_data_cannot_be_promoted() {
    let cluster = TestCluster::new();
    let [first, second] = start_pair(&cluster, POOL, "");
    first.stop(Signal::SIGKILL);
    promote(&cluster, 2);
    assert_exits_as_obsolete(&cluster, 1, cluster.start(1));
    second.stop(Signal::SIGKILL);
    let _first = start_waiting(&cluster, 1);
    assert_refused(&cluster, 1, &["--force"], "this node's data is obsolete");
}

#[test]
fn failed_members_rejoin_automatically_after_the_survivor_is_promoted() {
    let cluster = TestCluster::new();
    cluster.configure_three("automatic = true");
    let [first, second, _third] = cluster.start_three();
    first.stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    let mut line = SingleCallLac::dial(&cluster, 2, 1);
    line.until_up();
    assert_refused(&cluster, 3, &["--force"], "node 2 answers at");
    second.stop(Signal::SIGKILL);
    promote(&cluster, 3);
    line.route_to(&cluster, 3);
    line.until_answered();

    let _returned = PAIR.map(|node| {
        assert_exits_as_obsolete(&cluster, node, cluster.start(node));
        cluster.start(node)
    });
    cluster.until_all_groups_owned(1, &[1, 2, 3]);
    cluster.until("a new member keeps the hold-down too", || has_condition(&cluster, 1, "addresses_held"));
    line.until_answered();
}

#[test]
fn node_of_a_pair_may_restart_only_when_the_other_is_back() {
    let cluster = TestCluster::new();
    let [first, _second] = start_pair(&cluster, POOL, "");
    let mut line = SingleCallLac::dial(&cluster, 2, 1);
    line.until_up();
    let stopped = cluster.run(1, &["shutdown", "--in-turn"]);
    assert!(text(&stopped.stderr).contains("no quorum while this node is down"), "{stopped:?}");
    assert_eq!(first.end(), Some(0));
    let waited = cluster.cluster(2, &["turn", "--patience", "1s"]);
    assert!(text(&waited.stderr).contains("timed out"), "{waited:?}");
    let _first = cluster.start(1);
    let granted = cluster.cluster(2, &["turn", "--patience", "2m"]);
    assert!(granted.status.success() && !text(&granted.stderr).contains("timed out"), "{granted:?}");
    line.until_answered();
}

#[test]
fn hold_down_file_of_commit_d6ebc3d_is_read() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1], POOL, "");
    std::fs::create_dir_all(cluster.path("1")).expect("a data directory");
    // 25 hours and 16 minutes after the start of the new table's clock.
    std::fs::write(cluster.path("1/hold-down"), "91000000\n").expect("written");
    let _daemon = cluster.start(1);
    cluster.until("the node reports the stored hold-down", || {
        text(&status(&cluster, 1).stdout).contains("last user for another 1d 01h")
    });
}

mod long {
    use super::*;

    const ISOLATION_LIMIT: Duration = Duration::from_secs(60);

    #[test]
    fn call_cleared_before_the_promotion_is_billed_until_its_last_packet() {
        const SESSION_TIME: u8 = 46;
        const PERIOD: Duration = Duration::from_secs(15);
        // The table's clocks and the session time each have a resolution of one second.
        const ROUNDING_S: u64 = 3;
        let cluster = TestCluster::new();
        let server = MockRadius::start(&cluster.address(0));
        let [_first, second] = start_pair(&cluster, POOL, &radius_section(&server));
        cluster.edit(1, |text| text.replace("[ppp]\n", "[ppp]\necho_interval = \"2s\"\n"));
        let dialled = Instant::now();
        let mut line = subscriber_traffic::PingingLac::dial(&cluster, 1, false);
        wait_for_records(&mut line, &server, START, 1);
        second.stop(Signal::SIGKILL);
        let lost = Instant::now();
        while lost.elapsed() < PERIOD {
            line.ping_evenly(&cluster, &[1]);
        }
        line.hang_up();
        line.drops_ppp = true;
        line.until("the CDN is discarded", |_| cluster.counter(1, "ride_through_discarded_total") > 0);
        let longest = dialled.elapsed();
        std::thread::sleep(PERIOD);
        promote(&cluster, 1);
        let stop = wait_for_records(&mut line, &server, STOP, 1).remove(0);
        let billed = u64::from(stop.number(SESSION_TIME).expect("a session time"));
        let expected = PERIOD.as_secs() - ROUNDING_S..=longest.as_secs() + ROUNDING_S;
        assert!(expected.contains(&billed), "{billed} s is not in {expected:?}\n{}", cluster.logs());
    }

    /// The address that a call of a new tunnel gets, if any.
    fn dial(cluster: &TestCluster, node: u8, call: u16) -> Option<Ipv4Addr> {
        let mut caller = open_tunnel(cluster, node, 1);
        caller.place_call(call);
        caller.until("the login ends", |caller| caller.lac.first().over || caller.lac.first().client.is_up());
        let client = &caller.lac.first().client;
        client.is_up().then(|| client.address())
    }

    #[test]
    fn freed_address_stays_withheld_after_a_promotion_and_a_restart() {
        let cluster = TestCluster::new();
        let [first, second] = start_pair(&cluster, "100.64.0.0/30", "isolation_limit = 60");
        let mut line = subscriber_traffic::PingingLac::dial(&cluster, 1, false);
        assert_eq!(dial(&cluster, 1, 2), None, "the pool has one address");
        second.stop(Signal::SIGKILL);
        promote(&cluster, 1);
        let end = std::fs::read_to_string(cluster.path("1/hold-down")).expect("the end is stored");
        let end = Duration::from_millis(end.trim().parse().expect("table time"));
        assert!(end > ISOLATION_LIMIT, "{end:?}");
        line.hang_up();
        line.until("the session has ended", |_| member(&cluster.status(1), 1, "sessions") == 0);
        first.stop(Signal::SIGKILL);
        let _first = cluster.start(1);
        cluster.until_all_groups_owned(1, &[1]);
        assert_eq!(dial(&cluster, 1, 3), None, "the address is still withheld");
        assert!(has_condition(&cluster, 1, "addresses_held"));
        let mut calls = 4..;
        cluster.until("another user gets the address", || {
            std::thread::sleep(Duration::from_secs(2));
            calls.next().and_then(|call| dial(&cluster, 1, call)).is_some()
        });
        assert!(!has_condition(&cluster, 1, "addresses_held"));
    }
}
