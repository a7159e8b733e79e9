//! Tests of the Raft log on disk: crashes, torn writes, corruption, format versions, locking and snapshots.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use raft::eraftpb::{ConfState, Entry, HardState};
use tempfile::TempDir;

use super::{DiskLog, DiskLogOptions, LogError, LogStore, SnapshotMeta};
use crate::table::Table;

pub(super) const SEGMENT_BYTES: u64 = 16 * 1024;

pub(super) fn options() -> DiskLogOptions {
    DiskLogOptions {
        segment_octets: SEGMENT_BYTES,
        spares: 2,
        snapshot_octets_min: 8 * 1024,
        ..Default::default()
    }
}

pub(super) fn members() -> ConfState {
    ConfState { voters: vec![1], ..ConfState::default() }
}

fn open(dir: &Path) -> Result<DiskLog, LogError> {
    DiskLog::open_with(dir, options())
}

/// Creates a log with this many synced entries.
fn open_log(entries: u64) -> (TempDir, DiskLog) {
    let dir = TempDir::new().expect("a temporary directory");
    let mut log = open(dir.path()).expect("opens");
    log.bootstrap(1, &members()).expect("bootstraps");
    append(&mut log, 1..=entries);
    (dir, log)
}

fn closed_log(entries: u64) -> TempDir {
    open_log(entries).0
}

pub(super) fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, data: format!("entry {index} of term {term}").into_bytes(), ..Entry::default() }
}

pub(super) fn append(log: &mut DiskLog, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        log.append(&[entry(index, 1)]).expect("appends");
        log.sync().expect("syncs");
    }
}

pub(super) fn indexes(log: &DiskLog) -> Vec<u64> {
    let first = log.snapshot().index + 1;
    let entries = log.entries(first, log.last_index() + 1, u64::MAX).expect("reads");
    entries.iter().map(|entry| entry.index).collect()
}

pub(super) fn segment(dir: &Path, number: u64) -> PathBuf {
    super::startup_replay::segment_path(dir, number)
}

fn copy(from: &Path) -> TempDir {
    let to = TempDir::new().expect("a temporary directory");
    for file in fs::read_dir(from).expect("lists") {
        let file = file.expect("a file");
        fs::copy(file.path(), to.path().join(file.file_name())).expect("copies");
    }
    to
}

/// Returns the end offset of the frames in a cleanly closed segment.
fn end_of(path: &Path) -> u64 {
    let octets = fs::read(path).expect("reads");
    octets.iter().rposition(|octet| *octet != 0).map_or(0, |last| last as u64 + 1)
}

fn flip_bit(path: &Path, offset: u64) {
    let file = fs::OpenOptions::new().read(true).write(true).open(path).expect("opens");
    let mut octet = [0];
    file.read_exact_at(&mut octet, offset).expect("reads");
    file.write_all_at(&[octet[0] ^ 0x10], offset).expect("writes");
}

#[test]
fn synced_data_survives_reopening() {
    let (dir, mut log) = open_log(5);
    log.set_hard_state(&HardState { term: 1, vote: 1, commit: 4 }).expect("notes");
    log.sync().expect("syncs");
    drop(log);

    let log = open(dir.path()).expect("opens");
    assert_eq!(indexes(&log), [1, 2, 3, 4, 5]);
    assert_eq!(log.hard_state(), HardState { term: 1, vote: 1, commit: 4 });
    assert_eq!((log.term(5), log.term(6)), (Some(1), None));
    assert_eq!(log.snapshot().members, members());
    assert_eq!(log.recovery().cut, None);
}

#[test]
fn overlapping_append_durably_replaces_the_tail() {
    let (dir, mut log) = open_log(5);
    log.append(&[entry(3, 2)]).expect("appends");
    log.sync().expect("syncs");
    assert_eq!(indexes(&log), [1, 2, 3]);
    drop(log);
    let log = open(dir.path()).expect("opens");
    assert_eq!(indexes(&log), [1, 2, 3]);
    assert_eq!(log.term(3), Some(2));
}

#[test]
fn log_spans_multiple_segments() {
    let dir = closed_log(1_000);
    let log = open(dir.path()).expect("opens");
    assert_eq!(indexes(&log).len(), 1_000);
    assert!(segment(dir.path(), 3).exists());
}

