//! Tests of `cluster recover --before` and `--drop-tunnel`, with a binary whose session table still has the
//! bug that caused the panic.

use std::fs::File;
use std::process::{Command, Output, Stdio};

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::accounting::{INPUT_PACKETS, TERMINATE_CAUSE, radius_section, wait_for_records};
use crate::fixture::{TestCluster, text};
use crate::mock_radius::{MockRadius, START, STOP};
use crate::single_call_lac::SingleCallLac;
use crate::subscriber_traffic;
use crate::test_lac::{log_in, open_tunnel};

/// Injected panics that the second call of tunnel 2 triggers.
const IN_APPLY: &str = "apply:514";
const IN_DERIVED_STATE: &str = "derive:514";
const ADMIN_RESET: u32 = 6;

fn faulty(cluster: &TestCluster, node: u8, fault: &str, arguments: &[&str]) -> Command {
    let mut command = cluster.command_on(node, arguments);
    command.env("HOLDFAST_TEST_TABLE_PANIC", fault);
    command
}

fn start(cluster: &TestCluster, node: u8, fault: &str) -> Process {
    let log = File::create(cluster.path(&format!("{node}.log"))).expect("a log");
    Process::start(faulty(cluster, node, fault, &["run"]).stdout(Stdio::null()).stderr(log))
}

fn recover(cluster: &TestCluster, fault: &str, flags: &[&str]) -> Output {
    let arguments = [&["cluster", "recover"], flags].concat();
    faulty(cluster, 1, fault, &arguments).output().expect("the program runs")
}

fn assert_recovers(cluster: &TestCluster, fault: &str, flags: &[&str]) {
    let done = recover(cluster, fault, &[flags, &["--force"]].concat());
    assert!(done.status.success(), "{done:?}");
}

/// The number that an error message suggests for a flag.
fn suggested(message: &str, flag: &str) -> String {
    let (_, rest) = message.split_once(&format!("{flag} ")).expect(message);
    rest.chars().take_while(char::is_ascii_digit).collect()
}

fn make_standalone(cluster: &TestCluster, server: &MockRadius) {
    cluster.make_standalone(1);
    cluster.rewrite(1, |file| file + &radius_section(server));
}

/// Opens a tunnel with one harmless call, and then places the call that makes these nodes panic.
fn trigger_panic(cluster: &TestCluster, nodes: &[u8]) {
    let mut caller = open_tunnel(cluster, 1, 2);
    log_in(&mut caller, 1);
    caller.place_call(2);
    caller
        .until("the tables panic", |_| nodes.iter().all(|node| cluster.log(*node).contains("--drop-tunnel")));
}

#[test]
fn raft_entry_can_be_discarded_only_after_the_other_members_have_panicked() {
    let cluster = TestCluster::new();
    let [first, second, third] = [1, 2, 3].map(|node| start(&cluster, node, IN_APPLY));
    cluster.until_balanced(1, &[1, 2, 3]);
    first.stop(Signal::SIGKILL);
    let refused = recover(&cluster, IN_APPLY, &["--before", "2", "--force"]);
    assert!(text(&refused.stderr).contains("the quorum is not lost"), "{refused:?}");
    let first = start(&cluster, 1, IN_APPLY);
    cluster.until_all_groups_owned(1, &[1, 2, 3]);
    let mut line = SingleCallLac::dial(&cluster, 2, 1);
    line.until_up();
    trigger_panic(&cluster, &[1, 2, 3]);
    first.stop(Signal::SIGTERM);

    let reported = recover(&cluster, IN_APPLY, &["--force"]);
    let message = text(&reported.stderr);
    assert!(reported.status.code() == Some(1) && !message.contains("panicked at"), "{reported:?}");
    let [index, tunnel] = ["--before", "--drop-tunnel"].map(|flag| suggested(&message, flag));
    assert_recovers(&cluster, IN_APPLY, &["--before", &index, "--drop-tunnel", &tunnel]);
    assert!(cluster.status(2).is_object(), "the frozen members still run");
    let _first = start(&cluster, 1, IN_APPLY);
    assert_eq!([second.end(), third.end()], [Some(1); 2]);
    line.route_to(&cluster, 1);
    line.until_answered();
}

#[test]
fn repair_of_a_standalone_node_sends_acct_stop_for_dropped_sessions() {
    for (fault, flags) in
        [(IN_APPLY, &["--before", "--drop-tunnel"][..]), (IN_DERIVED_STATE, &["--drop-tunnel"])]
    {
        let cluster = TestCluster::new();
        let server = MockRadius::start(&cluster.address(0));
        make_standalone(&cluster, &server);
        let daemon = start(&cluster, 1, fault);
        let mut line = subscriber_traffic::PingingLac::dial(&cluster, 1, false);
        let kept = wait_for_records(&mut line, &server, START, 1).remove(0);
        trigger_panic(&cluster, &[1]);
        drop(daemon);

        let flags: Vec<_> =
            flags.iter().map(|flag| format!("{flag}={}", suggested(&cluster.log(1), flag))).collect();
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        assert_eq!(recover(&cluster, fault, &flags).status.code(), Some(1), "it needs --force");
        assert_recovers(&cluster, fault, &flags);
        let _daemon = start(&cluster, 1, fault);
        for stop in wait_for_records(&mut line, &server, STOP, 1) {
            assert_ne!(stop.name, kept.name);
            assert_eq!(stop.number(TERMINATE_CAUSE), Some(ADMIN_RESET));
        }
        line.ping_evenly(&cluster, &[1]);
    }
}

#[test]
fn acct_stop_of_a_dropped_session_includes_its_traffic_counters() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    make_standalone(&cluster, &server);
    let daemon = cluster.start(1);
    let mut line = subscriber_traffic::PingingLac::dial(&cluster, 1, false);
    let pings = line.ping_evenly(&cluster, &[1]);
    let tunnels = cluster.json(1, &["tunnels"]);
    daemon.stop(Signal::SIGTERM);
    assert_recovers(&cluster, "", &["--drop-tunnel", &tunnels[0]["tunnel_id"].to_string()]);
    let _daemon = cluster.start(1);
    let stop = wait_for_records(&mut line, &server, STOP, 1).remove(0);
    assert_eq!(stop.number(INPUT_PACKETS), Some(pings));
}
