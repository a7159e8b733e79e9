//! Tests of nodes that are killed, stopped, misconfigured, added and removed.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, member, others, stop_all, text};

#[test]
fn groups_of_a_killed_node_fail_over_and_the_cluster_can_restart() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let dead = cluster.leader(1);
    daemons.remove(usize::from(dead) - 1).stop(Signal::SIGKILL);
    let alive = others(dead);
    for node in &alive {
        cluster.until_all_groups_owned(*node, &alive);
        assert_eq!(member(&cluster.status(*node), dead, "groups"), 0);
    }
    stop_all(daemons, Signal::SIGKILL);
    let _daemons = cluster.start_three();
}

#[test]
fn founding_member_that_starts_late_still_gets_tunnel_groups() {
    let cluster = TestCluster::new();
    let _first = cluster.start_two_of_three();
    cluster.until_all_groups_owned(1, &[1, 2]);
    let _third = cluster.start(3);
    cluster.until_balanced(1, &[1, 2, 3]);
    cluster.retry_on_leader(1, &["drain", "3"]);
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(member(&cluster.status(1), 3, "groups"), 0, "a drained node stays empty");
}

#[test]
fn stopping_leader_transfers_the_leadership_first() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let first = cluster.leader(1);
    assert_eq!(cluster.leader(first), first);
    daemons.remove(usize::from(first) - 1).stop(Signal::SIGTERM);
    let log = cluster.log(first);
    assert!(log.contains("transferred the leadership"), "{log}");
    let alive = others(first);
    cluster.until_all_groups_owned(alive[0], &alive);
    assert_ne!(cluster.leader(alive[0]), first);
}

#[test]
fn different_pools_prevent_a_start_and_different_secrets_cause_a_warning() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    daemons.remove(2).stop(Signal::SIGTERM);

    cluster.configure(3, &[1, 2, 3], "100.64.9.0/24", "");
    assert_eq!(cluster.start(3).end(), Some(1));
    let log = cluster.log(3);
    assert!(log.contains("has different pools: use the same [[pool]] name"), "{log}");
    let logged = format!("{}{}", cluster.log(1), cluster.log(2));
    assert!(logged.contains("node 3 has different pools"), "{logged}");

    cluster.configure(3, &[1, 2, 3], POOL, "");
    cluster.rewrite(3, |file| file.replace("hunter2", "hunter3"));
    let _third = cluster.start(3);
    // The wait succeeds whether or not node 3 returned before the others took over its tunnel groups.
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
    let named = |node: u8, of: u8| {
        let texts = member(&cluster.status(node), of, "disagreements").to_string();
        texts.contains("has different LACs, policies, filters, users or secrets")
    };
    cluster.until("all name the other secret", || named(1, 3) && named(2, 3) && named(3, 1));
    let shown = text(&cluster.cluster(1, &["status"]).stdout);
    assert!(shown.contains("WARNING: node 3 has different LACs"), "{shown}");
    assert!(!shown.contains("hunter") && !cluster.logs().contains("hunter"));

    cluster.configure(3, &[1, 2, 3], POOL, "");
    cluster.succeed(3, &["reload"]);
    cluster.until("after a reload they agree", || !named(1, 3) && !named(2, 3) && !named(3, 1));
}

#[test]
fn duplicate_node_id_is_refused_and_reported() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    // As if the files of node 3 had been copied to another host.
    let copied = fs::read_to_string(cluster.path("3.toml")).expect("written");
    let dir = cluster.dir.path().display().to_string();
    let copied = copied
        .replace(&format!("{}:", cluster.address(3)), &format!("{}:", cluster.address(4)))
        .replace(&format!("{dir}/3"), &format!("{dir}/4"));
    let file = cluster.path("4.toml");
    fs::write(&file, copied).expect("written");
    fs::set_permissions(file, fs::Permissions::from_mode(0o600)).expect("private");
    let _second = cluster.start(4);
    for node in [1, 2] {
        cluster.until("the others name it", || {
            let texts = member(&cluster.status(node), 3, "disagreements").to_string();
            texts.contains("two processes run as node 3")
        });
    }
    cluster.until("the node reports that it is refused", || {
        cluster.log(4).contains("the peer refused this node; see the peer's log for the reason")
    });
    (1..=3).for_each(|node| cluster.until_all_groups_owned(node, &[1, 2, 3]));
}

