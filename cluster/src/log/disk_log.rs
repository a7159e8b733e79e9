//! The Raft log on disk: segments, spare segments and snapshots in one directory. The `startup_replay` module
//! reads them at start-up.

use std::collections::VecDeque;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use prost::Message;
use raft::eraftpb::{ConfState, Entry, HardState};

use super::disk::{Disk, DiskFile, SystemDisk};
use super::entry_index::{EntryCollector, EntryIndex, EntryLocation};
use super::error::LogError;
use super::frame::{self, FRAME_HEADER_OCTETS, RecordKind};
use super::segment::{HEADER_OCTETS, Segment};
use super::snapshot_file::{self, SnapshotFile};
use super::spare_segments::SpareSegments;
use super::startup_replay::{self, RecoveredLog};
use super::{LogSizes, LogStore, Recovery, SnapshotMeta, data_dir_lock};
use crate::limits::{RECORD_OCTETS_MAX, SEGMENT_OCTETS, SNAPSHOT_LOG_OCTETS_MIN, SPARE_SEGMENTS};
use crate::log_records::SegmentStart;
use crate::table::{RestoreError, TableImage};

/// If a snapshot is at least this large, [`close_in_background`] frees the files that it replaces.
const LARGE_SNAPSHOT_BYTES: u64 = 8 << 20;
/// Pause between freeing two files, which gives the disk time for the log's syncs.
const CLOSE_PAUSE: Duration = Duration::from_millis(100);

/// The size parameters and the file system of a [`DiskLog`].
#[derive(Clone, Debug)]
pub struct DiskLogOptions {
    /// The size of a segment in bytes.
    pub segment_octets: u64,
    /// The number of preallocated segment files that keep the log writable on a full disk.
    pub spares: usize,
    /// Minimum size of the log before a snapshot is taken, in bytes.
    pub snapshot_octets_min: u64,
    /// The file system.
    pub disk: Arc<dyn Disk>,
}

impl Default for DiskLogOptions {
    fn default() -> Self {
        Self {
            segment_octets: SEGMENT_OCTETS,
            spares: SPARE_SEGMENTS,
            snapshot_octets_min: SNAPSHOT_LOG_OCTETS_MIN,
            disk: Arc::new(SystemDisk),
        }
    }
}

/// A segment that is no longer written to.
#[derive(Debug)]
pub(super) struct SealedSegment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    /// The highest log index in the segment.
    pub(super) last_index: u64,
}

/// A snapshot being written.
#[derive(Debug)]
struct SnapshotJob {
    meta: SnapshotMeta,
    result: Receiver<Result<u64, LogError>>,
    thread: JoinHandle<()>,
}

/// The Raft log in a data directory.
#[derive(Debug)]
pub struct DiskLog {
    dir: PathBuf,
    options: DiskLogOptions,
    /// 0 if the log has not been bootstrapped yet.
    node_id: u64,
    first_members: ConfState,
    hard_state: HardState,
    /// The hard state that was last written. Its commit index may lag behind.
    written_hard_state: HardState,
    snapshot: SnapshotMeta,
    snapshot_file: Option<SnapshotFile>,
    locations: EntryIndex,
    sealed: VecDeque<SealedSegment>,
    /// `None` until `bootstrap`.
    active: Option<Segment>,
    /// The highest index in the active segment.
    active_last_index: u64,
    /// Frames not written yet.
    buffer: Vec<u8>,
    spares: SpareSegments,
    bytes_since_snapshot: u64,
    job: Option<SnapshotJob>,
    recovery: Recovery,
    /// The lock on the data directory, held while the log is open.
    _lock: File,
}

