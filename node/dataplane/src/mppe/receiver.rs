//! Decrypts a peer's MPPE packets, and resynchronises the keys after packet loss or a failover.
//!
//! MPPE has no checksum, and a key cannot be derived backwards. One forged coherency count would therefore
//! desynchronise a receiver that trusts it. This receiver tries a copy of its position, and keeps the copy
//! only if the result is an IP packet of this peer.
//!
//! Each skipped packet costs one key derivation (a *step*). Steps are rate-limited per session and per packet
//! thread, so that forged packets cannot slow down other sessions. Packets that arrive in order are not
//! limited.

use std::net::{IpAddr, Ipv6Addr};

use rc4::StreamCipher;

use super::key_chain::{self, COUNTS, KeyChain};
use crate::ip::{IPV4_HEADER, IPV6_HEADER};
use crate::{DropReason, checksum};

/// Gaps of up to this many packets are exempt from the rate limit.
const FREE_STEPS: u64 = 8;

/// The per-session limit: steps per millisecond, and the burst size. A step takes about a microsecond.
const SESSION_SEARCH_LIMIT: KeySearchLimit = KeySearchLimit { per_ms: 64, most: 64 * COUNTS as i64 };

/// The limit for all sessions of a packet thread together.
const THREAD_SEARCH_LIMIT: KeySearchLimit = KeySearchLimit { per_ms: 400, most: COUNTS as i64 };

/// The session's cost is divided by this factor if the steps lead to a valid packet, so that it keeps up
/// under heavy loss.
const VALID_DISCOUNT: u64 = 4;

/// A count up to this far behind means a late packet, if the last valid packet is at most [`LATE_MS`] old.
const LATE_PACKETS: u64 = 512;
const LATE_MS: u64 = 1_000;

/// How many packets ahead the first sweep of a search looks. Each further sweep looks twice as far.
const FIRST_SWEEP: u64 = 16 * COUNTS;

/// Bytes that are decrypted to test a key: the protocol field and the longest IPv4 header.
const TESTED: usize = 2 + 60;

#[derive(Clone, Copy)]
struct KeySearchLimit {
    per_ms: i64,
    most: i64,
}

/// A leaky bucket of recent key derivations, which limits the time spent on key searches.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeySearchBudget {
    steps: i64,
    at_ms: u64,
}

/// The decryption state of one session.
#[derive(Clone, Debug)]
pub struct Receiver {
    position: KeyChain,
    valid_ms: Option<u64>,
    /// Progress of the key search beyond the next [`COUNTS`] packets. A valid packet ends the search.
    search: Option<KeyChain>,
    sweep: u64,
    budget: KeySearchBudget,
}

/// How well decrypted bytes prove that the key was right.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum KeyMatchConfidence {
    None,
    /// Random bytes pass once in 2^28 tries. That suffices where a false match would cost only [`FREE_STEPS`]
    /// packets.
    Weak,
    /// Random bytes pass less than once in 2^44 tries.
    Strong,
}

impl Receiver {
    /// A receiver that expects the packet at `position`, or any later one.
    pub fn new(position: KeyChain) -> Self {
        Self {
            position,
            valid_ms: None,
            search: None,
            sweep: FIRST_SWEEP,
            budget: KeySearchBudget::default(),
        }
    }

    /// Returns the position after the last valid packet.
    pub fn position(&self) -> &KeyChain {
        &self.position
    }

    /// Decrypts a packet in place; its protocol field then follows the [`key_chain::HEADER`]. `is_own` checks
    /// whether the peer may use a source address, and `shard_budget` is the packet thread's search budget.
    ///
    /// # Errors
    /// The reason to drop the packet.
    pub fn decrypt(
        &mut self,
        now_ms: u64,
        shard_budget: &mut KeySearchBudget,
        packet: &mut [u8],
        is_own: impl Fn(IpAddr) -> bool,
    ) -> Result<(), DropReason> {
        let (count, body) = key_chain::split(packet).ok_or(DropReason::Undecryptable)?;
        let gap = self.position.number_of(count) - self.position.next();
        let is_recent = self.valid_ms.is_some_and(|valid| now_ms < valid + LATE_MS);
        if is_recent && gap >= COUNTS - LATE_PACKETS {
            return Err(DropReason::SequenceOld);
        }
        let may_search = self.budget.allows(now_ms, SESSION_SEARCH_LIMIT)
            && shard_budget.allows(now_ms, THREAD_SEARCH_LIMIT);
        if gap > FREE_STEPS && !may_search {
            return Err(DropReason::Undecryptable);
        }
        let (mut tried, mut steps) = (self.position, gap.saturating_sub(FREE_STEPS));
        let needed = if gap <= FREE_STEPS { KeyMatchConfidence::Weak } else { KeyMatchConfidence::Strong };
        let mut is_valid = try_key(&mut tried, count, body, needed, &is_own);
        if !is_valid && may_search {
            tried = self.search.filter(|search| search.next() > tried.next()).unwrap_or(tried);
            // Skip ahead. Otherwise the peer's next packet would be tried in the same wrong cycle of the
            // 12-bit count as its last one.
            tried.advance_to(tried.next() + COUNTS / 2);
            steps += COUNTS / 2 + tried.number_of(count) - tried.next();
            is_valid = try_key(&mut tried, count, body, KeyMatchConfidence::Strong, &is_own);
            self.save_search_position(tried);
        }
        shard_budget.steps += steps as i64;
        self.budget.steps += (steps / if is_valid { VALID_DISCOUNT } else { 1 }) as i64;
        if !is_valid {
            return Err(DropReason::Undecryptable);
        }
        (self.position, self.valid_ms) = (tried, Some(now_ms));
        (self.search, self.sweep) = (None, FIRST_SWEEP);
        Ok(())
    }