#[test]
fn members_can_be_added_and_removed() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    cluster.configure(1, &[1, 2, 4], POOL, "");
    let refused = cluster.run(1, &["reload"]);
    assert!(!refused.status.success(), "{refused:?}");
    let output = text(&refused.stderr);
    assert!(output.contains("node 3 is still a member of the cluster"), "{output}");
    assert_eq!(member(&cluster.status(1), 3, "connected"), true);
    assert_eq!(cluster.status(1)["nodes"].as_array().map(Vec::len), Some(3));
    let reload = |node: u8, members: &[u8], expected: &str| {
        cluster.configure(node, members, POOL, "");
        let reload = cluster.run(node, &["reload"]);
        let output = text(&reload.stdout);
        assert!(output.contains(expected) && !output.contains("needs a restart"), "{reload:?}");
    };
    (1..=3).for_each(|node| reload(node, &[1, 2, 3, 4], "member 4: added"));
    cluster.until("the fourth is missed", || {
        cluster.status(1)["warnings"].to_string().contains("holdfast cluster add 4")
    });
    let refused = cluster.cluster(others(cluster.leader(1))[0], &["add", "4"]);
    assert!(text(&refused.stderr).contains("is unreachable"), "{refused:?}");

    cluster.configure(4, &[1, 2, 3, 4], POOL, "join = true");
    let fourth = cluster.start(4);
    cluster.retry_on_leader(1, &["add", "4"]);
    cluster.until("the node knows that it is a voter", || {
        member(&cluster.status(4), 4, "membership") == "voter"
    });
    cluster.retry_on_leader(1, &["undrain", "4"]);
    cluster.until("it owns groups", || member(&cluster.status(2), 4, "groups").as_u64() > Some(0));
    cluster.until_all_groups_owned(2, &[1, 2, 3, 4]);

    cluster.retry_on_leader(1, &["remove", "4"]);
    cluster.until_all_groups_owned(2, &[1, 2, 3]);
    assert_eq!(member(&cluster.status(cluster.leader(1)), 4, "membership"), "none");
    drop(fourth);
    for node in 1..=3 {
        cluster
            .until("the node sees the removal", || member(&cluster.status(node), 4, "membership") == "none");
        reload(node, &[1, 2, 3], "member 4: removed");
    }
    cluster.until("nothing is left of it", || {
        (1..=3).all(|node| cluster.status(node)["warnings"] == serde_json::json!([]))
    });

    // Ask the leader to remove itself. It transfers the leadership first.
    let leader = cluster.leader(1);
    let rest = others(leader);
    cluster.succeed(leader, &["cluster", "remove", &leader.to_string()]);
    cluster.until_all_groups_owned(rest[0], &rest);
    drop(daemons);
}

#[test]
fn node_that_lost_its_disk_can_be_replaced_as_its_log_advises() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let lost = others(cluster.leader(1))[0];
    daemons.remove(usize::from(lost) - 1).stop(Signal::SIGKILL);
    fs::remove_dir_all(cluster.path(&lost.to_string())).expect("the data directory");
    assert_eq!(cluster.start(lost).end(), Some(1));
    let log = cluster.log(lost);
    assert!(log.contains("its disk was lost") && log.contains("join = true"), "{log}");
    let alive = others(lost);
    cluster.until_all_groups_owned(alive[0], &alive);

    // Follow the log's advice: remove the node, and add it as a new member.
    cluster.retry_on_leader(alive[0], &["remove", &lost.to_string()]);
    let members = [alive[0], alive[1], 4];
    for node in &alive {
        cluster.until("the node sees the removal", || {
            member(&cluster.status(*node), lost, "membership") == "none"
        });
        cluster.configure(*node, &members, POOL, "");
        cluster.succeed(*node, &["reload"]);
    }
    cluster.configure(4, &members, POOL, "join = true");
    daemons.push(cluster.start(4));
    cluster.retry_on_leader(alive[0], &["add", "4"]);
    cluster.retry_on_leader(alive[0], &["rebalance"]);
    cluster.until("it owns groups", || member(&cluster.status(alive[0]), 4, "groups").as_u64() > Some(0));
    cluster.until_all_groups_owned(alive[1], &members);
    cluster.until("no warning is left", || cluster.status(alive[1])["warnings"] == serde_json::json!([]));
}

#[test]
fn rebalance_waits_for_a_member_that_pauses_briefly() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    let leader = cluster.leader(1);
    let paused = others(leader)[0];
    let daemon = &daemons[usize::from(paused) - 1];
    daemon.signal(Signal::SIGSTOP).expect("it runs");
    cluster.until_all_groups_owned(leader, &others(paused));

    let rebalance = Process::start(&mut cluster.command_on(leader, &["cluster", "rebalance"]));
    cluster.until("the command has arrived", || cluster.log(leader).contains("rebalance"));
    daemon.signal(Signal::SIGCONT).expect("it runs");
    assert_eq!(rebalance.end(), Some(0));
    cluster.until_balanced(leader, &[1, 2, 3]);
}

#[test]
fn empty_nodes_wait_for_a_member_with_data_and_then_join_it() {
    let cluster = crate::members::finalize::standalone();
    let standalone = cluster.start(1);
    cluster.until("the node runs", || cluster.run(1, &["status"]).status.success());
    cluster.configure_three("");
    let _empty = [2, 3].map(|node| cluster.start(node));
    let says = |node: u8, words: &str| {
        let status = cluster.run(node, &["status"]);
        String::from_utf8_lossy(&status.stderr).contains(words)
    };
    cluster
        .until("both wait for node 1 alone", || says(2, "node 1 is missing") && says(3, "node 1 is missing"));
    standalone.stop(Signal::SIGTERM);
    let _first = cluster.start(1);
    ["2", "3"].into_iter().for_each(|node| cluster.retry_on_leader(1, &["add", node]));
    assert_eq!([2, 3].map(|node| cluster.leader(node)), [cluster.leader(1); 2]);
    assert_eq!(member(&cluster.status(3), 1, "groups"), member(&cluster.status(1), 1, "groups"));
}
