//! Tests that a panic in a background task of a real daemon is reported, and that the task's work is still done.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;

use holdfast_host::process::Process;
use holdfast_planted_bugs::task_panic::VARIABLE;
use nix::sys::signal::Signal;

use crate::accounting::{INPUT_PACKETS, radius_section, wait_for_records};
use crate::fixture::{POOL, TestCluster, member};
use crate::mock_radius::{MockRadius, START, STOP};
use crate::subscriber_traffic::PingingLac;

const HTTP_PORT: u16 = 9701;

/// Starts node 1 so that it obeys [`request_panic`].
fn start(cluster: &TestCluster) -> Process {
    let log = File::create(cluster.path("1.log")).expect("a log");
    Process::start(cluster.command_on(1, &["run"]).env(VARIABLE, cluster.dir.path()).stderr(log))
}

fn request_panic(cluster: &TestCluster, task: &str) {
    fs::write(cluster.path(task), "").expect("written");
}

/// Starts a cluster of one, and a session whose Start has arrived.
fn start_with_session(cluster: &TestCluster) -> (MockRadius, Process, PingingLac) {
    let server = MockRadius::start(&cluster.address(0));
    let http = format!("[http]\nlisten = [\"{}:{HTTP_PORT}\"]\n", cluster.address(1));
    cluster.configure(1, &[1], POOL, &(http + &radius_section(&server)));
    let daemon = start(cluster);
    cluster.until_all_groups_owned(1, &[1]);
    let mut line = PingingLac::dial(cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    (server, daemon, line)
}

fn until_page(cluster: &TestCluster, path: &str, is_wanted: fn(&str) -> bool) {
    cluster.until(path, || {
        let mut page = String::new();
        let read = TcpStream::connect((cluster.address(1), HTTP_PORT)).and_then(|mut stream| {
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
            stream.read_to_string(&mut page)
        });
        read.is_ok() && page.starts_with("HTTP") && is_wanted(&page)
    });
}

/// On a busy machine, the node may be unready because it stalls.
fn assert_no_task_prevents_readiness(cluster: &TestCluster) {
    until_page(cluster, "/ready", |page| {
        assert!(!page.contains("background task"), "{page}");
        true
    });
}

fn until_reported(cluster: &TestCluster, asked: u8, tasks: &[&str]) {
    cluster.until(&format!("the problems name {tasks:?}"), || {
        let problems = cluster.stdout(asked, &["problems", "--json"]);
        problems.contains("task_failed")
            && tasks.iter().all(|task| problems.contains(&format!("task {task} ")))
    });
}

#[test]
fn stop_arrives_after_a_panic_in_accounting_delivery() {
    for (fault, task) in [
        ("accounting", "accounting"),
        ("accounting-job", "accounting"),
        ("accounting-request", "accounting-request"),
        ("radius-connection", "radius-connection"),
    ] {
        let cluster = TestCluster::new();
        let (server, _daemon, mut line) = start_with_session(&cluster);
        let pings = line.ping_evenly(&cluster, &[1]);
        request_panic(&cluster, fault);
        line.hang_up();
        let stops = wait_for_records(&mut line, &server, STOP, 1);
        assert_eq!(stops[0].number(INPUT_PACKETS), Some(pings), "{fault}");
        until_reported(&cluster, 1, &[task]);
        assert_eq!(["task_failures_total", "panics_total"].map(|name| cluster.counter(1, name)), [1, 1]);
        assert_no_task_prevents_readiness(&cluster);
    }
}

#[test]
fn node_is_live_but_not_ready_while_accounting_keeps_failing() {
    let cluster = TestCluster::new();
    let (server, _daemon, mut line) = start_with_session(&cluster);
    request_panic(&cluster, "accounting.always");
    until_page(&cluster, "/ready", |page| {
        page.contains("503") && page.contains("task accounting keeps failing")
    });
    until_page(&cluster, "/live", |page| page.contains("200 OK"));
    let pings = line.ping_evenly(&cluster, &[1]);
    line.hang_up();
    line.until_acknowledged();
    fs::remove_file(cluster.path("accounting.always")).expect("removed");
    let stops = wait_for_records(&mut line, &server, STOP, 1);
    assert_eq!(stops[0].number(INPUT_PACKETS), Some(pings));
}

#[test]
fn node_serves_and_stops_after_panics_of_its_threads_and_listeners() {
    let cluster = TestCluster::new();
    let tasks = "radius rates aggregates vrfs ipsec health timeline quality-disk http control-socket peers-accept \
                 backup-lines traffic-counters protected-addresses";
    let tasks = Vec::from_iter(tasks.split(' '));
    tasks.iter().chain(&["history.always", "quality.always"]).for_each(|task| request_panic(&cluster, task));
    let (_server, daemon, _line) = start_with_session(&cluster);
    until_reported(&cluster, 1, &[&tasks[..], &["history keeps failing", "quality keeps failing"]].concat());
    assert_no_task_prevents_readiness(&cluster);
    let threads = fs::read_dir(format!("/proc/{}/task", daemon.pid())).expect("it runs").flatten();
    let names: String = threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm"))).collect();
    for thread in ["rates", "aggregates", "vrfs", "ipsec", "health", "timeline", "quality-disk"] {
        assert!(names.lines().any(|name| name == thread), "{thread} has ended");
    }
    assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
}

#[test]
fn handover_request_survives_a_panic_that_other_members_report() {
    let cluster = TestCluster::new();
    let _daemons = [start(&cluster), cluster.start(2), cluster.start(3)];
    cluster.until_balanced(2, &[1, 2, 3]);
    let before = cluster.counter(1, "groups_handed_over_total");
    request_panic(&cluster, "handovers");
    cluster.until("node 1 has handed over its groups", || {
        cluster.cluster(2, &["drain", "1"]);
        member(&cluster.status(2), 1, "groups") == 0
    });
    cluster.until("the groups were not taken by force", || {
        cluster.counter(1, "groups_handed_over_total") > before
    });
    until_reported(&cluster, 2, &["handovers"]);
}

#[test]
fn panic_of_the_routes_thread_is_a_failure_of_the_table() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1], POOL, "");
    request_panic(&cluster, "routes");
    let _daemon = start(&cluster);
    // The table notices the panic either during the start or just after it, and the two reports differ.
    let is_report = |line: &str| line.contains("the session table") && line.contains("routes panicked");
    cluster.until("the table has failed", || cluster.log(1).lines().any(is_report));
}
