//! Bundles of forwarded packets, encoded as a sequence of records. Threads exchange whole bundles, so that
//! many packets share one allocation and one wake-up.
//!
//! ```text
//!   0               2           4
//!   | packet length | tunnel ID | packet |
//! ```

use std::ops::Range;

/// Bytes in front of each packet.
pub(crate) const RECORD_HEADER: usize = 4;

/// Bytes of the longest packet that a record can hold.
pub(crate) const PACKET_MAX: usize = u16::MAX as usize;

/// Size in bytes at which a bundle is full. Its allocation has space for one more packet of typical size.
const BUNDLE_BYTES: usize = 28 * 1024;
const BUNDLE_CAPACITY: usize = 32 * 1024;

/// Forwarded packets for one shard.
#[derive(Debug, Default)]
pub(crate) struct PacketBundle {
    pub(crate) bytes: Vec<u8>,
    pub(crate) packets: u64,
}

impl PacketBundle {
    /// Creates a bundle with one packet.
    pub(crate) fn with_packet(tunnel: u16, packet: &[u8]) -> Self {
        Self { bytes: [&header(tunnel, packet)[..], packet].concat(), packets: 1 }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() >= BUNDLE_BYTES
    }

    pub(crate) fn push(&mut self, tunnel: u16, packet: &[u8]) {
        if self.bytes.capacity() == 0 {
            self.bytes.reserve_exact(BUNDLE_CAPACITY);
        }
        self.bytes.extend_from_slice(&header(tunnel, packet));
        self.bytes.extend_from_slice(packet);
        self.packets += 1;
    }

    /// Empties the bundle and keeps its allocation.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.packets = 0;
    }
}

/// Encodes the record header for a packet.
pub(crate) fn header(tunnel: u16, packet: &[u8]) -> [u8; RECORD_HEADER] {
    let length = u16::try_from(packet.len()).expect("callers limit the length of a packet");
    (u32::from(length) << 16 | u32::from(tunnel)).to_be_bytes()
}

/// Returns the tunnel ID and the packet range of the record at offset `at`, or `None` if the record is
/// incomplete. The next record follows the packet.
pub(crate) fn record(bytes: &[u8], at: usize) -> Option<(u16, Range<usize>)> {
    let header = u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?);
    let start = at + RECORD_HEADER;
    let packet = start..start + (header >> 16) as usize;
    (packet.end <= bytes.len()).then_some((header as u16, packet))
}