impl DiskLog {
    /// Opens the log in a directory, creating the directory if necessary.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        Self::open_with(dir, DiskLogOptions::default())
    }

    /// Opens the log with custom sizes or a custom file system.
    pub fn open_with(dir: &Path, options: DiskLogOptions) -> Result<Self, LogError> {
        let lock = data_dir_lock::lock(dir)?;
        let found = startup_replay::recover(dir, &options)?;
        let RecoveredLog { node_id, first_members, hard_state, snapshot, snapshot_file, locations, .. } =
            found;
        let mut log = Self {
            dir: dir.to_path_buf(),
            options,
            node_id,
            first_members,
            written_hard_state: hard_state,
            hard_state,
            snapshot,
            snapshot_file,
            locations,
            sealed: found.sealed,
            active: found.active,
            active_last_index: found.active_last_index,
            buffer: Vec::new(),
            spares: found.spares,
            bytes_since_snapshot: found.bytes,
            job: None,
            recovery: found.recovery,
            _lock: lock,
        };
        if found.superseded {
            log.void_earlier_entries(log.snapshot.index, log.snapshot.term)?;
        }
        Ok(log)
    }

    /// Writes an empty entry with the index and term of an installed snapshot. Recovery then discards all entries that
    /// were written before it, and keeps all later ones, even if a crash has left the old segments on disk.
    fn void_earlier_entries(&mut self, index: u64, term: u64) -> Result<(), LogError> {
        let marker = Entry { index, term, ..Entry::default() };
        self.write(RecordKind::Entry, &marker.encode_to_vec())?;
        self.flush()
    }

    fn active(&mut self) -> &mut Segment {
        self.active.as_mut().expect("raft writes after bootstrap only")
    }

    /// Appends a framed record to the write buffer, first starting a new segment if the active one is full.
    /// Returns the record's offset and segment number.
    fn write(&mut self, kind: RecordKind, record: &[u8]) -> Result<(u64, u64), LogError> {
        let octets = frame::framed_size(record.len()) as u64;
        let smallest = self.options.segment_octets - HEADER_OCTETS;
        if record.len() > RECORD_OCTETS_MAX || octets > smallest / 2 {
            return Err(LogError::RecordTooLarge { octets: record.len() });
        }
        let buffered = self.buffer.len() as u64;
        if self.active().free_bytes() < buffered + octets {
            self.rotate_segment()?;
        }
        let Segment { number, end, .. } = *self.active();
        let offset = end + self.buffer.len() as u64 + FRAME_HEADER_OCTETS as u64;
        frame::write(&mut self.buffer, number, kind, end, record);
        self.bytes_since_snapshot += octets;
        Ok((offset, number))
    }

    /// Seals the active segment and begins the next one.
    fn rotate_segment(&mut self) -> Result<(), LogError> {
        self.flush()?;
        let full = self.active.take().expect("raft writes after bootstrap only");
        let Segment { number, path, file, end, .. } = full;
        self.sealed.push_back(SealedSegment { number, path, file, last_index: self.active_last_index });
        self.begin_segment(number + 1, end)
    }

    fn begin_segment(&mut self, number: u64, previous_end: u64) -> Result<(), LogError> {
        let spare = self.spares.take()?;
        let path = startup_replay::segment_path(&self.dir, number);
        let disk = &*self.options.disk;
        self.active = Some(Segment::begin(disk, &spare, path, number, previous_end)?);
        disk.sync_folder(&self.dir).map_err(LogError::io("sync", &self.dir))?;
        self.active_last_index = 0;
        self.write_start()
    }

    /// Writes the segment's first record, which repeats the state that must survive the deletion of earlier
    /// segments.
    fn write_start(&mut self) -> Result<(), LogError> {
        let start = SegmentStart {
            hard_state: self.hard_state.encode_to_vec(),
            members: self.first_members.encode_to_vec(),
            node_id: self.node_id,
        };
        self.written_hard_state = self.hard_state;
        self.write(RecordKind::Start, &start.encode_to_vec())?;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), LogError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let buffer = std::mem::take(&mut self.buffer);
        self.active().append(&buffer)?;
        self.buffer = buffer;
        self.buffer.clear();
        Ok(())
    }

    fn read_entry(&self, index: u64, location: &EntryLocation) -> Result<Entry, LogError> {
        let sealed = self.sealed.iter().find(|sealed| sealed.number == location.segment);
        let active = self.active.as_ref().filter(|active| active.number == location.segment);
        let (file, path) = match (sealed, active) {
            (Some(sealed), _) => (&sealed.file, &sealed.path),
            (None, Some(active)) => (&active.file, &active.path),
            (None, None) => {
                let path = startup_replay::segment_path(&self.dir, location.segment);
                return Err(LogError::damaged(&path, location.offset, "the segment is missing"));
            }
        };
        let mut octets = vec![0; location.octets as usize];
        file.read_at(&mut octets, location.offset).map_err(LogError::io("read", path))?;
        let entry = Entry::decode(octets.as_slice());
        match entry {
            Ok(entry) if entry.index == index && entry.term == location.term => Ok(entry),
            _ => Err(LogError::damaged(path, location.offset, "the expected entry is not at this offset")),
        }
    }

    /// Switches to a newly written snapshot, and deletes the segments that it covers and the previous
    /// snapshot.
    fn switch_to_snapshot(&mut self, meta: SnapshotMeta, octets: u64) -> Result<(), LogError> {
        self.flush()?;
        let path = snapshot_file::path(&self.dir, meta.index);
        self.locations.compact(meta.index);
        let mut obsolete = Vec::new();
        while self.sealed.front().is_some_and(|sealed| sealed.last_index <= meta.index) {
            obsolete.extend(self.sealed.pop_front().map(|sealed| sealed.path));
        }
        let file = SnapshotFile { path, number: meta.index, octets };
        if let Some(old) = self.snapshot_file.replace(file)
            && old.number != meta.index
        {
            obsolete.push(old.path);
        }
        let defers = octets >= LARGE_SNAPSHOT_BYTES && !self.reserve_in_use();
        let open = |path: &PathBuf| self.options.disk.open(path).ok();
        let held = obsolete.iter().filter(|_| defers).filter_map(open).collect();
        obsolete.iter().try_for_each(|path| self.remove(path))?;
        close_in_background(held);
        self.snapshot = meta;
        self.options.disk.sync_folder(&self.dir).map_err(LogError::io("sync", &self.dir))
    }

    /// Removes an unused snapshot file, because it contains personal data. If that fails, the next start
    /// removes it.
    fn discard(&self, path: &Path) {
        let _ = self.options.disk.remove(path);
    }

    fn remove(&self, path: &Path) -> Result<(), LogError> {
        self.options.disk.remove(path).map_err(LogError::io("remove", path))
    }
}

