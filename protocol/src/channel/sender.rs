//! The sending half of the control channel (RFC 2661 §5.8): queue, window and retransmission. The delays are
//! in [`super::retransmission`].
//!
//! ```text
//!      oldest          next           highest        released         queued
//!        |  in flight   |  to resend   |  may be sent  |  held          |
//!  ------+--------------+- - - - - - - +---------------+----------------+--> Ns
//!        |     sent at least once      |           never sent           |
//! ```
//!
//! A message gets its Ns when it is queued. It is *released* once the application has stored it, and is then
//! sent when the window allows. When the oldest message times out, sending restarts from that message
//! (go-back-N).

use std::collections::VecDeque;
use std::time::Duration;

use super::RetransmitTiming;
use super::congestion::CongestionWindow;
use super::retransmission::{Overdue, RetransmitsExhausted};
use crate::avp::message_type;
use crate::header::{CONTROL_HEADER_LEN, ControlHeader};
use crate::iana::MessageType;
use crate::sequence::distance;

/// Maximum number of unsent and unacknowledged messages, regardless of the peer's window.
pub const SEND_QUEUE_MESSAGES: usize = 4096;

pub(super) struct Sender {
    oldest: u16,
    next: u16,
    highest: u16,
    released: u16,
    queue: VecDeque<Box<[u8]>>,
    congestion: CongestionWindow,
    due: Option<Duration>,
    retransmissions: u32,
}

impl Sender {
    pub(super) fn new(peer_window: u16) -> Self {
        Self {
            oldest: 0,
            next: 0,
            highest: 0,
            released: 0,
            queue: VecDeque::new(),
            congestion: CongestionWindow::new(peer_window),
            due: None,
            retransmissions: 0,
        }
    }

    /// Restores a stored sender. All queued messages are treated as released and possibly sent.
    pub(super) fn restore(peer_window: u16, oldest: u16, messages: impl Iterator<Item = Box<[u8]>>) -> Self {
        let queue: VecDeque<_> = messages.collect();
        let end = oldest.wrapping_add(queue.len() as u16);
        Self { oldest, next: oldest, highest: end, released: end, queue, ..Self::new(peer_window) }
    }

    pub(super) fn oldest(&self) -> u16 {
        self.oldest
    }

    /// The Ns that the next message to be queued will take.
    pub(super) fn queued(&self) -> u16 {
        self.oldest.wrapping_add(self.queue.len() as u16)
    }

