//! The reliable control channel (RFC 2661 §5.8 and appendix A), with a commit gate.
//!
//! Messages are delivered in order and exactly once in both directions. The commit gate holds back a new Nr,
//! and every message with a new Ns, until the application has stored that state and calls
//! [`Channel::accept`]. Retransmissions and repeated acknowledgements of duplicates are not held, because
//! they carry nothing new.

mod congestion;
mod receiver;
mod retransmission;
mod rewind;
mod sender;
#[cfg(test)]
mod tests;

use std::time::Duration;

use thiserror::Error;

use crate::header::{ControlHeader, HeaderError};
use crate::ids::{SessionId, TunnelId};
use receiver::{OutOfOrderMessage, Receiver};
pub use retransmission::Overdue;
pub(crate) use retransmission::RetransmitTiming;
pub use rewind::RewindDetector;
pub use sender::SEND_QUEUE_MESSAGES;
use sender::Sender;

pub(crate) use retransmission::RetransmitsExhausted;

/// The send queue has reached its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the control channel's send queue is full")]
pub struct QueueFull;

/// Why a control message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DropReason {
    /// The header is malformed.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The datagram is a data message. In L2TPv3, also a message for another connection or with a wrong
    /// digest.
    #[error("not a control message")]
    NotControl,
    /// The Ns is beyond the receive window.
    #[error("Ns {ns} is outside the receive window (expected {expected})")]
    OutOfWindow {
        /// The message's Ns.
        ns: u16,
        /// The next expected Ns.
        expected: u16,
    },
    /// The tunnel is closed, and the time for which it still acknowledges messages ([`crate::RETENTION`]) has
    /// passed.
    #[error("the tunnel is closed")]
    Gone,
}

/// How the receiver classifies a message that it does not drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArrivalOrder {
    /// The message is next in sequence, and must be processed.
    Deliver,
    /// The message is out of order, and is buffered until its predecessors arrive.
    Early,
    /// The message was processed before, and will be acknowledged again.
    Duplicate,
}

/// The sequence numbers of a control channel, which the application stores to restore the tunnel after a
/// restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The Ns expected next from the peer (RFC 2661's Sr).
    pub received: u16,
    /// The Ns that the next message to be queued will take.
    pub queued: u16,
    /// The Ns of the oldest message that the peer has not acknowledged; `queued` if there is none.
    pub acknowledged: u16,
}

/// Both halves of a tunnel's control channel.
pub(crate) struct Channel {
    sender: Sender,
    receiver: Receiver,
    timing: RetransmitTiming,
}

impl Channel {
    /// Creates a channel whose sequence numbers start at 0.
    pub(crate) fn new(timing: RetransmitTiming, own_window: u16, peer_window: u16) -> Self {
        Self { sender: Sender::new(peer_window), receiver: Receiver::new(own_window, 0), timing }
    }

    /// Restores a stored channel. The last acknowledgement may never have been sent, so it is repeated
    /// immediately.
    pub(crate) fn restore(
        timing: RetransmitTiming,
        own_window: u16,
        peer_window: u16,
        progress: Progress,
        unacknowledged: impl Iterator<Item = Box<[u8]>>,
    ) -> Self {
        let mut receiver = Receiver::new(own_window, progress.received);
        receiver.repeat_acknowledgement();
        let sender = Sender::restore(peer_window, progress.acknowledged, unacknowledged);
        Self { sender, receiver, timing }
    }

    pub(crate) fn set_timing(&mut self, timing: RetransmitTiming) {
        self.timing = timing;
    }

    pub(crate) fn set_peer_window(&mut self, messages: u16) {
        self.sender.set_peer_window(messages);
    }

    pub(crate) fn progress(&self) -> Progress {
        Progress {
            received: self.receiver.received(),
            queued: self.sender.queued(),
            acknowledged: self.sender.oldest(),
        }
    }

    /// Queues a message. Its Ns is assigned now, and its Nr when it is sent.
    pub(crate) fn queue(&mut self, encode: impl FnOnce(u16) -> Vec<u8>) -> Result<(), QueueFull> {
        if self.sender.is_full() {
            return Err(QueueFull);
        }
        self.queue_last(encode);
        Ok(())
    }

    /// Queues the message that ends the tunnel, even if the queue is full.
    pub(crate) fn queue_last(&mut self, encode: impl FnOnce(u16) -> Vec<u8>) {
        let octets = encode(self.sender.queued());
        self.sender.push(octets);
    }

    /// Changes the message with Ns 0, unless it has been released for sending.
    pub(crate) fn amend_first(&mut self, amend: impl FnOnce(&mut Vec<u8>)) {
        self.sender.amend_first(amend);
    }

    pub(crate) fn messages_from(&self, ns: u16) -> impl Iterator<Item = (u16, &[u8])> {
        self.sender.messages_from(ns)
    }

    /// Returns whether all queued messages are acknowledged.
    pub(crate) fn is_idle(&self) -> bool {
        self.sender.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.sender.is_full()
    }

    /// Opens the commit gate up to `progress`. Sequence numbers that are outdated or not reached yet are
    /// ignored.
    pub(crate) fn accept(&mut self, progress: Progress) {
        self.receiver.accept(progress.received);
        self.sender.release(progress.queued);
    }

    /// Processes the Nr of a received control message. Returns whether it acknowledged anything new.
    pub(crate) fn acknowledge(&mut self, now: Duration, nr: u16) -> bool {
        self.sender.acknowledge(now, nr, &self.timing)
    }

    /// Classifies a message by its Ns. Must not be called for a ZLB. After `Deliver`, the caller must drain
    /// [`Self::next_buffered`].
    pub(crate) fn receive(
        &mut self,
        ns: u16,
        session: Option<SessionId>,
        body: &[u8],
    ) -> Result<ArrivalOrder, DropReason> {
        self.receiver.receive(ns, session, body)
    }

    pub(crate) fn skip_to(&mut self, ns: u16) {
        self.receiver.skip_to(ns);
    }

    pub(crate) fn assume_sent(&mut self, ns: u16) {
        self.sender.assume_sent(ns);
    }

    pub(crate) fn next_buffered(&mut self) -> Option<OutOfOrderMessage> {
        self.receiver.next_buffered()
    }

    /// Returns the next datagram to send: a queued message, or else a ZLB to `peer` if an acknowledgement is
    /// pending.
    pub(crate) fn poll_transmit(&mut self, now: Duration, peer: Option<TunnelId>) -> Option<Vec<u8>> {
        let nr = self.receiver.accepted();
        if let Some(message) = self.sender.poll(now, nr, &self.timing) {
            self.receiver.acknowledgement_sent();
            return Some(message);
        }
        let nr = self.receiver.poll_acknowledgement()?;
        let header = ControlHeader { tunnel: peer, session: None, ns: self.sender.highest(), nr };
        Some(header.encode(0).to_vec())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        self.sender.poll_timeout()
    }

    pub(crate) fn overdue(&self, now: Duration) -> Option<Overdue> {
        self.sender.overdue(now, &self.timing)
    }

    pub(crate) fn retransmit(&mut self, now: Duration) {
        self.sender.retransmit(now, &self.timing);
    }

    pub(crate) fn handle_timeout(&mut self, now: Duration) -> Result<(), RetransmitsExhausted> {
        self.sender.handle_timeout(now, &self.timing)
    }
}