/// Closes removed files one at a time on a background thread. The kernel frees a removed file when it is
/// closed, and for hundreds of megabytes that takes longer than the failure timeout.
fn close_in_background(removed: Vec<Box<dyn DiskFile>>) {
    if !removed.is_empty() {
        let close = || removed.into_iter().for_each(|_file| std::thread::sleep(CLOSE_PAUSE));
        // If no thread can be started, the files are closed here.
        let _ = std::thread::Builder::new().name("log-cleanup".to_owned()).spawn(close);
    }
}

impl LogStore for DiskLog {
    fn bootstrap(&mut self, node_id: u64, members: &ConfState) -> Result<(), LogError> {
        if self.node_id == node_id {
            return Ok(());
        }
        if self.node_id != 0 {
            let path = self.dir.clone();
            return Err(LogError::OtherNode { path, found: self.node_id, expected: node_id });
        }
        self.node_id = node_id;
        self.first_members = members.clone();
        self.snapshot.members = members.clone();
        match self.active {
            // An earlier process created the segment, but exited before writing its first record.
            Some(_) => self.write_start()?,
            None => self.begin_segment(1, 0)?,
        }
        self.sync()
    }

    fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    fn hard_state(&self) -> HardState {
        self.hard_state
    }

    fn snapshot(&self) -> &SnapshotMeta {
        &self.snapshot
    }

    fn last_index(&self) -> u64 {
        self.locations.last_index()
    }

    fn term(&self, index: u64) -> Option<u64> {
        match index == self.snapshot.index {
            true => Some(self.snapshot.term),
            false => self.locations.get(index).map(|location| location.term),
        }
    }

    fn entries(&self, low: u64, high: u64, octets_max: u64) -> Result<Vec<Entry>, LogError> {
        let mut collect = EntryCollector::new(octets_max);
        for index in low..high {
            let entry = match (self.locations.cached(index), self.locations.get(index)) {
                (Some(entry), _) => entry.clone(),
                (None, Some(location)) => self.read_entry(index, location)?,
                (None, None) => break,
            };
            if !collect.add(entry) {
                break;
            }
        }
        Ok(collect.entries)
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), LogError> {
        if self.written_hard_state != self.hard_state {
            self.write(RecordKind::HardState, &self.hard_state.encode_to_vec())?;
            self.written_hard_state = self.hard_state;
        }
        for entry in entries {
            let record = entry.encode_to_vec();
            let (offset, segment) = self.write(RecordKind::Entry, &record)?;
            let location = EntryLocation { term: entry.term, segment, offset, octets: record.len() as u32 };
            self.locations.truncate(entry.index);
            self.locations.push(location, Some(entry.clone()));
            self.active_last_index = self.active_last_index.max(entry.index);
        }
        Ok(())
    }

