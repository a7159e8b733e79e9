//! Tests of `holdfast cluster recover`: one node continues after the quorum is permanently lost.

mod pair;
mod repair;

use std::fs;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, member, others, stop_all, text};
use crate::single_call_lac::SingleCallLac;

fn recover(site: &TestCluster, node: u8, more: &[&str]) -> std::process::Output {
    let file = format!("{node}.toml");
    let args = [&["cluster", "recover", "--config", &file], more].concat();
    site.holdfast(&args)
}

#[test]
fn recovered_node_serves_all_sessions_and_lost_nodes_can_rejoin() {
    let site = TestCluster::new();
    let mut daemons: Vec<Process> = site.start_three().into();
    let survivor = others(site.leader(1))[0];
    let lost = others(survivor);
    // The survivor owns one session, and a node that will be lost owns the other.
    let mut own = SingleCallLac::dial(&site, survivor, 1);
    own.until_up();
    let mut theirs = SingleCallLac::dial(&site, lost[0], 2);
    theirs.until_up();
    let sessions = || {
        let listed = site.holdfast(&["sessions", "--config", &format!("{survivor}.toml")]);
        text(&listed.stdout)
    };
    site.until("the survivor knows both", || {
        sessions().contains("257") && sessions().contains("513")
    });

    let running = recover(&site, survivor, &["--force"]);
    assert!(
        text(&running.stderr).contains("is in use by process"),
        "{running:?}"
    );
    let last = daemons.remove(usize::from(survivor) - 1);
    stop_all(daemons, Signal::SIGKILL);
    for node in &lost {
        fs::rename(site.path(&node.to_string()), site.path(&format!("{node}.old"))).expect("their data");
    }
    last.stop(Signal::SIGTERM);

    let plan = recover(&site, survivor, &[]);
    assert_eq!(plan.status.code(), Some(1));
    let said = text(&plan.stdout);
    assert!(
        said.contains("2 sessions") && said.contains("are lost") && !said.contains("Recovery is complete"),
        "{said}"
    );
    assert!(text(&plan.stderr).contains("--force"), "{plan:?}");
    let done = recover(&site, survivor, &["--force"]);
    let said = text(&done.stdout);
    assert!(
        done.status.success() && said.contains("Next steps:"),
        "{said}{}",
        text(&done.stderr)
    );
    let _first = site.start(survivor);
    site.until_all_groups_owned(survivor, &[survivor]);
    own.until_answered();
    theirs.route_to(&site, survivor);
    theirs.until_answered();

    let members = [1, 2, 3];
    let mut added = Vec::new();
    for node in &lost {
        site.configure(*node, &members, POOL, "join = true");
        added.push(site.start(*node));
        site.retry_on_leader(survivor, &["add", &node.to_string()]);
    }
    site.retry_on_leader(survivor, &["rebalance"]);
    site.until_all_groups_owned(lost[0], &members);
    for node in members {
        assert!(member(&site.status(lost[1]), node, "groups").as_u64() > Some(0));
    }
    own.until_answered();
    theirs.until_answered();
}

#[test]
fn old_majority_exits_when_it_reaches_the_recovered_node() {
    let site = TestCluster::new();
    let mut daemons: Vec<Process> = site.start_three().into();
    stop_all(daemons.drain(..), Signal::SIGKILL);
    let done = recover(&site, 1, &["--force"]);
    assert!(done.status.success(), "{}", text(&done.stderr));
    let first = site.start(1);
    site.until_all_groups_owned(1, &[1]);

    let old = [2, 3].map(|node| site.start(node));
    for (node, daemon) in [2, 3].into_iter().zip(old) {
        assert_eq!(daemon.end(), Some(1));
        let log = site.log(node);
        assert!(
            log.contains("the cluster was recovered without this node"),
            "{log}"
        );
    }
    site.until_all_groups_owned(1, &[1]);
    assert!(
        site.log(1)
            .contains("has data from before the cluster was recovered")
    );

    // This time the old majority forms a quorum before the recovered node starts.
    first.stop(Signal::SIGTERM);
    let old = [2, 3].map(|node| site.start(node));
    site.until_all_groups_owned(2, &[2, 3]);
    let _first = site.start(1);
    for daemon in old {
        assert_eq!(daemon.end(), Some(1));
    }
    site.until_all_groups_owned(1, &[1]);
}

#[test]
fn impossible_recovery_is_refused_without_changing_data() {
    let site = TestCluster::new();
    let nothing = recover(&site, 1, &["--force"]);
    assert!(
        text(&nothing.stderr).contains("the data directory does not exist"),
        "{nothing:?}"
    );
    assert!(!site.path("1").exists());
    let mut daemons: Vec<Process> = site.start_three().into();
    daemons.remove(0).stop(Signal::SIGTERM);
    assert_refused_while_quorum_exists(&site);
    stop_all(daemons.drain(..), Signal::SIGTERM);

    let segment = fs::read_dir(site.path("2"))
        .expect("its data")
        .flatten()
        .map(|entry| entry.path())
        .find(|path| path.display().to_string().contains("segment-"))
        .expect("a log");
    let whole = fs::read(&segment).expect("read");
    let mut broken = whole;
    broken[4096 + 40] ^= 0xff;
    fs::write(&segment, &broken).expect("written");
    let damaged = recover(&site, 2, &["--force"]);
    assert!(
        text(&damaged.stderr).contains("is damaged at offset"),
        "{damaged:?}"
    );
    assert_eq!(fs::read(&segment).expect("read"), broken);

    site.configure(1, &[1, 2], POOL, "");
    let nowhere = recover(&site, 1, &["--force"]);
    assert!(
        text(&nowhere.stderr).contains("cannot check whether node 3 is still running"),
        "{nowhere:?}"
    );
    site.configure(1, &[1, 2, 3], POOL, "");
    let done = recover(&site, 1, &["--force", "--json"]);
    let said: serde_json::Value = serde_json::from_slice(&done.stdout).expect("JSON");
    assert_eq!(said["recovered"], true);
    assert_eq!(said["lost"], serde_json::json!([2, 3]));
    let backup = said["backup"].as_str().expect("a folder").to_owned();
    assert!(fs::read_dir(backup).expect("kept").count() > 0);
    let again = recover(&site, 1, &["--force"]);
    assert!(
        text(&again.stderr).contains("already the only voting member of its cluster"),
        "{again:?}"
    );
}

/// Asserts that the stopped node 1 cannot be recovered while the other nodes have a quorum.
fn assert_refused_while_quorum_exists(site: &TestCluster) {
    let refused = recover(site, 1, &["--force"]);
    let said = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{said}");
    assert!(said.contains("the quorum is not lost"), "{said}");
    for node in [2, 3] {
        let answers = format!("node {node} answers at {}:1710", site.address(node));
        assert!(said.contains(&answers), "{said}");
    }
    let begins = |entry: fs::DirEntry| {
        entry
            .file_name()
            .to_string_lossy()
            .starts_with("before-recovery-")
    };
    let folder = fs::read_dir(site.path("1")).expect("its data");
    assert!(!folder.flatten().any(begins), "nothing was written");
    site.until_all_groups_owned(2, &[2, 3]);
}
