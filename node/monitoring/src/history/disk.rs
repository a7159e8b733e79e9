//! Stores the call history in a directory of numbered files, and appends to the last one.
//!
//! A file consists of [`FILE_MAGIC`] and then records. Each record has a 2-byte length and a 4-byte CRC-32C, both
//! little-endian, followed by its data. A crash leaves at most a torn last record, which the next start truncates. The
//! files are not synced, so a power failure loses what the kernel has not written yet.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message;
use prost::bytes::Bytes;

use super::CallRecord;

/// The first bytes of every file. The digit is the format version.
pub(super) const FILE_MAGIC: &[u8; 8] = b"HFHIST 1";
pub(super) const RECORD_HEADER_BYTES: usize = 6;
/// The extension of the temporary file that is used to rewrite a file.
const TEMP_EXTENSION: &str = "new";
/// The file size at which a new file is started.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The longest time span that one file covers, so that expired records are deleted on time.
const DAY_MS: u64 = 24 * 3600 * 1000;
/// An expired record may stay in its file for this long, so that the file is not rewritten for each one.
const EXPIRY_DELAY_MS: u64 = 30 * 60 * 1000;

/// The retention limits of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long records are kept. Zero disables the history.
    pub keep: Duration,
    /// The maximum total size of the files, in bytes.
    pub size: u64,
}

impl Retention {
    /// Records of calls that ended before this time have expired. Both times are milliseconds since 1970.
    pub fn expired_before(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.keep.as_millis() as u64)
    }
}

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

    /// Opens the file `self.number` for appending, and truncates a torn last record.
    fn resume(&mut self) -> io::Result<()> {
        self.file = open_to_append(&self.dir, self.number)?;
        let contents = fs::read(path(&self.dir, self.number))?;
        let (records, valid) = records(&contents);
        let times = records.iter().map(|record| decode_end_time_ms(record));
        self.first_ms = times.clone().next();
        self.oldest_ms.insert(self.number, times.min());
        self.file.set_len(valid as u64)?;
        if valid == 0 {
            self.file.write_all(FILE_MAGIC)?;
        }
        self.bytes = valid.max(FILE_MAGIC.len()) as u64;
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
            let count = records
                .iter()
                .take_while(|record| is_near(record, first_ms))
                .count();
            let (now, later) = records.split_at(count);
            let oldest_ms = self.oldest_ms.entry(self.number).or_default();
            *oldest_ms = now.iter().map(|record| record.over_ms).chain(*oldest_ms).min();
            let octets = now.iter().map(framed).collect::<Vec<_>>().concat();
            self.bytes += octets.len() as u64;
            self.file.write_all(&octets)?;
            records = later;
        }
        Ok(())
    }

    /// Deletes expired records, and deletes the oldest files until the total size is within the limit. Expiry
    /// uses the records' own timestamps, because copying a data directory changes the files' timestamps.
    pub fn prune(&mut self, limits: Retention, now_ms: u64) -> io::Result<()> {
        let expired_before = limits.expired_before(now_ms);
        let files = files(&self.dir)?;
        let mut left: u64 = files.iter().map(|(_, octets)| octets).sum();
        // If one file cannot be rewritten, for example on a full disk, the other files must still be pruned.
        let mut outcome = Ok(());
        for (number, octets) in files {
            if left > limits.size && number != self.number {
                self.remove(number)?;
                left -= octets;
            } else if self
                .oldest(number)?
                .is_some_and(|oldest| oldest.saturating_add(EXPIRY_DELAY_MS) < expired_before)
            {
                outcome = outcome.and(
                    self.rewrite(number, |record| record.over_ms >= expired_before)
                        .map(drop),
                );
            }
        }
        outcome
    }

    /// Passes every record to `keep`, which may edit it, and deletes those for which it returns false.
    /// Returns the number of deleted records.
    pub fn retain(&mut self, keep: impl Fn(&mut CallRecord) -> bool) -> io::Result<u64> {
        let files = files(&self.dir)?.into_iter();
        files.map(|(number, _)| self.rewrite(number, &keep)).sum()
    }

    /// Applies [`Self::retain`] to one file. Damaged records are deleted too, because their user cannot be
    /// determined.
    fn rewrite(&mut self, number: u64, keep: impl Fn(&mut CallRecord) -> bool) -> io::Result<u64> {
        let path = path(&self.dir, number);
        let old = fs::read(&path)?;
        let (mut new, mut deleted, mut oldest_ms) = (FILE_MAGIC.to_vec(), 0, None);
        for octets in records(&old).0 {
            let Ok(original) = CallRecord::decode(octets) else {
                continue;
            };
            let mut record = original.clone();
            if !keep(&mut record) {
                deleted += 1;
                continue;
            }
            oldest_ms = Some(record.over_ms.min(oldest_ms.unwrap_or(u64::MAX)));
            // An unchanged record is copied as is, which preserves fields added by a later release.
            new.extend(if record == original {
                frame(octets)
            } else {
                framed(&record)
            });
        }
        if oldest_ms.is_none() {
            self.remove(number)?;
        } else {
            if new != old {
                replace(&path, &new)?;
            }
            self.oldest_ms.insert(number, oldest_ms);
        }
        if number == self.number {
            self.resume()?;
        }
        Ok(deleted)
    }

    fn remove(&mut self, number: u64) -> io::Result<()> {
        self.oldest_ms.remove(&number);
        fs::remove_file(path(&self.dir, number))
    }

    fn oldest(&mut self, number: u64) -> io::Result<Option<u64>> {
        if let Some(known) = self.oldest_ms.get(&number) {
            return Ok(*known);
        }
        let (mut start, longest) = (
            Vec::new(),
            FILE_MAGIC.len() + RECORD_HEADER_BYTES + usize::from(u16::MAX),
        );
        File::open(path(&self.dir, number))?
            .take(longest as u64)
            .read_to_end(&mut start)?;
        // A file without a readable first record is useless, and is treated as expired.
        let first_ms = Some(
            records(&start)
                .0
                .first()
                .map_or(0, |record| decode_end_time_ms(record)),
        );
        self.oldest_ms.insert(number, first_ms);
        Ok(first_ms)
    }
}

