//! The keys of the datagrams between members, and their rotation.
//!
//! RFC 8446 §5.5 allows about 390 GB under one AES-GCM key, which is less than an hour at 1 Gbit/s. Both
//! members therefore derive the AES key from a datagram's lane and the upper bits of its number. This needs no
//! message, so a lost datagram cannot disturb a rotation.

use ring::aead::{AES_256_GCM, LessSafeKey};
use ring::hkdf::{HKDF_SHA256, Prk};

use super::SenderThreadId;

/// Length of an AES-256 key.
pub const KEY_BYTES: usize = 32;

/// One derived key encrypts at most 22 GB. This number is part of the wire format.
pub(super) const DATAGRAMS_PER_KEY: u64 = 1 << 24;

/// The key of one direction between two members.
pub struct Key {
    pub(super) id: u64,
    secret: Box<Prk>,
}

impl Key {
    /// `id` is sent in clear text, so it must reveal nothing about `secret`, which must be uniformly random (RFC 5869
    /// §3.3).
    pub fn new(id: u64, secret: &[u8; KEY_BYTES]) -> Self {
        Self { id, secret: Box::new(Prk::new_less_safe(HKDF_SHA256, secret)) }
    }

    /// Returns the cipher for one datagram, without allocating.
    pub fn cipher(&self, lane: SenderThreadId, number: u64) -> LessSafeKey {
        let info: [&[u8]; 2] = [&lane.to_be_bytes(), &(number / DATAGRAMS_PER_KEY).to_be_bytes()];
        let key = self.secret.expand(&info, &AES_256_GCM).expect("a key is short enough for HKDF");
        LessSafeKey::new(key.into())
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({:016x})", self.id)
    }
}

/// The last result of [`Key::cipher`].
#[derive(Debug, Default)]
pub(crate) struct CipherCache {
    /// The key ID, the lane and the count of rotations.
    valid_for: (u64, SenderThreadId, u64),
    cipher: Option<LessSafeKey>,
}

impl CipherCache {
    pub(super) fn get(&mut self, key: &Key, lane: SenderThreadId, number: u64) -> &LessSafeKey {
        let wanted = (key.id, lane, number / DATAGRAMS_PER_KEY);
        if std::mem::replace(&mut self.valid_for, wanted) != wanted {
            self.cipher = None;
        }
        self.cipher.get_or_insert_with(|| key.cipher(lane, number))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ring::aead::{Aad, Nonce, UnboundKey};

    use super::*;

    /// Identifies a cipher's key.
    fn tag(cipher: &LessSafeKey) -> Vec<u8> {
        let tag =
            cipher.seal_in_place_separate_tag(Nonce::assume_unique_for_key([0; 12]), Aad::empty(), &mut []);
        tag.expect("short").as_ref().to_vec()
    }

    #[test]
    fn key_changes_with_the_lane_and_the_number() {
        let mut cache = CipherCache::default();
        let mut distinct = |key: Key| {
            let datagrams =
                [(0, 0), (0, DATAGRAMS_PER_KEY - 1), (0, DATAGRAMS_PER_KEY), (1, DATAGRAMS_PER_KEY), (0, 1)];
            BTreeSet::from(datagrams.map(|(lane, number)| tag(cache.get(&key, lane, number)))).len()
        };
        assert_eq!(distinct(Key::new(1, &[1; KEY_BYTES])), 3);
    }

    #[test]
    fn derivation_matches_an_independent_hkdf() {
        // HMAC-SHA-256 of 0003 0000000000000002 01, computed with Python.
        let expected = [
            30, 174, 214, 197, 130, 47, 155, 116, 145, 58, 103, 56, 12, 22, 217, 65, 93, 11, 53, 246, 9, 170,
            201, 186, 28, 113, 167, 246, 78, 82, 150, 127,
        ];
        let derived = Key::new(1, &[1; KEY_BYTES]).cipher(3, 0x0200_0005);
        assert_eq!(
            tag(&derived),
            tag(&LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &expected).expect("32 bytes")))
        );
    }
}
