//! Tests of a panic of the session table: how it is reported, how the member freezes (it keeps forwarding,
//! but no longer uses its table), and restarts without a leader. `chaos table-panic` adds traffic.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_planted_bugs::table_panic::VARIABLE;
use serde_json::Value;

use crate::fixture::{POOL, TestCluster, member, text};
use crate::single_call_lac::SingleCallLac;
use crate::test_lac::connect_lac;

/// Starts a node whose session table panics on the call that [`trigger`] places. `place` says where: in
/// `apply` (applying the log entry) or in `derive` (updating the state derived from the table).
pub fn start_faulty(site: &TestCluster, node: u8, place: &str) -> Process {
    let log = File::create(site.path(&format!("{node}.log"))).expect("a log");
    let mut command = site.command(&["run", "--config", &format!("{node}.toml")]);
    command.env(VARIABLE, format!("{place}:513"));
    Process::start(command.stdout(Stdio::null()).stderr(log))
}

/// Places the call that causes the panic at node 1, and waits until `nodes` have panicked.
pub fn trigger(site: &TestCluster, nodes: &[u8]) -> ConnectedLac {
    let mut caller = connect_lac(&site.address(1), 2);
    caller.until("the tunnel is up", |caller| caller.lac.established);
    caller.place_call(1);
    caller.until("the tables have panicked", |_| {
        nodes
            .iter()
            .all(|node| site.log(*node).contains("internal error (panic)"))
    });
    caller
}

/// Creates a cluster with HTTP listeners. `more` is appended to `[cluster]`.
fn cluster_with_http(more: &str) -> TestCluster {
    let site = TestCluster::new();
    for node in 1..=3 {
        let more = format!("{more}\n[http]\nlisten = [\"{}:9701\"]", site.address(node));
        site.configure(node, &[1, 2, 3], POOL, &more);
    }
    site
}

fn start_cluster(site: &TestCluster, places: [&str; 3]) -> [Process; 3] {
    let daemons = [1, 2, 3].map(|node| start_faulty(site, node, places[usize::from(node) - 1]));
    (1..=3).for_each(|node| site.until_all_groups_owned(node, &[1, 2, 3]));
    daemons
}

/// The whole HTTP response; empty if the node does not listen.
fn get(site: &TestCluster, node: u8, path: &str) -> String {
    let mut response = String::new();
    let _ = TcpStream::connect((site.address(node), 9701)).and_then(|mut stream| {
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response)
    });
    response
}

/// The output of a command, or its error message.
fn run(site: &TestCluster, node: u8, command: &[&str]) -> Result<String, String> {
    let output = site.holdfast(&[command, &["--config", &format!("{node}.toml")]].concat());
    output
        .status
        .success()
        .then(|| text(&output.stdout))
        .ok_or_else(|| text(&output.stderr))
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from:\n{text}");
}

/// Checks every report of a frozen node. Returns the text that names the failed log entry, its command and
/// its tunnel.
fn check_reports(site: &TestCluster, node: u8) -> String {
    let answer = |command: &[&str]| run(site, node, command).expect("a frozen node answers");
    let json = |command| serde_json::from_str::<Value>(&answer(&[command, "--json"])).expect("JSON");
    let status = json("status");
    let failure = &status["table"]["failure"];
    let (index, tunnel) = (&failure["log_index"], &failure["tunnel_id"]);
    let position = format!("log entry {index}, command ChangeTunnel, tunnel {tunnel}");
    assert_eq!(
        status["conditions"].to_string().matches("table_failed").count(),
        1
    );
    let refusal = run(site, node, &["cluster", "rebalance"]).expect_err("it needs the table");
    for report in [
        site.log(node),
        answer(&["status"]),
        answer(&["cluster", "status"]),
        get(site, node, "/ready"),
        refusal,
    ] {
        assert_contains(&report, &position);
        assert_contains(&report, &format!("--before {index} --drop-tunnel {tunnel}"));
    }
    let tunnels = json("tunnels");
    let fatal = tunnels
        .as_array()
        .into_iter()
        .flatten()
        .find(|it| it["host_name"] == "lac-2");
    assert_eq!(fatal.map(|it| &it["tunnel_id"]), Some(tunnel));
    assert_contains(&answer(&["sessions"]), "257");
    assert_contains(&answer(&["why", "257"]), "frozen");
    assert_contains(&get(site, node, "/live"), "200 OK");
    assert_contains(
        &get(site, node, "/metrics"),
        &format!("holdfast_table_failed_entry {index}\n"),
    );
    position
}

