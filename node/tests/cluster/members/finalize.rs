//! Tests of finalization: the last step of an upgrade, which enables the new storage formats and rules out a
//! rollback. These tests simulate the previous release with the `cluster` crate; `chaos upgrade` runs its
//! real binary.

use std::fs;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::{COMMAND_VERSION, MINIMUM_VERSION, ROLLBACK_VERSION};
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::replica::{Replica, ReplicaConfig, Transport, VersionCeiling};
use holdfast_host::process::Process;
use holdfast_table::handle::take_command;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::fixture::{POOL, TestCluster, text};

const WEEK_S: u64 = 7 * 86_400;

/// Changes the data directory of node 1 as a start of the previous release would. Returns the table version.
pub(crate) fn run_previous_release(cluster: &TestCluster) -> u32 {
    raise_table_to(cluster, ROLLBACK_VERSION)
}

/// Starts and stops the table of node 1 as a release with this table version would. Returns the resulting version.
fn raise_table_to(cluster: &TestCluster, version: u32) -> u32 {
    let (node, log) = (NodeId::new(1), DiskLog::open(&cluster.path("1")).unwrap());
    let (mut replica, _) = Replica::open(ReplicaConfig::single(node, rand::random()), log).unwrap();
    replica.set_version_ceiling(VersionCeiling::At(version));
    replica.propose(0, take_command(replica.table(), node, false).into()).unwrap();
    for _ in 0..10 {
        replica.tick(Duration::ZERO, Duration::ZERO).unwrap();
        replica.advance().unwrap();
    }
    replica.table().version()
}

/// Writes the data directories that three members of a release with this table version would leave.
fn write_tables_of_three(cluster: &TestCluster, version: u32) {
    #[derive(Debug)]
    struct Outbox(mpsc::Sender<(NodeId, Vec<u8>)>);
    impl Transport for Outbox {
        fn send(&mut self, to: NodeId, message: Vec<u8>) {
            self.0.send((to, message)).unwrap();
        }
    }
    let (members, (outbox, sent)) = ([1, 2, 3].map(NodeId::new), mpsc::channel());
    let mut replicas = members.map(|node_id| {
        let log = DiskLog::open(&cluster.path(&node_id.to_string())).unwrap();
        let config = ReplicaConfig { node_id, members: members.into(), boot: rand::random() };
        let (mut replica, _) = Replica::open_with(config, log, Outbox(outbox.clone())).unwrap();
        replica.set_version_ceiling(VersionCeiling::At(version));
        replica.propose(0, take_command(replica.table(), node_id, true).into()).unwrap();
        replica
    });
    for _ in 0..500 {
        for replica in &mut replicas {
            replica.tick(Duration::ZERO, Duration::ZERO).unwrap();
            replica.advance().unwrap();
        }
        sent.try_iter().for_each(|(to, message)| replicas[to.get() as usize - 1].receive(&message).unwrap());
    }
    assert_eq!(
        replicas.map(|it| (it.table().version(), it.table().known_nodes().count())),
        [(version, 3); 3]
    );
}

pub(crate) fn standalone() -> TestCluster {
    let cluster = TestCluster::new();
    cluster.make_standalone(1);
    cluster
}

/// Waits until `is_wanted` accepts the `finalization` field of `holdfast status`, and returns it. The field
/// is null if no finalization is pending.
fn until_pending(cluster: &TestCluster, node: u8, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let mut status = Value::Null;
    cluster.until(what, || {
        let output = cluster.run(node, &["status", "--json"]);
        status = serde_json::from_slice(&output.stdout).unwrap_or_default();
        output.status.success() && is_wanted(&status["finalization"])
    });
    status["finalization"].take()
}

fn until_reason(cluster: &TestCluster, node: u8, reason: &str) {
    until_pending(cluster, node, reason, |it| it["reason"].as_str().is_some_and(|it| it.contains(reason)));
}

fn counted_s(pending: &Value) -> Option<u64> {
    Some(WEEK_S - pending["remaining_seconds"].as_u64()?)
}

