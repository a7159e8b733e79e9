//! Tests that data directories written by releases, with every kind of session, still decode to the same
//! values. `testbed/stored/README.md` describes how they were recorded.

mod decoded;
mod extensions;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use holdfast_cluster::Table;
use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_lns::line_percent_and_overhead::LineRatePolicy;
use holdfast_lns::rows::{ipsec, mppe, terminating};
use holdfast_lns::{rows, tunnel};

/// The archives, and the data directories in each.
const RECORDINGS: [(&str, &[&str]); 9] = [
    ("kinds-11", &["log", "snapshot"]),
    ("ipsec-11", &["log"]),
    ("kinds-12", &["log", "snapshot"]),
    ("kinds-13", &["log", "snapshot"]),
    ("kinds-14", &["log", "snapshot"]),
    ("kinds-15", &["log", "snapshot"]),
    ("kinds-16", &["log", "snapshot"]),
    ("kinds-17", &["log", "snapshot"]),
    ("kinds-50d8bc7", &["log", "snapshot"]),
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

/// For a rollback, the previous release must be able to read what this release writes.
#[test]
fn stored_records_are_valid_and_re_encode_identically() {
    for (name, directories) in RECORDINGS {
        for (_, tunnel) in read(name, directories[0]).tunnels() {
            assert_eq!(tunnel.row().check_encoding(), Ok(()));
            assert_eq!(rewritten_tunnel(tunnel.row()), **tunnel.row());
            for (_, row) in tunnel.sessions() {
                assert_eq!(row.check_encoding(), Ok(()));
                let mut sorted = SessionRow::clone(row);
                sorted.line.sort_by_key(|entry| entry.number);
                assert_eq!(rewritten_session(&sorted), sorted);
            }
        }
    }
}

fn rewritten_tunnel(stored: &TunnelRow) -> TunnelRow {
    let mut row = TunnelRow {
        expected_response: Vec::new(),
        protocol_version: stored.protocol_version & 0xffff,
        sccrq_hash: Vec::new(),
        ..stored.clone()
    };
    row.set_control(stored.control());
    ipsec::store_mode(&mut row, ipsec::mode(stored));
    if let Some(hash) = stored.request_hash() {
        row.set_request_hash(hash);
    }
    if let Some(endpoint) = stored.dialled_endpoint().and(tunnel::dialled_endpoint(stored)) {
        tunnel::store_dialled_endpoint(&mut row, &endpoint);
    }
    row
}

fn rewritten_session(stored: &SessionRow) -> SessionRow {
    let mut row = SessionRow { line: Vec::new(), ..stored.clone() };
    row.set_line_attributes(stored.line_attributes().cloned().collect());
    stored.pseudowire().iter().for_each(|wire| row.set_pseudowire(wire));
    stored.ethernet().iter().for_each(|circuit| row.set_ethernet(circuit));
    LineRatePolicy::store(&mut row, LineRatePolicy::of(stored));
    let Some((before, ppp)) = stored.ppp.as_ref().zip(row.ppp.as_mut()) else {
        return row;
    };
    let opened = before.opened().expect("the session has been open");
    if let Some(cause) = terminating::cause(stored) {
        ppp.set_network_protocols(before.network_protocols().cloned());
        terminating::mark_not_open(&mut row, Some(cause));
    } else if stored.is_ethernet() {
        ppp.open_as_ethernet(opened);
    } else if stored.next_lns.is_some() {
        ppp.open_as_switched(opened);
    } else {
        *ppp =
            rows::ppp_row(&rows::open_link(before), None, Some(before), (opened.table_ms, opened.elapsed_ms));
        mppe::checkpoint(before).iter().for_each(|keys| mppe::store(ppp, keys));
    }
    row
}
