//! Stores the measurement series on this node's disk and in its memory. Only the writer's thread changes the
//! files; any thread may read.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, io};

use holdfast_cluster::NodeId;
use holdfast_io::atomic_file;
use holdfast_telemetry::metrics::{Counter, Metrics};
use holdfast_telemetry::throttled;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::file::{self, SeriesFileReader, SeriesFileWriter};
use super::file_retention::{CatalogEntry, FileName, MeasurementFileCatalog, NodeAndHour, Retention};
use super::memory::{BinBuffer, BinsOfPeriod};
use super::query::{BinWindow, SeriesKeyRange};
use super::{BinWidth, MeasurementBin, SeriesKey, TimeSeries};

/// The subdirectory of the data directory that holds the files.
pub(crate) const QUALITY_DIR: &str = "quality";
/// The suffix of a file that no other member has a copy of.
const LOCAL_SUFFIX: &str = ".local";
/// The suffix of a file that is being written.
const TEMP_SUFFIX: &str = ".new";

/// The series that one node stores, by key and then by the node that measured them.
pub(crate) type StoredSeries = BTreeMap<SeriesKey, BTreeMap<NodeId, TimeSeries>>;

/// This node's measurement files, and the bins that are not written yet.
#[derive(Debug)]
pub(crate) struct MeasurementStore {
    dir: PathBuf,
    me: NodeId,
    metrics: Arc<Metrics>,
    /// Held while files are read, so that none is replaced or erased meanwhile. Lock it before `memory`.
    catalog: RwLock<MeasurementFileCatalog>,
    memory: Mutex<BinBuffer>,
    warning: Mutex<Option<String>>,
    is_closing: AtomicBool,
}

impl MeasurementStore {
    /// Creates a store whose catalog is empty until [`Self::load`] is called.
    pub(super) fn new(dir: PathBuf, me: NodeId, metrics: Arc<Metrics>) -> Self {
        Self {
            dir,
            me,
            metrics,
            catalog: RwLock::default(),
            memory: Mutex::default(),
            warning: Mutex::default(),
            is_closing: AtomicBool::new(false),
        }
    }

