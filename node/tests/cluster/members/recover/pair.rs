//! Tests of a cluster of only two nodes, and of promotion: turning the survivor into a one-member cluster.
//! The `pair-*` chaos scenarios add routers and partitions.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_host::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::accounting::{INPUT_PACKETS, radius_section, wait_for_records};
use crate::fixture::{POOL, TestCluster, member, stop_all, text};
use crate::mock_radius::{MockRadius, START, STOP};
use crate::single_call_lac::SingleCallLac;
use crate::subscriber_traffic::{self, l2tp_address};
use crate::test_lac::connect_lac;

const PAIR: [u8; 2] = [1, 2];

fn start_pair(site: &TestCluster, pool: &str, more: &str) -> [Process; 2] {
    let daemons = PAIR.map(|node| {
        site.configure(node, &PAIR, pool, more);
        site.start(node)
    });
    PAIR.iter().for_each(|node| site.until_balanced(*node, &PAIR));
    daemons
}

fn promote(site: &TestCluster, node: u8) {
    let done = site.cluster(node, &["promote", "--force"]);
    assert!(done.status.success(), "{done:?}\n{}", site.logs());
    assert_eq!(member(&site.status(node), node, "groups"), 256);
}

fn assert_refused(site: &TestCluster, node: u8, flags: &[&str], reason: &str) {
    let refused = site.cluster(node, &[&["promote"], flags].concat());
    assert!(
        !refused.status.success() && text(&refused.stderr).contains(reason),
        "{refused:?}"
    );
    assert!(!site.path(&format!("{node}/promote")).exists());
}

fn status(site: &TestCluster, node: u8) -> std::process::Output {
    site.holdfast(&["status", "--json", "--config", &format!("{node}.toml")])
}

fn has_condition(site: &TestCluster, node: u8, code: &str) -> bool {
    let status: Value = serde_json::from_slice(&status(site, node).stdout).unwrap_or_default();
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["code"] == code)
}

/// Starts a node that has no quorum.
fn start_waiting(site: &TestCluster, node: u8) -> Process {
    let daemon = site.start(node);
    site.until("the node suggests a promotion", || {
        text(&status(site, node).stderr).contains("cluster promote")
    });
    daemon
}

fn assert_exits_as_obsolete(site: &TestCluster, node: u8, daemon: Process) {
    assert_eq!(daemon.end(), Some(1));
    assert!(
        site.log(node).contains("this node's data is obsolete"),
        "{}",
        site.logs()
    );
}

#[test]
fn promotion_and_rejoin_keep_the_session_and_its_counters() {
    let site = TestCluster::new();
    let server = MockRadius::start(&site.address(0));
    let [_first, second] = start_pair(&site, POOL, &radius_section(&server));
    let mut line = subscriber_traffic::PingingLac::dial(&site, 2, false);
    let start = wait_for_records(&site, &mut line, &server, START, 1).remove(0);
    line.ping_evenly(&site, &PAIR);
    assert_refused(&site, 1, &["--force"], "node 2 answers at");
    // The query makes the node write its counters.
    site.holdfast(&["sessions", "--config", "2.toml"]);
    second.signal(Signal::SIGSTOP).unwrap();
    site.until("the survivor says what to do", || {
        has_condition(&site, 1, "promotion_needed")
    });
    assert_refused(&site, 1, &["--force"], "power off all other members first");
    second.stop(Signal::SIGKILL);
    assert_refused(&site, 1, &[], "add --force");
    assert_refused(&site, 2, &["--force"], "holdfast cluster recover");

    promote(&site, 1);
    assert_refused(&site, 1, &["--force"], "already the only voting member");
    line.node = l2tp_address(&site, 1);
    line.ping_evenly(&site, &[1]);
    SingleCallLac::dial(&site, 1, 2).until_up();

    assert_exits_as_obsolete(&site, 2, site.start(2));
    site.configure(
        2,
        &PAIR,
        POOL,
        &format!("join = true\n{}", radius_section(&server)),
    );
    let _second = site.start(2);
    site.retry_on_leader(1, &["add", "2"]);
    site.retry_on_leader(1, &["undrain", "2"]);
    site.until_balanced(2, &PAIR);
    let pings = line.ping_evenly(&site, &PAIR);
    line.hang_up();
    let stop = wait_for_records(&site, &mut line, &server, STOP, 1).remove(0);
    assert_eq!(
        (&stop.name, stop.number(INPUT_PACKETS)),
        (&start.name, Some(pings))
    );
}

#[test]
fn if_both_nodes_are_promoted_the_lower_id_wins() {
    for order in [[1, 2], [2, 1]] {
        let site = TestCluster::new();
        stop_all(start_pair(&site, POOL, ""), Signal::SIGKILL);
        for node in order {
            let daemon = start_waiting(&site, node);
            promote(&site, node);
            assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
        }
        let [first, second] = PAIR.map(|node| site.start(node));
        assert_exits_as_obsolete(&site, 2, second);
        site.until_all_groups_owned(1, &[1]);
        first.stop(Signal::SIGKILL);
        assert_exits_as_obsolete(&site, 2, site.start(2));
    }
}

#[test]
fn node_with_obsolete_data_cannot_be_promoted() {
    let site = TestCluster::new();
    let [first, second] = start_pair(&site, POOL, "");
    first.stop(Signal::SIGKILL);
    promote(&site, 2);
    assert_exits_as_obsolete(&site, 1, site.start(1));
    second.stop(Signal::SIGKILL);
    let _first = start_waiting(&site, 1);
    assert_refused(&site, 1, &["--force"], "this node's data is obsolete");
}

