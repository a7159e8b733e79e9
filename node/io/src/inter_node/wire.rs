//! Wire format and encryption of the datagrams between the packet threads of two members, without I/O.
//!
//! ```text
//!   0       4      6       8        16       24
//!   | magic | lane | first | key ID | number | AES-256-GCM ciphertext, and a 16-byte tag |
//! ```
//!
//! A batch of [records](super::bundle) is split into datagrams of equal size, regardless of where a record
//! ends. Small packets therefore share a datagram, large ones need no IP fragmentation, and the kernel moves
//! the whole batch as one packet (UDP GSO and GRO). `first` is the offset of the first record that begins in
//! the datagram, which lets the receiver continue after a loss.
//!
//! A lane is the datagram stream of one sending thread. Each TLS connection has its own key, and each lane
//! counts its datagrams, so lane and number form a unique nonce.

use ring::aead::{Aad, NONCE_LEN, Nonce};

use super::SenderThreadId;
use super::bundle::{self, RECORD_HEADER};
use super::key::CipherCache;
pub use super::key::{KEY_BYTES, Key};

/// Distinguishes these datagrams from the members' other datagrams, which begin with a random key ID.
pub const MAGIC: [u8; 4] = *b"HFp1";

/// Size of a full datagram in bytes. With IPv6 it needs an MTU of 1,400 bytes, which even overlay networks
/// provide.
pub(crate) const DATAGRAM: usize = 1_352;

/// The offset of the lane, by which the kernel selects the receiving socket.
pub(crate) const LANE_AT: usize = 4;
const FIRST_AT: usize = 6;
const KEY_AT: usize = 8;
const NUMBER_AT: usize = 16;
const HEADER: usize = 24;
const TAG: usize = 16;
const BODY: usize = DATAGRAM - HEADER - TAG;

/// Datagrams of one batch: as many as fit into one UDP GSO message.
const BATCH_DATAGRAMS: usize = 48;

/// The value of `first` if no record begins in the datagram.
const NO_RECORD: [u8; 2] = [0xff; 2];

/// Packets queued for one member, already laid out as datagrams.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    packets: u64,
    cipher: CipherCache,
}

impl Batch {
    pub(crate) fn new() -> Self {
        Self {
            bytes: Vec::with_capacity(BATCH_DATAGRAMS * DATAGRAM),
            packets: 0,
            cipher: CipherCache::default(),
        }
    }

    pub(crate) fn packets(&self) -> u64 {
        self.packets
    }

    pub(crate) fn has_room(&self, packet: &[u8]) -> bool {
        let needed = (RECORD_HEADER + packet.len()).div_ceil(BODY);
        self.bytes.len().div_ceil(DATAGRAM) + needed <= BATCH_DATAGRAMS
    }

    pub(crate) fn push(&mut self, tunnel: u16, packet: &[u8]) {
        let offset = (BODY - self.ensure_space()) as u16;
        let datagram = self.bytes.len() / DATAGRAM * DATAGRAM;
        let first = &mut self.bytes[datagram + FIRST_AT..datagram + KEY_AT];
        if first == NO_RECORD {
            first.copy_from_slice(&offset.to_be_bytes());
        }
        self.write(&bundle::header(tunnel, packet));
        self.write(packet);
        self.packets += 1;
    }

    /// Adds a probe, which is a full-size datagram without records. The batch must be empty.
    pub(crate) fn push_probe(&mut self) {
        self.write(&[0; BODY]);
    }

