//! An in-memory index of the call history, so that a search reads only a small part of the files.
//!
//! The index divides each file into blocks, and keeps the times and the search terms of each block. The first
//! search builds it, and each later search adds the appended records. The writer does not notify the index: a
//! rewritten file is detected when it is opened, and indexed again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::mem::take;
use std::net::IpAddr;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use holdfast_api::support::{BlockBloomFilters, BlockBloomFiltersBuilder, RecordPrefilter, SearchTermHash};
use ipnet::IpNet;
use prost::Message;
use prost::bytes::Bytes;

use super::CallRecord;
use super::disk::{self, FILE_MAGIC, RECORD_HEADER_BYTES};

/// The memory limit for search terms, which take about an eighth of the size of the files. Above the limit, the
/// oldest files have no terms, and every search reads them.
pub(crate) const TERMS_BYTES_MAX: usize = 128 << 20;
/// The target size of a block. A block ends with the record that reaches this size.
const BLOCK_BYTES: u64 = 32 * 1024;

/// Consecutive records of one file.
#[derive(Debug)]
pub(crate) struct IndexedRecordBlock {
    /// The lowest and the highest [`CallRecord::over_ms`]. Records are not always in the order of their times.
    pub oldest_ms: u64,
    pub newest_ms: u64,
    pub terms: BlockBloomFilters,
    /// Whether the block contains a rejected tunnel. See [`CallRecord::is_lac_turned_away`].
    pub has_turned_away: bool,
    /// The distinct lengths of the subscribers' networks, of both families.
    prefix_lengths: Vec<u8>,
    bytes: Range<u64>,
}

/// The block index of all history files.
#[derive(Debug)]
pub(crate) struct HistoryBlockIndex {
    dir: PathBuf,
    files: BTreeMap<u64, IndexedFile>,
    terms_bytes_max: usize,
}

#[derive(Debug, Default)]
struct IndexedFile {
    inode: u64,
    length: u64,
    /// The offset and header of the last record, used to detect a rewrite. An inode may be reused, but
    /// deleting any record moves the last one.
    last: Option<(u64, [u8; RECORD_HEADER_BYTES])>,
    blocks: Vec<IndexedRecordBlock>,
    /// The offset of damage that the last update has skipped.
    unreported_damage: Option<u64>,
}

