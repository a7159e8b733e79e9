//! Tests that a node with a full disk hands its tunnel groups (the sets of tunnels that it owns) to other
//! nodes, with real processes and a small tmpfs. Needs root.

#[allow(dead_code, reason = "the tests of the cluster use all of it")]
#[path = "cluster/fixture.rs"]
mod fixture;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::thread;

use fixture::{TestCluster, member, stop_all, text};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;

/// Enough for five log segments, the counter files, and some space to fill.
const SIZE: &str = "size=112m";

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
    let mut file = File::create(dir.join("filler")).expect("created");
    while file.write_all(&[0; 65_536]).is_ok() {}
}

fn owned_groups(cluster: &TestCluster, via: u8, of: u8) -> Option<u64> {
    member(&cluster.status(via), of, "groups").as_u64()
}

#[test]
#[ignore = "needs root: run by the test command"]
fn node_with_a_full_disk_owns_no_groups_and_does_not_lead() {
    let test = thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNS).expect("root");
        mount(&["--make-rprivate", "/"]);
        let cluster = TestCluster::new();
        let dir = cluster.path("1");
        fs::create_dir(&dir).expect("created");
        mount(&["-t", "tmpfs", "-o", SIZE, "tmpfs", &dir.display().to_string()]);
        stop_all(cluster.start_three(), Signal::SIGKILL);
        fill_disk(&dir);
        // Node 1 still owns its groups, and starts an election before the others.
        let daemons = [1, 2, 3].map(|node| cluster.start(node));
        cluster.until_all_groups_owned(2, &[2, 3]);
        cluster.until("another node leads", || [2, 3].contains(&cluster.leader(2)));
        assert_eq!(owned_groups(&cluster, 2, 1), Some(0));
        let warnings = cluster.status(3)["warnings"].to_string();
        assert!(warnings.contains("the disk of the data directory of node 1 is full"), "{warnings}");
        let refused = cluster.cluster(2, &["undrain", "1"]);
        assert!(text(&refused.stderr).contains("the disk of node 1 is full"), "{refused:?}");
        assert!(cluster.log(1).contains("free some space"), "{}", cluster.log(1));

        fs::remove_file(dir.join("filler")).expect("removed");
        cluster.until("it has space", || cluster.status(2)["warnings"] == serde_json::json!([]));
        cluster.retry_on_leader(2, &["undrain", "1"]);
        cluster.until_all_groups_owned(2, &[1, 2, 3]);
        assert!(owned_groups(&cluster, 2, 1) > Some(0));
        stop_all(daemons, Signal::SIGKILL);
        let unmounted = Command::new("umount").arg(&dir).status().expect("umount runs");
        assert!(unmounted.success());
    });
    test.join().expect("no failure");
}
