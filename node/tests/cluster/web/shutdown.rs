//! Tests of stopping a node that rides through or is already stopping, from the command line and through the API.

use std::fs::{self, File};
use std::process::Stdio;

use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use super::{HttpClient, configure};
use crate::fixture::{TestCluster, text};
use crate::single_call_lac::SingleCallLac;

/// Returns node 1 of a pair, which rides through with one session.
fn survivor(cluster: &TestCluster) -> (Process, SingleCallLac) {
    configure(cluster, &[1, 2], "");
    let [first, second] = [1, 2].map(|node| cluster.start(node));
    cluster.until_balanced(1, &[1, 2]);
    cluster.until("ride-through is possible", || cluster.status(1)["table_version"] == COMMAND_VERSION);
    let mut line = SingleCallLac::dial(cluster, 1, 1);
    line.until_up();
    second.stop(Signal::SIGKILL);
    cluster
        .until("the loss is noticed", || cluster.status(1)["conditions"].to_string().contains("no_quorum"));
    let early = cluster.run(1, &["shutdown"]);
    assert_eq!(early.status.code(), Some(1), "{early:?}");
    cluster.until("the node rides through", || cluster.counter(1, "ride_throughs_total") > 0);
    (first, line)
}

/// Starts `shutdown --in-turn` for a node that rides through, and returns once the command waits.
fn wait_in_turn(cluster: &TestCluster) -> Process {
    let mut command = cluster.command_on(1, &["shutdown", "--in-turn"]);
    let log = cluster.path("turn.log");
    let in_turn = Process::start(command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()));
    cluster.until("the command waits", || fs::read_to_string(&log).unwrap().contains("riding through"));
    in_turn
}

#[test]
fn shutdown_during_ride_through_is_refused_or_waits_for_the_quorum() {
    let cluster = TestCluster::new();
    let (first, mut line) = survivor(&cluster);
    let refused = cluster.run(1, &["shutdown"]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    for words in ["riding through", "lose 1 session", "--force"] {
        assert!(text(&refused.stderr).contains(words), "{refused:?}");
    }
    for body in [r#"{"node":1}"#, r#"{"node":1,"in_turn":true}"#] {
        let refused = HttpClient::with_token(&cluster, 1, "operate").send("POST", "/api/v1/shutdown", body);
        assert!(refused.status == 409 && refused.text.contains("riding through"), "{refused:?}");
    }

    let in_turn = wait_in_turn(&cluster);
    line.until_answered();
    let _second = cluster.start(2);
    assert_eq!([in_turn, first].map(Process::end), [Some(0); 2]);
}

#[test]
fn shutdown_in_turn_succeeds_if_the_node_is_stopped_while_it_waits() {
    let cluster = TestCluster::new();
    let (first, _line) = survivor(&cluster);
    let in_turn = wait_in_turn(&cluster);
    first.stop(Signal::SIGKILL);
    assert_eq!(in_turn.end(), Some(0));
    let late = cluster.run(1, &["shutdown", "--in-turn"]);
    assert!(!late.status.success() && text(&late.stderr).contains("cannot connect"), "{late:?}");
}

#[test]
fn shutdown_in_turn_waits_for_a_node_that_is_already_stopping() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let [first, _second, _third] = [1, 2, 3].map(|node| cluster.start(node));
    cluster.until_balanced(1, &[1, 2, 3]);
    let mut line = SingleCallLac::dial(&cluster, 1, 1);
    line.until_up();
    let [_disconnect, mut in_turn] = [("--disconnect", 1), ("--in-turn", 2)].map(|(flag, requests)| {
        // The LAC does not acknowledge the StopCCN, so the node takes long to stop.
        let command = Process::start(&mut cluster.command_on(1, &["shutdown", flag]));
        cluster
            .until("the request arrives", || cluster.log(1).matches("stopped the node").count() == requests);
        command
    });
    assert!(cluster.run(1, &["status"]).stderr.is_empty());
    assert_eq!(in_turn.status(), None);
    first.stop(Signal::SIGKILL);
    assert_eq!(in_turn.end(), Some(0));
}

#[test]
fn wait_for_exit_outlasts_the_node_and_does_not_stop_it() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let node = cluster.start(1);
    cluster.until_balanced(1, &[1]);
    let wait = || Process::start(&mut cluster.command_on(1, &["anycast", "wait-for-exit"]));
    let mut waiting = wait();
    SingleCallLac::dial(&cluster, 1, 1).until_up();
    assert_eq!(waiting.status(), None);
    node.stop(Signal::SIGTERM);
    assert_eq!([waiting, wait()].map(Process::end), [Some(0); 2]);
}

fn assert_stops(flags: &[&str], outcome: &str) {
    let cluster = TestCluster::new();
    let (first, _line) = survivor(&cluster);
    let stopped = cluster.holdfast(&[&["shutdown", "--config", "1.toml"], flags].concat());
    assert!(stopped.status.success() && text(&stopped.stdout).contains(outcome), "{stopped:?}");
    assert_eq!(first.end(), Some(0));
}

#[test]
fn forced_shutdown_during_ride_through_reports_the_loss() {
    assert_stops(&["--force"], "1 session will be lost");
}

mod long {
    use super::*;

    #[test]
    fn wait_during_ride_through_ends_at_its_timeout() {
        assert_stops(&["--in-turn", "--patience=1s"], "1 session will be lost");
    }

    #[test]
    fn disconnect_during_ride_through_needs_no_force() {
        assert_stops(&["--disconnect"], "1 session disconnected");
    }

    #[test]
    fn api_forces_a_shutdown_during_ride_through() {
        let cluster = TestCluster::new();
        let (first, _line) = survivor(&cluster);
        let operator = HttpClient::with_token(&cluster, 1, "operate");
        assert_eq!(operator.send("POST", "/api/v1/shutdown", r#"{"node":1,"force":true}"#).status, 202);
        assert_eq!(first.end(), Some(0));
    }
}