    fn set_hard_state(&mut self, hard_state: &HardState) -> Result<(), LogError> {
        self.hard_state = *hard_state;
        let written = &self.written_hard_state;
        if (written.term, written.vote) == (hard_state.term, hard_state.vote) {
            return Ok(());
        }
        self.append(&[])
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.flush()
    }

    fn read_snapshot(&self, part: &mut dyn FnMut(&[u8]) -> Result<(), RestoreError>) -> Result<(), LogError> {
        match &self.snapshot_file {
            Some(file) => file.read(&self.options.disk, part).map(|_| ()),
            None => Ok(()),
        }
    }

    fn wants_snapshot(&self) -> bool {
        let LogSizes { log, snapshot } = self.sizes();
        self.job.is_none() && log > self.options.snapshot_octets_min.max(2 * snapshot)
    }

    fn begin_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError> {
        let (sender, result) = channel();
        let (disk, dir, about) = (Arc::clone(&self.options.disk), self.dir.clone(), meta.clone());
        let write = move || {
            let written = snapshot_file::write_image(&*disk, &dir, &about, &image);
            // Free the table image before sending the result. That takes long for a large table, and the log
            // waits for this thread to exit once it has the result.
            drop(image);
            // The log may have been dropped, in which case the result is not needed.
            let _ = sender.send(written);
        };
        let thread = std::thread::Builder::new().name("snapshot".to_owned()).spawn(write);
        let thread = thread.map_err(LogError::io("start a thread for", &self.dir))?;
        self.bytes_since_snapshot = 0;
        self.job = Some(SnapshotJob { meta, result, thread });
        Ok(())
    }

    fn finish_snapshot(&mut self) -> Result<Option<Result<u64, String>>, LogError> {
        let Some(job) = &self.job else {
            return Ok(None);
        };
        let result = match job.result.try_recv() {
            Ok(result) => result,
            Err(TryRecvError::Empty) => return Ok(None),
            Err(TryRecvError::Disconnected) => return Ok(Some(Err(self.join_snapshot_thread()))),
        };
        let meta = job.meta.clone();
        self.join_snapshot_thread();
        match result {
            // A snapshot installed from the leader has superseded this one.
            Ok(_) if meta.index == self.snapshot.index => Ok(None),
            Ok(_) if meta.index < self.snapshot.index => {
                self.discard(&snapshot_file::path(&self.dir, meta.index));
                Ok(None)
            }
            Ok(octets) => {
                let index = meta.index;
                self.switch_to_snapshot(meta, octets)?;
                Ok(Some(Ok(index)))
            }
            Err(error) => Ok(Some(Err(error.to_string()))),
        }
    }

    fn is_writing_snapshot(&self) -> bool {
        self.job.is_some()
    }

    fn seal(&mut self) -> Result<u64, LogError> {
        self.rotate_segment()?;
        self.sync()?;
        // This can exceed the log's last index: a segment may still hold entries that a later leader has
        // overwritten.
        Ok(self.sealed.iter().map(|sealed| sealed.last_index).max().unwrap_or(0))
    }

    fn install_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError> {
        let octets = snapshot_file::write_image(&*self.options.disk, &self.dir, &meta, &image)?;
        self.hard_state.commit = self.hard_state.commit.max(meta.index);
        self.locations = EntryIndex::after(&meta);
        self.bytes_since_snapshot = 0;
        self.rotate_segment()?;
        self.void_earlier_entries(meta.index, meta.term)?;
        for sealed in &mut self.sealed {
            sealed.last_index = 0;
        }
        self.switch_to_snapshot(meta, octets)
    }

    fn maintain(&mut self) -> Result<(), LogError> {
        if let Some(active) = &mut self.active {
            active.sync_marker()?;
        }
        self.spares.refill()
    }

    fn reserve_in_use(&self) -> bool {
        self.spares.in_use()
    }

    fn sizes(&self) -> LogSizes {
        LogSizes {
            log: self.bytes_since_snapshot,
            snapshot: self.snapshot_file.as_ref().map_or(0, |file| file.octets),
        }
    }
}

impl DiskLog {
    fn join_snapshot_thread(&mut self) -> String {
        match self.job.take().map(|job| job.thread.join()) {
            Some(Err(_)) => "the thread that wrote the snapshot panicked".to_owned(),
            _ => String::new(),
        }
    }
}

impl Drop for DiskLog {
    /// Waits for the snapshot thread, so that nothing writes to the directory after it is unlocked.
    fn drop(&mut self) {
        self.join_snapshot_thread();
    }
}
