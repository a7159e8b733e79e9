//! Tests of `[cluster] automatic`: the membership follows the configuration files, without operator commands.

use std::fs;

use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, member, text};

/// Rewrites each node's configuration file. A running node reloads it automatically.
fn configure(site: &TestCluster, nodes: &[u8], members: &[u8]) {
    for node in nodes {
        site.configure(*node, members, POOL, "automatic = true\n");
        let file = site.path(&format!("{node}.toml"));
        let written = fs::read_to_string(&file).expect("written");
        let changed = written.replacen("[node]\n", "[node]\nreload_on_change = true\n", 1);
        fs::write(&file, changed).expect("written");
    }
}

/// Waits until exactly these nodes are members, and each owns some tunnel groups.
fn until_members(site: &TestCluster, asked: u8, members: &[u8]) {
    site.until(&format!("{members:?} are the members"), || {
        let status = site.status(asked);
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
    let site = TestCluster::new();
    configure(&site, &[1, 2, 3], &[1, 2, 3]);
    let _first = site.start(1);
    site.until("alone it waits, and says for whom", || {
        let said = text(&site.cluster(1, &["status"]).stderr);
        said.contains("requires all members to be running: node 2, node 3 is missing")
    });
    let _others = [site.start(2), site.start(3)];
    until_members(&site, 1, &[1, 2, 3]);
    site.until_balanced(1, &[1, 2, 3]);

    configure(&site, &[4, 1, 2, 3], &[1, 2, 3, 4]);
    let fourth = site.start(4);
    until_members(&site, 1, &[1, 2, 3, 4]);
    site.until_balanced(1, &[1, 2, 3, 4]);

    configure(&site, &[1, 2, 3], &[1, 2, 3]);
    until_members(&site, 2, &[1, 2, 3]);
    fourth.stop(Signal::SIGTERM);
}

#[test]
fn member_that_lost_its_disk_is_removed_and_added_again() {
    let site = TestCluster::new();
    configure(&site, &[1, 2, 3], &[1, 2, 3]);
    let [_first, second, _third] = [1, 2, 3].map(|node| site.start(node));
    until_members(&site, 1, &[1, 2, 3]);
    second.stop(Signal::SIGKILL);
    fs::remove_dir_all(site.path("2")).expect("it had a disk");
    let _second = site.start(2);
    site.until("it says what has happened", || {
        site.log(2).contains("its disk was lost")
    });
    until_members(&site, 2, &[1, 2, 3]);
}
