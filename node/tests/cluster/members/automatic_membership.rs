//! Tests of `[cluster] automatic`: the membership follows the configuration files, without operator commands.

use std::fs;

use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, member, text};

/// Rewrites each node's configuration file. A running node reloads it automatically.
fn configure(cluster: &TestCluster, nodes: &[u8], members: &[u8]) {
    for node in nodes {
        cluster.configure(*node, members, POOL, "automatic = true\n");
        cluster.rewrite(*node, |file| file.replacen("[node]\n", "[node]\nreload_on_change = true\n", 1));
    }
}

/// Waits until exactly these nodes are members, and each owns some tunnel groups.
fn until_members(cluster: &TestCluster, via: u8, members: &[u8]) {
    cluster.until(&format!("{members:?} are the members"), || {
        let status = cluster.status(via);
        let count = status["nodes"].as_array().map_or(0, Vec::len);
        let serves = |node: &u8| {
            member(&status, *node, "membership") == "voter"
                && member(&status, *node, "state") == "alive"
                && member(&status, *node, "groups").as_u64() > Some(0)
        };
        count == members.len() && members.iter().all(serves)
    });
}

#[test]
fn cluster_forms_grows_and_shrinks_with_its_configuration() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], &[1, 2, 3]);
    let _first = cluster.start(1);
    cluster.until("the node reports which members it waits for", || {
        let stderr = text(&cluster.cluster(1, &["status"]).stderr);
        stderr.contains("requires all members to be running: node 2, node 3 are missing")
    });
    let _others = [cluster.start(2), cluster.start(3)];
    until_members(&cluster, 1, &[1, 2, 3]);
    cluster.until_balanced(1, &[1, 2, 3]);

    configure(&cluster, &[4, 1, 2, 3], &[1, 2, 3, 4]);
    let fourth = cluster.start(4);
    until_members(&cluster, 1, &[1, 2, 3, 4]);
    cluster.until_balanced(1, &[1, 2, 3, 4]);

    configure(&cluster, &[1, 2, 3], &[1, 2, 3]);
    until_members(&cluster, 2, &[1, 2, 3]);
    fourth.stop(Signal::SIGTERM);
}

#[test]
fn member_that_lost_its_disk_is_removed_and_added_again() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], &[1, 2, 3]);
    let [_first, second, _third] = [1, 2, 3].map(|node| cluster.start(node));
    until_members(&cluster, 1, &[1, 2, 3]);
    second.stop(Signal::SIGKILL);
    fs::remove_dir_all(cluster.path("2")).expect("the data directory");
    let _second = cluster.start(2);
    cluster.until("the node reports the lost disk", || cluster.log(2).contains("its disk was lost"));
    until_members(&cluster, 2, &[1, 2, 3]);
}