    /// Lists the files, and deletes unfinished ones.
    pub(super) fn load(&self) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        atomic_file::sync_entry(&self.dir)?;
        let mut found = MeasurementFileCatalog::default();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let text = entry.file_name().to_string_lossy().into_owned();
            let local = text.strip_suffix(LOCAL_SUFFIX);
            if let Some(name) = FileName::parse(local.unwrap_or(&text)) {
                let (bytes, is_local) = (entry.metadata()?.len(), local.is_some());
                found.0.insert(name, CatalogEntry { bytes, is_local });
            } else if text.ends_with(TEMP_SUFFIX) {
                fs::remove_file(entry.path())?;
            }
        }
        *self.catalog_mut() = found;
        Ok(())
    }

    pub(crate) fn catalog(&self) -> RwLockReadGuard<'_, MeasurementFileCatalog> {
        self.catalog.read()
    }

    pub(super) fn memory(&self) -> MutexGuard<'_, BinBuffer> {
        self.memory.lock()
    }

    pub(super) fn directory(&self) -> &std::path::Path {
        &self.dir
    }

    /// Aborts any running merge, which would delay the node's restart. The next process repeats the merge.
    pub(super) fn close(&self) {
        self.is_closing.store(true, Relaxed);
    }

    /// Why measurements are not being stored.
    pub(super) fn warning(&self) -> Option<String> {
        self.warning.lock().clone()
    }

    pub(crate) fn set_warning(&self, warning: Option<String>) {
        *self.warning.lock() = warning;
    }

    /// Reads the series that `range` selects, in bins of this width from `since` on. Damaged files are
    /// skipped and counted.
    pub(super) fn read(&self, range: &SeriesKeyRange, width: BinWidth, since: u64) -> StoredSeries {
        let (catalog, mut held) = (self.catalog(), StoredSeries::new());
        for slice in catalog.slices().into_iter().filter(|slice| slice.end() > since) {
            for name in catalog.sources(slice, width) {
                let take = |key, bytes: &[u8]| {
                    let series = series_within_limit(&mut held, range, key, slice.origin)?;
                    series.read(slice.hour, bytes, width);
                    ControlFlow::Continue(())
                };
                let read = SeriesFileReader::open(&self.path(name, catalog.0[&name]))
                    .and_then(|file| file.scan(&range.keys, take));
                read.unwrap_or_else(|error| self.note_damage(name, &error));
            }
        }
        for block in self.memory().blocks() {
            let _ = block.bins.range(range.keys.clone()).try_for_each(|(key, bin)| {
                let series = series_within_limit(&mut held, range, *key, self.me)?;
                series.add(width.start(block.start), bin.bin(), MeasurementBin::then);
                ControlFlow::Continue(())
            });
        }
        for series in held.values_mut().flat_map(BTreeMap::values_mut) {
            series.0 = series.0.split_off(&width.start(since));
        }
        held
    }

    /// Reads a window of the series with these keys. Opens only the files of the window's hours.
    pub(crate) fn read_keys(&self, keys: &BTreeSet<SeriesKey>, window: &BinWindow) -> StoredSeries {
        let (catalog, mut held, BinWindow { width, starts }) = (self.catalog(), StoredSeries::new(), window);
        let overlaps = |slice: &NodeAndHour| slice.end() > *starts.start() && slice.hour <= *starts.end();
        for slice in catalog.slices().into_iter().filter(overlaps) {
            for name in catalog.sources(slice, *width) {
                let take = |key, bytes: &[u8]| {
                    let series = held.entry(key).or_default().entry(slice.origin).or_default();
                    series.read(slice.hour, bytes, *width);
                };
                let read = SeriesFileReader::open(&self.path(name, catalog.0[&name]))
                    .and_then(|file| file.pick(keys, take));
                read.unwrap_or_else(|error| self.note_damage(name, &error));
            }
        }
        for block in self.memory().blocks() {
            for (key, bin) in keys.iter().filter_map(|key| block.bins.get_key_value(key)) {
                let series = held.entry(*key).or_default().entry(self.me).or_default();
                series.add(width.start(block.start), bin.bin(), MeasurementBin::then);
            }
        }
        for series in held.values_mut().flat_map(BTreeMap::values_mut) {
            series.0.retain(|start, _| starts.contains(start));
        }
        held
    }

    /// Writes the measurements of one 100-second period to a new file (a "part"). Its serial number is at
    /// least `now_ms`, so it exceeds those that this node used before losing a disk.
    pub(super) fn write(&self, block: &Arc<BinsOfPeriod>, now_ms: u64) -> io::Result<()> {
        let slice = NodeAndHour { hour: BinWidth::Hour.start(block.start), origin: self.me };
        let own = self.catalog().0.keys().filter(|name| name.slice == slice).map(|name| name.serial).max();
        let name = FileName { slice, serial: own.map_or(0, |serial| serial + 1).max(now_ms), merged: None };
        let (mut writer, mut bytes) = (SeriesFileWriter::create(&self.temporary_path(self.me))?, Vec::new());
        for (key, bin) in &block.bins {
            bytes.clear();
            TimeSeries([(block.start, bin.bin())].into()).encode(slice.hour, &mut bytes);
            writer.add(*key, &bytes)?;
        }
        let entry = CatalogEntry { bytes: writer.finish()?, is_local: true };
        let mut catalog = self.catalog_mut();
        fs::rename(self.temporary_path(self.me), self.path(name, entry))?;
        catalog.0.insert(name, entry);
        self.discard(block);
        drop(catalog);
        self.sync_directory()
    }

    /// Removes a block from memory.
    pub(crate) fn discard(&self, block: &Arc<BinsOfPeriod>) {
        self.memory().unwritten.retain(|other| !Arc::ptr_eq(other, block));
    }

    /// Merges the files of one node and hour (`slice`) into one file, with one page of each source in memory.
    /// With `wants_copy`, the new file is replicated even if its sources already were.
    pub(super) fn merge(&self, slice: NodeAndHour, width: BinWidth, wants_copy: bool) -> io::Result<()> {
        let catalog = self.catalog();
        let sources: Vec<_> =
            catalog.sources(slice, width).into_iter().map(|name| (name, catalog.0[&name])).collect();
        drop(catalog);
        let mut inputs = Vec::new();
        for (name, entry) in &sources {
            let intact =
                move |record: io::Result<_>| record.map_err(|error| self.note_damage(*name, &error)).ok();
            match SeriesFileReader::open(&self.path(*name, *entry)) {
                Ok(file) => inputs.push(file.into_records().filter_map(intact).peekable()),
                Err(error) if is_unusable(&error) => self.note_damage(*name, &error),
                Err(error) => return Err(error),
            }
        }
        let (mut writer, mut bytes) = (SeriesFileWriter::create(&self.temporary_path(self.me))?, Vec::new());
        while let Some(key) = inputs.iter_mut().filter_map(|input| Some(input.peek()?.0)).min() {
            if self.is_closing.load(Relaxed) {
                return fs::remove_file(self.temporary_path(self.me));
            }
            let mut series = TimeSeries::default();
            for (_, part) in inputs.iter_mut().filter_map(|input| input.next_if(|record| record.0 == key)) {
                series.read(slice.hour, &part, width);
            }
            bytes.clear();
            series.encode(slice.hour, &mut bytes);
            writer.add(key, &bytes)?;
        }
        let name = FileName {
            slice,
            serial: sources.iter().map(|(name, _)| name.serial).max().unwrap_or(0),
            merged: Some(width),
        };
        let entry = CatalogEntry {
            bytes: writer.finish()?,
            is_local: wants_copy || sources.iter().any(|(_, entry)| entry.is_local),
        };
        self.adopt(self.me, name, entry)
    }

    /// Renames the temporary file at [`Self::temporary_path`] to `name`. If a file with that name exists, the
    /// larger one is kept.
    pub(super) fn adopt(&self, writer: NodeId, name: FileName, entry: CatalogEntry) -> io::Result<()> {
        let mut catalog = self.catalog_mut();
        if catalog.0.get(&name).is_some_and(|known| known.bytes > entry.bytes) {
            return fs::remove_file(self.temporary_path(writer));
        }
        fs::rename(self.temporary_path(writer), self.path(name, entry))?;
        catalog.0.insert(name, entry);
        drop(catalog);
        // Sync the directory, because the merged parts are deleted next.
        self.sync_directory()
    }

    /// Records that another member has a copy.
    pub(crate) fn note_copied(&self, name: FileName) -> io::Result<()> {
        let mut catalog = self.catalog_mut();
        let Some(entry) = catalog.0.get_mut(&name) else {
            return Ok(());
        };
        let copied = CatalogEntry { is_local: false, ..*entry };
        fs::rename(self.path(name, *entry), self.path(name, copied))?;
        *entry = copied;
        Ok(())
    }

    pub(super) fn delete(&self, names: &[FileName]) -> io::Result<()> {
        for name in names {
            let mut catalog = self.catalog_mut();
            let Some(entry) = catalog.0.get(name) else {
                continue;
            };
            match fs::remove_file(self.path(*name, *entry)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => catalog.0.remove(name),
            };
        }
        Ok(())
    }

    /// Deletes the files that have expired or have been merged.
    pub(super) fn prune(&self, retention: Retention, now_s: u64) -> io::Result<()> {
        let obsolete = self.catalog().obsolete(retention, now_s);
        self.delete(&obsolete)
    }

    /// Erases the series in a key range from memory and from all files. An unreadable file is deleted,
    /// because it may contain them.
    pub(super) fn erase(&self, keys: &RangeInclusive<SeriesKey>) -> io::Result<()> {
        self.memory().erase(keys);
        let files = self.catalog().0.clone();
        for (name, entry) in files {
            let erased = {
                let _no_readers = self.catalog_mut();
                file::erase(&self.path(name, entry), keys)
            };
            match erased {
                Err(error) if is_unusable(&error) => self.delete(&[name])?,
                erased => erased?,
            }
        }
        // A power cut must not bring back a deleted file that contains the series.
        self.sync_directory()
    }

    pub(super) fn path(&self, name: FileName, entry: CatalogEntry) -> PathBuf {
        self.dir.join(format!("{name}{}", if entry.is_local { LOCAL_SUFFIX } else { "" }))
    }

    /// Returns the temporary path of a file that is being written. `writer` is this node, or the member that
    /// sends a copy.
    pub(crate) fn temporary_path(&self, writer: NodeId) -> PathBuf {
        self.dir.join(format!("{writer}{TEMP_SUFFIX}"))
    }

    fn sync_directory(&self) -> io::Result<()> {
        fs::File::open(&self.dir)?.sync_all()
    }

    fn catalog_mut(&self) -> RwLockWriteGuard<'_, MeasurementFileCatalog> {
        self.catalog.write()
    }

    fn note_damage(&self, name: FileName, error: &io::Error) {
        self.metrics.count(Counter::QualityDamaged);
        throttled!(
            warn,
            "cannot read {name} in {}: {error}; some graphs of lines may have a gap",
            self.dir.display()
        );
    }
}

/// Whether another attempt to read a file would fail too.
fn is_unusable(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
}

/// Returns the series for `key`, keeping only the lowest `range.most` keys. Returns `Break` if `key` is
/// beyond that limit.
fn series_within_limit<'a>(
    held: &'a mut StoredSeries,
    range: &SeriesKeyRange,
    key: SeriesKey,
    origin: NodeId,
) -> ControlFlow<(), &'a mut TimeSeries> {
    if held.len() >= range.most && !held.contains_key(&key) {
        match held.last_entry() {
            Some(last) if *last.key() > key => drop(last.remove()),
            _ => return ControlFlow::Break(()),
        }
    }
    ControlFlow::Continue(held.entry(key).or_default().entry(origin).or_default())
}