    /// Encrypts the batch, and returns its datagrams back to back. `number` is the lane's counter.
    pub(crate) fn seal(&mut self, key: &Key, lane: SenderThreadId, number: &mut u64) -> &[u8] {
        self.bytes.extend_from_slice(&[0; TAG]);
        for datagram in self.bytes.chunks_mut(DATAGRAM) {
            let (header, rest) = datagram.split_at_mut(HEADER);
            let (body, tag) = rest.split_at_mut(rest.len() - TAG);
            header[..LANE_AT].copy_from_slice(&MAGIC);
            header[LANE_AT..FIRST_AT].copy_from_slice(&lane.to_be_bytes());
            header[KEY_AT..NUMBER_AT].copy_from_slice(&key.id.to_be_bytes());
            header[NUMBER_AT..].copy_from_slice(&number.to_be_bytes());
            let (nonce, header) = (nonce(lane, *number), Aad::from(&*header));
            let cipher = self.cipher.get(key, lane, *number);
            let sealed = cipher.seal_in_place_separate_tag(nonce, header, body);
            tag.copy_from_slice(sealed.expect("a datagram is short enough for the cipher").as_ref());
            *number += 1;
        }
        &self.bytes
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.packets = 0;
    }

    /// Returns the number of free bytes in the last datagram. Starts a new datagram first if the last one is
    /// full.
    fn ensure_space(&mut self) -> usize {
        if self.bytes.len() % DATAGRAM == DATAGRAM - TAG {
            self.bytes.extend_from_slice(&[0; TAG]);
        }
        if self.bytes.len().is_multiple_of(DATAGRAM) {
            self.bytes.extend_from_slice(&[NO_RECORD[0]; HEADER]);
        }
        DATAGRAM - TAG - self.bytes.len() % DATAGRAM
    }

    fn write(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(self.ensure_space().min(bytes.len()));
            self.bytes.extend_from_slice(part);
            bytes = rest;
        }
    }
}

/// The clear text part of a datagram.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) lane: SenderThreadId,
    pub(crate) key: u64,
    first: u16,
    number: u64,
}

impl Header {
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        let rest = datagram.strip_prefix(&MAGIC)?;
        let (lane, rest) = rest.split_first_chunk()?;
        let (first, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_first_chunk()?;
        Some(Self {
            lane: u16::from_be_bytes(*lane),
            first: u16::from_be_bytes(*first),
            key: u64::from_be_bytes(*key),
            number: u64::from_be_bytes(*rest.first_chunk()?),
        })
    }

    /// Decrypts the datagram with this header in place, and returns its body if the datagram is authentic.
    pub(crate) fn open<'a>(
        &self,
        key: &Key,
        cache: &mut CipherCache,
        datagram: &'a mut [u8],
    ) -> Option<&'a [u8]> {
        let (header, sealed) = datagram.split_at_mut(HEADER);
        let nonce = nonce(self.lane, self.number);
        let cipher = cache.get(key, self.lane, self.number);
        let body = cipher.open_in_place(nonce, Aad::from(&*header), sealed).ok()?;
        Some(body)
    }
}

/// Reassembles the records of one lane from its datagrams.
#[derive(Debug, Default)]
pub(crate) struct Reassembly {
    /// The lowest datagram number that is still accepted.
    next: u64,
    /// The beginning of a record whose rest has not arrived.
    partial: Vec<u8>,
}

impl Reassembly {
    pub(crate) fn is_after_gap(&self, header: &Header) -> bool {
        header.number > self.next
    }

    /// Takes the body of an authentic datagram, and calls `take` with the tunnel ID of each complete packet. Returns
    /// `false` for a replayed or late datagram: a lane is one UDP flow, which networks keep in order.
    pub(crate) fn add(&mut self, header: &Header, body: &[u8], mut take: impl FnMut(u16, &[u8])) -> bool {
        if header.number < self.next {
            return false;
        }
        if self.is_after_gap(header) {
            self.partial.clear();
        }
        self.next = header.number.saturating_add(1);
        let from = if self.partial.is_empty() { header.first } else { 0 };
        self.partial.extend_from_slice(body.get(usize::from(from)..).unwrap_or_default());
        let mut at = 0;
        while let Some((tunnel, packet)) = bundle::record(&self.partial, at) {
            at = packet.end;
            take(tunnel, &self.partial[packet]);
        }
        self.partial.drain(..at);
        true
    }
}

