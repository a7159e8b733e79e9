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
use crate::test_lac::open_tunnel;

/// Starts a node whose session table panics on the call that [`trigger`] places. `stage` says where: in
/// `apply` (applying the log entry) or in `derive` (updating the state derived from the table).
pub(crate) fn start_faulty(cluster: &TestCluster, node: u8, stage: &str) -> Process {
    let log = File::create(cluster.path(&format!("{node}.log"))).expect("a log");
    let mut command = cluster.command_on(node, &["run"]);
    command.env(VARIABLE, format!("{stage}:513"));
    Process::start(command.stdout(Stdio::null()).stderr(log))
}

/// Places the call that causes the panic at node 1, and waits until `nodes` have panicked.
pub(crate) fn trigger(cluster: &TestCluster, nodes: &[u8]) -> ConnectedLac {
    let mut caller = open_tunnel(cluster, 1, 2);
    caller.place_call(1);
    caller.until("the tables have panicked", |_| {
        nodes.iter().all(|node| cluster.log(*node).contains("internal error (panic)"))
    });
    caller
}

/// Creates a cluster with HTTP listeners. `more` is appended to `[cluster]`.
fn cluster_with_http(more: &str) -> TestCluster {
    let cluster = TestCluster::new();
    for node in 1..=3 {
        let more = format!("{more}\n[http]\nlisten = [\"{}:9701\"]", cluster.address(node));
        cluster.configure(node, &[1, 2, 3], POOL, &more);
    }
    cluster
}

fn start_cluster(cluster: &TestCluster, stages: [&str; 3]) -> [Process; 3] {
    let daemons = [1, 2, 3].map(|node| start_faulty(cluster, node, stages[usize::from(node) - 1]));
    (1..=3).for_each(|node| cluster.until_all_groups_owned(node, &[1, 2, 3]));
    daemons
}

/// The whole HTTP response; empty if the node does not listen.
fn get(cluster: &TestCluster, node: u8, path: &str) -> String {
    let mut response = String::new();
    let _ = TcpStream::connect((cluster.address(node), 9701)).and_then(|mut stream| {
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response)
    });
    response
}

/// The output of a command, or its error message.
fn run(cluster: &TestCluster, node: u8, command: &[&str]) -> Result<String, String> {
    let output = cluster.run(node, command);
    output.status.success().then(|| text(&output.stdout)).ok_or_else(|| text(&output.stderr))
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from:\n{text}");
}

/// Checks every report of a frozen node. Returns the text that names the failed log entry, its command and
/// its tunnel.
fn check_reports(cluster: &TestCluster, node: u8) -> String {
    let answer = |command: &[&str]| run(cluster, node, command).expect("a frozen node answers");
    let json = |command| serde_json::from_str::<Value>(&answer(&[command, "--json"])).expect("JSON");
    let status = json("status");
    let failure = &status["table"]["failure"];
    let (index, tunnel) = (&failure["log_index"], &failure["tunnel_id"]);
    let position = format!("log entry {index}, command ChangeTunnel, tunnel {tunnel}");
    assert_eq!(status["conditions"].to_string().matches("table_failed").count(), 1);
    let refusal = run(cluster, node, &["cluster", "rebalance"]).expect_err("it needs the table");
    for report in [
        cluster.log(node),
        answer(&["status"]),
        answer(&["cluster", "status"]),
        get(cluster, node, "/ready"),
        refusal,
    ] {
        assert_contains(&report, &position);
        assert_contains(&report, &format!("--before {index} --drop-tunnel {tunnel}"));
    }
    let tunnels = json("tunnels");
    let fatal = tunnels.as_array().into_iter().flatten().find(|it| it["host_name"] == "lac-2");
    assert_eq!(fatal.map(|it| &it["tunnel_id"]), Some(tunnel));
    assert_contains(&answer(&["sessions"]), "257");
    assert_contains(&answer(&["why", "257"]), "frozen");
    assert_contains(&get(cluster, node, "/live"), "200 OK");
    assert_contains(&get(cluster, node, "/metrics"), &format!("holdfast_table_failed_entry {index}\n"));
    position
}

/// Checks that node 1 reports why it cannot start, and exits.
fn check_failed_start(cluster: &TestCluster, stage: &str, position: &str) {
    let daemon = start_faulty(cluster, 1, stage);
    cluster.until("the metric is set", || get(cluster, 1, "/metrics").contains("holdfast_table_failed 1\n"));
    assert!(!get(cluster, 1, "/ready?rollout").contains("200 OK"));
    assert_contains(&run(cluster, 1, &["status"]).expect_err("it is not ready"), position);
    assert_eq!(daemon.end(), Some(1));
    assert_contains(&cluster.log(1), position);
}

fn stop_in_turn(cluster: &TestCluster, node: u8) -> Process {
    let mut command = cluster.command_on(node, &["shutdown", "--in-turn"]);
    let log = File::create(cluster.path("turn.log")).expect("a log");
    Process::start(command.stdout(Stdio::null()).stderr(log))
}