#[test]
fn failed_members_rejoin_automatically_after_the_survivor_is_promoted() {
    let site = TestCluster::new();
    (1..=3).for_each(|node| site.configure(node, &[1, 2, 3], POOL, "automatic = true"));
    let [first, second, _third] = site.start_three();
    first.stop(Signal::SIGKILL);
    site.until_all_groups_owned(2, &[2, 3]);
    let mut line = SingleCallLac::dial(&site, 2, 1);
    line.until_up();
    assert_refused(&site, 3, &["--force"], "node 2 answers at");
    second.stop(Signal::SIGKILL);
    promote(&site, 3);
    line.route_to(&site, 3);
    line.until_answered();

    let _returned = PAIR.map(|node| {
        assert_exits_as_obsolete(&site, node, site.start(node));
        site.start(node)
    });
    site.until_all_groups_owned(1, &[1, 2, 3]);
    site.until("a new member keeps the hold-down too", || {
        has_condition(&site, 1, "addresses_held")
    });
    line.until_answered();
}

#[test]
fn node_of_a_pair_may_restart_only_when_the_other_is_back() {
    let site = TestCluster::new();
    let [first, _second] = start_pair(&site, POOL, "");
    let mut line = SingleCallLac::dial(&site, 2, 1);
    line.until_up();
    let stopped = site.holdfast(&["shutdown", "--in-turn", "--config", "1.toml"]);
    assert!(
        text(&stopped.stderr).contains("no quorum while this node is down"),
        "{stopped:?}"
    );
    assert_eq!(first.end(), Some(0));
    let waited = site.cluster(2, &["turn", "--patience", "1s"]);
    assert!(text(&waited.stderr).contains("timed out"), "{waited:?}");
    let _first = site.start(1);
    let granted = site.cluster(2, &["turn", "--patience", "2m"]);
    assert!(
        granted.status.success() && !text(&granted.stderr).contains("timed out"),
        "{granted:?}"
    );
    line.until_answered();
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
        let site = TestCluster::new();
        let server = MockRadius::start(&site.address(0));
        let [_first, second] = start_pair(&site, POOL, &radius_section(&server));
        site.edit(1, |text| {
            text.replace("[ppp]\n", "[ppp]\necho_interval = \"2s\"\n")
        });
        let dialled = Instant::now();
        let mut line = subscriber_traffic::PingingLac::dial(&site, 1, false);
        wait_for_records(&site, &mut line, &server, START, 1);
        second.stop(Signal::SIGKILL);
        let lost = Instant::now();
        while lost.elapsed() < PERIOD {
            line.ping_evenly(&site, &[1]);
        }
        line.hang_up();
        line.deaf = true;
        site.until("the CDN is discarded", || {
            line.poll();
            site.counter(1, "ride_through_discarded_total") > 0
        });
        let longest = dialled.elapsed();
        std::thread::sleep(PERIOD);
        promote(&site, 1);
        let stop = wait_for_records(&site, &mut line, &server, STOP, 1).remove(0);
        let billed = u64::from(stop.number(SESSION_TIME).expect("a session time"));
        let expected = PERIOD.as_secs() - ROUNDING_S..=longest.as_secs() + ROUNDING_S;
        assert!(expected.contains(&billed), "{billed} s is not in {expected:?}");
    }

    /// The address that a call of a new tunnel gets, if any.
    fn dial(site: &TestCluster, node: u8, call: u16) -> Option<Ipv4Addr> {
        let mut caller = connect_lac(&site.address(node), 1);
        caller.until("the tunnel is up", |caller| caller.lac.established);
        caller.place_call(call);
        caller.until("the login ends", |caller| {
            caller.lac.first().over || caller.lac.first().client.is_up()
        });
        let client = &caller.lac.first().client;
        client.is_up().then(|| client.address())
    }

    #[test]
    fn freed_address_stays_withheld_after_a_promotion_and_a_restart() {
        let site = TestCluster::new();
        let [first, second] = start_pair(&site, "100.64.0.0/30", "isolation_limit = 60");
        let mut line = subscriber_traffic::PingingLac::dial(&site, 1, false);
        assert_eq!(dial(&site, 1, 2), None, "the pool has one address");
        second.stop(Signal::SIGKILL);
        promote(&site, 1);
        let end = std::fs::read_to_string(site.path("1/hold-down")).expect("the end is stored");
        let end = Duration::from_millis(end.trim().parse().expect("table time"));
        assert!(end > ISOLATION_LIMIT, "{end:?}");
        line.hang_up();
        site.until("the session has ended", || {
            line.poll();
            member(&site.status(1), 1, "sessions") == 0
        });
        first.stop(Signal::SIGKILL);
        let _first = site.start(1);
        site.until_all_groups_owned(1, &[1]);
        assert_eq!(dial(&site, 1, 3), None, "the address is still withheld");
        assert!(has_condition(&site, 1, "addresses_held"));
        let mut calls = 4..;
        site.until("another user gets the address", || {
            std::thread::sleep(Duration::from_secs(2));
            calls.next().and_then(|call| dial(&site, 1, call)).is_some()
        });
        assert!(!has_condition(&site, 1, "addresses_held"));
    }
}
