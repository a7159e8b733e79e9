//! Opens the Raft log at start-up: checks the newest snapshot and replays the segments in order.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message;
use raft::eraftpb::{ConfState, Entry, HardState};

use super::disk_log::{DiskLogOptions, SealedSegment};
use super::entry_index::{EntryIndex, EntryLocation};
use super::error::LogError;
use super::frame::{Frame, RecordKind};
use super::segment::{self, ScannedSegment, Segment};
use super::snapshot_file::{self, SnapshotFile};
use super::spare_segments::SpareSegments;
use super::{Cut, Recovery, SnapshotMeta};
use crate::log_records::SegmentStart;

/// The state of the log as read from the data directory.
pub(super) struct RecoveredLog {
    pub(super) node_id: u64,
    pub(super) first_members: ConfState,
    pub(super) hard_state: HardState,
    pub(super) snapshot: SnapshotMeta,
    pub(super) snapshot_file: Option<SnapshotFile>,
    pub(super) locations: EntryIndex,
    pub(super) sealed: VecDeque<SealedSegment>,
    pub(super) active: Option<Segment>,
    pub(super) active_last_index: u64,
    pub(super) spares: SpareSegments,
    /// Size of the entries after the snapshot, in bytes.
    pub(super) bytes: u64,
    pub(super) recovery: Recovery,
    /// The segments conflict with the snapshot, because a crash interrupted its installation.
    pub(super) superseded: bool,
}

pub(super) fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("segment-{number:020}"))
}

/// Reads the log from the directory. The only log data ever discarded is a torn write after the last sync.
pub(super) fn recover(dir: &Path, options: &DiskLogOptions) -> Result<RecoveredLog, LogError> {
    let disk = &options.disk;
    // The previous process may have been killed between a rename and its sync. A power cut must not undo that
    // rename after this process has relied on it.
    disk.sync_folder(dir).map_err(LogError::io("sync", dir))?;
    let names = disk.list(dir).map_err(LogError::io("list", dir))?;
    for name in names.iter().filter(|name| name.ends_with(".tmp")) {
        let path = dir.join(name);
        disk.remove(&path).map_err(LogError::io("remove", &path))?;
    }
    let (snapshot_file, snapshot) = newest_snapshot(dir, options, &names)?;
    let (octets, count) = (options.segment_octets, options.spares);
    let spares = SpareSegments::open(Arc::clone(disk), dir, &names, octets, count)?;
    let numbers = file_numbers(&names, "segment-");
    check_no_segment_missing(dir, &numbers, snapshot.index)?;

    let mut replay = LogReplayer::new(snapshot);
    let segments = read_segments(dir, options, &numbers, &mut replay)?;
    let mut found = replay.finish(dir, spares)?;
    found.sealed = segments.sealed;
    found.active = segments.active;
    found.active_last_index = segments.active_last_index;
    found.recovery.cut = segments.cut;
    found.snapshot_file = snapshot_file;
    Ok(found)
}

#[derive(Default)]
struct RecoveredSegments {
    sealed: VecDeque<SealedSegment>,
    active: Option<Segment>,
    active_last_index: u64,
    cut: Option<Cut>,
}

fn read_segments(
    dir: &Path,
    options: &DiskLogOptions,
    numbers: &[u64],
    replay: &mut LogReplayer,
) -> Result<RecoveredSegments, LogError> {
    let mut segments = RecoveredSegments::default();
    for (&number, sealed_end) in numbers.iter().zip(sealed_ends(dir, options, numbers)?) {
        let path = segment_path(dir, number);
        let file = options.disk.open(&path).map_err(LogError::io("open", &path))?;
        let scan = segment::scan(&*file, &path, number, sealed_end)?;
        let last_index = replay.segment(&path, number, &scan)?;
        if sealed_end.is_some() {
            let file = Arc::from(file);
            segments.sealed.push_back(SealedSegment { number, path, file, last_index });
            continue;
        }
        if scan.torn > 0 {
            let (offset, octets) = (scan.end, scan.torn);
            segments.cut = Some(Cut { path: path.clone(), offset, octets });
        }
        let resumed = Segment::resume(file, path, number, &scan, options.segment_octets)?;
        segments.active = Some(resumed);
        segments.active_last_index = last_index;
    }
    Ok(segments)
}

/// Returns each segment's end offset, as recorded in the next segment's header. `None` for the last segment.
fn sealed_ends(dir: &Path, options: &DiskLogOptions, numbers: &[u64]) -> Result<Vec<Option<u64>>, LogError> {
    let mut ends = Vec::new();
    for &number in numbers.iter().skip(1) {
        let path = segment_path(dir, number);
        let file = options.disk.open(&path).map_err(LogError::io("open", &path))?;
        ends.push(Some(segment::previous_end(&*file, &path, number)?));
    }
    ends.push(None);
    Ok(ends)
}

