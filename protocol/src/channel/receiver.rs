//! The receiving half of the control channel (RFC 2661 §5.8): reordering, duplicate detection and
//! acknowledgements.
//!
//! There are two receive sequence numbers: `received` for processed messages, and `accepted` for those that
//! may be acknowledged. `accepted` catches up with `received` when the application has stored the effects of
//! those messages. Only `accepted` is ever sent as Nr.

use super::{ArrivalOrder, DropReason, RewindDetector};
use crate::ids::SessionId;
use crate::sequence::{distance, is_before};

/// A message that arrived before its predecessors.
pub(crate) struct OutOfOrderMessage {
    ns: u16,
    pub(crate) session: Option<SessionId>,
    pub(crate) body: Box<[u8]>,
}

pub(super) struct Receiver {
    received: u16,
    accepted: u16,
    /// The highest Nr that the peer can have seen: `accepted`, or the Ns passed to [`Self::skip_to`] if
    /// `accepted` has not reached it yet.
    window_start: u16,
    /// The last Nr that was sent.
    acknowledged: u16,
    /// The acknowledgement must be repeated, although Nr has not changed.
    repeat: bool,
    /// The local receive window in messages, which also bounds `early`.
    window: u16,
    early: Vec<OutOfOrderMessage>,
    rewind: RewindDetector,
    partial_nr: Option<u16>,
}

impl Receiver {
    pub(super) fn new(window: u16, received: u16) -> Self {
        Self {
            received,
            accepted: received,
            window_start: received,
            acknowledged: received,
            repeat: false,
            window: window.max(1),
            early: Vec::new(),
            rewind: RewindDetector::default(),
            partial_nr: None,
        }
    }

    pub(super) fn received(&self) -> u16 {
        self.received
    }

    pub(super) fn accepted(&self) -> u16 {
        self.accepted
    }

    /// Classifies a non-ZLB message by its Ns. `Deliver` advances the expected Ns.
    pub(super) fn receive(
        &mut self,
        ns: u16,
        session: Option<SessionId>,
        body: &[u8],
    ) -> Result<ArrivalOrder, DropReason> {
        self.partial_nr = self.rewind.partial_nr(ns, self.accepted);
        if is_before(ns, self.received) {
            self.repeat = true;
            return Ok(ArrivalOrder::Duplicate);
        }
        let ahead = distance(ns, self.received);
        // A correct peer stays within the window, which starts at the highest Nr that it can have seen.
        if distance(ns, self.window_start) >= self.window {
            return Err(DropReason::OutOfWindow { ns, expected: self.received });
        }
        if ahead == 0 {
            self.received = self.received.wrapping_add(1);
            return Ok(ArrivalOrder::Deliver);
        }
        if self.early.iter().all(|early| early.ns != ns) {
            self.early.push(OutOfOrderMessage { ns, session, body: body.into() });
        }
        Ok(ArrivalOrder::Early)
    }

    /// Removes the buffered message that is now next in sequence, and advances the expected Ns.
    pub(super) fn next_buffered(&mut self) -> Option<OutOfOrderMessage> {
        let index = self.early.iter().position(|early| early.ns == self.received)?;
        self.received = self.received.wrapping_add(1);
        Some(self.early.swap_remove(index))
    }

    /// Allows the messages below `nr` to be acknowledged.
    pub(super) fn accept(&mut self, nr: u16) {
        if distance(nr, self.accepted) <= distance(self.received, self.accepted) {
            self.accepted = nr;
            if is_before(self.window_start, nr) {
                self.window_start = nr;
            }
        }
    }

    /// Advances the expected Ns to `ns`, if that is ahead.
    pub(super) fn skip_to(&mut self, ns: u16) {
        if is_before(self.received, ns) && !is_before(ns, self.accepted) {
            (self.received, self.window_start) = (ns, ns);
            // Discard buffered messages up to `ns`. They would otherwise be delivered after the sequence
            // numbers have wrapped.
            self.early.retain(|early| is_before(ns, early.ns));
        }
    }

    pub(super) fn repeat_acknowledgement(&mut self) {
        self.repeat = true;
    }

    /// Takes the Nr of the next ZLB, if one is due.
    pub(super) fn poll_acknowledgement(&mut self) -> Option<u16> {
        if self.repeat || self.acknowledged != self.accepted {
            self.acknowledgement_sent();
            return Some(self.accepted);
        }
        // A partial Nr is never the last one that the peer gets.
        self.repeat = self.partial_nr.is_some();
        self.partial_nr.take()
    }

    /// Records that the accepted Nr was sent, in a ZLB or another message.
    pub(super) fn acknowledgement_sent(&mut self) {
        self.repeat = false;
        self.acknowledged = self.accepted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_sequence_numbers_are_acknowledged_only_after_the_commit() {
        let mut receiver = Receiver::new(4, 65_530);
        assert_eq!(receiver.receive(65_531, None, &[1]), Ok(ArrivalOrder::Early));
        receiver.skip_to(100);
        receiver.accept(65_530);
        assert_eq!(receiver.receive(100, None, &[2]), Ok(ArrivalOrder::Deliver));
        assert_eq!(receiver.receive(65_531, None, &[1]), Ok(ArrivalOrder::Duplicate));
        assert_eq!((receiver.accepted(), receiver.early.len()), (65_530, 0));
        receiver.accept(101);
        receiver.skip_to(99);
        assert_eq!((receiver.accepted(), receiver.received()), (101, 101));
    }

    #[test]
    fn s_31_out_of_order_duplicates_are_buffered_only_once() {
        let mut receiver = Receiver::new(4, 0);
        for _ in 0..100 {
            for ns in 1..4 {
                assert_eq!(receiver.receive(ns, None, &[1]), Ok(ArrivalOrder::Early));
            }
        }
        assert_eq!(receiver.early.len(), 3);
        assert_eq!(receiver.receive(0, None, &[0]), Ok(ArrivalOrder::Deliver));
        while receiver.next_buffered().is_some() {}
        assert_eq!((receiver.received(), receiver.early.len()), (4, 0));
    }
}