/// Tears the last, unsynced write at every byte. The synced entries survive, and the torn write is discarded
/// and reported.
#[test]
fn torn_write_at_any_offset_loses_no_synced_data() {
    let dir = closed_log(3);
    // Entry 4's frame is appended to a copy from before that entry, so the sync marker does not cover it.
    let before = copy(dir.path());
    let path = segment(before.path(), 1);
    let start = end_of(&path).next_multiple_of(8);
    let mut log = open(dir.path()).expect("opens");
    append(&mut log, 4..=4);
    drop(log);
    let after = fs::read(segment(dir.path(), 1)).expect("reads");
    let end = end_of(&segment(dir.path(), 1));
    let frame = &after[start as usize..end as usize];

    for length in 0..frame.len() {
        for truncated in [false, true] {
            let dir = copy(before.path());
            let path = segment(dir.path(), 1);
            let file = fs::OpenOptions::new().write(true).open(&path).expect("opens");
            file.write_all_at(&frame[..length], start).expect("writes");
            if truncated {
                file.set_len(start + length as u64).expect("truncates");
            }
            let mut log = open(dir.path()).unwrap_or_else(|error| panic!("{length}: {error}"));
            assert_eq!(indexes(&log), [1, 2, 3], "{length} octets");
            assert_eq!(log.recovery().cut.is_some(), length > 0, "{length} octets");
            append(&mut log, 4..=5);
            drop(log);
            let log = open(dir.path()).expect("opens again");
            assert_eq!((indexes(&log), &log.recovery().cut), (vec![1, 2, 3, 4, 5], &None));
        }
    }
}

#[test]
fn torn_write_is_discarded_even_if_a_later_frame_is_intact() {
    let dir = closed_log(3);
    let before = copy(dir.path());
    let start = end_of(&segment(before.path(), 1)).next_multiple_of(8);
    let mut log = open(dir.path()).expect("opens");
    log.append(&[entry(4, 1), entry(5, 1)]).expect("appends");
    log.sync().expect("syncs");
    drop(log);
    let after = fs::read(segment(dir.path(), 1)).expect("reads");
    let path = segment(before.path(), 1);
    let file = fs::OpenOptions::new().write(true).open(&path).expect("opens");
    file.write_all_at(&after[start as usize..], start).expect("writes");
    flip_bit(&path, start + 30);

    let mut log = open(before.path()).expect("opens");
    assert_eq!(indexes(&log), [1, 2, 3]);
    append(&mut log, 4..=4);
    drop(log);
    assert_eq!(
        indexes(&open(before.path()).expect("opens")),
        [1, 2, 3, 4],
        "the old entry 5 is not restored"
    );
}

/// Corrupts each byte of the active segment's synced frames in turn.
#[test]
fn flipped_bit_in_synced_data_is_reported_as_corruption() {
    let dir = closed_log(3);
    let active = segment(dir.path(), 1);
    for offset in 4096..end_of(&active) {
        flip_bit(&active, offset);
        match open(dir.path()) {
            Err(LogError::Damaged { path, offset: at, .. }) => {
                assert_eq!(path, active);
                assert!(at <= offset && offset - at < 200, "{at} names {offset}");
            }
            other => panic!("octet {offset}: {other:?}"),
        }
        flip_bit(&active, offset);
    }
    assert_eq!(indexes(&open(dir.path()).expect("log is intact")), [1, 2, 3]);
}

#[test]
fn corrupt_or_missing_sealed_segment_is_refused() {
    let dir = closed_log(600);
    assert!(segment(dir.path(), 3).exists());
    flip_bit(&segment(dir.path(), 1), 9_000);
    assert_matches!(open(dir.path()), Err(LogError::Damaged { .. }));
    flip_bit(&segment(dir.path(), 1), 9_000);
    for missing in [1, 2] {
        let dir = copy(dir.path());
        fs::remove_file(segment(dir.path(), missing)).expect("removes");
        assert_matches!(open(dir.path()), Err(LogError::Damaged { .. }), "segment {missing}");
    }
    let message = {
        fs::write(segment(dir.path(), 2), b"nonsense").expect("writes");
        open(dir.path()).expect_err("is damaged").to_string()
    };
    assert!(
        message.contains("offset") && message.contains("Remedy") && message.contains("segment-"),
        "{message}"
    );
}

#[test]
fn newer_file_version_is_reported() {
    let dir = closed_log(0);
    let file = fs::OpenOptions::new().write(true).open(segment(dir.path(), 1)).expect("opens");
    file.write_all_at(&7u32.to_le_bytes(), 8).expect("writes");
    let error = open(dir.path()).expect_err("is newer");
    assert_matches!(error, LogError::NewerVersion { found: 7, .. }, "{error}");
}

#[test]
fn directory_rejects_a_second_process_or_another_node() {
    let (dir, log) = open_log(0);
    match open(dir.path()) {
        Err(LogError::Locked { pid, .. }) => assert_eq!(pid, std::process::id().to_string()),
        other => panic!("{other:?}"),
    }
    drop(log);
    let mut log = open(dir.path()).expect("lock released");
    let error = log.bootstrap(2, &members());
    assert_matches!(error, Err(LogError::OtherNode { found: 1, expected: 2, .. }));
}

