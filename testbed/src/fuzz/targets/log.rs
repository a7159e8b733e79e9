//! Fuzz target for a Raft log with damaged files. Opening it must not panic, and must either fail or preserve
//! every entry that was synced well before the end.
//!
//! The input is a list of six-byte edits: file, operation, offset (two bytes), value and length. An edit may
//! recompute the frame checksums, to reach the code behind the checksum test. After that, any outcome except
//! a panic is acceptable.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use holdfast_cluster::Table;
use holdfast_cluster::log::{Disk, DiskFile, DiskLog, DiskLogOptions, LogStore, SnapshotMeta};
use raft::eraftpb::{ConfState, Entry};

/// Segment size in bytes. A few dozen entries fill a segment.
const SEGMENT: u64 = 8192;
/// Entries in the undamaged log; each was made durable before the next was written.
const ENTRIES: u64 = 60;
/// The snapshot holds the entries up to this one.
const SNAPSHOT: u64 = 20;
/// The last entry that must survive. Damage to later entries looks like a torn write.
const LAST_GUARANTEED: u64 = ENTRIES - 2;
const FRAME_HEADER: usize = 24;
const FRAME_MAGIC: [u8; 4] = *b"HfR\xa7";

type Files = BTreeMap<PathBuf, Vec<u8>>;

pub(super) fn run(edits: &[u8]) {
    static UNDAMAGED: OnceLock<Files> = OnceLock::new();
    let mut files = UNDAMAGED.get_or_init(undamaged).clone();
    let mut forged = false;
    for edit in edits.as_chunks::<6>().0 {
        forged |= apply(&mut files, *edit);
    }
    let Ok(log) = open(MemoryDisk::with(files)) else {
        return;
    };
    let entries = log.entries(log.snapshot().index + 1, log.last_index() + 1, u64::MAX);
    let _ = log.read_snapshot(&mut |_| Ok(()));
    if forged {
        return;
    }
    assert!(
        log.last_index() >= LAST_GUARANTEED,
        "durable entries are gone, the last is {}",
        log.last_index()
    );
    if let Ok(entries) = entries {
        for found in entries.iter().filter(|entry| entry.index <= LAST_GUARANTEED) {
            assert_eq!(*found, entry(found.index));
        }
    }
}

/// Applies one edit. Returns whether it recomputed checksums, which accidental damage never does.
fn apply(files: &mut Files, [file, what, high, low, value, length]: [u8; 6]) -> bool {
    let index = usize::from(file) % files.len();
    let Some((path, octets)) = files.iter_mut().nth(index) else {
        return false;
    };
    let at = usize::from(u16::from_be_bytes([high, low])) % octets.len().max(1);
    let end = (at + usize::from(length)).min(octets.len());
    match what % 5 {
        0 => octets[at..].first_mut().into_iter().for_each(|octet| *octet = value),
        1 => octets[at..].first_mut().into_iter().for_each(|octet| *octet ^= value),
        2 => octets[at..end].fill(value),
        3 => octets.truncate(at),
        _ => return fix_checksums(&path.clone(), octets),
    }
    false
}

/// Writes the right checksum into every frame of a file.
fn fix_checksums(path: &Path, octets: &mut [u8]) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let number = name.rsplit('-').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or_default();
    let starts: Vec<_> = octets.windows(4).enumerate().filter(|(_, four)| **four == FRAME_MAGIC).collect();
    let starts: Vec<_> = starts.into_iter().map(|(start, _)| start).collect();
    for start in starts {
        let length =
            octets.get(start + 8..start + 12).and_then(|four| Some(u32::from_le_bytes(*four.first_chunk()?)));
        let end = length.and_then(|length| (start + FRAME_HEADER).checked_add(length as usize));
        let Some(covered) = end.and_then(|end| octets.get(start + 8..end)) else {
            continue;
        };
        let crc = crc32c::crc32c_append(crc32c::crc32c(&number.to_le_bytes()), covered);
        octets[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
    }
    true
}

