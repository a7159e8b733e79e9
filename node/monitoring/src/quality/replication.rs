//! Replicates each of this node's measurement files to one other member, so that the series survive the loss
//! of a disk.
//!
//! A file is sent in chunks, and each chunk waits for the acknowledgement (receipt) of the previous one.
//! Replication therefore never builds a queue in front of Raft's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use holdfast_cluster::NodeId;

use super::file_retention::{CatalogEntry, FileName};
use super::messages::{CHUNK_BYTES, FileChunk, FileChunkAck};
use super::store::MeasurementStore;
use super::{SeriesKey, file};

/// How long a receipt may take. The receiver may be merging files.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the sender skips a member after a failed transfer.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// How long after `holdfast forget` the user is also erased from incoming files, because the sender may
/// receive that request later.
const ERASE_INCOMING_FOR: Duration = Duration::from_secs(600);
/// An incoming file is synced after this many chunks, so that a sync of the Raft log never waits for much
/// data.
const UNSYNCED_CHUNKS_MAX: u64 = 16;

/// The sending side.
#[derive(Debug, Default)]
pub(crate) struct FileSender {
    transfer: Option<OutgoingFile>,
    /// Until when each member is skipped.
    skipped_until: BTreeMap<NodeId, Duration>,
    failures: u64,
    /// For each hour, the members that have received any of its 100-second files ("parts"). Kept until the
    /// hour is merged.
    holders: BTreeSet<(u64, NodeId)>,
}

#[derive(Debug)]
struct OutgoingFile {
    name: FileName,
    to: NodeId,
    file: File,
    size: u64,
    sent: u64,
    /// Set while a receipt is awaited.
    deadline: Option<Duration>,
}

impl FileSender {
    /// Returns the next chunk to send. `members` lists the possible receivers, in order of preference.
    pub(super) fn poll(
        &mut self,
        store: &MeasurementStore,
        members: &[NodeId],
        now: Duration,
    ) -> io::Result<Option<(NodeId, FileChunk)>> {
        let has_failed = |file: &OutgoingFile| {
            !members.contains(&file.to) || file.deadline.is_some_and(|deadline| now >= deadline)
        };
        if self.transfer.as_ref().is_some_and(has_failed) {
            self.fail(now);
        }
        if self.transfer.is_none() {
            self.transfer = self.begin(store, members, now)?;
        }
        let Some(transfer) = self.transfer.as_mut().filter(|transfer| transfer.deadline.is_none()) else {
            return Ok(None);
        };
        transfer.deadline = Some(now + RECEIPT_TIMEOUT);
        let mut chunk = FileChunk {
            name: transfer.name.to_string(),
            offset: transfer.sent,
            size: transfer.size,
            bytes: vec![0; CHUNK_BYTES.min((transfer.size - transfer.sent) as usize)],
        };
        transfer.file.read_exact_at(&mut chunk.bytes, chunk.offset)?;
        transfer.sent += chunk.bytes.len() as u64;
        Ok(Some((transfer.to, chunk)))
    }

    pub(crate) fn handle_receipt(
        &mut self,
        store: &MeasurementStore,
        from: NodeId,
        receipt: &FileChunkAck,
        now: Duration,
    ) -> io::Result<()> {
        let is_match =
            |transfer: &&mut OutgoingFile| transfer.to == from && transfer.name.to_string() == receipt.name;
        let Some(transfer) = self.transfer.as_mut().filter(is_match) else {
            return Ok(());
        };
        match receipt.written {
            None => self.fail(now),
            // A late receipt from an abandoned attempt.
            Some(written) if written != transfer.sent => {}
            Some(written) if written < transfer.size => transfer.deadline = None,
            Some(_) => {
                let name = transfer.name;
                self.transfer = None;
                self.holders.extend(name.merged.is_none().then_some((name.slice.hour, from)));
                store.note_copied(name)?;
            }
        }
        Ok(())
    }

    /// Returns whether the parts of `hour` went to several members, so that none of them can compute its
    /// hourly bins. Clears the records up to that hour.
    pub(crate) fn take_is_split(&mut self, hour: u64) -> bool {
        let holders = self.holders.iter().filter(|(of, _)| *of == hour).count();
        self.holders.retain(|(of, _)| *of > hour);
        holders > 1
    }

    /// Starts the file in progress again, because it has changed.
    pub(super) fn restart(&mut self) {
        self.transfer = None;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.transfer.is_none()
    }