#[test]
fn all_members_freeze_and_are_restarted_one_by_one_without_the_bug() {
    let cluster = cluster_with_http("");
    // Node 3 panics with the pools locked.
    let [first, second, third] = start_cluster(&cluster, ["apply", "apply", "derive"]);
    let mut line = SingleCallLac::dial(&cluster, 1, 1);
    line.until_up();
    cluster.until("ride-through is possible", || {
        (1..=3).all(|node| cluster.status(node)["table_version"].as_u64() >= Some(12))
    });
    let mut fatal = trigger(&cluster, &[1, 2, 3]);
    let position = check_reports(&cluster, 1);
    assert_eq!(check_reports(&cluster, 3), position);
    cluster.until("all are shown as frozen", || {
        (1..=3).all(|node| member(&cluster.status(2), node, "state") == "frozen")
    });

    line.until_answered();

    assert_eq!([stop_in_turn(&cluster, 1), first].map(Process::end), [Some(0); 2]);
    check_failed_start(&cluster, "apply", &position);
    let _first = cluster.start(1);
    cluster.until("the rollout may go on", || get(&cluster, 1, "/ready?rollout").contains("200 OK"));
    assert_contains(&get(&cluster, 1, "/ready"), "503");
    assert_eq!([stop_in_turn(&cluster, 2), second].map(Process::end), [Some(0); 2]);

    let refused = cluster.run(3, &["shutdown"]);
    assert_contains(&text(&refused.stderr), "Start the other members first");
    let last_stop = stop_in_turn(&cluster, 3);
    cluster.until("the last node waits", || {
        fs::read_to_string(cluster.path("turn.log"))
            .is_ok_and(|log| log.contains("node 2 is being restarted"))
    });
    let _second = cluster.start(2);
    assert_eq!([last_stop, third].map(Process::end), [Some(0); 2]);
    let _third = cluster.start(3);
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
    line.until_answered();
    fatal.place_call(2);
    fatal.until("calls work again", |caller| caller.lac.line.calls.values().any(|call| call.client.is_up()));
}

#[test]
fn shutdown_of_all_frozen_members_at_once_leaves_one_that_keeps_the_tunnel() {
    let cluster = &cluster_with_http("");
    let _daemons = start_cluster(cluster, ["apply"; 3]);
    let mut line = SingleCallLac::dial(cluster, 1, 1);
    line.until_up();
    cluster.until("ride-through is possible", || {
        (1..=3).all(|node| cluster.status(node)["table_version"].as_u64() >= Some(12))
    });
    trigger(cluster, &[1, 2, 3]);
    let has_status = |node, part| run(cluster, node, &["status"]).is_ok_and(|status| status.contains(part));
    cluster.until("all ride through", || (1..=3).all(|node| has_status(node, "riding through")));

    let stops = std::thread::scope(|scope| {
        let stops = [1, 2, 3].map(|node| scope.spawn(move || run(cluster, node, &["shutdown"])));
        stops.map(|stop| stop.join().expect("no panic"))
    });
    let (node, refusal) =
        (1..).zip(stops).find_map(|(node, stop)| Some((node, stop.err()?))).expect("a refusal");
    assert_contains(&refusal, "--in-turn");
    line.route_to(cluster, node);
    line.until_answered();
}

#[test]
fn a_frozen_member_exits_when_the_others_forward() {
    let cluster = cluster_with_http("");
    let [_first, _second, third] = start_cluster(&cluster, ["nowhere", "nowhere", "apply"]);
    let mut line = SingleCallLac::dial(&cluster, 3, 1);
    line.until_up();
    trigger(&cluster, &[3]);
    cluster.until("the others report it", || {
        cluster.status(1)["conditions"].to_string().contains("member_frozen")
    });
    assert_eq!(third.end(), Some(1));
    assert_contains(&cluster.log(3), "another member forwards the traffic");
    line.route_to(&cluster, 1);
    line.until_answered();
}

#[test]
fn a_standalone_node_reports_the_panic_and_exits() {
    let fixture = cluster_with_http("");
    fixture.configure(1, &[], POOL, &format!("[http]\nlisten = [\"{}:9701\"]", fixture.address(1)));
    let mut config = fs::read_to_string(fixture.path("1.toml")).expect("written");
    let [cluster, http] = ["\n[cluster]", "\n[http]"].map(|section| config.find(section).expect("a section"));
    config.replace_range(cluster..http, "");
    fs::write(fixture.path("1.toml"), config).expect("written");
    let daemon = start_faulty(&fixture, 1, "derive");
    let mut line = SingleCallLac::dial(&fixture, 1, 1);
    line.until_up();
    trigger(&fixture, &[1]);
    assert_eq!(daemon.end(), Some(1));
    assert_contains(&fixture.log(1), "while updating the forwarding state for log entry");
    assert_contains(&fixture.log(1), "holdfast cluster recover --before");
    check_failed_start(&fixture, "derive", "while building the forwarding state, tunnel");
    let _fixed = fixture.start(1);
    line.until_answered();
}

mod long {
    use super::*;

    #[test]
    fn frozen_members_exit_at_the_isolation_limit() {
        let cluster = cluster_with_http("isolation_limit = 60");
        let daemons = start_cluster(&cluster, ["apply"; 3]);
        trigger(&cluster, &[1, 2, 3]);
        assert_eq!(daemons.map(Process::end), [Some(1); 3]);
        (1..=3).for_each(|node| assert_contains(&cluster.log(node), "isolation_limit has passed"));
    }
}