/// Checks that node 1 reports why it cannot start, and exits.
fn check_failed_start(site: &TestCluster, place: &str, position: &str) {
    let daemon = start_faulty(site, 1, place);
    site.until("the metric is set", || {
        get(site, 1, "/metrics").contains("holdfast_table_failed 1\n")
    });
    assert!(!get(site, 1, "/ready?rollout").contains("200 OK"));
    assert_contains(&run(site, 1, &["status"]).expect_err("it is not ready"), position);
    assert_eq!(daemon.end(), Some(1));
    assert_contains(&site.log(1), position);
}

fn stop_in_turn(site: &TestCluster, node: u8) -> Process {
    let mut command = site.command(&["shutdown", "--in-turn", "--config", &format!("{node}.toml")]);
    let said = File::create(site.path("turn.log")).expect("a log");
    Process::start(command.stdout(Stdio::null()).stderr(said))
}

#[test]
fn all_members_freeze_and_are_restarted_one_by_one_without_the_bug() {
    let site = cluster_with_http("");
    // Node 3 panics with the pools locked.
    let [first, second, third] = start_cluster(&site, ["apply", "apply", "derive"]);
    let mut line = SingleCallLac::dial(&site, 1, 1);
    line.until_up();
    site.until("ride-through is possible", || {
        (1..=3).all(|node| site.status(node)["table_version"].as_u64() >= Some(12))
    });
    let mut fatal = trigger(&site, &[1, 2, 3]);
    let position = check_reports(&site, 1);
    assert_eq!(check_reports(&site, 3), position);
    site.until("all are shown as frozen", || {
        (1..=3).all(|node| member(&site.status(2), node, "state") == "frozen")
    });

    line.until_answered();

    assert_eq!([stop_in_turn(&site, 1), first].map(Process::end), [Some(0); 2]);
    check_failed_start(&site, "apply", &position);
    let _first = site.start(1);
    site.until("the rollout may go on", || {
        get(&site, 1, "/ready?rollout").contains("200 OK")
    });
    assert_contains(&get(&site, 1, "/ready"), "503");
    assert_eq!([stop_in_turn(&site, 2), second].map(Process::end), [Some(0); 2]);

    let last_turn = stop_in_turn(&site, 3);
    site.until("the last node waits", || {
        fs::read_to_string(site.path("turn.log")).is_ok_and(|said| said.contains("node 2 is being restarted"))
    });
    let _second = site.start(2);
    assert_eq!([last_turn, third].map(Process::end), [Some(0); 2]);
    let _third = site.start(3);
    site.until_all_groups_owned(3, &[1, 2, 3]);
    line.until_answered();
    fatal.place_call(2);
    fatal.until("calls work again", |caller| {
        caller.lac.line.calls.values().any(|call| call.client.is_up())
    });
}

#[test]
fn a_frozen_member_exits_when_the_others_forward() {
    let site = cluster_with_http("");
    let [_first, _second, third] = start_cluster(&site, ["nowhere", "nowhere", "apply"]);
    let mut line = SingleCallLac::dial(&site, 3, 1);
    line.until_up();
    trigger(&site, &[3]);
    site.until("the others report it", || {
        site.status(1)["conditions"].to_string().contains("member_frozen")
    });
    assert_eq!(third.end(), Some(1));
    assert_contains(&site.log(3), "another member forwards the traffic");
    line.route_to(&site, 1);
    line.until_answered();
}

#[test]
fn a_standalone_node_reports_the_panic_and_exits() {
    let site = cluster_with_http("");
    site.configure(
        1,
        &[],
        POOL,
        &format!("[http]\nlisten = [\"{}:9701\"]", site.address(1)),
    );
    let mut config = fs::read_to_string(site.path("1.toml")).expect("written");
    let [cluster, http] = ["\n[cluster]", "\n[http]"].map(|section| config.find(section).expect("a section"));
    config.replace_range(cluster..http, "");
    fs::write(site.path("1.toml"), config).expect("written");
    let daemon = start_faulty(&site, 1, "derive");
    let mut line = SingleCallLac::dial(&site, 1, 1);
    line.until_up();
    trigger(&site, &[1]);
    assert_eq!(daemon.end(), Some(1));
    assert_contains(&site.log(1), "while updating the forwarding state for log entry");
    assert_contains(&site.log(1), "holdfast cluster recover --before");
    check_failed_start(&site, "derive", "while building the forwarding state, tunnel");
    let _fixed = site.start(1);
    line.until_answered();
}

mod long {
    use super::*;

    #[test]
    fn frozen_members_exit_at_the_isolation_limit() {
        let site = cluster_with_http("isolation_limit = 60");
        let daemons = start_cluster(&site, ["apply"; 3]);
        trigger(&site, &[1, 2, 3]);
        assert_eq!(daemons.map(Process::end), [Some(1); 3]);
        (1..=3).for_each(|node| assert_contains(&site.log(node), "isolation_limit has passed"));
    }
}
