//! The thread that writes, merges, replicates and deletes the files of line measurements.
//!
//! The measurements of each 100-second period (a *block*) are written to their own file (a *part*). An hour's
//! parts are merged later.

mod disk_reserve;

use std::io;
use std::ops::RangeInclusive;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::messages::{FileChunk, FileChunkAck, Message};
use super::replication::{FileReceiver, FileSender};
use super::{BinWidth, LineQualityHandle, SeriesKey};
use disk_reserve::free_space_for;

/// How often the retention, the quota and the free space are checked.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// An hour is merged this long after its end, when the last copies have arrived. Members merge at different times.
const MERGE_DELAY_S: u64 = 200;
const MERGE_STAGGER_S: u64 = 30;
/// A generous estimate of the bytes that one line needs in a part.
const PART_BYTES_PER_LINE: u64 = 64;
/// How long a stopping node waits for another member to receive its last part.
const LAST_COPY_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) enum Event {
    /// The recorder has finished a block.
    Block,
    Chunk(NodeId, FileChunk),
    Receipt(NodeId, FileChunkAck),
    Forget(RangeInclusive<SeriesKey>, mpsc::Sender<io::Result<()>>),
    Stop,
}

struct MeasurementWriter<'a> {
    quality: &'a LineQualityHandle,
    sender: FileSender,
    receiver: FileReceiver,
    /// Whether the catalog matches the directory. Cleared after any error, so that the catalog is reloaded.
    is_loaded: bool,
}

pub(super) fn run(quality: &LineQualityHandle, events: &mpsc::Receiver<Event>) {
    let mut writer = MeasurementWriter {
        quality,
        sender: FileSender::default(),
        receiver: FileReceiver::default(),
        is_loaded: false,
    };
    let (mut next_upkeep, mut stop_at) = (Duration::ZERO, None);
    loop {
        if stop_at.is_none() && clock::since_boot() >= next_upkeep {
            writer.attempt(MeasurementWriter::maintain_files);
            next_upkeep = clock::since_boot() + MAINTENANCE_INTERVAL;
        }
        writer.attempt(MeasurementWriter::write_blocks);
        writer.attempt(MeasurementWriter::copy);
        let now = clock::since_boot();
        if stop_at.is_some_and(|deadline| writer.sender.is_idle() || now >= deadline) {
            return;
        }
        match events.recv_timeout(stop_at.unwrap_or(next_upkeep).saturating_sub(now)) {
            Ok(Event::Stop) | Err(RecvTimeoutError::Disconnected) => {
                stop_at = Some(clock::since_boot() + LAST_COPY_TIMEOUT)
            }
            Ok(event) => writer.attempt(|writer| writer.handle(event)),
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
}

impl MeasurementWriter<'_> {
    fn attempt(&mut self, work: impl FnOnce(&mut Self) -> io::Result<()>) {
        if let Err(error) = work(self) {
            self.is_loaded = false;
            let dir = self.quality.store.directory().display();
            let text = format!(
                "cannot store the measurements of lines in {dir}: {error}; their graphs will have a gap"
            );
            throttled!(warn, "{text}");
            self.quality.store.set_warning(Some(text));
        }
    }

    fn load(&mut self) -> io::Result<()> {
        if !self.is_loaded {
            self.quality.store.load()?;
            self.is_loaded = true;
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) -> io::Result<()> {
        let (quality, now) = (self.quality, clock::since_boot());
        match event {
            Event::Chunk(from, chunk) => {
                let reserve_space = |bytes| {
                    quality.retention().seconds(None) > 0 && free_space_for(quality, bytes).unwrap_or(false)
                };
                let receipt = self.receiver.store_chunk(&quality.store, from, &chunk, now, reserve_space);
                quality.send(from, &Message::Receipt(receipt));
            }
            Event::Receipt(from, receipt) => {
                self.sender.handle_receipt(&quality.store, from, &receipt, now)?
            }
            Event::Forget(keys, done) => {
                self.sender.restart();
                self.receiver.forget(&quality.store, keys.clone(), now);
                // The operator may have stopped waiting.
                let _ = done.send(self.load().and_then(|()| quality.store.erase(&keys)));
            }
            Event::Block | Event::Stop => {}
        }
        Ok(())
    }

    /// Writes the finished blocks to disk. A block that cannot be written is dropped.
    fn write_blocks(&mut self) -> io::Result<()> {
        let (quality, store) = (self.quality, &self.quality.store);
        let oldest = || store.memory().unwritten.front().cloned();
        while let Some(block) = oldest() {
            let bins = block.bins.len() as u64;
            let written =
                self.load().and_then(|()| match free_space_for(quality, bins * PART_BYTES_PER_LINE)? {
                    true => store.write(&block, clock::unix().as_millis() as u64),
                    false => Err(io::Error::other(
                        "there is no room; free some space, or raise [quality] megabytes",
                    )),
                });
            store.discard(&block);
            written.inspect_err(|_| quality.common.metrics.add(Counter::QualityDropped, bins))?;
            store.set_warning(None);
        }
        Ok(())
    }

    fn copy(&mut self) -> io::Result<()> {
        let (quality, now) = (self.quality, clock::since_boot());
        let Some(members) = quality.common.members.as_ref().filter(|_| self.is_loaded) else {
            return Ok(());
        };
        let me = quality.common.table.published().me();
        let mut others: Vec<NodeId> = quality.claims.lock().senders(now).collect();
        // Prefer the next member by ID, wrapping around. Witnesses (members that only vote) come last,
        // because they often have small disks.
        others.sort_by_key(|node| (members.is_witness(*node), *node < me, *node));
        if let Some((to, chunk)) = self.sender.poll(&quality.store, &others, now)? {
            quality.send(to, &Message::Chunk(chunk));
        }
        quality.common.metrics.add(Counter::QualityCopiesFailed, self.sender.take_failures());
        Ok(())
    }

    /// Deletes expired files and merges parts. Does at most one merge per call, so that events do not wait
    /// long.
    fn maintain_files(&mut self) -> io::Result<()> {
        self.load()?;
        let (quality, store, now) = (self.quality, &self.quality.store, clock::unix().as_secs());
        store.prune(quality.retention(), now)?;
        free_space_for(quality, 0)?;
        let delay = MERGE_DELAY_S + quality.common.table.published().me().get() % 10 * MERGE_STAGGER_S;
        let catalog = store.catalog();
        let Some((slice, width)) = catalog.next_merge(quality.retention(), now, now.saturating_sub(delay))
        else {
            return Ok(());
        };
        let bytes = catalog.sources(slice, width).iter().map(|name| catalog.0[name].bytes).sum();
        drop(catalog);
        // Freeing space may delete the source files.
        if free_space_for(quality, bytes)? && !store.catalog().sources(slice, width).is_empty() {
            let is_own_hour =
                width == BinWidth::Hour && slice.origin == quality.common.table.published().me();
            store.merge(slice, width, is_own_hour && self.sender.take_is_split(slice.hour))?;
        }
        Ok(())
    }
}