    /// The failed transfers since the last call.
    pub(crate) fn take_failures(&mut self) -> u64 {
        std::mem::take(&mut self.failures)
    }

    /// Starts the next transfer. The newest file goes first, so that a backlog does not leave the current
    /// measurements without a copy.
    fn begin(
        &self,
        store: &MeasurementStore,
        members: &[NodeId],
        now: Duration,
    ) -> io::Result<Option<OutgoingFile>> {
        let to =
            members.iter().find(|member| self.skipped_until.get(member).is_none_or(|until| now >= *until));
        let catalog = store.catalog();
        let Some((to, (name, entry))) =
            to.and_then(|to| Some((to, catalog.0.iter().rfind(|(_, entry)| entry.is_local)?)))
        else {
            return Ok(None);
        };
        Ok(Some(OutgoingFile {
            name: *name,
            to: *to,
            file: File::open(store.path(*name, *entry))?,
            size: entry.bytes,
            sent: 0,
            deadline: None,
        }))
    }

    fn fail(&mut self, now: Duration) {
        self.skipped_until.extend(self.transfer.take().map(|transfer| (transfer.to, now + RETRY_AFTER)));
        self.failures += 1;
    }
}

/// The receiving side.
#[derive(Debug, Default)]
pub(crate) struct FileReceiver {
    arriving: BTreeMap<NodeId, IncomingFile>,
    forgotten: Vec<(RangeInclusive<SeriesKey>, Duration)>,
}

#[derive(Debug)]
struct IncomingFile {
    name: FileName,
    file: File,
    written: u64,
}

impl FileReceiver {
    /// Stores a chunk and returns its receipt. `reserve_space` frees space for a file of the given size, and
    /// returns whether the file fits.
    pub(crate) fn store_chunk(
        &mut self,
        store: &MeasurementStore,
        from: NodeId,
        chunk: &FileChunk,
        now: Duration,
        reserve_space: impl FnOnce(u64) -> bool,
    ) -> FileChunkAck {
        self.forgotten.retain(|(_, until)| now < *until);
        let has_space = chunk.offset > 0 || reserve_space(chunk.size);
        let written = has_space.then(|| self.write(store, from, chunk).ok()).flatten();
        if written.is_none() {
            self.abandon(store, from);
        }
        FileChunkAck { name: chunk.name.clone(), written }
    }

    /// Aborts all incoming transfers, and erases these series from the files that arrive in the next minutes.
    pub(super) fn forget(
        &mut self,
        store: &MeasurementStore,
        keys: RangeInclusive<SeriesKey>,
        now: Duration,
    ) {
        Vec::from_iter(self.arriving.keys().copied()).into_iter().for_each(|from| self.abandon(store, from));
        self.forgotten.retain(|(_, until)| now < *until);
        self.forgotten.push((keys, now + ERASE_INCOMING_FOR));
    }

    fn abandon(&mut self, store: &MeasurementStore, from: NodeId) {
        self.arriving.remove(&from);
        // If this fails, the next start deletes the file.
        let _ = fs::remove_file(store.temporary_path(from));
    }

    fn write(&mut self, store: &MeasurementStore, from: NodeId, chunk: &FileChunk) -> io::Result<u64> {
        let name = FileName::parse(&chunk.name)
            .filter(|name| name.slice.origin == from)
            .ok_or_else(file::damaged)?;
        if chunk.offset == 0 {
            let file = File::create(store.temporary_path(from))?;
            self.arriving.insert(from, IncomingFile { name, file, written: 0 });
        }
        let arriving =
            self.arriving.get_mut(&from).filter(|it| it.name == name && it.written == chunk.offset);
        let arriving = arriving.ok_or_else(file::damaged)?;
        arriving.file.write_all(&chunk.bytes)?;
        arriving.written += chunk.bytes.len() as u64;
        let (bytes, is_local) = (arriving.written, false);
        if bytes >= chunk.size || bytes.is_multiple_of(UNSYNCED_CHUNKS_MAX * CHUNK_BYTES as u64) {
            arriving.file.sync_data()?;
        }
        if bytes >= chunk.size {
            self.forgotten.iter().try_for_each(|(keys, _)| file::erase(&store.temporary_path(from), keys))?;
            self.arriving.remove(&from);
            store.adopt(from, name, CatalogEntry { bytes, is_local })?;
        }
        Ok(bytes)
    }
}
