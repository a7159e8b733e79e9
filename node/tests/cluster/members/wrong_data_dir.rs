//! Tests of nodes that start with the wrong data directory: the node exits with an explanation, and the other
//! members are unaffected.

use std::fs;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster};

/// Starts node 3, asserts that it exits with an error, and returns its log.
fn expect_failed_start(cluster: &TestCluster) -> String {
    assert_eq!(cluster.start(3).end(), Some(1), "{}", cluster.logs());
    cluster.log(3)
}

/// Starts three nodes, and then stops the third.
fn start_three_and_stop_third(cluster: &TestCluster) -> Vec<Process> {
    let mut daemons: Vec<Process> = cluster.start_three().into();
    daemons.remove(2).stop(Signal::SIGTERM);
    daemons
}

#[test]
fn data_dir_of_a_standalone_node_is_refused_in_a_cluster() {
    let cluster = TestCluster::new();
    let daemons = start_three_and_stop_third(&cluster);
    let term = cluster.status(1)["term"].clone();
    let (own, backup) = (cluster.path("3"), cluster.path("3-aside"));
    fs::rename(&own, &backup).expect("moved");
    cluster.make_standalone(3);
    let single = cluster.start(3);
    cluster.until("the node runs standalone", || cluster.log(3).contains(" ready "));
    single.stop(Signal::SIGTERM);

    cluster.configure(3, &[1, 2, 3], POOL, "");
    let log = expect_failed_start(&cluster);
    assert!(log.contains("holds the session table of a cluster of only node 3"), "{log}");
    assert!(log.contains("set [node] data_dir"), "{log}");
    cluster.until_all_groups_owned(1, &[1, 2]);
    assert_eq!(cluster.status(1)["term"], term, "there was no election");

    fs::remove_dir_all(&own).expect("removed");
    fs::rename(&backup, &own).expect("moved back");
    let _third = cluster.start(3);
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
    drop(daemons);
}

#[test]
fn data_dir_of_a_member_is_refused_on_a_standalone_node() {
    let cluster = TestCluster::new();
    let _daemons = start_three_and_stop_third(&cluster);
    cluster.make_standalone(3);
    let log = expect_failed_start(&cluster);
    assert!(
        log.contains("cluster of nodes 1, 2, 3, but the configuration has no [cluster] section"),
        "{log}"
    );
    cluster.configure(3, &[1, 2, 3], POOL, "");
    let _third = cluster.start(3);
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
}

#[test]
fn data_dir_of_another_member_is_refused() {
    let cluster = TestCluster::new();
    let mut daemons = start_three_and_stop_third(&cluster);
    daemons.remove(1).stop(Signal::SIGTERM);
    let (own, backup) = (cluster.path("3"), cluster.path("3-aside"));
    fs::rename(&own, &backup).expect("moved");
    fs::rename(cluster.path("2"), &own).expect("mistaken");
    let log = expect_failed_start(&cluster);
    assert!(log.contains("belongs to node 2, but the configuration is for node 3"), "{log}");
    assert!(log.contains("set [node] data_dir to the directory of node 3"), "{log}");

    fs::rename(&own, cluster.path("2")).expect("moved back");
    fs::rename(&backup, &own).expect("moved back");
    let _others = [2, 3].map(|node| cluster.start(node));
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
}

#[test]
fn data_dir_of_another_cluster_is_refused() {
    let cluster = TestCluster::new();
    let _daemons = start_three_and_stop_third(&cluster);
    fs::write(cluster.path("3/cluster"), "lab\n").expect("written");
    let log = expect_failed_start(&cluster);
    assert!(log.contains("belongs to the cluster \"lab\", but [cluster] id is \"test\""), "{log}");
    cluster.until_all_groups_owned(1, &[1, 2]);
}

/// A new leader has no record of what the lost disk had acknowledged, but the table records that the node has
/// run.
#[test]
fn lost_disk_is_detected_after_an_election_and_at_every_start() {
    let cluster = TestCluster::new();
    let mut daemons = start_three_and_stop_third(&cluster);
    fs::remove_dir_all(cluster.path("3")).expect("removed");
    for _ in 0..2 {
        for node in [2_u8, 1] {
            daemons.remove(usize::from(node) - 1).stop(Signal::SIGKILL);
        }
        daemons = [1, 2].map(|node| cluster.start(node)).into();
        cluster.until_all_groups_owned(1, &[1, 2]);
        let log = expect_failed_start(&cluster);
        assert!(log.contains("reports that node 3 has run before, so its disk was lost"), "{log}");
        assert!(log.contains("\"holdfast cluster remove 3\""), "{log}");
    }
}