    /// Returns the Ns of the first message that has never been sent. A ZLB carries this Ns.
    pub(super) fn highest(&self) -> u16 {
        self.highest
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn set_peer_window(&mut self, messages: u16) {
        self.congestion.set_limit(messages);
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.len() >= SEND_QUEUE_MESSAGES
    }

    pub(super) fn push(&mut self, message: Vec<u8>) {
        self.queue.push_back(message.into_boxed_slice());
    }

    pub(super) fn amend_first(&mut self, amend: impl FnOnce(&mut Vec<u8>)) {
        if let Some(first) = self.queue.front_mut().filter(|_| (self.oldest, self.released) == (0, 0)) {
            let mut message = std::mem::take(first).into_vec();
            amend(&mut message);
            *first = message.into_boxed_slice();
        }
    }

    /// Returns the queued messages from Ns `ns` on.
    pub(super) fn messages_from(&self, ns: u16) -> impl Iterator<Item = (u16, &[u8])> {
        let offset = usize::from(distance(ns, self.oldest));
        // An Ns before the oldest message wraps to a large offset, and selects the whole queue.
        let skip = if offset > self.queue.len() { 0 } else { offset };
        let first = self.oldest.wrapping_add(skip as u16);
        self.queue
            .iter()
            .skip(skip)
            .enumerate()
            .map(move |(index, octets)| (first.wrapping_add(index as u16), octets.as_ref()))
    }

    /// Allows the messages below `ns` to be sent. Never revokes a release.
    pub(super) fn release(&mut self, ns: u16) {
        let ahead = distance(ns, self.oldest);
        if usize::from(ahead) <= self.queue.len() && ahead > distance(self.released, self.oldest) {
            self.released = ns;
        }
    }

    /// Treats the messages below `ns` as sent, if they are all released.
    pub(super) fn assume_sent(&mut self, ns: u16) {
        if distance(ns, self.highest) <= distance(self.released, self.highest) {
            self.highest = ns;
        }
    }

    /// Processes the peer's Nr. Returns whether it acknowledged anything new. An Nr outside the sent range is
    /// ignored.
    pub(super) fn acknowledge(&mut self, now: Duration, nr: u16, timing: &RetransmitTiming) -> bool {
        let count = distance(nr, self.oldest);
        if count == 0 || count > distance(self.highest, self.oldest) {
            return false;
        }
        let in_flight = distance(self.next, self.oldest);
        self.queue.drain(..usize::from(count));
        self.oldest = nr;
        if in_flight < count {
            self.next = nr;
        }
        self.congestion.acknowledged(count);
        self.retransmissions = 0;
        self.due = (self.next != self.oldest).then(|| now + timing.interval(0));
        true
    }

    /// Returns the next message that may be sent, with its Nr set to `nr`.
    pub(super) fn poll(&mut self, now: Duration, nr: u16, timing: &RetransmitTiming) -> Option<Vec<u8>> {
        let index = distance(self.next, self.oldest);
        if index >= self.congestion.window() || index >= distance(self.released, self.oldest) {
            return None;
        }
        if self.is_occn_with_unacked_ocrp(index.into()) {
            return None;
        }
        let mut octets = self.queue[usize::from(index)].to_vec();
        ControlHeader::patch_nr(&mut octets, nr);
        if self.next == self.highest {
            self.highest = self.highest.wrapping_add(1);
        }
        self.next = self.next.wrapping_add(1);
        let retransmissions = self.retransmissions;
        self.due.get_or_insert_with(|| now + timing.interval(retransmissions));
        Some(octets)
    }

    /// Whether this message is an OCCN whose OCRP is unacknowledged. RFC 2661 lets it follow at once, but
    /// some peers keep only the newest message that they have received, and would miss the OCRP.
    fn is_occn_with_unacked_ocrp(&self, index: usize) -> bool {
        session_of(MessageType::Occn, &self.queue[index]).is_some_and(|session| {
            self.queue.range(..index).any(|earlier| session_of(MessageType::Ocrp, earlier) == Some(session))
        })
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.due
    }

    pub(super) fn handle_timeout(
        &mut self,
        now: Duration,
        timing: &RetransmitTiming,
    ) -> Result<(), RetransmitsExhausted> {
        if self.due.is_none_or(|due| now < due) {
            return Ok(());
        }
        if self.retransmissions >= timing.max_retransmits {
            self.due = None;
            return Err(RetransmitsExhausted);
        }
        self.retransmit(now, timing);
        Ok(())
    }

    pub(super) fn overdue(&self, now: Duration, timing: &RetransmitTiming) -> Option<Overdue> {
        self.due.filter(|due| *due <= now).map(|_| Overdue {
            ns: self.oldest,
            waited: timing.elapsed(self.retransmissions),
            limit: timing.elapsed(timing.max_retransmits),
        })
    }

    pub(super) fn retransmit(&mut self, now: Duration, timing: &RetransmitTiming) {
        self.retransmissions += 1;
        self.congestion.lost();
        self.next = self.oldest;
        self.due = Some(now + timing.interval(self.retransmissions));
    }
}

/// The Session ID field of a message's header, if the message has this type.
fn session_of(kind: MessageType, message: &[u8]) -> Option<&[u8]> {
    let (found, _) = message_type(message.get(CONTROL_HEADER_LEN..)?).ok()?;
    (found == kind.wire()).then(|| &message[6..8])
}