/// Writes a valid log and returns its files.
fn undamaged() -> Files {
    let disk = MemoryDisk::default();
    let mut log = open(disk.clone()).expect("an empty log opens");
    log.bootstrap(1, &members()).expect("bootstraps");
    for index in 1..=ENTRIES {
        log.append(&[entry(index)]).expect("appends");
        log.sync().expect("syncs");
        if index == SNAPSHOT {
            let mut table = Table::new();
            table.skip_to(index);
            let meta = SnapshotMeta { index, term: 1, members: members() };
            log.begin_snapshot(meta, table.image()).expect("the snapshot starts");
            while log.finish_snapshot().expect("the snapshot is written").is_none() {
                std::thread::yield_now();
            }
        }
    }
    drop(log);
    disk.files()
}

fn entry(index: u64) -> Entry {
    let data = format!("entry {index}").repeat(20).into_bytes();
    Entry { index, term: 1, data, ..Entry::default() }
}

fn members() -> ConfState {
    ConfState { voters: vec![1], ..ConfState::default() }
}

/// Opens the log on an in-memory disk. Only the lock is a real file.
fn open(disk: MemoryDisk) -> Result<DiskLog, holdfast_cluster::log::LogError> {
    let options =
        DiskLogOptions { segment_octets: SEGMENT, spares: 1, snapshot_octets_min: 0, disk: Arc::new(disk) };
    DiskLog::open_with(&log_dir(), options)
}

fn log_dir() -> PathBuf {
    std::env::temp_dir().join("log")
}

/// Files in memory.
#[derive(Clone, Debug, Default)]
struct MemoryDisk(Arc<Mutex<BTreeMap<PathBuf, MemoryFile>>>);

#[derive(Clone, Debug, Default)]
struct MemoryFile(Arc<Mutex<Vec<u8>>>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while locked")
}

impl MemoryDisk {
    fn with(files: Files) -> Self {
        let files = files.into_iter().map(|(path, octets)| (path, MemoryFile(Arc::new(Mutex::new(octets)))));
        Self(Arc::new(Mutex::new(files.collect())))
    }

    fn files(&self) -> Files {
        lock(&self.0).iter().map(|(path, file)| (path.clone(), lock(&file.0).clone())).collect()
    }
}

impl Disk for MemoryDisk {
    fn create(&self, path: &Path, octets: u64) -> io::Result<Box<dyn DiskFile>> {
        let file = MemoryFile(Arc::new(Mutex::new(vec![0; octets as usize])));
        lock(&self.0).insert(path.to_owned(), file.clone());
        Ok(Box::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(lock(&self.0).get(path).ok_or(ErrorKind::NotFound)?.clone()))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = lock(&self.0);
        let file = files.remove(from).ok_or(ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        lock(&self.0).remove(path).map(drop).ok_or(ErrorKind::NotFound.into())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let files = lock(&self.0);
        let inside = files.keys().filter(|path| path.parent() == Some(dir));
        Ok(inside.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn sync_folder(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, octets: &mut [u8], offset: u64) -> io::Result<()> {
        let content = lock(&self.0);
        let start = offset as usize;
        let found = content.get(start..start + octets.len()).ok_or(ErrorKind::UnexpectedEof)?;
        octets.copy_from_slice(found);
        Ok(())
    }

    fn write_at(&self, octets: &[u8], offset: u64) -> io::Result<()> {
        let mut content = lock(&self.0);
        let end = offset as usize + octets.len();
        let length = content.len().max(end);
        content.resize(length, 0);
        content[offset as usize..end].copy_from_slice(octets);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(lock(&self.0).len() as u64)
    }

    fn allocate(&self, octets: u64) -> io::Result<()> {
        let mut content = lock(&self.0);
        let length = content.len().max(octets as usize);
        content.resize(length, 0);
        Ok(())
    }
}
