//! Encrypts and authenticates UDP datagrams with a key exported from the sender's TLS connection (RFC 8446 §7.5,
//! RFC 5705).
//!
//! ```text
//!   0                 8                 16
//!   | key ID          | sequence number | AES-256-GCM ciphertext, and a 16-byte tag |
//! ```
//!
//! Each connection and direction has its own key, so the sequence number is a nonce that never repeats. A datagram that
//! fails authentication is silently dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use holdfast_cluster::NodeId;
use holdfast_io::inter_node::wire;
use parking_lot::Mutex;
use ring::aead::{Aad, NONCE_LEN, Nonce};
use zeroize::Zeroizing;

use super::limits::DATAGRAM_OCTETS_MAX;

/// Length of the header before the ciphertext.
const HEADER_OCTETS: usize = 16;
/// Length of the authentication tag after the ciphertext.
const TAG_OCTETS: usize = 16;
/// Maximum length of an encrypted datagram.
pub(super) const SEALED_OCTETS_MAX: usize = HEADER_OCTETS + DATAGRAM_OCTETS_MAX + TAG_OCTETS;

/// The ALPN name (RFC 7301). Release 0.4.0 rotates its datagram keys only if both members offer it.
pub(super) const KEY_ROTATION: &[u8] = b"holdfast/2";

/// The exporter's label; it changes with the format above.
const LABEL: &[u8] = b"EXPERIMENTAL holdfast datagrams 1";
/// The label of the key for the packet threads' datagrams, which have the same key ID.
const PACKETS_LABEL: &[u8] = b"EXPERIMENTAL holdfast packets 1";
const KEY_OCTETS: usize = 32;
const KEY_ID_OCTETS: usize = 8;

/// The keys exported from a TLS connection, with an ID that reveals nothing about them.
pub(super) struct DatagramKeys {
    id: u64,
    key: wire::Key,
    packets: Arc<wire::Key>,
}

/// Encrypts datagrams on the side that opened the connection.
#[derive(Debug)]
pub(super) struct Encryptor {
    key: DatagramKeys,
    next: AtomicU64,
}

/// Decrypts datagrams on the side that accepted the connection.
#[derive(Debug)]
struct Decryptor {
    node: NodeId,
    key: DatagramKeys,
    window: ReplayWindow,
}

/// The datagram keys of all inbound connections.
#[derive(Debug, Default)]
pub(super) struct InboundKeys {
    openers: Mutex<BTreeMap<u64, Decryptor>>,
    /// The packet threads' keys, which they read without a lock.
    packets: ArcSwap<BTreeMap<u64, (NodeId, Arc<wire::Key>)>>,
}

/// Why a datagram is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecryptError {
    /// The datagram does not authenticate under the key of any connected member.
    Unknown,
    /// The datagram is a duplicate, or is older than the replay window.
    Replayed,
}

/// Tracks which of the last 64 sequence numbers have been received.
#[derive(Debug, Default)]
struct ReplayWindow {
    /// The highest received sequence number plus one, or 0 before the first datagram.
    next: u64,
    /// Bit n is set if `next - 1 - n` has been received.
    seen: u64,
}

impl DatagramKeys {
    /// Exports the keys from an established TLS connection.
    pub(super) fn export<Data>(stream: &rustls::ConnectionCommon<Data>) -> Result<Self, rustls::Error> {
        let octets = [0_u8; KEY_OCTETS + KEY_ID_OCTETS];
        let octets = Zeroizing::new(stream.export_keying_material(octets, LABEL, None)?);
        let (key, id) = octets.split_at(KEY_OCTETS);
        let key = key.try_into().expect("it has the length that the cipher asks for");
        let id = u64::from_be_bytes(id.try_into().expect("8 octets are left"));
        let packets = stream.export_keying_material([0; wire::KEY_BYTES], PACKETS_LABEL, None)?;
        Ok(Self {
            id,
            key: wire::Key::new(id, key),
            packets: Arc::new(wire::Key::new(id, &Zeroizing::new(packets))),
        })
    }
}

impl std::fmt::Debug for DatagramKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({:016x})", self.id)
    }
}

impl Encryptor {
    /// Creates an encryptor that starts at sequence number 0.
    pub(super) fn new(key: DatagramKeys) -> Self {
        Self { key, next: AtomicU64::new(0) }
    }

    /// The key with which the packet threads encrypt their datagrams to this member.
    pub(super) fn packet_key(&self) -> Arc<wire::Key> {
        self.key.packets.clone()
    }

    /// Encrypts a payload into a datagram. Returns `None` if the payload is too long.
    pub(super) fn encrypt(&self, octets: &[u8]) -> Option<Vec<u8>> {
        if octets.len() > DATAGRAM_OCTETS_MAX {
            return None;
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut sealed = Vec::with_capacity(HEADER_OCTETS + octets.len() + TAG_OCTETS);
        sealed.extend_from_slice(&self.key.id.to_be_bytes());
        sealed.extend_from_slice(&number.to_be_bytes());
        sealed.extend_from_slice(octets);
        let (header, body) = sealed.split_at_mut(HEADER_OCTETS);
        let tag = self
            .key
            .key
            .cipher(0, number)
            .seal_in_place_separate_tag(nonce(number), Aad::from(&*header), body)
            .ok()?;
        sealed.extend_from_slice(tag.as_ref());
        Some(sealed)
    }
}

impl InboundKeys {
    /// Registers the datagram key of `node`, and returns the key's ID.
    pub(super) fn add(&self, node: NodeId, key: DatagramKeys) -> u64 {
        let id = key.id;
        let opener = Decryptor { node, key, window: ReplayWindow::default() };
        self.change(|openers| openers.insert(id, opener));
        id
    }

