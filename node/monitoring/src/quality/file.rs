//! The file format for measurement series, sorted by key. Numbers are little-endian.
//!
//! ```text
//!   file    FILE_MAGIC | page ... | index | pages: u32 | CRC-32C of the index: u32
//!   page    CRC-32C of the rest: u32 | bytes of its records: u32 | record ... | zeros
//!   record  key: u128 | bytes: varint | a series
//!   index   for each page: a key that is at most its first one: u128 | its offset: u64
//! ```
//!
//! A lookup reads the index and one page. A file changes only when records are erased, which happens in
//! place.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::ops::{ControlFlow, RangeInclusive};
use std::os::unix::fs::FileExt;
use std::path::Path;

use prost::encoding::{decode_varint, encode_varint};

use super::SeriesKey;

/// The first bytes of every file. The digit is the format version.
const FILE_MAGIC: &[u8; 8] = b"HFLINE 1";
const PAGE_BYTES: usize = 16 * 1024;
/// A page may grow to this size to keep the lines of one user together. Splitting them would put the user's
/// hash into the index, where erasing the user's records would not remove it.
const PAGE_BYTES_LARGE: usize = 16 * PAGE_BYTES;
const PAGE_HEADER: usize = 8;
const INDEX_ENTRY: usize = 24;
const TRAILER: u64 = 8;
/// The file is synced after this many bytes, so that a sync of the Raft log never waits for much data.
const UNSYNCED_BYTES_MAX: u64 = 1024 * 1024;

/// Writes a new file.
pub(crate) struct SeriesFileWriter {
    file: File,
    index: Vec<u8>,
    page: Vec<u8>,
    last: SeriesKey,
    written: u64,
    synced: u64,
}

