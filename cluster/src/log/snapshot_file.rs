//! Reads and writes snapshot files. A snapshot is written to a temporary file, synced and then renamed.
//!
//! The file begins with magic, version and CRC, followed by the frames `Meta`, `Part`..., `End`. A file with
//! its final name was written completely, so any missing data is corruption.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message;
use raft::eraftpb::ConfState;

use super::SnapshotMeta;
use super::disk::{Disk, DiskFile};
use super::error::LogError;
use super::frame::{self, FrameReadError, RecordKind};
use crate::limits::{FILE_VERSION, RECORD_OCTETS_MAX};
use crate::log_records as records;
use crate::table::{RestoreError, TableImage};

const MAGIC: [u8; 8] = *b"HOLDFSNP";
const HEADER_OCTETS: usize = 16;
/// Bytes to buffer before each write.
const WRITE_BUFFER_BYTES: usize = 1024 * 1024;

/// Returns the final path of the snapshot with this index.
pub(super) fn path(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("snapshot-{index:020}"))
}

/// Writes a table image as a snapshot file, and returns the file's size. For local snapshots, this runs on a
/// background thread.
pub(super) fn write_image(
    disk: &dyn Disk,
    dir: &Path,
    meta: &SnapshotMeta,
    image: &TableImage,
) -> Result<u64, LogError> {
    let mut writer = SnapshotWriter::create(disk, dir, meta)?;
    let temporary = writer.temporary.clone();
    let written = image.encode(|part| writer.record(RecordKind::Part, part)).and_then(|()| writer.finish());
    // A partial file holds personal data and the last free space. If the removal fails, the next start repeats it.
    written.inspect_err(|_| _ = disk.remove(&temporary))
}

struct SnapshotWriter<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    path: PathBuf,
    temporary: PathBuf,
    file: Box<dyn DiskFile>,
    number: u64,
    buffer: Vec<u8>,
    written: u64,
    end: records::SnapshotEnd,
}

