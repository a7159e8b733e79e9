//! Tests of a node with a full disk, with real processes and a small tmpfs. Needs root.

#[allow(dead_code, reason = "the tests of the cluster use all of it")]
#[path = "cluster/fixture.rs"]
mod fixture;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::thread;

use fixture::{POOL, TestCluster, member, stop_all, text};
use holdfast_host::process::Process;
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;

/// Enough for five log segments, the counter files, and some space to fill.
const SIZE: &str = "size=112m";
/// Their list takes 17 pages.
const EARLIER_REVOCATIONS: usize = 1_000;

fn mount(args: &[&str]) {
    let status = Command::new("mount").args(args).status().expect("mount runs");
    assert!(status.success(), "mount {args:?}");
}

/// Removes one spare log segment, as if the log had used it, and fills the file system.
fn fill_disk(dir: &Path) {
    let spare = fs::read_dir(dir)
        .expect("the data directory")
        .map(|entry| entry.expect("an entry").path())
        .find(|path| path.display().to_string().contains("spare-"));
    fs::remove_file(spare.expect("a spare segment")).expect("removed");
    fill_free_space(dir);
}

fn fill_free_space(dir: &Path) {
    let mut file = File::create(dir.join("filler")).expect("created");
    while file.write_all(&[0; 65_536]).is_ok() {}
}

fn owned_groups(cluster: &TestCluster, via: u8, of: u8) -> Option<u64> {
    member(&cluster.status(via), of, "groups").as_u64()
}

/// Runs a test in a mount namespace, in which the data directory of node 1 is a small file system.
fn with_small_disk(test: fn(&TestCluster, &Path)) {
    let test = thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNS).expect("root");
        mount(&["--make-rprivate", "/"]);
        let cluster = TestCluster::new();
        let dir = cluster.path("1");
        fs::create_dir(&dir).expect("created");
        mount(&["-t", "tmpfs", "-o", SIZE, "tmpfs", &dir.display().to_string()]);
        test(&cluster, &dir);
        assert!(Command::new("umount").arg(&dir).status().expect("umount runs").success());
    });
    test.join().expect("no failure");
}

/// Starts node 1 as the only member.
fn start_alone(cluster: &TestCluster) -> Process {
    cluster.configure(1, &[1], POOL, "");
    let mut daemon = cluster.start(1);
    cluster.until("the node leads", || {
        assert_eq!(daemon.status(), None, "{}", cluster.log(1));
        cluster.status(1)["leader"] == 1
    });
    daemon
}

#[test]
#[ignore = "needs root: run by the test command"]
fn node_with_a_full_disk_owns_no_groups_and_does_not_lead() {
    with_small_disk(|cluster, dir| {
        stop_all(cluster.start_three(), Signal::SIGKILL);
        fill_disk(dir);
        // Node 1 still owns its groups, and starts an election before the others.
        let daemons = [1, 2, 3].map(|node| cluster.start(node));
        cluster.until_all_groups_owned(2, &[2, 3]);
        cluster.until("another node leads", || [2, 3].contains(&cluster.leader(2)));
        assert_eq!(owned_groups(cluster, 2, 1), Some(0));
        let warnings = cluster.status(3)["warnings"].to_string();
        assert!(warnings.contains("the disk of the data directory of node 1 is full"), "{warnings}");
        let refused = cluster.cluster(2, &["undrain", "1"]);
        assert!(text(&refused.stderr).contains("the disk of node 1 is full"), "{refused:?}");
        assert!(cluster.log(1).contains("free some space"), "{}", cluster.log(1));

        fs::remove_file(dir.join("filler")).expect("removed");
        cluster.until("it has space", || cluster.status(2)["warnings"] == serde_json::json!([]));
        cluster.retry_on_leader(2, &["undrain", "1"]);
        cluster.until_all_groups_owned(2, &[1, 2, 3]);
        assert!(owned_groups(cluster, 2, 1) > Some(0));
        stop_all(daemons, Signal::SIGKILL);
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn node_starts_without_space_for_its_lock_file() {
    with_small_disk(|cluster, dir| {
        start_alone(cluster).stop(Signal::SIGTERM);
        fs::write(dir.join("lock"), "").expect("emptied");
        fill_free_space(dir);
        start_alone(cluster);
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn failed_write_of_the_cluster_id_does_not_prevent_later_starts() {
    with_small_disk(|cluster, dir| {
        let file = dir.join("cluster");
        start_alone(cluster).stop(Signal::SIGTERM);
        fs::remove_file(&file).expect("removed");
        fill_free_space(dir);
        start_alone(cluster);
        assert!(!file.exists(), "an empty file is left");
        fs::remove_file(dir.join("filler")).expect("removed");
        for of_earlier_release in ["", "\0\0\0\0\0"] {
            fs::write(&file, of_earlier_release).expect("written");
            start_alone(cluster);
            assert_eq!(fs::read_to_string(&file).expect("written"), "test\n");
        }
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn revocation_applies_on_a_full_disk_and_is_stored_when_repeated() {
    with_small_disk(|cluster, dir| {
        start_alone(cluster).stop(Signal::SIGTERM);
        // A node deletes small obsolete files soon after its start. The list must not fit into their space.
        let earlier = String::from_iter((0..EARLIER_REVOCATIONS).map(|it| format!("{it:064x} 9 1\n")));
        fs::write(dir.join("revoked"), &earlier).expect("written");
        fill_free_space(dir);
        let _daemon = start_alone(cluster);
        let stored = || fs::read_to_string(dir.join("revoked")).expect("stored");
        let revoke = || cluster.cluster(1, &["revoke", "pki/node-2.pem"]);
        let failed = revoke();
        assert_eq!(cluster.status(1)["revoked"][EARLIER_REVOCATIONS]["node"], 2, "{failed:?}");
        assert!(text(&failed.stderr).contains("the revocation applies, but"), "{failed:?}");
        assert_eq!(stored(), earlier);
        fs::remove_file(dir.join("filler")).expect("removed");
        assert!(revoke().status.success());
        assert_eq!(stored().lines().count(), EARLIER_REVOCATIONS + 1);
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn expired_history_is_deleted_from_a_full_disk() {
    with_small_disk(|cluster, dir| {
        start_alone(cluster).stop(Signal::SIGTERM);
        let [expired, newest] = ["history/0000000001", "history/0000000002"].map(|name| dir.join(name));
        fs::create_dir_all(dir.join("history")).expect("created");
        fs::write(&expired, "HFHIST 1").and_then(|()| fs::write(newest, "")).expect("written");
        fill_free_space(dir);
        start_alone(cluster);
        assert!(!expired.exists(), "{}", cluster.log(1));
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn backup_that_does_not_fit_is_removed() {
    with_small_disk(|_, dir| {
        fs::write(dir.join("segment-1"), "entries").expect("written");
        fill_free_space(dir);
        holdfast_daemon::recovery::back_up(dir).expect_err("the disk is full");
        assert_eq!(fs::read_dir(dir).expect("a list").count(), 2);
    });
}