    /// Removes a key, so that its datagrams are no longer accepted.
    pub(super) fn remove(&self, id: u64) {
        self.change(|openers| openers.remove(&id));
    }

    /// The member whose packet threads use the key with this ID, and the key.
    pub(super) fn packet_source(&self, id: u64) -> Option<(NodeId, Arc<wire::Key>)> {
        self.packets.load().get(&id).cloned()
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<u64, Decryptor>) -> Option<Decryptor>) {
        let mut openers = self.lock();
        change(&mut openers);
        let keys = openers.iter().map(|(id, opener)| (*id, (opener.node, opener.key.packets.clone())));
        self.packets.store(Arc::new(keys.collect()));
    }

    /// Decrypts a datagram, and returns its sender and its payload.
    pub(super) fn decrypt(&self, sealed: &[u8]) -> Result<(NodeId, Vec<u8>), DecryptError> {
        let (header, body) = sealed
            .split_at_checked(HEADER_OCTETS)
            .filter(|_| sealed.len() <= SEALED_OCTETS_MAX)
            .ok_or(DecryptError::Unknown)?;
        let word =
            |octets: &[u8]| u64::from_be_bytes(octets.try_into().expect("half of the header is 8 octets"));
        let (id, number) = (word(&header[..8]), word(&header[8..]));
        let mut openers = self.lock();
        let opener = openers.get_mut(&id).ok_or(DecryptError::Unknown)?;
        let mut body = body.to_vec();
        let length = opener
            .key
            .key
            .cipher(0, number)
            .open_in_place(nonce(number), Aad::from(header), &mut body)
            .map_err(|_| DecryptError::Unknown)?
            .len();
        // Update the window only after authentication, so that a forged number cannot advance it.
        if !opener.window.check_and_mark(number) {
            return Err(DecryptError::Replayed);
        }
        body.truncate(length);
        Ok((opener.node, body))
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, BTreeMap<u64, Decryptor>> {
        self.openers.lock()
    }
}

impl ReplayWindow {
    /// Marks a sequence number as received. Returns `false` if it is a duplicate or too old.
    fn check_and_mark(&mut self, number: u64) -> bool {
        if number >= self.next {
            let Some(next) = number.checked_add(1) else {
                return false;
            };
            let step = next - self.next;
            self.seen = if step < 64 { self.seen << step } else { 0 } | 1;
            self.next = next;
            return true;
        }
        let age = self.next - 1 - number;
        if age >= 64 || self.seen & (1 << age) != 0 {
            return false;
        }
        self.seen |= 1 << age;
        true
    }
}

fn nonce(number: u64) -> Nonce {
    let mut octets = [0; NONCE_LEN];
    octets[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(octets)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: u64) -> DatagramKeys {
        DatagramKeys {
            id,
            key: wire::Key::new(id, &[7; KEY_OCTETS]),
            packets: Arc::new(wire::Key::new(id, &[8; wire::KEY_BYTES])),
        }
    }

    #[test]
    fn datagram_round_trips_and_its_replay_is_rejected() {
        let (sealer, openers) = (Encryptor::new(key(5)), InboundKeys::default());
        openers.add(NodeId::new(2), key(5));
        let sealed = sealer.encrypt(b"probe").expect("short");
        assert_eq!(openers.decrypt(&sealed), Ok((NodeId::new(2), b"probe".to_vec())));
        assert_eq!(openers.decrypt(&sealed), Err(DecryptError::Replayed));
        assert!(sealer.encrypt(&[0; DATAGRAM_OCTETS_MAX]).is_some());
        assert_eq!(sealer.encrypt(&[0; DATAGRAM_OCTETS_MAX + 1]), None);
    }

    #[test]
    fn modified_or_truncated_datagram_is_rejected() {
        let (sealer, openers) = (Encryptor::new(key(5)), InboundKeys::default());
        openers.add(NodeId::new(2), key(5));
        let sealed = sealer.encrypt(b"probe").expect("short");
        for index in 0..sealed.len() {
            let mut forged = sealed.clone();
            forged[index] ^= 1;
            assert_eq!(openers.decrypt(&forged), Err(DecryptError::Unknown), "octet {index}");
            assert_eq!(openers.decrypt(&sealed[..index]), Err(DecryptError::Unknown), "{index} octets");
        }
        assert_eq!(openers.decrypt(&sealed), Ok((NodeId::new(2), b"probe".to_vec())));
        openers.remove(5);
        assert_eq!(openers.decrypt(&sealed), Err(DecryptError::Unknown));
    }

    #[test]
    fn replay_window_accepts_each_number_once() {
        let mut window = ReplayWindow::default();
        for (number, new) in [
            (0, true),
            (0, false),
            (3, true),
            (1, true),
            (1, false),
            (2, true),
            (66, true),
            (3, false),
            (4, true),
            (2, false),
            (1000, true),
            (936, false),
            (937, true),
            (937, false),
            (u64::MAX, false),
        ] {
            assert_eq!(window.check_and_mark(number), new, "{number}");
        }
    }
}