impl<'a> SnapshotWriter<'a> {
    fn create(disk: &'a dyn Disk, dir: &'a Path, meta: &SnapshotMeta) -> Result<Self, LogError> {
        let path = path(dir, meta.index);
        let temporary = path.with_extension("tmp");
        match disk.remove(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::io("remove", &temporary)(error));
            }
            _ => {}
        }
        let file = disk.create(&temporary, 0).map_err(LogError::io("create", &temporary))?;
        let mut buffer = Vec::with_capacity(WRITE_BUFFER_BYTES * 2);
        buffer.extend_from_slice(&MAGIC);
        buffer.extend_from_slice(&FILE_VERSION.to_le_bytes());
        let crc = crc32c::crc32c(&buffer);
        buffer.extend_from_slice(&crc.to_le_bytes());
        let number = meta.index;
        let end = records::SnapshotEnd::default();
        let mut writer = Self { disk, dir, path, temporary, file, number, buffer, written: 0, end };
        let record = records::SnapshotMeta {
            index: meta.index,
            term: meta.term,
            members: meta.members.encode_to_vec(),
        };
        frame::write(&mut writer.buffer, number, RecordKind::Meta, 0, &record.encode_to_vec());
        Ok(writer)
    }

    fn record(&mut self, kind: RecordKind, record: &[u8]) -> Result<(), LogError> {
        if record.len() > RECORD_OCTETS_MAX {
            return Err(LogError::RecordTooLarge { octets: record.len() });
        }
        frame::write(&mut self.buffer, self.number, kind, 0, record);
        self.end.parts += 1;
        self.end.octets += record.len() as u64;
        if self.buffer.len() >= WRITE_BUFFER_BYTES {
            self.flush()?;
            // Sync after each chunk. One large sync at the end would make the Raft log's own syncs wait until
            // the whole snapshot is on disk.
            self.file.sync().map_err(LogError::io("sync", &self.temporary))?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), LogError> {
        let written = self.file.write_at(&self.buffer, self.written);
        written.map_err(LogError::io("write", &self.temporary))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> Result<u64, LogError> {
        frame::write(&mut self.buffer, self.number, RecordKind::End, 0, &self.end.encode_to_vec());
        self.flush()?;
        self.file.sync().map_err(LogError::io("sync", &self.temporary))?;
        let renamed = self.disk.rename(&self.temporary, &self.path);
        renamed.map_err(LogError::io("rename", &self.temporary))?;
        self.disk.sync_folder(self.dir).map_err(LogError::io("sync", self.dir))?;
        Ok(self.written)
    }
}

/// An existing snapshot file.
#[derive(Clone, Debug)]
pub(super) struct SnapshotFile {
    pub(super) path: PathBuf,
    pub(super) number: u64,
    pub(super) octets: u64,
}

impl SnapshotFile {
    /// Validates the whole file, calls `part` for each chunk and returns the snapshot's metadata.
    pub(super) fn read(
        &self,
        disk: &Arc<dyn Disk>,
        part: &mut dyn FnMut(&[u8]) -> Result<(), RestoreError>,
    ) -> Result<SnapshotMeta, LogError> {
        let octets = self.load(disk)?;
        let mut position = HEADER_OCTETS;
        let mut found = records::SnapshotEnd::default();
        let mut meta = None;
        loop {
            let frame = frame::read(&octets, position, self.number)
                .map_err(|stop| self.frame_error(position, stop))?;
            let record = &octets[frame.record.clone()];
            match (frame.kind, &meta) {
                (RecordKind::Meta, None) => meta = Some(self.meta(record)?),
                (RecordKind::Part, Some(_)) => {
                    found.parts += 1;
                    found.octets += record.len() as u64;
                    part(record).map_err(|error| LogError::from_restore(&self.path, error))?;
                }
                (RecordKind::End, Some(_)) => {
                    let end =
                        records::SnapshotEnd::decode(record).map_err(|error| self.decode_error(error))?;
                    return match (end == found, meta) {
                        (true, Some(meta)) => Ok(meta),
                        _ => Err(LogError::damaged(&self.path, position as u64, "parts are missing")),
                    };
                }
                _ => {
                    return Err(LogError::damaged(&self.path, position as u64, "unexpected record type"));
                }
            }
            position = frame.next;
        }
    }

    fn load(&self, disk: &Arc<dyn Disk>) -> Result<Vec<u8>, LogError> {
        let path = &self.path;
        let file = disk.open(path).map_err(LogError::io("open", path))?;
        let size = file.size().map_err(LogError::io("get the size of", path))?;
        let mut octets = vec![0; size as usize];
        file.read_at(&mut octets, 0).map_err(LogError::io("read", path))?;
        if octets.len() < HEADER_OCTETS || octets[..8] != MAGIC {
            return Err(LogError::damaged(path, 0, "the file is not a snapshot"));
        }
        let found = frame::u32_at(&octets, 8);
        if found > FILE_VERSION {
            return Err(LogError::NewerVersion { path: path.clone(), found, known: FILE_VERSION });
        }
        if frame::u32_at(&octets, 12) != crc32c::crc32c(&octets[..12]) {
            return Err(LogError::damaged(path, 0, "the header is corrupt"));
        }
        Ok(octets)
    }

    fn meta(&self, record: &[u8]) -> Result<SnapshotMeta, LogError> {
        let meta = records::SnapshotMeta::decode(record).map_err(|error| self.decode_error(error))?;
        let members = ConfState::decode(meta.members.as_slice()).map_err(|error| self.decode_error(error))?;
        Ok(SnapshotMeta { index: meta.index, term: meta.term, members })
    }

    fn frame_error(&self, position: usize, stop: FrameReadError) -> LogError {
        match stop {
            FrameReadError::Empty => LogError::damaged(&self.path, position as u64, "the file is truncated"),
            FrameReadError::Broken(what) => LogError::damaged(&self.path, position as u64, what),
            FrameReadError::Newer(found) => LogError::NewerVersion {
                path: self.path.clone(),
                found: u32::from(found),
                known: u32::from(frame::FRAME_VERSION),
            },
        }
    }

    fn decode_error(&self, error: prost::DecodeError) -> LogError {
        LogError::damaged(&self.path, 0, error.to_string())
    }
}
