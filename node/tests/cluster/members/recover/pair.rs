//! Two nodes without a witness, and the promotion of a survivor. The `pair-*` chaos scenarios add routers and partitions.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_host::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::accounting::{INPUT_PACKETS, radius, until_heard};
use crate::fixture::{POOL, Site, member, stop_all, text};
use crate::mock_radius::{START, STOP, Server};
use crate::single_call_lac::Line;
use crate::subscriber_traffic::{self, l2tp};
use crate::test_lac::connect_lac;

const PAIR: [u8; 2] = [1, 2];

fn start_pair(site: &Site, pool: &str, more: &str) -> [Process; 2] {
    let daemons = PAIR.map(|node| {
        site.configure(node, &PAIR, pool, more);
        site.start(node)
    });
    PAIR.iter().for_each(|node| site.until_even(*node, &PAIR));
    daemons
}

fn promote(site: &Site, node: u8) {
    let done = site.cluster(node, &["promote", "--force"]);
    assert!(done.status.success(), "{done:?}\n{}", site.logs());
    assert_eq!(member(&site.status(node), node, "groups"), 256);
}

fn assert_refused(site: &Site, node: u8, flags: &[&str], reason: &str) {
    let refused = site.cluster(node, &[&["promote"], flags].concat());
    assert!(
        !refused.status.success() && text(&refused.stderr).contains(reason),
        "{refused:?}"
    );
    assert!(!site.path(&format!("{node}/promote")).exists());
}

fn status(site: &Site, node: u8) -> std::process::Output {
    site.holdfast(&["status", "--json", "--config", &format!("{node}.toml")])
}

fn has_condition(site: &Site, node: u8, code: &str) -> bool {
    let status: Value = serde_json::from_slice(&status(site, node).stdout).unwrap_or_default();
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["code"] == code)
}

/// Starts a node that has no quorum.
fn start_waiting(site: &Site, node: u8) -> Process {
    let daemon = site.start(node);
    site.until("the node suggests a promotion", || {
        text(&status(site, node).stderr).contains("cluster promote")
    });
    daemon
}

fn assert_exits_as_obsolete(site: &Site, node: u8, daemon: Process) {
    assert_eq!(daemon.end(), Some(1));
    assert!(
        site.log(node).contains("this node's data is obsolete"),
        "{}",
        site.logs()
    );
}

#[test]
fn a_promotion_and_the_other_nodes_return_keep_the_session_and_its_bill() {
    let site = Site::new();
    let server = Server::start(&site.address(0));
    let [_first, second] = start_pair(&site, POOL, &radius(&server));
    let mut line = subscriber_traffic::Line::dial(&site, 2, false);
    let start = until_heard(&site, &mut line, &server, START, 1).remove(0);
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
    line.node = l2tp(&site, 1);
    line.ping_evenly(&site, &[1]);
    Line::dial(&site, 1, 2).until_up();

    assert_exits_as_obsolete(&site, 2, site.start(2));
    site.configure(2, &PAIR, POOL, &format!("join = true\n{}", radius(&server)));
    let _second = site.start(2);
    site.until_ordered(1, &["add", "2"]);
    site.until_ordered(1, &["undrain", "2"]);
    site.until_even(2, &PAIR);
    let pings = line.ping_evenly(&site, &PAIR);
    line.hang_up();
    let stop = until_heard(&site, &mut line, &server, STOP, 1).remove(0);
    assert_eq!(
        (&stop.name, stop.number(INPUT_PACKETS)),
        (&start.name, Some(pings))
    );
}

#[test]
fn of_two_promoted_nodes_the_lower_id_carries_on_and_the_other_stays_out() {
    for order in [[1, 2], [2, 1]] {
        let site = Site::new();
        stop_all(start_pair(&site, POOL, ""), Signal::SIGKILL);
        for node in order {
            let daemon = start_waiting(&site, node);
            promote(&site, node);
            assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
        }
        let [first, second] = PAIR.map(|node| site.start(node));
        assert_exits_as_obsolete(&site, 2, second);
        site.until_whole(1, &[1]);
        first.stop(Signal::SIGKILL);
        assert_exits_as_obsolete(&site, 2, site.start(2));
    }
}

