//! What the data directories hold about a subscriber: from a new node's first call until `forget`.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::site::{POOL, SECRET, Site, text};

/// Latin-1, so not UTF-8, and how an operator types it.
const NAME: &[u8] = b"j\xfcrgen@isp.example";
const TYPED: &str = r"j\x{fc}rgen@isp.example";

/// Places a test call at node 1 and hangs up. Returns whether the user was accepted.
fn call(site: &Site, user: &[u8]) -> bool {
    let mut command = site.command(&["call", &site.address(1), "--timeout", "60s", "--user"]);
    command
        .arg(OsStr::from_bytes(user))
        .env("HOLDFAST_CALL_PASSWORD", "pw")
        .env("HOLDFAST_CALL_SECRET", SECRET);
    text(&command.output().expect("the program runs").stdout).contains("100.64.0.")
}

/// The user's past calls; none while the node does not answer.
fn exported(site: &Site, node: u8, user: &str) -> Vec<Value> {
    let output = site.holdfast(&["export", user, "--config", &format!("{node}.toml")]);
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
fn a_forgotten_name_leaves_every_file_of_every_member_even_across_a_restart() {
    let site = Site::new();
    let [_first, _second, third] = site.start_three();
    assert!(!call(&site, NAME), "the user is unknown");
    for node in 1..=3 {
        site.until("the call is exported", || exported(&site, node, TYPED).len() == 1);
        assert!(has_name(&site.path(&format!("{node}/segment-{:020}", 1))));
    }

    let forget = site.holdfast(&["forget", TYPED, "--config", "1.toml"]);
    assert!(text(&forget.stdout).contains("1 call forgotten"), "{forget:?}");
    site.until("node 3 has the command", || !has_name(&site.path("3/history")));
    third.stop(Signal::SIGKILL);
    let _third = site.start(3);
    site.until_whole(3, &[1, 2, 3]);
    for node in 1..=3 {
        site.until("no file has the name", || {
            !has_name(&site.path(&node.to_string()))
        });
        assert!(exported(&site, node, TYPED).is_empty());
    }
}

#[test]
fn the_first_call_of_a_new_node_is_recorded_as_online_until_the_history_is_turned_off() {
    let site = Site::new();
    site.configure(1, &[1], POOL, "");
    let _node = site.start(1);
    site.until_whole(1, &[1]);
    assert!(call(&site, b"257"));
    site.until("the call is exported", || exported(&site, 1, "257").len() == 1);
    let past = exported(&site, 1, "257");
    assert!(past[0]["online_seconds"].is_u64(), "{past:?}");

    site.edit(1, |file| format!("{file}[history]\ndays = 0\n"));
    assert!(exported(&site, 1, "257").is_empty());
    site.until("the history is deleted", || !site.path("1/history").exists());
}
