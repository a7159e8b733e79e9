//! Tests of a keeper that runs in a thread. In-memory files replace the BPF maps, and a pipe shows whether
//! the keeper still holds its descriptors.

use std::fs::{self, File};
use std::io::{PipeReader, PipeWriter, pipe};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime};

use holdfast_dataplane::SharedSessionState;
use holdfast_dataplane::ledger::{CounterMemoryLayout, SharedMemoryCounters};
use holdfast_io::process::unix_socket;
use holdfast_io::shared_memory::{self, SharedMapping};
use nix::poll::{PollFd, PollFlags, poll};
use tempfile::TempDir;

use super::connection::{ATTENDED, DONE, END, KEEP, KeeperConnection, SHOW, TAKEN};
use super::descriptors::{
    BASE_COUNTERS, DescriptorSet, HOLD, HOOK, LEASE, LEDGER, LOCK, LOOKUP, TOTALS_FILE,
};
use super::process::DescriptorKeeper;

/// How long to wait for an expected event, and how long to check that an event does not happen.
const EVENT_TIMEOUT_MS: u16 = 30_000;
const QUIET_PERIOD_MS: u16 = 200;

/// The events at which the keeper releases everything, even the hooks.
const RELEASES: [fn(&mut KeeperFixture); 4] = [
    |bed| bed.lock_data_directory(),
    |bed| drop(fs::remove_file(bed.dir.path().join(LOCK))),
    |bed| drop(bed.request(END, &DescriptorSet::default())),
    |bed| bed.stop = None,
];

struct KeeperFixture {
    name: String,
    dir: TempDir,
    /// The descriptors given to the keeper, except for the pipe.
    kept: DescriptorSet,
    release_pipe: PipeReader,
    stop: Option<PipeWriter>,
}

impl KeeperFixture {
    /// Starts a keeper, and also returns the daemon's connection to it. The keeper is given the traffic
    /// counters of two processes, each with one packet of 100 bytes.
    fn new() -> (Self, KeeperConnection) {
        let name = format!("holdfast-test-{}", rand::random::<u64>());
        let (keeper, (stopped, stop)) = (DescriptorKeeper::listen(&name).unwrap(), pipe().unwrap());
        std::thread::spawn(move || keeper.serve(stopped.as_fd()));
        let (dir, mut kept) = (tempfile::tempdir().unwrap(), DescriptorSet::default());
        for kind in [LOCK, TOTALS_FILE] {
            kept.add(kind, File::create(dir.path().join(kind)).unwrap());
        }
        kept.add_text(LEASE, &u64::MAX.to_ne_bytes()).unwrap();
        kept.add_text(BASE_COUNTERS, b"holdfast counters 1\na 3 300 1 10\n").unwrap();
        kept.add_text(BASE_COUNTERS, b"holdfast counters 1\na 5 500 1 10\ngone 1 1 1 1\n").unwrap();
        (1..=2).for_each(|process| kept.add(format!("{LEDGER} {process}"), ledger()));
        let ((release_pipe, held), mut given) = (pipe().unwrap(), kept.clone());
        given.add("of a later release", File::from(OwnedFd::from(held)));
        let mut connection = KeeperConnection::connect(&name).unwrap();
        assert_eq!(connection.request(KEEP, &given).unwrap().0, DONE);
        let stop = Some(stop);
        (Self { name, dir, kept, release_pipe, stop }, connection)
    }

    fn request(&self, word: &str, kept: &DescriptorSet) -> (String, DescriptorSet) {
        KeeperConnection::connect(&self.name).unwrap().request(word, kept).unwrap()
    }

    fn releases_within(&self, milliseconds: u16) -> bool {
        poll(&mut [PollFd::new(self.release_pipe.as_fd(), PollFlags::POLLIN)], milliseconds) == Ok(1)
    }

    fn lock_data_directory(&self) {
        self.kept.one(LOCK).unwrap().set_modified(SystemTime::now()).unwrap();
    }

    fn expire_lease(&self) {
        self.kept.one(LEASE).unwrap().write_all_at(&1u64.to_ne_bytes(), 0).unwrap();
    }
}

/// Adds to the keeper's descriptors, and then disconnects like a daemon that exits.
fn add_and_disconnect(mut connection: KeeperConnection, add: impl FnOnce(&mut DescriptorSet)) {
    let mut given = connection.request(SHOW, &DescriptorSet::default()).unwrap().1;
    add(&mut given);
    assert_eq!(connection.request(KEEP, &given).unwrap().0, DONE);
}

fn ledger() -> File {
    let (shape, file) = (CounterMemoryLayout { shards: 1, pairs: 0 }, shared_memory::file(LEDGER).unwrap());
    file.set_len(4096).unwrap();
    let ledger =
        SharedMemoryCounters::new(SharedMapping::of(&file, shape.lines(1)).unwrap().for_good(), shape);
    SharedSessionState::in_ledger(ledger.open("a").unwrap(), Default::default()).count_received(0, 100);
    file
}

