//! Checks in the system calls of a real daemon that its files would survive a power cut.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use holdfast_host::apt;
use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster};
use crate::subscriber_traffic::PingingLac;

/// The paths that need no sync: the ID of the running process, and the call history, which is only appended to.
const NOT_SYNCED: [&str; 2] = ["lock", "history"];

/// Starts node 1 with one trace file for each thread. With `-D`, the returned process is the daemon itself.
fn start_traced(cluster: &TestCluster) -> Process {
    apt::install_missing(&[("strace", "strace")]).expect("strace is installed");
    fs::create_dir(cluster.path("traces")).expect("created");
    Process::start(
        Command::new("strace")
            .args(["-D", "-ff", "-y", "-z", "-s0", "--seccomp-bpf", "-o", "traces/thread", "-e"])
            .arg("trace=/^(rename.*|mkdir.*|write|fsync|fdatasync)$")
            .args([env!("CARGO_BIN_EXE_holdfast"), "run", "--config", "1.toml"])
            .current_dir(cluster.dir.path())
            .stderr(File::create(cluster.path("1.log")).expect("a log")),
    )
}

/// Returns the paths in `data_dir` whose content or name the thread has changed without a sync.
fn unsynced<'a>(trace: &'a str, data_dir: &Path) -> Vec<&'a Path> {
    let (mut contents, mut names) = (BTreeSet::new(), BTreeSet::new());
    for (call, arguments) in trace.lines().filter_map(|line| line.split_once('(')) {
        let mut paths = arguments.split(['"', '<', '>']).filter(|word| word.starts_with('/'));
        let Some(path) = paths.next_back().map(Path::new) else { continue };
        match call {
            "write" => _ = contents.insert(path),
            "fsync" | "fdatasync" => {
                contents.remove(path);
                names.retain(|name: &&Path| name.parent() != Some(path));
            }
            _ => _ = names.insert(path),
        }
    }
    let needs_sync = |path: &&Path| {
        path.starts_with(data_dir) && !NOT_SYNCED.iter().any(|name| path.starts_with(data_dir.join(name)))
    };
    contents.into_iter().chain(names).filter(needs_sync).collect()
}

#[test]
#[ignore = "needs root: run by the test command"]
fn every_write_and_rename_in_the_data_directory_is_synced() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1], POOL, "[[mediation]]\nname = 'md'\naddress = '127.0.0.1:9'\nheader = 'cisco'");
    let daemon = start_traced(&cluster);
    cluster.until_all_groups_owned(1, &[1]);
    let mut line = PingingLac::dial(&cluster, 1, false);
    line.ping_evenly(&cluster, &[1]);
    assert!(cluster.cluster(1, &["revoke", "pki/node-2.pem"]).status.success());
    for words in ["intercept add 1 --device md --user nobody", "intercept end 1"] {
        cluster.node(1).ask(&Vec::from_iter(words.split(' '))).expect("the order is valid");
    }
    cluster.until("the timeline is written", || cluster.path("1/timeline/process").exists());
    assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));

    let files = fs::read_dir(cluster.path("traces")).expect("a list").flatten();
    let traces = Vec::from_iter(files.map(|file| fs::read_to_string(file.path()).expect("a trace")));
    for name in [
        "segment-",
        "cluster",
        "counters",
        "revoked",
        "compaction-due",
        "timeline/",
        "quality/",
        "intercepts",
    ] {
        let path = cluster.path("1").join(name).display().to_string();
        assert!(traces.iter().any(|trace| trace.contains(&path)), "{name} was not written");
    }
    let at_risk = BTreeSet::from_iter(traces.iter().flat_map(|trace| unsynced(trace, &cluster.path("1"))));
    assert!(at_risk.is_empty(), "a power cut could undo changes of {at_risk:#?}");
}