fn set_auto_finalize(cluster: &TestCluster, node: u8, value: &str) {
    cluster.edit(node, |config| {
        format!("[node]\nauto_finalize = '{value}'{}", &config[config.find("\nid =").unwrap()..])
    });
}

#[test]
fn auto_finalize_timer_survives_a_restart_but_not_a_rollback() {
    let cluster = standalone();
    run_previous_release(&cluster);
    let daemon = cluster.start(1);
    until_pending(&cluster, 1, "time is counted", |it| counted_s(it) > Some(6));
    let status = cluster.stdout(1, &["status"]);
    assert!(status.contains("automatic finalization at"), "{status}");
    daemon.stop(Signal::SIGKILL);

    // Set the stored timer to half a week. Otherwise, on a slow machine, a timer that was kept would look
    // like one that restarted from zero.
    let file = cluster.path("1/finalization");
    let mut stored: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    assert!(stored["countdown"]["counted"]["secs"].as_u64() > Some(0), "{stored}");
    stored["countdown"]["counted"]["secs"] = json!(WEEK_S / 2);
    fs::write(&file, stored.to_string()).unwrap();
    let counted_after_start = || {
        let _daemon = cluster.start(1);
        counted_s(&until_pending(&cluster, 1, "there is a deadline", |it| counted_s(it).is_some())).unwrap()
    };
    assert!(counted_after_start() >= WEEK_S / 2);
    assert!(counted_after_start() >= WEEK_S / 2);
    assert_eq!(run_previous_release(&cluster), ROLLBACK_VERSION);
    assert!(counted_after_start() < WEEK_S / 2);

    let daemon = cluster.start(1);
    until_pending(&cluster, 1, "the node runs", Value::is_object);
    set_auto_finalize(&cluster, 1, "1s");
    until_pending(&cluster, 1, "the upgrade is finalized", Value::is_null);
    cluster.until("the file is removed", || !file.exists());
    daemon.stop(Signal::SIGKILL);
    assert_eq!(run_previous_release(&cluster), COMMAND_VERSION);
}

#[test]
fn table_of_any_earlier_release_has_the_minimum_version_until_it_is_finalized() {
    for version in [1, 11, 16, ROLLBACK_VERSION] {
        let cluster = standalone();
        assert_eq!(raise_table_to(&cluster, version), version);
        let _daemon = cluster.start(1);
        // The leader considers a higher version once a second.
        let pending = until_pending(&cluster, 1, "time is counted", |it| counted_s(it) > Some(2));
        assert_eq!(pending["table_version"], MINIMUM_VERSION);
        let report = format!("rose from {MINIMUM_VERSION} to {COMMAND_VERSION}");
        cluster.until(&report, || text(&cluster.cluster(1, &["finalize"]).stdout).contains(&report));
    }
}

#[test]
fn a_node_whose_binary_was_replaced_is_finalized_only_after_its_restart() {
    let cluster = standalone();
    run_previous_release(&cluster);
    let binary = cluster.path("replaced-holdfast");
    // With `fs::copy`, another test's child could inherit the open file, which the kernel then refuses to execute.
    assert!(Command::new("cp").arg(env!("CARGO_BIN_EXE_holdfast")).arg(&binary).status().unwrap().success());
    let log = fs::File::create(cluster.path("1.log")).unwrap();
    let daemon = Process::start(
        Command::new(&binary).args(["run", "--config"]).arg(cluster.path("1.toml")).stderr(log),
    );
    until_pending(&cluster, 1, "the node runs", |it| counted_s(it).is_some());
    fs::remove_file(binary).unwrap();
    assert!(!cluster.cluster(1, &["finalize"]).status.success());
    until_reason(&cluster, 1, "was replaced");
    daemon.stop(Signal::SIGTERM);

    let _daemon = cluster.start(1);
    let finalize = || text(&cluster.cluster(1, &["finalize"]).stdout);
    cluster.until("it is finalized", || finalize().contains("The upgrade is finalized"));
    assert!(finalize().contains("Nothing to finalize"));
    cluster.until("the audit log has it", || cluster.log(1).contains("an operator asked to finalize"));
}

