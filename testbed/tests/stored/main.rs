//! Tests that data directories written by releases, with every kind of session, still decode to the same
//! values. `testbed/stored/README.md` describes how they were recorded.

mod decoded;
mod recovery;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use holdfast_cluster::Table;
use holdfast_cluster::commands::{CommandBatch, Raise};
use holdfast_cluster::table::Restore;

/// The archives, and the data directories in each.
const RECORDINGS: [(&str, &[&str]); 10] = [
    ("kinds-11", &["log", "snapshot"]),
    ("ipsec-11", &["log"]),
    ("kinds-12", &["log", "snapshot"]),
    ("kinds-13", &["log", "snapshot"]),
    ("kinds-14", &["log", "snapshot"]),
    ("kinds-15", &["log", "snapshot"]),
    ("kinds-16", &["log", "snapshot"]),
    ("kinds-17", &["log", "snapshot"]),
    ("kinds-50d8bc7", &["log", "snapshot"]),
    ("kinds-18", &["log", "snapshot"]),
];

/// A child process inherits the lock of an open log until its exec. So `tar` must not start while a test reopens a log.
static NO_CHILDREN: Mutex<()> = Mutex::new(());

fn path(name: &str, extension: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("stored/{name}.{extension}"))
}

fn read(name: &str, directory: &str) -> Table {
    let _guard = NO_CHILDREN.lock();
    let unpacked = tempfile::tempdir().expect("a temporary directory");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(path(name, "tgz")).arg(directory).current_dir(&unpacked);
    assert!(tar.status().expect("tar runs").success());
    decoded::open(&unpacked.path().join(directory)).table().clone()
}

#[test]
fn stored_tables_decode_as_they_did_in_the_release_that_wrote_them() {
    for (name, directories) in RECORDINGS {
        let expected = std::fs::read_to_string(path(name, "txt")).unwrap_or_default();
        for directory in directories {
            let found = decoded::table(&read(name, directory));
            if found != expected {
                let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.txt"));
                std::fs::write(&copy, found).expect("the target directory is writable");
                panic!("{directory}/ decodes differently: diff {:?} {copy:?}", path(name, "txt"));
            }
        }
    }
}

#[test]
fn snapshot_of_a_recovered_cluster_is_read() {
    let table = read("recovered-5", "snapshot");
    // The upper half of the generation counts the recoveries.
    assert_eq!((table.version(), table.recovery_id() >> 32), (5, 1));
    assert_eq!((table.tunnel_count(), table.session_count()), (6, 60));
    for (_, tunnel) in table.tunnels() {
        for (_, row) in tunnel.sessions() {
            assert_eq!(row.user().unwrap_or_default(), b"demo");
        }
    }
}

#[test]
fn stored_rows_are_valid_and_survive_the_finalization() {
    for (name, directories) in RECORDINGS {
        let mut table = read(name, directories[0]);
        for (_, tunnel) in table.tunnels() {
            assert_eq!((tunnel.row().check_encoding(), &tunnel.row().original), (Ok(()), &None));
            tunnel.sessions().for_each(|(_, row)| assert_eq!(row.check_encoding(), Ok(())));
        }
        let before = decoded::rows(&table);
        let batch = CommandBatch { commands: vec![Raise { version: 18 }.into()], ..CommandBatch::default() };
        table.apply(table.applied() + 1, batch, &mut Vec::new());
        let mut restore = Restore::default();
        table.image().encode(|part| restore.part(part)).expect("the snapshot decodes");
        assert_eq!(decoded::rows(&restore.finish().expect("the snapshot is complete")), before, "{name}");
    }
}

/// No recording has these fields.
#[test]
fn ipv6_values_of_version_18_keep_their_field_numbers() {
    use holdfast_cluster::records::{Grant, WithheldCause};
    use prost::Message;

    let stored =
        b"\xa2\x01\x18\x0a\x02\x10\x40\x12\x02\x10\x38\x1a\x01a\x22\x01p\x2a\x08\x08\x04\x12\x01v\x1a\x01d";
    let ipv6 = Grant::decode(&stored[..]).expect("a grant").ipv6.expect("IPv6 values");
    assert_eq!((ipv6.further_links[0].length, ipv6.further_delegated[0].length), (64, 56));
    assert_eq!((&*ipv6.aftr_name, &*ipv6.policy), ("a", "p"));
    let withheld = &ipv6.withheld[0];
    assert_eq!((withheld.cause(), &*withheld.value, &*withheld.detail), (WithheldCause::InUse, "v", "d"));
}
