//! A checksum of the table's contents, for comparing replicas.

use super::Table;

/// FNV-1a is not cryptographic, but is enough to compare replicas and to detect a diverging replay.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

impl Table {
    /// Returns a checksum that depends only on the table's contents, not on its history.
    pub fn digest(&self) -> u64 {
        let mut digest = FNV_OFFSET;
        let hashed: Result<(), !> = self.image().encode(|part| {
            for octet in part {
                digest = (digest ^ u64::from(*octet)).wrapping_mul(FNV_PRIME);
            }
            Ok(())
        });
        match hashed {
            Ok(()) => digest,
        }
    }
}