fn nonce(lane: SenderThreadId, number: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..2].copy_from_slice(&lane.to_be_bytes());
    bytes[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::MAX_DATAGRAM;
    use crate::inter_node::key::DATAGRAMS_PER_KEY;

    fn key() -> Key {
        Key::new(7, &[1; KEY_BYTES])
    }

    /// Encodes and encrypts `packets` into datagrams. Each packet's index is used as its tunnel ID. The key
    /// rotates after three datagrams.
    fn sealed(packets: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let (mut batch, mut number, mut datagrams) = (Batch::new(), DATAGRAMS_PER_KEY - 3, Vec::new());
        let mut flush = |batch: &mut Batch| {
            let bytes = batch.seal(&key(), 3, &mut number);
            assert!(bytes.len() <= BATCH_DATAGRAMS * DATAGRAM);
            datagrams.extend(bytes.chunks(DATAGRAM).map(<[u8]>::to_vec));
            batch.clear();
        };
        for (tunnel, packet) in packets.iter().enumerate() {
            if !batch.has_room(packet) {
                flush(&mut batch);
            }
            batch.push(tunnel as u16, packet);
        }
        flush(&mut batch);
        datagrams
    }

    fn opened(datagrams: impl IntoIterator<Item = Vec<u8>>) -> Vec<(usize, Vec<u8>)> {
        let (mut reassembly, mut packets) = (Reassembly::default(), Vec::new());
        for mut datagram in datagrams {
            if let Some(header) = Header::parse(&datagram)
                && let Some(body) = header.open(&key(), &mut CipherCache::default(), &mut datagram)
            {
                reassembly
                    .add(&header, body, |tunnel, packet| packets.push((tunnel.into(), packet.to_vec())));
            }
        }
        packets
    }

    fn packets() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let length = prop_oneof![0..100_usize, BODY - 8..BODY + 4, 0..=MAX_DATAGRAM];
        prop::collection::vec((length, any::<u8>()).prop_map(|(length, byte)| vec![byte; length]), 1..60)
    }

    proptest! {
        #[test]
        fn all_packets_arrive_once_and_in_order(packets in packets()) {
            let twice = sealed(&packets).into_iter().flat_map(|datagram| [datagram.clone(), datagram]);
            prop_assert_eq!(opened(twice), packets.into_iter().enumerate().collect::<Vec<_>>());
        }

        #[test]
        fn lost_or_corrupted_datagram_loses_only_its_own_packets(
            packets in packets(),
            which: prop::sample::Index,
            bit: prop::sample::Index,
        ) {
            let mut datagrams = sealed(&packets);
            let datagram = which.get_mut(&mut datagrams);
            let bit = bit.index(datagram.len() * 8);
            datagram[bit / 8] ^= 1 << (bit % 8);
            let arrived = opened(datagrams);
            prop_assert!(arrived.iter().all(|(at, packet)| packets[*at] == *packet));
            let lost: Vec<_> = (0..packets.len()).filter(|at| arrived.iter().all(|(seen, _)| seen != at)).collect();
            prop_assert_eq!(lost.len(), lost[lost.len() - 1] - lost[0] + 1, "one run of packets");
            let between = lost.iter().skip(1).rev().skip(1).map(|at| RECORD_HEADER + packets[*at].len());
            prop_assert!(between.sum::<usize>() <= BODY);
        }
    }

    #[test]
    fn datagram_is_encrypted_and_fits_a_1400_byte_mtu() {
        let datagrams = sealed(&[vec![0x5a; 1_500]]);
        assert_eq!(datagrams.iter().map(Vec::len).max(), Some(1_400 - 40 - 8));
        assert!(!datagrams.concat().windows(8).any(|bytes| bytes == [0x5a; 8]));
    }

    #[test]
    fn a_probe_is_full_size_and_holds_no_packet() {
        let mut batch = Batch::new();
        batch.push_probe();
        let probe = batch.seal(&key(), 0, &mut 0).to_vec();
        assert_eq!((probe.len(), opened([probe])), (DATAGRAM, Vec::new()));
    }
}