impl HistoryBlockIndex {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, files: BTreeMap::new(), terms_bytes_max: TERMS_BYTES_MAX }
    }

    /// Returns the memory that the search terms use, and whether any block has no terms because of the limit.
    pub(super) fn usage(&self) -> (usize, bool) {
        let sizes = self.files.values().flat_map(|file| &file.blocks).map(|block| block.terms.bytes());
        (sizes.clone().sum(), sizes.clone().any(|bytes| bytes == 0))
    }

    /// Passes records to `take`, newest first, until it returns `Break`. Reads only the blocks that
    /// `is_wanted` selects, and decodes only the records that pass the prefilter `prefilter`.
    pub(super) fn read(
        &mut self,
        mut is_wanted: impl FnMut(&IndexedRecordBlock) -> bool,
        mut prefilter: RecordPrefilter,
        mut take: impl FnMut(&CallRecord) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let files = BTreeMap::from_iter(disk::files(&self.dir)?);
        self.files.retain(|number, _| files.contains_key(number));
        let (mut buffer, mut terms_bytes) = (Vec::new(), 0);
        for number in files.into_keys().rev() {
            // Everything below uses this one descriptor, so a rewrite at the same time does no harm.
            let file = match File::open(disk::path(&self.dir, number)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let indexed = self.files.entry(number).or_default();
            indexed.update(&file)?;
            if let Some(offset) = indexed.unreported_damage.take() {
                disk::warn_of_damage(&self.dir, number, offset);
            }
            for block in indexed.blocks.iter_mut().rev() {
                terms_bytes += block.terms.bytes();
                if terms_bytes > self.terms_bytes_max {
                    block.terms = BlockBloomFilters::default();
                }
                if is_wanted(block) {
                    buffer.resize((block.bytes.end - block.bytes.start) as usize, 0);
                    file.read_exact_at(&mut buffer, block.bytes.start)?;
                    if prefilter.passes(&buffer) && decode(&buffer, &mut prefilter, &mut take).is_break() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

fn decode(
    block: &[u8],
    prefilter: &mut RecordPrefilter,
    take: &mut impl FnMut(&CallRecord) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let (block, mut record) = (Bytes::copy_from_slice(block), CallRecord::default());
    let passed = Vec::from_iter(disk::frames(&block).filter(|frame| prefilter.passes(frame)));
    for body in passed.into_iter().rev().filter_map(disk::body) {
        record.clear();
        if record.merge(block.slice_ref(body)).is_ok() {
            take(&record)?;
        }
    }
    ControlFlow::Continue(())
}

impl IndexedFile {
    /// Indexes what has changed in the file.
    fn update(&mut self, file: &File) -> io::Result<()> {
        let metadata = file.metadata()?;
        let is_present = |(at, head): (u64, [u8; RECORD_HEADER_BYTES])| has_bytes_at(file, at, head);
        if metadata.ino() != self.inode || !self.last.is_none_or(is_present) {
            *self = Self::default();
        }
        if metadata.len() != self.length && metadata.len() > FILE_MAGIC.len() as u64 {
            // The last block may not be full.
            let start = self.blocks.last().map_or(FILE_MAGIC.len() as u64, |block| block.bytes.start);
            let (mut tail, mut file) = (Vec::new(), file);
            file.seek(SeekFrom::Start(start))?;
            file.read_to_end(&mut tail)?;
            self.blocks.pop();
            (self.inode, self.length) = (metadata.ino(), start + tail.len() as u64);
            self.append(start, &tail.into());
        }
        Ok(())
    }

    /// Adds the intact records from `start` on. A block ends before damage.
    fn append(&mut self, start: u64, tail: &Bytes) {
        let (mut block, mut terms, mut record) = (
            IndexedRecordBlock::starting_at(start),
            BlockBloomFiltersBuilder::default(),
            CallRecord::default(),
        );
        for (offset, frame) in disk::intact_frames(tail, 0) {
            let offset = start + offset as u64;
            let follows_damage = offset != block.bytes.end;
            if follows_damage {
                self.unreported_damage = Some(block.bytes.end);
            }
            if follows_damage || block.bytes.end - block.bytes.start >= BLOCK_BYTES {
                self.push(block, take(&mut terms));
                block = IndexedRecordBlock::starting_at(offset);
            }
            self.last = frame.first_chunk().map(|head| (block.bytes.end, *head));
            block.bytes.end += frame.len() as u64;
            record.clear();
            if record.merge(tail.slice_ref(&frame[RECORD_HEADER_BYTES..])).is_ok() {
                block.add(&record, &mut terms);
            }
        }
        self.push(block, terms);
    }

    fn push(&mut self, block: IndexedRecordBlock, terms: BlockBloomFiltersBuilder) {
        if !block.bytes.is_empty() {
            self.blocks.push(IndexedRecordBlock { terms: terms.build(), ..block });
        }
    }
}

impl IndexedRecordBlock {
    fn starting_at(start: u64) -> Self {
        Self {
            oldest_ms: u64::MAX,
            newest_ms: 0,
            terms: BlockBloomFilters::default(),
            has_turned_away: false,
            prefix_lengths: Vec::new(),
            bytes: start..start,
        }
    }

    /// Whether a subscriber in this block may have had a network that contains the address.
    pub(super) fn may_contain_address(&self, address: IpAddr) -> bool {
        let mut networks = self.prefix_lengths.iter().filter_map(|length| IpNet::new(address, *length).ok());
        networks.any(|net| self.terms.may_contain(&[SearchTermHash::network(net)]))
    }

    fn add(&mut self, record: &CallRecord, terms: &mut BlockBloomFiltersBuilder) {
        terms.add(&record.identity());
        for net in record.networks() {
            terms.add_term(SearchTermHash::network(net));
            if !self.prefix_lengths.contains(&net.prefix_len()) {
                self.prefix_lengths.push(net.prefix_len());
            }
        }
        self.oldest_ms = self.oldest_ms.min(record.over_ms);
        self.newest_ms = self.newest_ms.max(record.over_ms);
        self.has_turned_away |= record.is_lac_turned_away();
    }
}

fn has_bytes_at<const N: usize>(file: &File, at: u64, expected: [u8; N]) -> bool {
    let mut actual = [0; N];
    file.read_exact_at(&mut actual, at).is_ok() && actual == expected
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use holdfast_api::support::SearchTermHash;

    use super::super::HistoryFiles;
    use super::*;

    fn calls(numbers: Range<u64>) -> Vec<CallRecord> {
        let call = |number| CallRecord {
            over_ms: number,
            user: format!("user{}@isp.example", number % 10_000).into(),
            ..CallRecord::default()
        };
        numbers.map(call).collect()
    }

    /// The times of a user's calls, and how many records were read for them.
    fn find(index: &mut HistoryBlockIndex, number: u64) -> (Vec<u64>, usize) {
        let (user, mut times, mut read) = (format!("user{number}@isp.example").into_bytes(), Vec::new(), 0);
        let take = |record: &CallRecord| {
            times.extend((record.user == user).then_some(record.over_ms));
            read += 1;
            ControlFlow::Continue(())
        };
        let is_wanted = |block: &IndexedRecordBlock| block.terms.may_contain(&[SearchTermHash::name(&user)]);
        index.read(is_wanted, RecordPrefilter::default(), take).expect("readable");
        (times, read)
    }

    fn history(count: u64) -> (tempfile::TempDir, HistoryFiles, HistoryBlockIndex) {
        let dir = tempfile::tempdir().expect("a directory");
        let mut disk = HistoryFiles::open(dir.path()).expect("a new history");
        disk.append(&calls(0..count)).expect("room");
        let index = HistoryBlockIndex::new(dir.path().into());
        (dir, disk, index)
    }

    #[test]
    fn a_search_reads_few_blocks_and_follows_appends_and_deletions() {
        let (dir, mut disk, mut index) = history(30_000);
        let (times, read) = find(&mut index, 7);
        assert_eq!(times, [20_007, 10_007, 7]);
        assert!(read < 6_000, "{read}");

        disk.append(&calls(30_000..30_008)).expect("room");
        assert_eq!(find(&mut index, 7).0, [30_007, 20_007, 10_007, 7]);

        // The file keeps its inode and its length, as it may after two rewrites.
        let (file, kept) = (disk::path(dir.path(), 1), dir.path().join("kept"));
        fs::hard_link(&file, &kept).expect("a link");
        disk.retain(|head| head.over_ms == 20_007, |_| false).expect("room");
        disk.append(&calls(40_007..40_008)).expect("room");
        assert_eq!(fs::metadata(&kept).expect("there").len(), fs::copy(&file, &kept).expect("room"));
        fs::rename(&kept, &file).expect("there");
        assert_eq!(find(&mut index, 7).0, [40_007, 30_007, 10_007, 7]);

        disk::clear(dir.path()).expect("deleted");
        assert_eq!((find(&mut index, 7).1, index.usage()), (0, (0, false)));
    }

    #[test]
    fn partly_written_record_is_found_once_it_is_complete() {
        let (dir, _disk, mut index) = history(3);
        let file = disk::path(dir.path(), 1);
        let whole = fs::read(&file).expect("there");
        for (length, found) in [(4, 0), (whole.len() - 5, 0), (whole.len(), 1)] {
            fs::write(&file, &whole[..length]).expect("room");
            assert_eq!(find(&mut index, 2).0.len(), found);
        }
    }

    #[test]
    fn beyond_the_memory_limit_the_oldest_calls_are_still_found() {
        let (_dir, _disk, mut index) = history(30_000);
        index.terms_bytes_max = 20_000;
        assert_eq!(find(&mut index, 7).0, [20_007, 10_007, 7]);
        assert_matches!(index.usage(), (1..=20_000, true), "{:?}", index.usage());
    }
}
