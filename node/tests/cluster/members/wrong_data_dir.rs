//! Tests of nodes that start with the wrong data directory: the node exits with an explanation, and the other
//! members are unaffected.

use std::fs;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster};

/// Starts node 3, asserts that it exits with an error, and returns its log.
fn expect_failed_start(site: &TestCluster) -> String {
    assert_eq!(site.start(3).end(), Some(1), "{}", site.logs());
    site.log(3)
}

/// Starts three nodes, and then stops the third.
fn start_three_and_stop_third(site: &TestCluster) -> Vec<Process> {
    let mut daemons: Vec<Process> = site.start_three().into();
    daemons.remove(2).stop(Signal::SIGTERM);
    daemons
}

fn make_third_standalone(site: &TestCluster) {
    let file = site.path("3.toml");
    let text = fs::read_to_string(&file).expect("written");
    let (before, rest) = text.split_once("[cluster]").expect("its section");
    let (_, after) = rest.split_once("[[pool]]").expect("its section");
    fs::write(file, format!("{before}[[pool]]{after}")).expect("written");
}

#[test]
fn data_dir_of_a_standalone_node_is_refused_in_a_cluster() {
    let site = TestCluster::new();
    let daemons = start_three_and_stop_third(&site);
    let term = site.status(1)["term"].clone();
    let (own, aside) = (site.path("3"), site.path("3-aside"));
    fs::rename(&own, &aside).expect("moved");
    make_third_standalone(&site);
    let single = site.start(3);
    site.until("it serves alone", || site.log(3).contains(" ready "));
    single.stop(Signal::SIGTERM);

    site.configure(3, &[1, 2, 3], POOL, "");
    let log = expect_failed_start(&site);
    assert!(
        log.contains("holds the session table of a cluster of only node 3"),
        "{log}"
    );
    assert!(log.contains("set [node] data_dir"), "{log}");
    site.until_all_groups_owned(1, &[1, 2]);
    assert_eq!(site.status(1)["term"], term, "nobody was disturbed");

    fs::remove_dir_all(&own).expect("removed");
    fs::rename(&aside, &own).expect("moved back");
    let _third = site.start(3);
    site.until_all_groups_owned(3, &[1, 2, 3]);
    drop(daemons);
}

#[test]
fn data_dir_of_a_member_is_refused_on_a_standalone_node() {
    let site = TestCluster::new();
    let _daemons = start_three_and_stop_third(&site);
    make_third_standalone(&site);
    let log = expect_failed_start(&site);
    assert!(
        log.contains("cluster of nodes 1, 2, 3, but the configuration has no [cluster] section"),
        "{log}"
    );
    site.configure(3, &[1, 2, 3], POOL, "");
    let _third = site.start(3);
    site.until_all_groups_owned(3, &[1, 2, 3]);
}

#[test]
fn data_dir_of_another_member_is_refused() {
    let site = TestCluster::new();
    let mut daemons = start_three_and_stop_third(&site);
    daemons.remove(1).stop(Signal::SIGTERM);
    let (own, aside) = (site.path("3"), site.path("3-aside"));
    fs::rename(&own, &aside).expect("moved");
    fs::rename(site.path("2"), &own).expect("mistaken");
    let log = expect_failed_start(&site);
    assert!(
        log.contains("belongs to node 2, but the configuration is for node 3"),
        "{log}"
    );
    assert!(
        log.contains("set [node] data_dir to the directory of node 3"),
        "{log}"
    );

    fs::rename(&own, site.path("2")).expect("moved back");
    fs::rename(&aside, &own).expect("moved back");
    let _others = [2, 3].map(|node| site.start(node));
    site.until_all_groups_owned(3, &[1, 2, 3]);
}

#[test]
fn data_dir_of_another_cluster_is_refused() {
    let site = TestCluster::new();
    let _daemons = start_three_and_stop_third(&site);
    fs::write(site.path("3/cluster"), "lab\n").expect("written");
    let log = expect_failed_start(&site);
    assert!(
        log.contains("belongs to the cluster \"lab\", but [cluster] id is \"test\""),
        "{log}"
    );
    site.until_all_groups_owned(1, &[1, 2]);
}

/// A new leader has no record of what the lost disk had acknowledged, but the table records that the node has
/// run.
#[test]
fn lost_disk_is_detected_after_an_election_and_at_every_start() {
    let site = TestCluster::new();
    let mut daemons = start_three_and_stop_third(&site);
    fs::remove_dir_all(site.path("3")).expect("removed");
    for _ in 0..2 {
        for node in [2_u8, 1] {
            daemons.remove(usize::from(node) - 1).stop(Signal::SIGKILL);
        }
        daemons = [1, 2].map(|node| site.start(node)).into();
        site.until_all_groups_owned(1, &[1, 2]);
        let log = expect_failed_start(&site);
        assert!(
            log.contains("reports that node 3 has run before, so its disk was lost"),
            "{log}"
        );
        assert!(log.contains("\"holdfast cluster remove 3\""), "{log}");
    }
}
