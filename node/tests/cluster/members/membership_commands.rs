//! Tests of `cluster add`, `remove` and `status` on any node, and of the warnings of a removed node.

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, member, others, stop_all, text};

#[test]
fn removed_node_reports_its_removal_and_can_be_added_again() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let leader = cluster.leader(1);
    let [removed, via] = *others(leader) else { panic!("expected three nodes") };
    let id = removed.to_string();
    // Run the command on a follower.
    cluster.succeed(via, &["cluster", "remove", &id]);
    assert_ne!(member(&cluster.status(via), removed, "membership"), "voter");
    let again = cluster.cluster(via, &["remove", &id]);
    assert!(text(&again.stderr).contains(&format!("node {id} is not a member")), "{again:?}");

    let expected = "this node was removed from the cluster";
    cluster.until("it knows", || cluster.status(removed)["warnings"].to_string().contains(expected));
    let status = cluster.run(removed, &["status"]);
    assert!(text(&status.stdout).contains(expected), "{status:?}");
    cluster.until("the node logs its removal", || cluster.log(removed).contains(expected));

    // The node rejoins without a restart.
    cluster.succeed(via, &["cluster", "add", &id]);
    cluster.until("the node knows that it is a voter again", || {
        let status = cluster.status(removed);
        member(&status, removed, "membership") == "voter"
            && !status["warnings"].to_string().contains(expected)
    });

    // Remove the node while it is stopped.
    daemons.remove(usize::from(removed) - 1).stop(Signal::SIGTERM);
    cluster.retry_on_leader(via, &["remove", &id]);
    let _third = cluster.start(removed);
    cluster.until("it waits to be added", || cluster.log(removed).contains("waiting to be added"));
    for command in [&["cluster", "status"][..], &["sessions"], &["reload"]] {
        let answer = cluster.run(removed, command);
        let stderr = text(&answer.stderr);
        assert_eq!(answer.status.code(), Some(1), "{answer:?}");
        assert!(
            stderr.contains("waiting to be added") && stderr.contains(&format!("holdfast cluster add {id}")),
            "{stderr}"
        );
    }
    cluster.retry_on_leader(via, &["add", &id]);
    cluster.until("it is whole", || member(&cluster.status(removed), removed, "membership") == "voter");
}

#[test]
fn last_member_rides_through_and_a_removed_node_does_not() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let leader = cluster.leader(1);
    let [removed, follower] = *others(leader) else { panic!("expected three nodes") };
    cluster.retry_on_leader(leader, &["remove", &removed.to_string()]);
    cluster.until("it knows", || cluster.log(removed).contains("this node was removed from the cluster"));

    // The leader loses its lease after the removed node, so it is the later one to ride through.
    daemons.remove(usize::from(follower) - 1).stop(Signal::SIGKILL);
    cluster.until("the last member rides through", || cluster.log(leader).contains("riding through"));
    let log = cluster.log(removed);
    assert!(!log.contains("riding through"), "{log}");
}

#[test]
fn status_shows_the_replication_lag_of_each_node() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let number = |node: u8, of: u8, key: &str| member(&cluster.status(node), of, key).as_u64();
    cluster.until("all have applied much the same", || (1..=3).all(|of| number(1, of, "applied") > Some(0)));
    let shown = text(&cluster.cluster(1, &["status"]).stdout);
    assert!(shown.contains("APPLIED") && shown.contains("BEHIND"), "{shown}");
    let stopped = others(cluster.leader(1))[0];
    let via = cluster.leader(1);
    daemons[usize::from(stopped) - 1].signal(Signal::SIGSTOP).unwrap();
    cluster.until("the node that stands still is behind", || number(via, stopped, "behind") > Some(2));
    daemons[usize::from(stopped) - 1].signal(Signal::SIGCONT).unwrap();
    cluster.until("it catches up", || number(via, stopped, "behind") <= Some(1));
    stop_all(daemons.drain(..), Signal::SIGTERM);
}