impl SeriesFileWriter {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        file.write_all(FILE_MAGIC)?;
        Ok(Self {
            file,
            index: Vec::new(),
            page: Vec::new(),
            last: SeriesKey::default(),
            written: FILE_MAGIC.len() as u64,
            synced: 0,
        })
    }

    /// Appends a record. Keys must be added in ascending order.
    pub(super) fn add(&mut self, key: SeriesKey, series: &[u8]) -> io::Result<()> {
        let is_same_user = self.last.siblings().contains(&key);
        if self.page.len() >= if is_same_user { PAGE_BYTES_LARGE } else { PAGE_BYTES } {
            self.finish_page()?;
        }
        if self.page.is_empty() {
            // Index only the key's leading bits that distinguish it from the previous key, so that erasing
            // the record leaves no trace.
            let hidden = (u128::BITS - (self.last.0 ^ key.0).leading_zeros()).saturating_sub(1);
            self.index.extend((key.0 >> hidden << hidden).to_le_bytes());
            self.index.extend(self.written.to_le_bytes());
        }
        put_record(&mut self.page, key, series);
        self.last = key;
        Ok(())
    }

    /// Writes the index, syncs the file, and returns its size.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        self.finish_page()?;
        let (pages, crc) = ((self.index.len() / INDEX_ENTRY) as u32, crc32c::crc32c(&self.index));
        self.index.extend([pages, crc].into_iter().flat_map(u32::to_le_bytes));
        self.file.write_all(&self.index)?;
        self.file.sync_data()?;
        Ok(self.written + self.index.len() as u64)
    }

    fn finish_page(&mut self) -> io::Result<()> {
        if !self.page.is_empty() {
            let page = build_page(&self.page, PAGE_HEADER + self.page.len());
            self.file.write_all(&page)?;
            self.written += page.len() as u64;
            self.page.clear();
        }
        if self.written >= self.synced + UNSYNCED_BYTES_MAX {
            self.synced = self.written;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

/// An open file.
pub(crate) struct SeriesFileReader {
    file: File,
    /// The lowest key and the offset of each page.
    index: Vec<(SeriesKey, u64)>,
    /// Where the last page ends.
    end: u64,
}

impl SeriesFileReader {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::from_file(File::open(path)?)
    }

    fn from_file(file: File) -> io::Result<Self> {
        let trailer_at = file.metadata()?.len().checked_sub(TRAILER).ok_or_else(damaged)?;
        let trailer = read(&file, trailer_at, TRAILER)?;
        let index_bytes = u64::from(read_u32(&trailer)) * INDEX_ENTRY as u64;
        let end = trailer_at.checked_sub(index_bytes).ok_or_else(damaged)?;
        let index = read(&file, end, index_bytes)?;
        if read(&file, 0, FILE_MAGIC.len() as u64)? != FILE_MAGIC
            || crc32c::crc32c(&index) != read_u32(&trailer[4..])
        {
            return Err(damaged());
        }
        let entry = |entry: &[u8; INDEX_ENTRY]| {
            let (key, offset) =
                (entry.first_chunk().expect("16 of 24"), entry.last_chunk().expect("8 of 24"));
            (SeriesKey(u128::from_le_bytes(*key)), u64::from_le_bytes(*offset))
        };
        let index = index.as_chunks().0.iter().map(entry).collect();
        Ok(Self { file, index, end })
    }

    /// Calls `take` with each record in a range, until it breaks.
    pub(super) fn scan(
        &self,
        keys: &RangeInclusive<SeriesKey>,
        mut take: impl FnMut(SeriesKey, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        for number in self.pages(keys) {
            let page = self.page(number)?;
            let mut matching = records(&page).filter(|(key, _)| keys.contains(key));
            if matching.try_for_each(|(key, series)| take(key, series)).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Calls `take` with the record of each key. Reads at most one page per key.
    pub(super) fn pick(
        &self,
        keys: &BTreeSet<SeriesKey>,
        mut take: impl FnMut(SeriesKey, &[u8]),
    ) -> io::Result<()> {
        let mut by_page = BTreeMap::<usize, Vec<SeriesKey>>::new();
        for &key in keys {
            self.pages(&(key..=key)).for_each(|number| by_page.entry(number).or_default().push(key));
        }
        for (number, wanted) in by_page {
            let page = self.page(number)?;
            let found = records(&page).filter(|(key, _)| wanted.contains(key));
            found.take(wanted.len()).for_each(|(key, series)| take(key, series));
        }
        Ok(())
    }

    /// All records. A page that cannot be read gives one error.
    pub(crate) fn into_records(self) -> impl Iterator<Item = io::Result<(SeriesKey, Vec<u8>)>> {
        (0..self.index.len()).flat_map(move |number| match self.page(number) {
            Ok(page) => records(&page).map(|(key, series)| Ok((key, series.to_vec()))).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    fn pages(&self, keys: &RangeInclusive<SeriesKey>) -> std::ops::Range<usize> {
        let behind = |key: &SeriesKey| self.index.partition_point(|(first, _)| first <= key);
        behind(keys.start()).saturating_sub(1)..behind(keys.end())
    }

    /// The offset and the size of a page.
    fn page_location(&self, number: usize) -> io::Result<(u64, u64)> {
        let (start, end) = (self.index[number].1, self.index.get(number + 1).map_or(self.end, |next| next.1));
        let size = end.checked_sub(start).filter(|size| *size >= PAGE_HEADER as u64 && end <= self.end);
        Ok((start, size.ok_or_else(damaged)?))
    }

    /// The records of a page.
    fn page(&self, number: usize) -> io::Result<Vec<u8>> {
        let (start, size) = self.page_location(number)?;
        let mut page = read(&self.file, start, size)?;
        if crc32c::crc32c(&page[4..]) != read_u32(&page) {
            return Err(damaged());
        }
        page.truncate(PAGE_HEADER + read_u32(&page[4..]) as usize);
        Ok(page.split_off(PAGE_HEADER))
    }
}

/// Overwrites the records in a range, and any damaged page that may have held one.
pub(super) fn erase(path: &Path, keys: &RangeInclusive<SeriesKey>) -> io::Result<()> {
    let reader = SeriesFileReader::from_file(OpenOptions::new().read(true).write(true).open(path)?)?;
    let mut has_changed = false;
    for number in reader.pages(keys) {
        let (page, mut kept) = (reader.page(number).ok(), Vec::new());
        let others = page.iter().flat_map(|page| records(page)).filter(|(key, _)| !keys.contains(key));
        others.for_each(|(key, series)| put_record(&mut kept, key, series));
        if page.as_ref() != Some(&kept) {
            let (start, size) = reader.page_location(number)?;
            reader.file.write_all_at(&build_page(&kept, size as usize), start)?;
            has_changed = true;
        }
    }
    if has_changed { reader.file.sync_data() } else { Ok(()) }
}

/// Appends a record.
pub(crate) fn put_record(out: &mut Vec<u8>, key: SeriesKey, series: &[u8]) {
    out.extend(key.0.to_le_bytes());
    encode_varint(series.len() as u64, out);
    out.extend(series);
}

/// Iterates over the records that [`put_record`] has written.
pub(super) fn records(mut bytes: &[u8]) -> impl Iterator<Item = (SeriesKey, &[u8])> {
    std::iter::from_fn(move || {
        let key = bytes.split_off(..size_of::<SeriesKey>())?.try_into().ok()?;
        let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        Some((SeriesKey(u128::from_le_bytes(key)), bytes.split_off(..length)?))
    })
}

/// The error for a file that is damaged, or has the format of a later release.
pub(super) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged")
}

/// Builds a page of `size` bytes from these records, with header, padding and checksum.
fn build_page(records: &[u8], size: usize) -> Vec<u8> {
    let mut page = [&[0; 4], &(records.len() as u32).to_le_bytes(), records].concat();
    page.resize(size, 0);
    let crc = crc32c::crc32c(&page[4..]);
    page[..4].copy_from_slice(&crc.to_le_bytes());
    page
}

fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(*bytes.first_chunk().expect("the caller has checked the length"))
}

fn read(file: &File, offset: u64, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; size as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn write(path: &Path, users: u32) -> Vec<SeriesKey> {
        let lines =
            |user: u32| [b"a", b"b"].map(|line| SeriesKey::of_line(user.to_string().as_bytes(), line));
        let mut keys: Vec<SeriesKey> = (0..users).flat_map(lines).collect();
        keys.sort();
        let mut writer = SeriesFileWriter::create(path).unwrap();
        keys.iter().for_each(|key| writer.add(*key, &[key.0 as u8; 500]).unwrap());
        assert_eq!(writer.finish().unwrap(), path.metadata().unwrap().len());
        keys
    }

    fn find(path: &Path, keys: &RangeInclusive<SeriesKey>) -> io::Result<Vec<SeriesKey>> {
        let mut found = Vec::new();
        SeriesFileReader::open(path)?.scan(keys, |key, series| {
            assert_eq!(series, [key.0 as u8; 500]);
            found.push(key);
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    #[test]
    fn every_record_is_found_and_an_erased_one_leaves_no_trace() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (path, keys) = (file.path(), write(file.path(), 150));
        for (at, lines) in keys.chunks(2).enumerate() {
            assert_eq!(find(path, &lines[0].siblings()).unwrap(), lines);
            erase(path, &lines[0].siblings()).unwrap();
            let user = &lines[0].0.to_le_bytes()[8..];
            assert!(!std::fs::read(path).unwrap().windows(8).any(|part| part == user));
            let rest = SeriesFileReader::open(path).unwrap().into_records().map(|record| record.unwrap().0);
            assert_eq!(rest.collect::<Vec<_>>(), keys[2 * at + 2..]);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn corruption_gives_an_error_and_never_wrong_data(at in any::<prop::sample::Index>(), from_end in 0usize..80, kind in 0..3) {
            let file = tempfile::NamedTempFile::new().unwrap();
            write(file.path(), 20);
            let mut bytes = std::fs::read(file.path()).unwrap();
            let (at, length) = (at.index(bytes.len()), bytes.len());
            match kind {
                0 => bytes[at] ^= 1,
                1 => bytes[length - 1 - from_end] ^= 0x80,
                _ => bytes.truncate(at),
            }
            std::fs::write(file.path(), bytes).unwrap();
            prop_assert!(find(file.path(), &(SeriesKey(0)..=SeriesKey(u128::MAX))).is_err());
        }
    }
}
