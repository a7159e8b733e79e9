//! Tests of `holdfast cluster recover`: one node continues after the quorum is permanently lost.

pub(crate) mod pair;
mod repair;

use std::fs;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, member, others, stop_all, text};
use crate::single_call_lac::SingleCallLac;

fn recover(cluster: &TestCluster, node: u8, more: &[&str]) -> std::process::Output {
    cluster.cluster(node, &[&["recover"], more].concat())
}

#[test]
fn recovered_node_serves_all_sessions_and_lost_nodes_can_rejoin() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let survivor = others(cluster.leader(1))[0];
    let lost = others(survivor);
    // The survivor owns one session, and a node that will be lost owns the other.
    let mut own = SingleCallLac::dial(&cluster, survivor, 1);
    own.until_up();
    let mut theirs = SingleCallLac::dial(&cluster, lost[0], 2);
    theirs.until_up();
    let sessions = || cluster.stdout(survivor, &["sessions"]);
    cluster.until("the survivor knows both", || sessions().contains("257") && sessions().contains("513"));

    let running = recover(&cluster, survivor, &["--force"]);
    assert!(text(&running.stderr).contains("is in use by process"), "{running:?}");
    let last = daemons.remove(usize::from(survivor) - 1);
    stop_all(daemons, Signal::SIGKILL);
    for node in &lost {
        fs::rename(cluster.path(&node.to_string()), cluster.path(&format!("{node}.old")))
            .expect("the data directory");
    }
    last.stop(Signal::SIGTERM);

    let plan = recover(&cluster, survivor, &[]);
    assert_eq!(plan.status.code(), Some(1));
    let output = text(&plan.stdout);
    assert!(
        output.contains("2 sessions")
            && output.contains("are lost")
            && !output.contains("Recovery is complete"),
        "{output}"
    );
    assert!(text(&plan.stderr).contains("--force"), "{plan:?}");
    let done = recover(&cluster, survivor, &["--force"]);
    let output = text(&done.stdout);
    assert!(done.status.success() && output.contains("Next steps:"), "{output}{}", text(&done.stderr));
    let _first = cluster.start(survivor);
    cluster.until_all_groups_owned(survivor, &[survivor]);
    own.until_answered();
    theirs.route_to(&cluster, survivor);
    theirs.until_answered();

    let members = [1, 2, 3];
    let mut added = Vec::new();
    for node in &lost {
        cluster.configure(*node, &members, POOL, "join = true");
        added.push(cluster.start(*node));
        cluster.retry_on_leader(survivor, &["add", &node.to_string()]);
    }
    cluster.retry_on_leader(survivor, &["rebalance"]);
    cluster.until_all_groups_owned(lost[0], &members);
    for node in members {
        cluster.until("the last member has applied the rebalance", || {
            member(&cluster.status(lost[1]), node, "groups").as_u64() > Some(0)
        });
    }
    own.until_answered();
    theirs.until_answered();
}

#[test]
fn old_majority_exits_when_it_reaches_the_recovered_node() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    stop_all(daemons.drain(..), Signal::SIGKILL);
    let done = recover(&cluster, 1, &["--force"]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    let first = cluster.start(1);
    cluster.until_all_groups_owned(1, &[1]);

    let old = [2, 3].map(|node| cluster.start(node));
    for (node, daemon) in [2, 3].into_iter().zip(old) {
        assert_eq!(daemon.end(), Some(1));
        let log = cluster.log(node);
        assert!(log.contains("the cluster was recovered without this node"), "{log}");
    }
    cluster.until_all_groups_owned(1, &[1]);
    assert!(cluster.log(1).contains("has data from before the cluster was recovered"));

    // This time the old majority forms a quorum before the recovered node starts.
    first.stop(Signal::SIGTERM);
    let old = [2, 3].map(|node| cluster.start(node));
    cluster.until_all_groups_owned(2, &[2, 3]);
    let _first = cluster.start(1);
    for daemon in old {
        assert_eq!(daemon.end(), Some(1));
    }
    cluster.until_all_groups_owned(1, &[1]);
}

#[test]
fn impossible_recovery_is_refused_without_changing_data() {
    let cluster = TestCluster::new();
    let nothing = recover(&cluster, 1, &["--force"]);
    assert!(text(&nothing.stderr).contains("the data directory does not exist"), "{nothing:?}");
    assert!(!cluster.path("1").exists());
    let mut daemons: Vec<Process> = cluster.start_three().into();
    daemons.remove(0).stop(Signal::SIGTERM);
    assert_refused_while_quorum_exists(&cluster);
    stop_all(daemons.drain(..), Signal::SIGTERM);

    let segment = fs::read_dir(cluster.path("2"))
        .expect("the data directory")
        .flatten()
        .map(|entry| entry.path())
        .find(|path| path.display().to_string().contains("segment-"))
        .expect("a log");
    let whole = fs::read(&segment).expect("read");
    let mut broken = whole;
    broken[4096 + 40] ^= 0xff;
    fs::write(&segment, &broken).expect("written");
    let damaged = recover(&cluster, 2, &["--force"]);
    assert!(text(&damaged.stderr).contains("is damaged at offset"), "{damaged:?}");
    assert_eq!(fs::read(&segment).expect("read"), broken);

    cluster.configure(1, &[1, 2], POOL, "");
    let nowhere = recover(&cluster, 1, &["--force"]);
    assert!(text(&nowhere.stderr).contains("cannot check whether node 3 is still running"), "{nowhere:?}");
    cluster.configure(1, &[1, 2, 3], POOL, "");
    let done = recover(&cluster, 1, &["--force", "--json"]);
    let output: serde_json::Value = serde_json::from_slice(&done.stdout).expect("JSON");
    assert_eq!(output["recovered"], true);
    assert_eq!(output["lost"], serde_json::json!([2, 3]));
    let backup = output["backup"].as_str().expect("a path").to_owned();
    assert!(fs::read_dir(backup).expect("kept").count() > 0);
    let again = recover(&cluster, 1, &["--force"]);
    assert!(text(&again.stderr).contains("already the only voting member of its cluster"), "{again:?}");
}

/// Asserts that the stopped node 1 cannot be recovered while the other nodes have a quorum.
fn assert_refused_while_quorum_exists(cluster: &TestCluster) {
    let refused = recover(cluster, 1, &["--force"]);
    let output = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{output}");
    assert!(output.contains("the quorum is not lost"), "{output}");
    for node in [2, 3] {
        let answers = format!("node {node} answers at {}:1710", cluster.address(node));
        assert!(output.contains(&answers), "{output}");
    }
    let begins = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with("before-recovery-");
    let dir = fs::read_dir(cluster.path("1")).expect("the data directory");
    assert!(!dir.flatten().any(begins), "nothing was written");
    cluster.until_all_groups_owned(2, &[2, 3]);
}
