//! Stores the call history in a directory of numbered files, and appends to the last one.
//!
//! A file consists of [`FILE_MAGIC`] and then records. Each record has a 2-byte length and a 4-byte CRC-32C, both
//! little-endian, followed by its data. A crash leaves at most a torn last record, which the next start truncates. The
//! files are not synced, so a power failure loses what the kernel has not written yet. It can also leave a hole before
//! intact records, so readers skip damage, and continue at the next record with a valid checksum.

mod retention;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use holdfast_io::atomic_file::TEMP_EXTENSION;
use holdfast_telemetry::throttled;
use prost::Message;

use super::record::{CallRecord, RecordHead};

pub(crate) use retention::PRUNE_INTERVAL;
pub(super) use retention::Retention;

/// The first bytes of every file. The digit is the format version.
pub(super) const FILE_MAGIC: &[u8; 8] = b"HFHIST 1";
pub(super) const RECORD_HEADER_BYTES: usize = 6;
/// The longest record at which reading continues after damage. It bounds the cost of trying each offset.
const RESYNC_RECORD_BYTES_MAX: usize = 4_096;
/// The file size at which a new file is started.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The longest time span that one file covers, so that expired records are deleted on time.
const DAY_MS: u64 = 24 * 3600 * 1000;

/// Write access to the history files.
#[derive(Debug)]
pub struct HistoryFiles {
    dir: PathBuf,
    file: File,
    number: u64,
    bytes: u64,
    /// The time of the first record in the current file.
    first_ms: Option<u64>,
    /// The time of the oldest record, by file number, or `None` for an empty file. For a file that this
    /// process has neither read nor written, the first record is assumed to be the oldest.
    oldest_ms: BTreeMap<u64, Option<u64>>,
}

impl HistoryFiles {
    /// Opens or creates the history directory, and prepares to append to its last file.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        remove_temp_files(dir)?;
        let number = files(dir)?.last().map_or(1, |(number, _)| *number);
        let mut disk = Self {
            dir: dir.to_owned(),
            file: open_to_append(dir, number)?,
            number,
            bytes: 0,
            first_ms: None,
            oldest_ms: BTreeMap::new(),
        };
        disk.resume()?;
        Ok(disk)
    }

    /// Opens the file `self.number` for appending, and truncates a torn last record. If intact records follow
    /// the damage, keeps the file and starts the next one. Needs no free space, so that a full disk can be pruned.
    fn resume(&mut self) -> io::Result<()> {
        self.file = open_to_append(&self.dir, self.number)?;
        let contents = fs::read(path(&self.dir, self.number))?;
        let mut valid = if contents.starts_with(FILE_MAGIC) { FILE_MAGIC.len() } else { 0 };
        let mut times = Vec::new();
        for (offset, frame) in intact_frames(&contents, FILE_MAGIC.len()) {
            if offset != valid {
                warn_of_damage(&self.dir, self.number, valid as u64);
                self.number += 1;
                return self.resume();
            }
            valid += frame.len();
            times.push(decode_end_time_ms(&frame[RECORD_HEADER_BYTES..]));
        }
        if valid < contents.len() {
            warn_of_damage(&self.dir, self.number, valid as u64);
        }
        self.first_ms = times.first().copied();
        self.oldest_ms.insert(self.number, times.into_iter().min());
        self.file.set_len(valid as u64)?;
        self.bytes = valid as u64;
        Ok(())
    }

    /// Appends records, with one write per file.
    pub fn append(&mut self, mut records: &[CallRecord]) -> io::Result<()> {
        while let Some(first) = records.first() {
            let is_near = |record: &CallRecord, first_ms: u64| record.over_ms.abs_diff(first_ms) <= DAY_MS;
            if self.bytes >= FILE_BYTES_MAX || self.first_ms.is_some_and(|first_ms| !is_near(first, first_ms))
            {
                self.number += 1;
                self.resume()?;
            }
            let first_ms = *self.first_ms.get_or_insert(first.over_ms);
            let count = records.iter().take_while(|record| is_near(record, first_ms)).count();
            let (now, later) = records.split_at(count);
            let oldest_ms = self.oldest_ms.entry(self.number).or_default();
            *oldest_ms = now.iter().map(|record| record.over_ms).chain(*oldest_ms).min();
            let mut octets = if self.bytes == 0 { FILE_MAGIC.to_vec() } else { Vec::new() };
            now.iter().for_each(|record| octets.extend(framed(record)));
            self.bytes += octets.len() as u64;
            self.file.write_all(&octets)?;
            records = later;
        }
        Ok(())
    }
}