#[test]
fn keeper_clears_the_lease_and_saves_counters_whenever_forwarding_ends() {
    let expire: fn(&mut KeeperFixture) = |bed| bed.expire_lease();
    for (number, end) in [expire].into_iter().chain(RELEASES).enumerate() {
        let (mut bed, connection) = KeeperFixture::new();
        drop(connection);
        assert!(!bed.releases_within(QUIET_PERIOD_MS));
        end(&mut bed);
        assert!(bed.releases_within(EVENT_TIMEOUT_MS), "{number}");
        assert_eq!(bed.kept.lease(), Duration::ZERO, "{number}");
        let sums = fs::read_to_string(bed.dir.path().join(TOTALS_FILE)).unwrap();
        assert_eq!(sums, "holdfast counters 1\na 7 700 1 10\n", "{number}");
    }
}

#[test]
fn held_bpf_hooks_outlive_the_lease_until_the_keeper_must_stop() {
    for (number, end) in RELEASES.into_iter().enumerate() {
        let ((mut bed, connection), (link, hook)) = (KeeperFixture::new(), pipe().unwrap());
        add_and_disconnect(connection, |given| {
            given.add(format!("{HOOK} 2 true"), File::from(OwnedFd::from(hook)));
            given.add_text(HOLD, &[]).unwrap();
        });
        bed.expire_lease();
        assert!(bed.releases_within(EVENT_TIMEOUT_MS), "everything else is released");
        bed.release_pipe = link;
        assert!(!bed.releases_within(QUIET_PERIOD_MS), "{number}");
        end(&mut bed);
        assert!(bed.releases_within(EVENT_TIMEOUT_MS), "{number}");
    }
}

#[test]
fn maps_of_a_program_that_stays_attached_are_kept_for_the_next_process() {
    let (bed, connection) = KeeperFixture::new();
    add_and_disconnect(connection, |given| {
        given.add_text(LOOKUP, &[]).unwrap();
        given.add_text(HOLD, &[]).unwrap();
    });
    bed.expire_lease();
    assert!(bed.releases_within(EVENT_TIMEOUT_MS));
    let (_, shown) = bed.request(SHOW, &DescriptorSet::default());
    assert_eq!(shown.lookup_maps().len(), 1);
}

/// Without [`HOLD`], this keeper behaves like that of an older release: it closes everything when the last
/// lease (forwarding deadline) expires.
#[test]
fn endless_lease_stops_an_older_keeper_from_closing_descriptors() {
    let (bed, connection) = KeeperFixture::new();
    add_and_disconnect(connection, |given| given.add_endless_lease().unwrap());
    bed.expire_lease();
    assert!(!bed.releases_within(QUIET_PERIOD_MS));
}

#[test]
fn no_descriptor_is_closed_while_a_daemon_is_connected() {
    let (bed, _line) = KeeperFixture::new();
    bed.expire_lease();
    bed.lock_data_directory();
    assert_eq!(bed.request(SHOW, &DescriptorSet::default()).0, ATTENDED);
    assert!(!bed.releases_within(QUIET_PERIOD_MS));
}

#[test]
fn daemon_that_hangs_at_startup_does_not_extend_the_lease() {
    let ends: [fn(&mut KeeperFixture); 2] = [|bed| bed.expire_lease(), |bed| bed.stop = None];
    for end in ends {
        let (mut bed, connection) = KeeperFixture::new();
        drop(connection);
        let _starting = KeeperConnection::connect(&bed.name).unwrap();
        bed.lock_data_directory();
        assert!(!bed.releases_within(QUIET_PERIOD_MS));
        end(&mut bed);
        assert!(bed.releases_within(EVENT_TIMEOUT_MS));
        assert_eq!(bed.kept.lease(), Duration::ZERO);
    }
}

#[test]
fn stopping_the_keeper_does_not_end_a_running_daemons_lease() {
    let (mut bed, _line) = KeeperFixture::new();
    bed.stop = None;
    assert!(bed.releases_within(EVENT_TIMEOUT_MS));
    assert_eq!(bed.kept.lease(), Duration::from_nanos(u64::MAX));
}

#[test]
fn invalid_partial_or_other_nodes_requests_leave_descriptors_unchanged() {
    let (bed, _line) = KeeperFixture::new();
    let mut others = DescriptorSet::default();
    others.add(LOCK, tempfile::tempfile().unwrap());
    assert_eq!(bed.request(KEEP, &others).0, TAKEN);
    assert!(KeeperConnection::connect(&bed.name).unwrap().request("what", &others).is_err());
    let dying = unix_socket::open().unwrap();
    dying.connect(&unix_socket::address(&bed.name).unwrap()).unwrap();
    unix_socket::send(&dying, LOCK, bed.kept.one(LOCK)).unwrap();
    drop(dying);
    let (_, shown) = bed.request(SHOW, &DescriptorSet::default());
    assert_eq!(shown.0.len(), bed.kept.0.len() + 1);
    assert!(shown.belongs_to(bed.kept.one(LOCK).unwrap()));
}

#[test]
fn timeout_covers_the_whole_reply() {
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
    let error = connection.request(SHOW, &DescriptorSet::default()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}