#[test]
fn uncreatable_directory_is_reported_as_not_writable() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("file");
    fs::write(&file, b"").expect("writes");
    let error = open(&file.join("data")).expect_err("not a directory");
    assert_matches!(error, LogError::NotWritable { .. }, "{error}");
}

pub(super) fn finish_snapshot(log: &mut DiskLog) -> Result<u64, String> {
    loop {
        if let Some(finished) = log.finish_snapshot().expect("no fatal error") {
            return finished;
        }
        std::thread::yield_now();
    }
}

pub(super) fn table_at(index: u64) -> Table {
    let mut table = Table::new();
    table.skip_to(index);
    table
}

#[test]
fn snapshot_replaces_the_entries_it_covers() {
    let (dir, mut log) = open_log(600);
    assert!(log.wants_snapshot());
    let meta = SnapshotMeta { index: 590, term: 1, members: members() };
    log.begin_snapshot(meta.clone(), table_at(590).image()).expect("begins");
    assert_eq!(finish_snapshot(&mut log), Ok(590));
    assert!(!log.wants_snapshot());
    assert!(!segment(dir.path(), 1).exists());
    append(&mut log, 601..=605);
    drop(log);

    let log = open(dir.path()).expect("opens");
    assert_eq!(log.snapshot(), &meta);
    assert_eq!(indexes(&log), (591..=605).collect::<Vec<_>>());
    let mut octets = 0;
    log.read_snapshot(&mut |part| {
        octets += part.len();
        Ok(())
    })
    .expect("reads");
    assert!(octets > 0);
    assert_eq!(log.term(590), Some(1));
}

#[test]
fn partial_snapshot_is_ignored_and_corrupt_one_refused() {
    let dir = closed_log(10);
    fs::write(dir.path().join("snapshot-00000000000000000009.tmp"), b"half").expect("writes");
    let mut log = open(dir.path()).expect("opens");
    assert_eq!(indexes(&log).len(), 10);
    let meta = SnapshotMeta { index: 9, term: 1, members: members() };
    log.begin_snapshot(meta, table_at(9).image()).expect("begins");
    assert_eq!(finish_snapshot(&mut log), Ok(9));
    drop(log);
    let path = super::snapshot_file::path(dir.path(), 9);
    for offset in 0..fs::metadata(&path).expect("there").len() {
        flip_bit(&path, offset);
        let error = open(dir.path()).expect_err("is damaged");
        let known = matches!(error, LogError::Damaged { .. } | LogError::NewerVersion { .. });
        assert!(known, "octet {offset}: {error}");
        flip_bit(&path, offset);
    }
    assert_eq!(open(dir.path()).expect("log is intact").snapshot().index, 9);
}

#[test]
fn a_snapshot_from_the_leader_replaces_everything() {
    let (dir, mut log) = open_log(10);
    let meta = SnapshotMeta { index: 1_000, term: 3, members: members() };
    log.install_snapshot(meta, table_at(1_000).image()).expect("installs");
    assert_eq!((log.last_index(), log.term(1_000)), (1_000, Some(3)));
    log.append(&[entry(1_001, 3)]).expect("appends");
    log.sync().expect("syncs");
    drop(log);
    let log = open(dir.path()).expect("opens");
    assert_eq!((log.snapshot().index, indexes(&log)), (1_000, vec![1_001]));
}

#[test]
fn entries_after_an_interrupted_snapshot_installation_survive_a_restart() {
    let (directory, mut log) = open_log(10);
    let crashed = copy(directory.path());
    let meta = SnapshotMeta { index: 5, term: 3, members: members() };
    log.install_snapshot(meta, table_at(5).image()).expect("installs");
    // The crash leaves the new snapshot beside the old segment, whose entry 5 has another term.
    let [from, to] = [&directory, &crashed].map(|dir| super::snapshot_file::path(dir.path(), 5));
    fs::copy(from, to).expect("copies");

    let mut log = open(crashed.path()).expect("opens");
    assert_eq!(log.last_index(), 5);
    log.append(&[entry(6, 3)]).expect("appends");
    log.sync().expect("syncs");
    drop(log);
    let log = open(crashed.path()).expect("opens");
    assert_eq!((indexes(&log), log.term(6)), (vec![6], Some(3)));
}

/// Copies the directory while the log is open, to simulate a process killed without flushing or closing
/// anything.
#[test]
fn synced_entries_survive_a_process_kill() {
    let (dir, mut log) = open_log(0);
    for index in 1..=400 {
        log.append(&[entry(index, 1)]).expect("appends");
        if index % 3 == 0 {
            log.sync().expect("syncs");
        }
        let left = copy(dir.path());
        let found = open(left.path()).expect("opens");
        let synced = index - index % 3;
        assert!((synced..=index).contains(&found.last_index()), "{index}: {}", found.last_index());
        assert_eq!(found.recovery().cut, None);
    }
    assert!(segment(dir.path(), 2).exists());
}
