//! Deletes the calls that have expired, exceed the size limit or must be forgotten.

use std::fs::{self, File};
use std::io::{self, Read};
use std::time::Duration;

use holdfast_io::atomic_file;
use prost::Message;

use super::{
    FILE_MAGIC, HistoryFiles, RECORD_HEADER_BYTES, decode_end_time_ms, files, framed, intact_frames, path,
    records,
};
use crate::history::record::{CallRecord, RecordHead};

/// An expired record may stay in its file for this long, so that the file is not rewritten for each one.
const EXPIRY_DELAY_MS: u64 = 30 * 60 * 1000;

/// How often expired records are deleted, by the wall clock.
pub(crate) const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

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
    pub(crate) fn expired_before(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.keep.as_millis() as u64)
    }
}

impl HistoryFiles {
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
                outcome = outcome
                    .and(self.rewrite(number, |head| head.over_ms < expired_before, |_| false).map(drop));
            }
        }
        outcome
    }

    /// Passes each selected record to `keep`, which may edit it, and deletes those for which it returns false.
    /// Returns the number of deleted records.
    pub(in crate::history) fn retain(
        &mut self,
        is_selected: impl Fn(&RecordHead) -> bool,
        keep: impl Fn(&mut CallRecord) -> bool,
    ) -> io::Result<u64> {
        let files = files(&self.dir)?.into_iter();
        files.map(|(number, _)| self.rewrite(number, &is_selected, &keep)).sum()
    }

    /// Applies [`Self::retain`] to one file. Damaged records are deleted too, because their user cannot be
    /// determined.
    fn rewrite(
        &mut self,
        number: u64,
        is_selected: impl Fn(&RecordHead) -> bool,
        keep: impl Fn(&mut CallRecord) -> bool,
    ) -> io::Result<u64> {
        let path = path(&self.dir, number);
        let old = fs::read(&path)?;
        let (mut new, mut deleted, mut oldest_ms) = (FILE_MAGIC.to_vec(), 0, None);
        new.reserve(old.len());
        for (_, frame) in intact_frames(&old, FILE_MAGIC.len()) {
            let body = &frame[RECORD_HEADER_BYTES..];
            let Ok(head) = RecordHead::decode(body) else { continue };
            let mut edited = None;
            if is_selected(&head) {
                let Ok(original) = CallRecord::decode(body) else { continue };
                let mut record = original.clone();
                if !keep(&mut record) {
                    deleted += 1;
                    continue;
                }
                edited = (record != original).then(|| framed(&record));
            }
            oldest_ms = Some(head.over_ms.min(oldest_ms.unwrap_or(u64::MAX)));
            // An unchanged record is copied as is, which preserves fields added by a later release.
            new.extend_from_slice(edited.as_deref().unwrap_or(frame));
        }
        if oldest_ms.is_none() {
            self.remove(number)?;
        } else {
            if new != old {
                atomic_file::replace(&path, &new)?;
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
        atomic_file::remove(&path(&self.dir, number))
    }

    fn oldest(&mut self, number: u64) -> io::Result<Option<u64>> {
        if let Some(known) = self.oldest_ms.get(&number) {
            return Ok(*known);
        }
        let (mut start, longest) =
            (Vec::new(), FILE_MAGIC.len() + RECORD_HEADER_BYTES + usize::from(u16::MAX));
        File::open(path(&self.dir, number))?.take(longest as u64).read_to_end(&mut start)?;
        // Without a readable record at its start, the file is rewritten, which finds the real time.
        let first_ms = Some(records(&start).next().map_or(0, decode_end_time_ms));
        self.oldest_ms.insert(number, first_ms);
        Ok(first_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::history::disk::DAY_MS;
    use crate::history::disk::tests::{record, users};

    const WEEK: Retention = Retention { keep: Duration::from_millis(7 * DAY_MS), size: u64::MAX };

    /// Whether the bytes are in any file, readable as a record or not.
    fn is_on_disk(dir: &Path, name: &str) -> bool {
        let contains = |(number, _): &(u64, u64)| {
            let bytes = fs::read(path(dir, *number)).expect("readable");
            crate::history::table_backup_search::contains(&bytes, name.as_bytes())
        };
        files(dir).expect("a list").iter().any(contains)
    }

    #[test]
    fn expired_records_are_deleted_from_all_files_including_the_open_one() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path();
        let calls = [(2, "ada"), (3, "ben"), (6, "cyd"), (7, "dan")];
        let mut disk = HistoryFiles::open(dir).expect("a new history");
        disk.append(&calls.map(|(half_days, user)| record(half_days * DAY_MS / 2, user))).expect("room");
        for (half_days, user) in calls {
            let expiry_ms = half_days * DAY_MS / 2 + 7 * DAY_MS;
            disk.prune(WEEK, expiry_ms).expect("nothing to do");
            assert!(is_on_disk(dir, user), "{user}");
            disk = HistoryFiles::open(dir).expect("after a restart");
            disk.prune(WEEK, expiry_ms + EXPIRY_DELAY_MS + 1).expect("room");
            assert!(!is_on_disk(dir, user), "{user}");
        }
        disk.append(&[record(11 * DAY_MS, "eve")]).expect("append succeeds");
        assert_eq!(users(dir), ["eve"]);
    }

    #[test]
    fn record_with_a_future_timestamp_does_not_block_expiry() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut disk = HistoryFiles::open(dir.path()).expect("a new history");
        let calls = [(900, "ada"), (1, "ben"), (9, "cyd")];
        disk.append(&calls.map(|(day, user)| record(day * DAY_MS, user))).expect("room");
        HistoryFiles::open(dir.path()).and_then(|mut disk| disk.prune(WEEK, 9 * DAY_MS)).expect("room");
        assert_eq!(users(dir.path()), ["cyd", "ada"]);
    }

    #[test]
    fn erasure_covers_damaged_files_and_size_limit_deletes_oldest_files() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path();
        let mut disk = HistoryFiles::open(dir).expect("a new history");
        for day in 0..5 {
            disk.append(&["ben", "ada"].map(|user| record(day * (DAY_MS + 1), user))).expect("room");
        }
        let mut damaged = fs::read(path(dir, 1)).expect("there");
        damaged[FILE_MAGIC.len() + framed(&record(0, "ben")).len() + 2] ^= 1;
        fs::write(path(dir, 1), damaged).expect("room");
        assert_eq!(disk.retain(|head| head.user == b"ada", |_| false).expect("room"), 4);
        assert!(!is_on_disk(dir, "ada"));
        disk.append(&[record(5 * DAY_MS, "cyd")]).expect("append succeeds");
        assert_eq!(users(dir).len(), 6);
        disk.prune(Retention { size: 1, ..WEEK }, 0).expect("prune succeeds");
        assert_eq!(users(dir), ["cyd", "ben"], "the last file is in use");
    }
}