#[test]
fn a_node_that_knows_its_data_to_be_obsolete_is_not_promoted() {
    let site = Site::new();
    let [first, second] = start_pair(&site, POOL, "");
    first.stop(Signal::SIGKILL);
    promote(&site, 2);
    assert_exits_as_obsolete(&site, 1, site.start(1));
    second.stop(Signal::SIGKILL);
    let _first = start_waiting(&site, 1);
    assert_refused(&site, 1, &["--force"], "this node's data is obsolete");
}

#[test]
fn one_survivor_of_three_is_promoted_and_automatic_members_return() {
    let site = Site::new();
    (1..=3).for_each(|node| site.configure(node, &[1, 2, 3], POOL, "automatic = true"));
    let [first, second, _third] = site.start_three();
    first.stop(Signal::SIGKILL);
    site.until_whole(2, &[2, 3]);
    let mut line = Line::dial(&site, 2, 1);
    line.until_up();
    assert_refused(&site, 3, &["--force"], "node 2 answers at");
    second.stop(Signal::SIGKILL);
    promote(&site, 3);
    line.lead_to(&site, 3);
    line.until_answered();

    let _returned = PAIR.map(|node| {
        assert_exits_as_obsolete(&site, node, site.start(node));
        site.start(node)
    });
    site.until_whole(1, &[1, 2, 3]);
    site.until("a new member keeps the hold-down too", || {
        has_condition(&site, 1, "addresses_held")
    });
    line.until_answered();
}

#[test]
fn a_node_of_a_pair_waits_for_its_turn_until_the_other_is_back() {
    let site = Site::new();
    let [first, _second] = start_pair(&site, POOL, "");
    let mut line = Line::dial(&site, 2, 1);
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
    fn a_call_that_is_cleared_before_the_promotion_is_billed_until_it_was_last_heard() {
        const SESSION_TIME: u8 = 46;
        const PERIOD: Duration = Duration::from_secs(15);
        // The table's clocks and the session time each have a resolution of one second.
        const ROUNDING_S: u64 = 3;
        let site = Site::new();
        let server = Server::start(&site.address(0));
        let [_first, second] = start_pair(&site, POOL, &radius(&server));
        site.edit(1, |text| {
            text.replace("[ppp]\n", "[ppp]\necho_interval = \"2s\"\n")
        });
        let dialled = Instant::now();
        let mut line = subscriber_traffic::Line::dial(&site, 1, false);
        until_heard(&site, &mut line, &server, START, 1);
        second.stop(Signal::SIGKILL);
        let lost = Instant::now();
        while lost.elapsed() < PERIOD {
            line.ping_evenly(&site, &[1]);
        }
        line.hang_up();
        line.deaf = true;
        site.until("the CDN is discarded", || {
            line.turn();
            site.counter(1, "ride_through_discarded_total") > 0
        });
        let longest = dialled.elapsed();
        std::thread::sleep(PERIOD);
        promote(&site, 1);
        let stop = until_heard(&site, &mut line, &server, STOP, 1).remove(0);
        let billed = u64::from(stop.number(SESSION_TIME).expect("a session time"));
        let expected = PERIOD.as_secs() - ROUNDING_S..=longest.as_secs() + ROUNDING_S;
        assert!(expected.contains(&billed), "{billed} s is not in {expected:?}");
    }

    /// The address that a call of a new tunnel gets, if any.
    fn dial(site: &Site, node: u8, call: u16) -> Option<Ipv4Addr> {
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
    fn a_released_address_is_withheld_for_the_isolation_limit_across_a_restart() {
        let site = Site::new();
        let [first, second] = start_pair(&site, "100.64.0.0/30", "isolation_limit = 60");
        let mut line = subscriber_traffic::Line::dial(&site, 1, false);
        assert_eq!(dial(&site, 1, 2), None, "the pool has one address");
        second.stop(Signal::SIGKILL);
        promote(&site, 1);
        let end = std::fs::read_to_string(site.path("1/hold-down")).expect("the end is stored");
        let end = Duration::from_millis(end.trim().parse().expect("table time"));
        assert!(end > ISOLATION_LIMIT, "{end:?}");
        line.hang_up();
        site.until("the session has ended", || {
            line.turn();
            member(&site.status(1), 1, "sessions") == 0
        });
        first.stop(Signal::SIGKILL);
        let _first = site.start(1);
        site.until_whole(1, &[1]);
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