    /// Saves the search progress. A forged packet can lead the search past the peer's position, so it
    /// restarts after each sweep.
    fn save_search_position(&mut self, search: KeyChain) {
        self.search = (search.next() - self.position.next() < self.sweep).then_some(search);
        if self.search.is_none() {
            self.sweep = self.sweep.saturating_mul(2);
        }
    }
}

impl KeySearchBudget {
    fn allows(&mut self, now_ms: u64, limit: KeySearchLimit) -> bool {
        let elapsed = i64::try_from(now_ms.saturating_sub(self.at_ms)).unwrap_or(i64::MAX);
        self.steps = self.steps.saturating_sub(elapsed.saturating_mul(limit.per_ms)).max(0);
        self.at_ms = now_ms;
        self.steps < limit.most
    }
}

/// Advances `chain` past the next packet with this count. Decrypts `body` if that key yields a valid packet.
fn try_key(
    chain: &mut KeyChain,
    count: u64,
    body: &mut [u8],
    needed: KeyMatchConfidence,
    is_own: &impl Fn(IpAddr) -> bool,
) -> bool {
    let mut key_stream = chain.key_stream(chain.number_of(count));
    let (length, mut copy) = (body.len(), [0; TESTED]);
    let (head, rest) = body.split_at_mut(length.min(TESTED));
    let copy = &mut copy[..head.len()];
    copy.copy_from_slice(head);
    key_stream.apply_keystream(copy);
    let fits = proof(copy, length, is_own) >= needed;
    if fits {
        head.copy_from_slice(copy);
        key_stream.apply_keystream(rest);
    }
    fits
}

/// Rates how certainly the decrypted data is an IP packet. `head` is the start of `length` bytes. The
/// protocol field may be compressed.
fn proof(head: &[u8], length: usize, is_own: &impl Fn(IpAddr) -> bool) -> KeyMatchConfidence {
    let frame = head.strip_prefix(&[0]).unwrap_or(head);
    let length = (length + frame.len() - head.len()).saturating_sub(1);
    let proof = match frame {
        [0x21, packet @ ..] => ipv4_proof(packet, length, is_own),
        [0x57, packet @ ..] => ipv6_proof(packet, length, is_own),
        _ => None,
    };
    proof.unwrap_or(KeyMatchConfidence::None)
}

fn ipv4_proof(packet: &[u8], length: usize, is_own: &impl Fn(IpAddr) -> bool) -> Option<KeyMatchConfidence> {
    let fixed: &[u8; IPV4_HEADER] = packet.first_chunk()?;
    let header = packet.get(..usize::from(fixed[0] & 0xf) * 4)?;
    let stated = usize::from(u16::from_be_bytes([fixed[2], fixed[3]]));
    let source = IpAddr::from([fixed[12], fixed[13], fixed[14], fixed[15]]);
    let is_header = fixed[0] >> 4 == 4 && header.len() >= IPV4_HEADER && checksum::of(header) == 0;
    (is_header && (stated == length || is_own(source))).then_some(KeyMatchConfidence::Strong)
}

fn ipv6_proof(packet: &[u8], length: usize, is_own: &impl Fn(IpAddr) -> bool) -> Option<KeyMatchConfidence> {
    const LINK_LOCAL: u128 = 0xfe80 << 48;
    let fixed: &[u8; IPV6_HEADER] = packet.first_chunk().filter(|_| packet[0] >> 4 == 6)?;
    let stated = IPV6_HEADER + usize::from(u16::from_be_bytes([fixed[4], fixed[5]]));
    let source = Ipv6Addr::from(*fixed[8..].first_chunk::<16>()?);
    let is_own = matches!(source.to_bits() >> 64, LINK_LOCAL | 0) || is_own(source.into());
    is_own.then_some(KeyMatchConfidence::Strong).or((stated == length).then_some(KeyMatchConfidence::Weak))
}
