//! Tests of `cluster add`, `remove` and `status` on any node, and of the warnings of a removed node.

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, member, others, stop_all, text};

#[test]
fn removed_node_reports_its_removal_and_can_be_added_again() {
    let site = TestCluster::new();
    let mut daemons: Vec<Process> = site.start_three().into();
    let leader = site.leader(1);
    let [removed, asked] = *others(leader) else {
        panic!("three nodes")
    };
    let id = removed.to_string();
    // Run the command on a follower.
    let done = site.cluster(asked, &["remove", &id]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    let again = site.cluster(asked, &["remove", &id]);
    assert!(
        text(&again.stderr).contains(&format!("node {id} is not a member")),
        "{again:?}"
    );

    let says = "this node was removed from the cluster";
    site.until("it knows", || {
        site.status(removed)["warnings"].to_string().contains(says)
    });
    let status = site.holdfast(&["status", "--config", &format!("{removed}.toml")]);
    assert!(text(&status.stdout).contains(says), "{status:?}");
    site.until("its log says so", || site.log(removed).contains(says));

    // The node rejoins without a restart.
    let done = site.cluster(asked, &["add", &id]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    site.until("it knows that too", || {
        let status = site.status(removed);
        member(&status, removed, "membership") == "voter" && !status["warnings"].to_string().contains(says)
    });

    // Remove the node while it is stopped.
    daemons.remove(usize::from(removed) - 1).stop(Signal::SIGTERM);
    site.retry_on_leader(asked, &["remove", &id]);
    let _third = site.start(removed);
    site.until("it waits to be added", || {
        site.log(removed).contains("waiting to be added")
    });
    for command in [&["cluster", "status"][..], &["sessions"], &["reload"]] {
        let file = format!("{removed}.toml");
        let answer = site.holdfast(&[command, &["--config", &file]].concat());
        let said = text(&answer.stderr);
        assert_eq!(answer.status.code(), Some(1), "{answer:?}");
        assert!(
            said.contains("waiting to be added") && said.contains(&format!("holdfast cluster add {id}")),
            "{said}"
        );
    }
    site.retry_on_leader(asked, &["add", &id]);
    site.until("it is whole", || {
        member(&site.status(removed), removed, "membership") == "voter"
    });
}

#[test]
fn status_shows_the_replication_lag_of_each_node() {
    let site = TestCluster::new();
    let mut daemons: Vec<Process> = site.start_three().into();
    let number = |node: u8, of: u8, key: &str| member(&site.status(node), of, key).as_u64();
    site.until("all have applied much the same", || {
        (1..=3).all(|of| number(1, of, "applied") > Some(0))
    });
    let shown = text(&site.cluster(1, &["status"]).stdout);
    assert!(shown.contains("APPLIED") && shown.contains("BEHIND"), "{shown}");
    let stopped = others(site.leader(1))[0];
    let asked = site.leader(1);
    daemons[usize::from(stopped) - 1].signal(Signal::SIGSTOP).unwrap();
    site.until("the node that stands still is behind", || {
        number(asked, stopped, "behind") > Some(2)
    });
    daemons[usize::from(stopped) - 1].signal(Signal::SIGCONT).unwrap();
    site.until("it catches up", || number(asked, stopped, "behind") <= Some(1));
    stop_all(daemons.drain(..), Signal::SIGTERM);
}