#[test]
fn finalization_needs_all_members_and_is_not_triggered_by_new_nodes() {
    let cluster = TestCluster::new();
    run_previous_release(&cluster);
    [2, 3].into_iter().for_each(|node| cluster.configure(node, &[1, 2, 3], POOL, "join = true"));
    let [first, _second, _third] = [1, 2, 3].map(|node| cluster.start(node));
    cluster.retry_on_leader(1, &["add", "2"]);
    cluster.retry_on_leader(1, &["add", "3"]);
    until_pending(&cluster, 2, "there is a deadline", |it| counted_s(it).is_some());
    set_auto_finalize(&cluster, 3, "never");
    [1, 2].into_iter().for_each(|node| set_auto_finalize(&cluster, node, "1s"));
    until_reason(&cluster, 2, "\"never\" on node 3");

    // The new leader remembers that node 1 supports the new version.
    first.stop(Signal::SIGTERM);
    cluster.until_all_groups_owned(2, &[2, 3]);
    set_auto_finalize(&cluster, 3, "1s");
    for node in [2, 3] {
        until_reason(&cluster, node, "node 1 does not answer");
        let refusal = text(&cluster.cluster(node, &["finalize"]).stderr);
        assert!(refusal.contains("node 1 does not answer"), "{refusal}");
        assert_eq!(cluster.status(node)["table_version"], ROLLBACK_VERSION);
    }

    let _first = cluster.start(1);
    for node in 1..=3 {
        until_pending(&cluster, node, "the upgrade is finalized", Value::is_null);
    }
}

#[test]
fn two_of_three_members_raise_an_old_table_and_the_third_does_not_finalize_it() {
    let cluster = TestCluster::new();
    write_tables_of_three(&cluster, 11);
    let _first_two = [1, 2].map(|node| cluster.start(node));
    [1, 2].into_iter().for_each(|node| until_reason(&cluster, node, "node 3 does not answer"));
    assert_eq!(cluster.status(1)["table_version"], MINIMUM_VERSION);
    let _third = cluster.start(3);
    for node in 1..=3 {
        let pending = until_pending(&cluster, node, "time is counted", |it| counted_s(it) > Some(2));
        assert_eq!(pending["table_version"], MINIMUM_VERSION);
    }
}

#[test]
fn new_cluster_is_finalized_even_if_nodes_restart_before_all_are_up() {
    let cluster = TestCluster::new();
    let start_two = || {
        let daemons = [1, 2].map(|node| cluster.start(node));
        [1, 2].into_iter().for_each(|node| until_reason(&cluster, node, "node 3 does not answer"));
        daemons
    };
    let founders = cluster.start_two_of_three();
    [1, 2].into_iter().for_each(|node| until_reason(&cluster, node, "node 3 does not answer"));
    drop(founders);
    let first_two = start_two();
    let status = cluster.stdout(1, &["status"]);
    assert!(
        status.contains("waits until every member has started") && !status.contains("rollback"),
        "{status}"
    );
    assert_eq!(cluster.status(1)["table_version"], MINIMUM_VERSION);
    let _daemons = (first_two, cluster.start(3));
    until_pending(&cluster, 3, "the cluster is finalized", Value::is_null);
    assert_eq!(cluster.status(3)["table_version"], COMMAND_VERSION);
}

#[test]
fn check_command_lists_no_key_of_the_previous_release_as_an_obstacle_to_a_rollback() {
    let cluster = standalone();
    let mut check = cluster.command_on(1, &["check", "--rollback"]);
    let output = check.env("HOLDFAST_ACCOUNTING__STOP_FAILED_LOGINS", "true").output().unwrap();
    let printed = text(&output.stdout);
    assert!(output.status.success() && !printed.contains("remove this key"), "{output:?}");
    assert!(printed.contains("only to Holdfast 0.4.0"), "{printed}");
}
