//! Stateless 128-bit MPPE (RFC 3078) that never uses a key twice, even if another node takes over as the
//! session's owner. Each packet has its own key.
//!
//! **Sending.** The owner uses only keys that the replicated session table has reserved for it, and the next
//! owner starts after them. A Linux peer treats a jump of more than 2,048 packets as a late packet, and CCP
//! cannot be renegotiated, so at most two [`BLOCK`]s are reserved. A new owner reserves nothing until it has
//! a packet to send, because the unused reservations of several owners would add up.
//!
//! **Receiving.** The owner stores its position in the key sequence once per [`BLOCK`]. The next owner
//! searches from there ([`Receiver`]).

mod ciphers;
mod key_chain;
mod receiver;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use ciphers::Ciphers;
pub use key_chain::{HEADER, KeyChain};
pub use receiver::{KeySearchBudget, Receiver};

/// Bytes that MPPE adds to a packet: its header, and the encrypted protocol field.
pub const OVERHEAD: u16 = HEADER as u16 + 2;

/// Number of keys that one commit reserves, and of received packets between two commits.
pub const BLOCK: u64 = 512;

/// Size of an owner's first reservation. It is small, so that the next owner's jump stays small even if these
/// packets are lost too.
pub(crate) const FIRST_BLOCK: u64 = 64;

/// A request that has not changed the session table within this time is repeated.
const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

/// The state of a session in the session table, from which any node can continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCheckpoint {
    /// The position after all reserved keys.
    pub send: KeyChain,
    /// A position at or before the peer's next packet.
    pub receive: KeyChain,
}

/// What a packet thread asks the session's actor to commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCheckpointRequest {
    /// Reserve keys up to, but not including, this packet number.
    reserve: u64,
    receive: KeyChain,
}

/// The state of a session in the packet thread that handles it.
#[derive(Clone, Debug)]
pub struct Cipher {
    stored: KeyCheckpoint,
    send: KeyChain,
    /// The number of the first packet of this owner.
    first: u64,
    receiver: Receiver,
    /// When the last request was made, unless the session table has changed since.
    requested: Option<Duration>,
    /// Since when packets have waited for a key.
    waiting: Option<Duration>,
}

impl KeyCheckpoint {
    /// The state of a session that has just negotiated MPPE, from its start keys.
    pub fn new(send: &[u8; 16], receive: &[u8; 16]) -> Self {
        Self { send: KeyChain::new(send), receive: KeyChain::new(receive) }
    }

    /// The checkpoint with the request applied. `None` if nothing changes: the request is a duplicate, or belongs to an
    /// earlier login. The keys are derived here, so that a failover of many sessions does not have to derive them all.
    pub fn after(&self, request: &KeyCheckpointRequest) -> Option<Self> {
        let mut after = *self;
        if self.receive.is_same(&request.receive) {
            after.send.advance_to(request.reserve.min(self.send.next() + BLOCK));
            if request.receive.next() > self.receive.next() {
                after.receive = request.receive;
            }
        }
        (after != *self).then_some(after)
    }
}

impl Cipher {
    /// Creates a cipher that has no send keys yet, because another process may have used all keys that
    /// `stored` reserves.
    pub fn new(stored: KeyCheckpoint) -> Self {
        Self {
            stored,
            send: stored.send,
            first: stored.send.next(),
            receiver: Receiver::new(stored.receive),
            requested: None,
            waiting: None,
        }
    }

    /// Applies a change of the session's row. If this node owns the session, it may use the newly reserved
    /// keys.
    pub fn follow(&mut self, stored: KeyCheckpoint) {
        if !self.stored.send.is_same(&stored.send) {
            *self = Self::new(stored);
        } else if self.stored != stored {
            (self.stored, self.requested) = (stored, None);
        }
    }

    /// Skips all keys reserved so far, which the previous owner may have used. Called when ownership changes.
    pub fn take_over(&mut self) {
        let position = *self.receiver.position();
        *self = Self::new(self.stored);
        if position.next() > self.stored.receive.next() {
            self.receiver = Receiver::new(position);
        }
    }

    /// Whether a packet can be encrypted now.
    pub fn has_key(&self) -> bool {
        self.send.next() < self.stored.send.next()
    }

    /// See [`KeyChain::encrypt`].
    ///
    /// # Panics
    /// Unless [`Self::has_key`] is true.
    pub fn encrypt(&mut self, packet: &mut [u8]) {
        assert!(self.has_key(), "only reserved keys are used");
        self.waiting = None;
        self.send.encrypt(packet);
    }

    /// The position of the next packet to send.
    pub fn send_position(&self) -> &KeyChain {
        &self.send
    }

    /// The receiving half.
    pub fn receiver(&mut self) -> &mut Receiver {
        &mut self.receiver
    }

    /// Records that a packet waits for a key. Returns for how long packets have waited.
    pub fn note_waiting(&mut self, now: Duration) -> Duration {
        now.saturating_sub(*self.waiting.get_or_insert(now))
    }

    /// Records that the waiting packets were dropped.
    pub fn stop_waiting(&mut self) {
        self.waiting = None;
    }

    /// The request that is due, if any. The caller must pass it to the session's actor.
    pub fn poll_request(&mut self, now: Duration) -> Option<KeyCheckpointRequest> {
        let (reserved, used) = (self.stored.send.next(), self.send.next() - self.first);
        let left = reserved.saturating_sub(self.send.next());
        let more = match used {
            0 if left == 0 && self.waiting.is_some() => FIRST_BLOCK,
            1.. if left <= used.min(BLOCK) => BLOCK,
            _ => 0,
        };
        let receive = *self.receiver.position();
        let is_needed = more > 0 || receive.next() >= self.stored.receive.next() + BLOCK;
        if !is_needed || self.requested.is_some_and(|at| now < at + REQUEST_INTERVAL) {
            return None;
        }
        self.requested = Some(now);
        Some(KeyCheckpointRequest { reserve: reserved + more, receive })
    }
}
