//! Tests of a keeper that runs in a thread. In-memory files replace the BPF maps, and a pipe shows whether
//! the keeper still holds its descriptors.

use std::fs::{self, File};
use std::io::{PipeReader, PipeWriter, pipe};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime};

use holdfast_dataplane::SessionShared;
use holdfast_dataplane::ledger::{Ledger, Shape};
use holdfast_io::process::unix_socket;
use holdfast_io::shared_memory::{self, Mapping};
use nix::poll::{PollFd, PollFlags, poll};
use tempfile::TempDir;

use super::connection::{ATTENDED, DONE, END, KEEP, KeeperConnection, SHOW, TAKEN};
use super::descriptors::{BEFORE, HOLD, HOOK, Kept, LEASE, LEDGER, LOCK, SUMS};
use super::process::Keeper;

/// How long to wait for an expected event, and how long to check that an event does not happen.
const PATIENCE_MS: u16 = 30_000;
const A_WHILE_MS: u16 = 200;

struct Bed {
    name: String,
    folder: TempDir,
    /// The descriptors given to the keeper, except for the pipe.
    kept: Kept,
    witness: PipeReader,
    stop: Option<PipeWriter>,
}

impl Bed {
    /// Starts a keeper, and also returns the daemon's connection to it. The deposit has the ledgers of two
    /// processes, each with one packet of 100 bytes.
    fn new() -> (Self, KeeperConnection) {
        let name = format!("holdfast-test-{}", rand::random::<u64>());
        let (keeper, (stopped, stop)) = (Keeper::listen(&name).unwrap(), pipe().unwrap());
        std::thread::spawn(move || keeper.serve(stopped.as_fd()));
        let (folder, mut kept) = (tempfile::tempdir().unwrap(), Kept::default());
        for kind in [LOCK, SUMS] {
            kept.add(kind, File::create(folder.path().join(kind)).unwrap());
        }
        kept.add_text(LEASE, &u64::MAX.to_ne_bytes()).unwrap();
        kept.add_text(BEFORE, b"holdfast counters 1\na 3 300 1 10\n")
            .unwrap();
        kept.add_text(BEFORE, b"holdfast counters 1\na 5 500 1 10\ngone 1 1 1 1\n")
            .unwrap();
        (1..=2).for_each(|process| kept.add(format!("{LEDGER} {process}"), ledger()));
        let ((witness, held), mut given) = (pipe().unwrap(), kept.clone());
        given.add("of a later release", File::from(OwnedFd::from(held)));
        let mut connection = KeeperConnection::connect(&name).unwrap();
        assert_eq!(connection.ask(KEEP, &given).unwrap().0, DONE);
        let stop = Some(stop);
        (
            Self {
                name,
                folder,
                kept,
                witness,
                stop,
            },
            connection,
        )
    }

    fn ask(&self, word: &str, kept: &Kept) -> (String, Kept) {
        KeeperConnection::connect(&self.name)
            .unwrap()
            .ask(word, kept)
            .unwrap()
    }

    fn lets_go_within(&self, milliseconds: u16) -> bool {
        poll(
            &mut [PollFd::new(self.witness.as_fd(), PollFlags::POLLIN)],
            milliseconds,
        ) == Ok(1)
    }

    fn take_folder(&self) {
        self.kept
            .one(LOCK)
            .unwrap()
            .set_modified(SystemTime::now())
            .unwrap();
    }

    fn run_out(&self) {
        self.kept
            .one(LEASE)
            .unwrap()
            .write_all_at(&1u64.to_ne_bytes(), 0)
            .unwrap();
    }
}

fn ledger() -> File {
    let (shape, file) = (
        Shape { shards: 1, pairs: 0 },
        shared_memory::file(LEDGER).unwrap(),
    );
    file.set_len(4096).unwrap();
    let ledger = Ledger::new(Mapping::of(&file, shape.lines(1)).unwrap().for_good(), shape);
    SessionShared::in_ledger(ledger.open("a").unwrap(), Default::default()).count_received(0, 100);
    file
}

#[test]
fn however_forwarding_ends_the_lease_is_over_and_the_sums_are_on_disk() {
    let ends: [fn(&mut Bed); 5] = [
        |bed| bed.run_out(),
        |bed| bed.take_folder(),
        |bed| drop(fs::remove_file(bed.folder.path().join(LOCK))),
        |bed| drop(bed.ask(END, &Kept::default())),
        |bed| bed.stop = None,
    ];
    for (number, end) in ends.into_iter().enumerate() {
        let (mut bed, connection) = Bed::new();
        drop(connection);
        assert!(!bed.lets_go_within(A_WHILE_MS));
        end(&mut bed);
        assert!(bed.lets_go_within(PATIENCE_MS), "{number}");
        assert_eq!(bed.kept.lease(), Duration::ZERO, "{number}");
        let sums = fs::read_to_string(bed.folder.path().join(SUMS)).unwrap();
        assert_eq!(sums, "holdfast counters 1\na 7 700 1 10\n", "{number}");
    }
}