/// Reads all records, the newest first. A damaged record is skipped with the rest of its file.
pub fn newest_first(dir: &Path, mut take: impl FnMut(&CallRecord)) -> io::Result<()> {
    // There may be millions of records, so reuse one allocation and decode directly from the file's buffer.
    let mut record = CallRecord::default();
    for (number, _) in files(dir)?.into_iter().rev() {
        let text = match fs::read(path(dir, number)) {
            Ok(text) => text,
            // The file has expired and was deleted after it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let text = Bytes::from(text);
        for octets in records(&text).0.into_iter().rev() {
            record.clear();
            if record.merge(text.slice_ref(octets)).is_ok() {
                take(&record);
            }
        }
    }
    Ok(())
}

fn open_to_append(dir: &Path, number: u64) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path(dir, number))
}

/// Replaces a file atomically, and durably: a power cut must not bring deleted records back.
fn replace(path: &Path, octets: &[u8]) -> io::Result<()> {
    let new = path.with_extension(TEMP_EXTENSION);
    let mut file = File::create(&new)?;
    if let Err(error) = file.write_all(octets).and_then(|()| file.sync_data()) {
        // The disk is probably full. Report the write error, which is more informative.
        let _ = fs::remove_file(&new);
        return Err(error);
    }
    fs::rename(&new, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// Returns the end time of an encoded record, or 0 if it cannot be decoded.
fn decode_end_time_ms(octets: &[u8]) -> u64 {
    CallRecord::decode(octets).map_or(0, |record| record.over_ms)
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

/// Returns the encoded records of a file up to the first damaged one, and the length of that intact part.
fn records(text: &[u8]) -> (Vec<&[u8]>, usize) {
    let Some(rest) = text.strip_prefix(FILE_MAGIC) else {
        return (Vec::new(), 0);
    };
    let records: Vec<_> = frames(rest).map_while(body).collect();
    let length = records
        .iter()
        .map(|body| RECORD_HEADER_BYTES + body.len())
        .sum::<usize>();
    (records, FILE_MAGIC.len() + length)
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
    (crc32c::crc32c(body) == u32::from_le_bytes([a, b, c, d])).then_some(body)
}

/// Deletes the whole history directory.
pub fn clear(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes the temporary files of rewrites that a crash or a full disk has interrupted.
fn remove_temp_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == TEMP_EXTENSION)
        {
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
    use super::*;

    fn record(over_ms: u64, user: &str) -> CallRecord {
        CallRecord {
            over_ms,
            user: user.as_bytes().to_vec(),
            ..CallRecord::default()
        }
    }

    fn users(dir: &Path) -> Vec<String> {
        let mut users = Vec::new();
        newest_first(dir, |record| {
            users.push(String::from_utf8(record.user.clone()).expect("valid UTF-8"));
        })
        .expect("the history is readable");
        users
    }

    #[test]
    fn records_are_read_newest_first_after_a_restart_with_a_torn_record() {
        let dir = tempfile::tempdir().expect("a folder");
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

    const WEEK: Retention = Retention {
        keep: Duration::from_millis(7 * DAY_MS),
        size: u64::MAX,
    };

    /// Whether the bytes are in any file, readable as a record or not.
    fn is_on_disk(dir: &Path, name: &str) -> bool {
        let contains = |(number, _): &(u64, u64)| {
            let bytes = fs::read(path(dir, *number)).expect("readable");
            super::super::backups::contains(&bytes, name.as_bytes())
        };
        files(dir).expect("a list").iter().any(contains)
    }

    #[test]
    fn expired_records_are_deleted_from_all_files_including_the_open_one() {
        let dir = tempfile::tempdir().expect("a folder");
        let dir = dir.path();
        let calls = [(2, "ada"), (3, "ben"), (6, "cyd"), (7, "dan")];
        let mut disk = HistoryFiles::open(dir).expect("a new history");
        disk.append(&calls.map(|(half_days, user)| record(half_days * DAY_MS / 2, user)))
            .expect("room");
        for (half_days, user) in calls {
            let expiry_ms = half_days * DAY_MS / 2 + 7 * DAY_MS;
            disk.prune(WEEK, expiry_ms).expect("nothing to do");
            assert!(is_on_disk(dir, user), "{user}");
            disk = HistoryFiles::open(dir).expect("after a restart");
            disk.prune(WEEK, expiry_ms + EXPIRY_DELAY_MS + 1).expect("room");
            assert!(!is_on_disk(dir, user), "{user}");
        }
        disk.append(&[record(11 * DAY_MS, "eve")])
            .expect("append succeeds");
        assert_eq!(users(dir), ["eve"]);
    }

    #[test]
    fn record_with_a_future_timestamp_does_not_block_expiry() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut disk = HistoryFiles::open(dir.path()).expect("a new history");
        let calls = [(900, "ada"), (1, "ben"), (9, "cyd")];
        disk.append(&calls.map(|(day, user)| record(day * DAY_MS, user)))
            .expect("room");
        HistoryFiles::open(dir.path())
            .and_then(|mut disk| disk.prune(WEEK, 9 * DAY_MS))
            .expect("room");
        assert_eq!(users(dir.path()), ["cyd", "ada"]);
    }

    #[test]
    fn erasure_covers_damaged_files_and_size_limit_deletes_oldest_files() {
        let dir = tempfile::tempdir().expect("a folder");
        let dir = dir.path();
        let mut disk = HistoryFiles::open(dir).expect("a new history");
        for day in 0..5 {
            disk.append(&["ben", "ada"].map(|user| record(day * (DAY_MS + 1), user)))
                .expect("room");
        }
        let mut damaged = fs::read(path(dir, 1)).expect("there");
        damaged[FILE_MAGIC.len() + framed(&record(0, "ben")).len() + 2] ^= 1;
        fs::write(path(dir, 1), damaged).expect("room");
        assert_eq!(disk.retain(|record| record.user != b"ada").expect("room"), 4);
        assert!(!is_on_disk(dir, "ada"));
        disk.append(&[record(5 * DAY_MS, "cyd")])
            .expect("append succeeds");
        assert_eq!(users(dir).len(), 6);
        disk.prune(Retention { size: 1, ..WEEK }, 0)
            .expect("prune succeeds");
        assert_eq!(users(dir), ["cyd", "ben"], "the last file is in use");
    }
}
