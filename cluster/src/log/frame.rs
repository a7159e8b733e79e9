//! Framing and checksums of the records in log and snapshot files.
//!
//! ```text
//!  0       4       8        12  13  14    16           24
//! +-------+-------+--------+---+---+-----+------------+---------+---------+
//! | magic | CRC   | length |ver|typ| 0   | synced end | record  | padding |
//! +-------+-------+--------+---+---+-----+------------+---------+---------+
//! ```
//!
//! Numbers are little-endian. The CRC-32C covers the file's number, followed by all fields from `length` to
//! `record`. A leftover frame from another file is therefore invalid. `length` is the size of the record, and
//! the padding makes the frame a multiple of eight bytes. All data in the file below the offset `synced end`
//! was durable when the frame was written.

use std::ops::Range;

use crate::limits::RECORD_OCTETS_MAX;

pub(super) const FRAME_HEADER_OCTETS: usize = 24;
pub(super) const ALIGNMENT: usize = 8;
/// The only version so far.
pub(super) const FRAME_VERSION: u8 = 1;

const MAGIC: [u8; 4] = *b"HfR\xa7";

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum RecordKind {
    /// `SegmentStart`, first in each segment.
    Start = 1,
    /// raft's `HardState`.
    HardState = 2,
    /// raft's `Entry`.
    Entry = 3,
    /// `SnapshotMeta`, first in a snapshot.
    Meta = 4,
    /// A part of a `TableSnapshot`.
    Part = 5,
    /// `SnapshotEnd`, last in a snapshot.
    End = 6,
}

impl RecordKind {
    fn from_octet(octet: u8) -> Option<Self> {
        const ALL: [RecordKind; 6] = [
            RecordKind::Start,
            RecordKind::HardState,
            RecordKind::Entry,
            RecordKind::Meta,
            RecordKind::Part,
            RecordKind::End,
        ];
        ALL.into_iter().find(|kind| *kind as u8 == octet)
    }
}

/// A frame found in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: RecordKind,
    /// The record's byte range in the file.
    pub(super) record: Range<usize>,
    /// Where the next frame begins.
    pub(super) next: usize,
    /// All data below this offset was durable when the frame was written.
    pub(super) synced: u64,
}

/// Why there is no frame at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameReadError {
    /// Only zeros, or the end of the file.
    Empty,
    /// The data is not a valid frame.
    Broken(&'static str),
    /// A valid frame with a newer format version.
    Newer(u8),
}

/// Returns the size in bytes of a record with its frame header and padding.
pub(super) fn framed_size(record: usize) -> usize {
    (FRAME_HEADER_OCTETS + record).next_multiple_of(ALIGNMENT)
}

/// Appends a framed record to `buffer`. `file` is the number of the file.
pub(super) fn write(buffer: &mut Vec<u8>, file: u64, kind: RecordKind, synced: u64, record: &[u8]) {
    let start = buffer.len();
    buffer.extend_from_slice(&MAGIC);
    buffer.extend_from_slice(&[0; 4]);
    buffer.extend_from_slice(&(record.len() as u32).to_le_bytes());
    buffer.extend_from_slice(&[FRAME_VERSION, kind as u8, 0, 0]);
    buffer.extend_from_slice(&synced.to_le_bytes());
    buffer.extend_from_slice(record);
    let crc = checksum(file, &buffer[start + 8..]);
    buffer[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
    buffer.resize(start + framed_size(record.len()), 0);
}

/// Parses the frame at `offset` in a file's contents. `file` is the number of the file.
pub(super) fn read(octets: &[u8], offset: usize, file: u64) -> Result<Frame, FrameReadError> {
    let Some(rest) = octets.get(offset..).filter(|rest| !rest.is_empty()) else {
        return Err(FrameReadError::Empty);
    };
    if rest.iter().take(FRAME_HEADER_OCTETS).all(|octet| *octet == 0) {
        return Err(FrameReadError::Empty);
    }
    if rest.len() < FRAME_HEADER_OCTETS {
        return Err(FrameReadError::Broken("the frame is truncated"));
    }
    if rest[..4] != MAGIC {
        return Err(FrameReadError::Broken("no frame header was found"));
    }
    let length = u32_at(rest, 8) as usize;
    if length > RECORD_OCTETS_MAX || rest.len() < FRAME_HEADER_OCTETS + length {
        return Err(FrameReadError::Broken("the frame is truncated"));
    }
    let covered = &rest[8..FRAME_HEADER_OCTETS + length];
    if u32_at(rest, 4) != checksum(file, covered) {
        return Err(FrameReadError::Broken("the checksum is wrong"));
    }
    let padding = rest.iter().take(framed_size(length)).skip(FRAME_HEADER_OCTETS + length);
    if padding.into_iter().any(|octet| *octet != 0) {
        return Err(FrameReadError::Broken("the padding is not zero"));
    }
    if rest[12] > FRAME_VERSION {
        return Err(FrameReadError::Newer(rest[12]));
    }
    let kind = RecordKind::from_octet(rest[13]).ok_or(FrameReadError::Broken("unknown record type"))?;
    let record = offset + FRAME_HEADER_OCTETS;
    Ok(Frame {
        kind,
        record: record..record + length,
        next: offset + framed_size(length),
        synced: u64::from_le_bytes(rest[16..24].try_into().expect("8 bytes")),
    })
}

pub(super) fn u32_at(octets: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(octets[offset..offset + 4].try_into().expect("4 bytes"))
}

fn checksum(file: u64, covered: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&file.to_le_bytes()), covered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips() {
        let mut file = Vec::new();
        write(&mut file, 7, RecordKind::Entry, 4096, b"abc");
        assert_eq!(file.len(), 32);
        let expected = Frame { kind: RecordKind::Entry, record: 24..27, next: 32, synced: 4096 };
        assert_eq!(read(&file, 0, 7), Ok(expected));
        assert_eq!(read(&file, 32, 7), Err(FrameReadError::Empty));
    }

    #[test]
    fn frame_from_another_file_fails_the_checksum() {
        let mut file = Vec::new();
        write(&mut file, 7, RecordKind::Entry, 0, b"abc");
        assert_eq!(read(&file, 0, 8), Err(FrameReadError::Broken("the checksum is wrong")));
    }

    #[test]
    fn newer_version_is_distinguished_from_corruption() {
        let mut file = Vec::new();
        write(&mut file, 7, RecordKind::Entry, 0, b"abc");
        file[12] = FRAME_VERSION + 1;
        let crc = checksum(7, &file[8..27]);
        file[4..8].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(read(&file, 0, 7), Err(FrameReadError::Newer(FRAME_VERSION + 1)));
    }
}