#[test]
fn held_links_outlive_the_lease_but_no_other_end() {
    let ends: [fn(&mut Bed); 4] = [
        |bed| bed.take_folder(),
        |bed| drop(fs::remove_file(bed.folder.path().join(LOCK))),
        |bed| drop(bed.ask(END, &Kept::default())),
        |bed| bed.stop = None,
    ];
    for (number, end) in ends.into_iter().enumerate() {
        let (mut bed, mut connection) = Bed::new();
        let ((link, hook), mut given) = (pipe().unwrap(), connection.ask(SHOW, &Kept::default()).unwrap().1);
        given.add(format!("{HOOK} 2 true"), File::from(OwnedFd::from(hook)));
        given.add_text(HOLD, &[]).unwrap();
        assert_eq!(connection.ask(KEEP, &given).unwrap().0, DONE);
        drop((connection, given));
        bed.run_out();
        assert!(bed.lets_go_within(PATIENCE_MS), "everything else is released");
        bed.witness = link;
        assert!(!bed.lets_go_within(A_WHILE_MS), "{number}");
        end(&mut bed);
        assert!(bed.lets_go_within(PATIENCE_MS), "{number}");
    }
}

/// Without [`HOLD`], this keeper behaves like an older one.
#[test]
fn an_endless_lease_makes_any_keeper_hold_its_descriptors() {
    let (bed, mut connection) = Bed::new();
    let mut given = connection.ask(SHOW, &Kept::default()).unwrap().1;
    given.add_endless_lease().unwrap();
    assert_eq!(connection.ask(KEEP, &given).unwrap().0, DONE);
    drop((connection, given));
    bed.run_out();
    assert!(!bed.lets_go_within(A_WHILE_MS));
}

#[test]
fn nothing_ends_while_a_node_is_there() {
    let (bed, _line) = Bed::new();
    bed.run_out();
    bed.take_folder();
    assert_eq!(bed.ask(SHOW, &Kept::default()).0, ATTENDED);
    assert!(!bed.lets_go_within(A_WHILE_MS));
}

#[test]
fn a_node_that_hangs_while_it_starts_gets_no_more_than_the_lease() {
    let ends: [fn(&mut Bed); 2] = [|bed| bed.run_out(), |bed| bed.stop = None];
    for end in ends {
        let (mut bed, connection) = Bed::new();
        drop(connection);
        let _starting = KeeperConnection::connect(&bed.name).unwrap();
        bed.take_folder();
        assert!(!bed.lets_go_within(A_WHILE_MS));
        end(&mut bed);
        assert!(bed.lets_go_within(PATIENCE_MS));
        assert_eq!(bed.kept.lease(), Duration::ZERO);
    }
}

#[test]
fn a_keeper_that_is_stopped_leaves_a_running_node_its_lease() {
    let (mut bed, _line) = Bed::new();
    bed.stop = None;
    assert!(bed.lets_go_within(PATIENCE_MS));
    assert_eq!(bed.kept.lease(), Duration::from_nanos(u64::MAX));
}

#[test]
fn another_node_half_a_deposit_and_nonsense_change_nothing() {
    let (bed, _line) = Bed::new();
    let mut others = Kept::default();
    others.add(LOCK, tempfile::tempfile().unwrap());
    assert_eq!(bed.ask(KEEP, &others).0, TAKEN);
    assert!(
        KeeperConnection::connect(&bed.name)
            .unwrap()
            .ask("what", &others)
            .is_err()
    );
    let dying = unix_socket::open().unwrap();
    dying.connect(&unix_socket::address(&bed.name).unwrap()).unwrap();
    unix_socket::send(&dying, LOCK, bed.kept.one(LOCK)).unwrap();
    drop(dying);
    let (_, shown) = bed.ask(SHOW, &Kept::default());
    assert_eq!(shown.0.len(), bed.kept.0.len() + 1);
    assert!(shown.is_of(bed.kept.one(LOCK).unwrap()));
}

#[test]
fn an_answer_that_never_ends_times_out_as_a_whole() {
    let name = format!("holdfast-test-{}", rand::random::<u64>());
    let listener = unix_socket::listen(&name).unwrap();
    let mut connection = KeeperConnection::connect(&name).unwrap();
    connection.timeout = Duration::from_millis(200);
    let (keeper, file) = (listener.accept().unwrap().0, tempfile::tempfile().unwrap());
    std::thread::spawn(move || {
        while unix_socket::send(&keeper, "more", Some(&file)).is_ok() {
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    let error = connection.ask(SHOW, &Kept::default()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}