/// Reads the selected intact records, the newest first.
pub(super) fn newest_first(
    dir: &Path,
    is_selected: impl Fn(&RecordHead) -> bool,
    mut take: impl FnMut(&CallRecord),
) -> io::Result<()> {
    for (number, _) in files(dir)?.into_iter().rev() {
        let text = match fs::read(path(dir, number)) {
            Ok(text) => text,
            // The file has expired and was deleted after it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let selected =
            records(&text).filter(|body| RecordHead::decode(*body).is_ok_and(|it| is_selected(&it)));
        for body in Vec::from_iter(selected).into_iter().rev() {
            CallRecord::decode(body).iter().for_each(&mut take);
        }
    }
    Ok(())
}

fn open_to_append(dir: &Path, number: u64) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path(dir, number))
}

/// Returns the end time of an encoded record, or 0 if it cannot be decoded.
fn decode_end_time_ms(octets: &[u8]) -> u64 {
    RecordHead::decode(octets).map_or(0, |head| head.over_ms)
}

fn framed(record: &CallRecord) -> Vec<u8> {
    frame(&record.encode_to_vec())
}

fn frame(body: &[u8]) -> Vec<u8> {
    // Records are far smaller than 64 KiB, because their text fields are truncated on receipt.
    let length = u16::try_from(body.len()).unwrap_or(0);
    let body = &body[..length.into()];
    let mut octets = length.to_le_bytes().to_vec();
    octets.extend(crc32c::crc32c(body).to_le_bytes());
    octets.extend_from_slice(body);
    octets
}

/// Returns the data of a file's intact records.
fn records(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    intact_frames(text, FILE_MAGIC.len()).map(|(_, frame)| &frame[RECORD_HEADER_BYTES..])
}

/// Returns the intact records from the offset `next` on, with their offsets and headers.
pub(super) fn intact_frames(text: &[u8], mut next: usize) -> impl Iterator<Item = (usize, &[u8])> {
    std::iter::from_fn(move || {
        let (offset, frame) = (next..text.len()).find_map(|offset| {
            let frame = frames(&text[offset..]).next()?;
            let is_candidate = offset == next || frame.len() <= RESYNC_RECORD_BYTES_MAX;
            (is_candidate && body(frame).is_some()).then_some((offset, frame))
        })?;
        next = offset + frame.len();
        Some((offset, frame))
    })
}

pub(super) fn warn_of_damage(dir: &Path, number: u64, offset: u64) {
    throttled!(
        warn,
        file = %path(dir, number).display(),
        offset,
        "a file of the call history is damaged, so some calls are missing; its intact records are kept. \
         Check the disk, unless it was full or the host has crashed"
    );
}

/// Splits bytes that start at a record boundary into records, including their headers. Only [`body`] verifies
/// the checksums.
pub(super) fn frames(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_le_bytes(*rest.first_chunk()?));
        rest.split_off(..RECORD_HEADER_BYTES + length)
    })
}

/// The data of a record, unless it is damaged.
pub(super) fn body(frame: &[u8]) -> Option<&[u8]> {
    let (&[_, _, a, b, c, d], body) = frame.split_first_chunk::<RECORD_HEADER_BYTES>()?;
    // A hole consists of zeros, and zero is also the checksum of no data.
    (!body.is_empty() && crc32c::crc32c(body) == u32::from_le_bytes([a, b, c, d])).then_some(body)
}