/// Validates and returns the newest snapshot. Deletes older ones, which an interrupted cleanup has left.
fn newest_snapshot(
    dir: &Path,
    options: &DiskLogOptions,
    names: &[String],
) -> Result<(Option<SnapshotFile>, SnapshotMeta), LogError> {
    let mut numbers = file_numbers(names, "snapshot-");
    let Some(number) = numbers.pop() else {
        return Ok((None, SnapshotMeta::default()));
    };
    for old in numbers {
        let path = snapshot_file::path(dir, old);
        options.disk.remove(&path).map_err(LogError::io("remove", &path))?;
    }
    let path = snapshot_file::path(dir, number);
    let size = options.disk.open(&path).and_then(|file| file.size());
    let octets = size.map_err(LogError::io("get the size of", &path))?;
    let file = SnapshotFile { path, number, octets };
    let meta = file.read(&options.disk, &mut |_| Ok(()))?;
    Ok((Some(file), meta))
}

fn file_numbers(names: &[String], prefix: &str) -> Vec<u64> {
    let numbers = names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse().ok());
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers
}

fn check_no_segment_missing(dir: &Path, numbers: &[u64], snapshot: u64) -> Result<(), LogError> {
    if numbers.is_empty() && snapshot > 0 {
        return Err(LogError::damaged(dir, 0, "there is a snapshot but no log segment"));
    }
    match numbers.windows(2).find(|pair| pair[1] != pair[0] + 1) {
        Some(pair) => Err(LogError::damaged(&segment_path(dir, pair[0] + 1), 0, "the file is missing")),
        None => Ok(()),
    }
}

/// Replays the records of the segments.
struct LogReplayer {
    node_id: u64,
    first_members: ConfState,
    hard_state: HardState,
    snapshot: SnapshotMeta,
    locations: EntryIndex,
    bytes: u64,
    /// The first index after a gap in the log. A later overwrite may still close the gap.
    gap: Option<u64>,
    /// The log conflicts with the snapshot that was installed to replace it.
    superseded: bool,
}

impl LogReplayer {
    pub(super) fn new(snapshot: SnapshotMeta) -> Self {
        Self {
            node_id: 0,
            first_members: ConfState::default(),
            hard_state: HardState::default(),
            locations: EntryIndex::after(&snapshot),
            snapshot,
            bytes: 0,
            gap: None,
            superseded: false,
        }
    }

    /// Replays one segment. Returns the highest log index in it.
    fn segment(&mut self, path: &Path, number: u64, scan: &ScannedSegment) -> Result<u64, LogError> {
        let mut last_index = 0;
        for frame in &scan.frames {
            let broken = |error: prost::DecodeError| {
                LogError::damaged(path, frame.record.start as u64, error.to_string())
            };
            let (kind, record) = segment::record(scan, frame);
            match kind {
                RecordKind::Start => self.start(record).map_err(broken)?,
                RecordKind::HardState => self.hard_state = HardState::decode(record).map_err(broken)?,
                RecordKind::Entry => {
                    let entry = Entry::decode(record).map_err(broken)?;
                    last_index = last_index.max(entry.index);
                    self.entry(&entry, number, frame);
                }
                RecordKind::Meta | RecordKind::Part | RecordKind::End => {
                    let offset = frame.record.start as u64;
                    return Err(LogError::damaged(path, offset, "unexpected record type"));
                }
            }
        }
        Ok(last_index)
    }

    fn start(&mut self, record: &[u8]) -> Result<(), prost::DecodeError> {
        let start = SegmentStart::decode(record)?;
        self.node_id = start.node_id;
        self.first_members = ConfState::decode(start.members.as_slice())?;
        self.hard_state = HardState::decode(start.hard_state.as_slice())?;
        Ok(())
    }

    fn entry(&mut self, entry: &Entry, segment: u64, frame: &Frame) {
        let SnapshotMeta { index: base, term, .. } = self.snapshot;
        if entry.index <= base {
            self.superseded = entry.index == base && entry.term != term;
            self.locations.truncate(base + 1);
            self.gap = None;
            return;
        }
        if entry.index > self.locations.last_index() + 1 {
            self.gap.get_or_insert(entry.index);
            return;
        }
        self.gap = None;
        self.locations.truncate(entry.index);
        let octets = frame.record.len() as u32;
        self.bytes += u64::from(octets);
        let location = EntryLocation { term: entry.term, segment, offset: frame.record.start as u64, octets };
        self.locations.push(location, None);
    }

    fn finish(mut self, dir: &Path, spares: SpareSegments) -> Result<RecoveredLog, LogError> {
        if self.superseded {
            self.locations.truncate(self.snapshot.index + 1);
        } else if let Some(index) = self.gap {
            let what = format!("the entries before index {index} are missing");
            return Err(LogError::damaged(dir, 0, what));
        }
        if self.snapshot.index == 0 {
            self.snapshot.members = self.first_members.clone();
        }
        let commit = self.hard_state.commit;
        if commit > self.locations.last_index() && !self.superseded {
            let what = format!("entries up to index {commit} were committed and are missing");
            return Err(LogError::damaged(dir, 0, what));
        }
        self.hard_state.commit = commit.max(self.snapshot.index);
        let recovery = Recovery { snapshot: self.snapshot.index, entries: self.locations.len(), cut: None };
        Ok(RecoveredLog {
            node_id: self.node_id,
            first_members: self.first_members,
            hard_state: self.hard_state,
            snapshot: self.snapshot,
            snapshot_file: None,
            locations: self.locations,
            sealed: VecDeque::new(),
            active: None,
            active_last_index: 0,
            spares,
            bytes: self.bytes,
            recovery,
            superseded: self.superseded,
        })
    }
}
