//! The keys of one direction in stateless mode: every packet has its own, derived from the one before (RFC 3078 §7.3).

use std::fmt;

use rc4::{KeyInit, Rc4, StreamCipher};
use sha1::{Digest, Sha1};

/// Bytes of the header in front of the encrypted protocol field (RFC 3078 §3).
pub const HEADER: usize = 2;

/// The header has only the low 12 bits of a packet's number, the coherency count.
pub(super) const COUNTS: u64 = 1 << 12;

/// The bits FLUSHED and ENCRYPTED, which every packet has in stateless mode.
const FLAGS: u16 = 0x9000;

/// A position in the key sequence of one direction. Reaching a later position requires deriving every key in
/// between.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KeyChain {
    start: [u8; 16],
    /// The key of the last packet.
    key: [u8; 16],
    /// The number of the next packet, from 0.
    next: u64,
}

impl KeyChain {
    /// The position before the first packet (RFC 3079 §3.3).
    pub fn new(start: &[u8; 16]) -> Self {
        Self { start: *start, key: digest(start, start), next: 0 }
    }

    /// The number of the next packet.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Whether both come from the same start key, and therefore from the same login.
    pub fn is_same(&self, other: &Self) -> bool {
        self.start == other.start
    }

    /// Skips the keys of all packets before the one with this number.
    pub fn advance_to(&mut self, number: u64) {
        while self.next < number {
            let mut key = digest(&self.start, &self.key);
            rc4(&key).apply_keystream(&mut key);
            (self.key, self.next) = (key, self.next + 1);
        }
    }

    /// Encrypts the next packet in place. `packet` has [`HEADER`] free bytes, and then the protocol field.
    pub fn encrypt(&mut self, packet: &mut [u8]) {
        let (header, body) = packet.split_at_mut(HEADER);
        header.copy_from_slice(&(FLAGS | (self.next % COUNTS) as u16).to_be_bytes());
        self.key_stream(self.next).apply_keystream(body);
    }

    /// The number of the first packet from here on that has this coherency count.
    pub(super) fn number_of(&self, count: u64) -> u64 {
        self.next + count.wrapping_sub(self.next) % COUNTS
    }

    /// Advances past the packet with this number, and returns that packet's key stream.
    pub(super) fn key_stream(&mut self, number: u64) -> Rc4 {
        self.advance_to(number + 1);
        rc4(&self.key)
    }

    /// Serializes the position for the session table.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.start[..], &self.key, &self.next.to_be_bytes()].concat()
    }

    /// The inverse of [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (start, rest) = bytes.split_first_chunk()?;
        let (key, next) = rest.split_first_chunk()?;
        Some(Self { start: *start, key: *key, next: u64::from_be_bytes(next.try_into().ok()?) })
    }
}

impl fmt::Debug for KeyChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chain({})", self.next)
    }
}

/// The coherency count and the encrypted part of a packet, if its header is that of stateless mode.
pub(super) fn split(packet: &mut [u8]) -> Option<(u64, &mut [u8])> {
    let (header, body) = packet.split_first_chunk_mut::<HEADER>()?;
    let header = u16::from_be_bytes(*header);
    (header & 0xf000 == FLAGS).then_some((u64::from(header) % COUNTS, body))
}

fn rc4(key: &[u8; 16]) -> Rc4 {
    Rc4::new_from_slice(key).expect("RC4 takes 16-byte keys")
}

/// GetNewKeyFromSHA.
fn digest(start: &[u8; 16], key: &[u8; 16]) -> [u8; 16] {
    let parts: [&[u8]; 4] = [start, &[0; 40], key, &[0xf2; 40]];
    let whole = parts.iter().fold(Sha1::new(), Sha1::chain_update).finalize();
    *whole.first_chunk().expect("SHA-1 has 20 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_initial_key_is_that_of_rfc_3079_section_3_5_3() {
        let chain = KeyChain::new(&0x8b7c_dc14_9b99_3a1b_a118_cb15_3f56_dccb_u128.to_be_bytes());
        assert_eq!(u128::from_be_bytes(chain.key), 0x405c_b224_7a79_56e6_e211_007a_e27b_22d4);
        let mut message = *b"test message";
        rc4(&chain.key).apply_keystream(&mut message);
        assert_eq!(message, 0x8184_8317_df68_8462_72fb_5abe_u128.to_be_bytes()[4..]);
        assert_eq!(format!("{chain:?}"), "Chain(0)");
    }
}