/// Deletes the whole history directory.
pub(super) fn clear(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes the temporary files of rewrites that a crash or a full disk has interrupted.
fn remove_temp_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == TEMP_EXTENSION) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Returns the number and size of each file, oldest first.
pub(super) fn files(dir: &Path) -> io::Result<Vec<(u64, u64)>> {
    let mut found = Vec::new();
    let entries = match fs::read_dir(dir) {
        // No call has been recorded yet.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        if let Some(number) = name.to_str().and_then(|name| name.parse().ok()) {
            found.push((number, entry.metadata()?.len()));
        }
    }
    found.sort_unstable();
    Ok(found)
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:010}"))
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::*;
    use crate::history::index::HistoryBlockIndex;

    pub(super) fn record(over_ms: u64, user: &str) -> CallRecord {
        CallRecord { over_ms, user: user.as_bytes().to_vec(), ..CallRecord::default() }
    }

    pub(super) fn users(dir: &Path) -> Vec<String> {
        let mut users = Vec::new();
        let take =
            |record: &CallRecord| users.push(String::from_utf8(record.user.clone()).expect("valid UTF-8"));
        newest_first(dir, |_| true, take).expect("the history is readable");
        users
    }

    #[test]
    fn file_of_release_05707f7_is_read_and_continued() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(path(dir.path(), 1), include_bytes!("disk/stored-1")).expect("written");
        let mut files = HistoryFiles::open(dir.path()).expect("the history opens");
        files.append(&[record(1, "new")]).expect("written");
        assert_eq!(users(dir.path()), ["new", "pseudowire:dialled", ""]);
    }

    #[test]
    fn records_are_read_newest_first_after_a_restart_with_a_torn_record() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path().join("history");
        let mut disk = HistoryFiles::open(&dir).expect("a new history");
        disk.append(&[record(1, "ada"), record(2, "ben")]).expect("room");
        disk.append(&[record(2 * DAY_MS, "cyd")]).expect("room");
        assert_eq!(files(&dir).expect("a list").len(), 2, "another day, another file");
        drop(disk);
        let last = path(&dir, 2);
        let mut torn = fs::read(&last).expect("there");
        torn.extend([9, 0, 1, 2]);
        fs::write(&last, torn).expect("room");
        let mut disk = HistoryFiles::open(&dir).expect("a torn record is truncated");
        disk.append(&[record(2 * DAY_MS + 1, "dan")]).expect("room");
        assert_eq!(users(&dir), ["dan", "cyd", "ben", "ada"]);
    }

    #[test]
    fn file_of_release_e42d45e_is_read() {
        let stored = include_bytes!("disk/stored-e42d45e");
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("0000000001"), stored).expect("written");
        let mut calls = Vec::new();
        newest_first(dir.path(), |_| true, |call| calls.push(call.clone())).expect("the history is readable");
        let oldest = CallRecord {
            lasted_ms: 1_000,
            online_ms: 1_000,
            calling_number: b"cli0".to_vec(),
            lac: b"lacblast0".to_vec(),
            lac_address: vec![127, 0, 0, 2],
            address: vec![100, 64, 13, 224],
            link_prefix: b"\x20\x01\x0d\xb8\x01\x00\xde\0\0\0\0\0\0\0\0\0\x40".to_vec(),
            delegated_prefix: b"\x20\x01\x0d\xb8\x02\xde\0\0\0\0\0\0\0\0\0\0\x38".to_vec(),
            why: 20,
            detail: b"result 3".to_vec(),
            session: "000000013ae428d77ac9671f".into(),
            mru: 1_500,
            policy: "fibre-100".into(),
            ..record(1_798_236_684_175, "demo")
        };
        assert_eq!((calls.len(), calls.last()), (7, Some(&oldest)));
    }

    /// Reads through the index, as a search does.
    fn indexed_users(dir: &Path) -> Vec<String> {
        let mut users = Vec::new();
        let take = |record: &CallRecord| {
            users.push(String::from_utf8_lossy(&record.user).into_owned());
            ControlFlow::Continue(())
        };
        HistoryBlockIndex::new(dir.to_owned()).read(|_| true, Default::default(), take).expect("readable");
        users
    }

    #[test]
    fn damage_at_any_offset_loses_only_the_damaged_record() {
        let names = ["ada", "ben", "cyd"];
        let intact = [FILE_MAGIC.to_vec(), names.map(|user| framed(&record(1, user))).concat()].concat();
        let record_bytes = framed(&record(1, "ada")).len();
        for offset in 0..intact.len() {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let (dir, mut damaged) = (dir.path(), intact.clone());
            damaged[offset] ^= 0x10;
            fs::write(path(dir, 1), &damaged).expect("written");
            let mut disk = HistoryFiles::open(dir).expect("the history opens");
            disk.append(&[record(2, "dan")]).expect("room");
            let lost = offset.checked_sub(FILE_MAGIC.len()).map(|offset| names[offset / record_bytes]);
            let mut expected = vec!["dan", "cyd", "ben", "ada"];
            expected.retain(|user| Some(*user) != lost);
            assert_eq!(users(dir), expected, "offset {offset}");
            assert_eq!(indexed_users(dir), expected, "offset {offset}");
            let is_kept = fs::read(path(dir, 1)).expect("there") == damaged;
            assert_eq!(is_kept, lost != Some("cyd"), "only a torn tail is truncated: offset {offset}");
            disk.retain(|_| true, |_| true).expect("room");
            assert_eq!(users(dir), expected, "after a rewrite: offset {offset}");
        }
    }

    #[test]
    fn zeros_from_a_power_cut_are_not_read_as_calls() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [ada, ben] = ["ada", "ben"].map(|user| framed(&record(1, user)));
        let text = [FILE_MAGIC.to_vec(), ada, vec![0; 20], ben, vec![0; 20]].concat();
        fs::write(path(dir.path(), 1), text).expect("written");
        HistoryFiles::open(dir.path()).expect("the history opens");
        assert_eq!(users(dir.path()), ["ben", "ada"]);
        assert_eq!(indexed_users(dir.path()), ["ben", "ada"]);
    }
}
