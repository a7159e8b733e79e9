//! Tests of the personal data in the data directories, from a new node's first call until `holdfast forget`.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{POOL, TestCluster, text};
use crate::test_lac::{open_tunnel, until_decided};

/// A Latin-1 name that is not valid UTF-8. [`ESCAPED_NAME`] is how an operator enters it.
const NAME: &[u8] = b"j\xfcrgen@isp.example";
const ESCAPED_NAME: &str = r"j\x{fc}rgen@isp.example";

/// Places a call at node 1, and hangs up if the user gets online. Returns whether that happened.
fn call(cluster: &TestCluster, user: &[u8]) -> bool {
    let mut caller = open_tunnel(cluster, 1, 1);
    let id = caller.place_call(1);
    caller.lac.call(id).client.name = user.to_vec();
    until_decided(&mut caller, id);
    let is_online = caller.lac.call(id).client.is_up();
    if is_online {
        caller.hang_up(1);
    }
    is_online
}

/// The user's past calls; none while the node does not answer.
fn exported(cluster: &TestCluster, node: u8, user: &str) -> Vec<Value> {
    let output = cluster.run(node, &["export", user]);
    let export: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    export["past"].as_array().cloned().unwrap_or_default()
}

/// Whether any file below `path` contains [`NAME`]. A file that was removed meanwhile does not.
fn has_name(path: &Path) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| has_name(&entry.path()));
    }
    // The log's files are preallocated, and this test fills only their first pages.
    let bytes = fs::read(path).unwrap_or_default();
    let mut parts = bytes[..bytes.len().min(1 << 20)].windows(NAME.len());
    parts.any(|part| part == NAME)
}

#[test]
fn forget_command_erases_a_user_on_all_members_despite_a_restart() {
    let cluster = TestCluster::new();
    let [_first, _second, third] = cluster.start_three();
    assert!(!call(&cluster, NAME), "the user is unknown");
    for node in 1..=3 {
        cluster.until("the call is exported", || exported(&cluster, node, ESCAPED_NAME).len() == 1);
        assert!(has_name(&cluster.path(&format!("{node}/segment-{:020}", 1))));
    }

    let forget = cluster.run(1, &["forget", ESCAPED_NAME]);
    assert!(text(&forget.stdout).contains("1 call deleted from the history"), "{forget:?}");
    cluster.until("node 3 has the command", || !has_name(&cluster.path("3/history")));
    third.stop(Signal::SIGKILL);
    let _third = cluster.start(3);
    cluster.until_all_groups_owned(3, &[1, 2, 3]);
    for node in 1..=3 {
        cluster.until("no file has the name", || !has_name(&cluster.path(&node.to_string())));
        assert!(exported(&cluster, node, ESCAPED_NAME).is_empty());
    }
}

#[test]
fn forget_command_with_json_output_fails_while_a_member_is_down() {
    let cluster = TestCluster::new();
    let [_first, _second, third] = cluster.start_three();
    let forget = || {
        let output = cluster.run(1, &["forget", ESCAPED_NAME, "--yes", "--json"]);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (output.status.code(), report["missing"].to_string())
    };
    cluster.until("the erasure is complete", || forget() == (Some(0), "[]".into()));
    third.stop(Signal::SIGKILL);
    cluster.until("the erasure fails", || forget() == (Some(1), "[3]".into()));
}

#[test]
fn first_call_is_recorded_and_disabling_the_history_deletes_it() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1], POOL, "");
    let _node = cluster.start(1);
    cluster.until_all_groups_owned(1, &[1]);
    assert!(call(&cluster, b"257"));
    cluster.until("the call is exported", || exported(&cluster, 1, "257").len() == 1);
    let past = exported(&cluster, 1, "257");
    assert!(past[0]["online_seconds"].is_u64(), "{past:?}");

    cluster.edit(1, |file| format!("{file}[history]\ndays = 0\n"));
    assert!(exported(&cluster, 1, "257").is_empty());
    cluster.until("the history is deleted", || !cluster.path("1/history").exists());
}
