//! The load generator's reliable control channel (RFC 2661 §5.8): send window, go-back-N retransmission and
//! in-order delivery.
//!
//! It is deliberately simple and independent of the server's implementation: there is no slow start, and a
//! timeout retransmits all unacknowledged messages. The queue holds message bodies. The header is added at
//! transmission, with the current Nr.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use holdfast_protocol::header::{CONTROL_HEADER_LEN, ControlHeader, ControlPacket};
use holdfast_protocol::message::Message;
use holdfast_protocol::{SessionId, TunnelId};

use crate::vendor_profiles::VendorProfile;

/// The timers of a LAC without a chosen profile. The full cycle is 1 + 2 + 4 + 8 + 16 s.
pub(crate) const DEFAULT_PROFILE: VendorProfile = VendorProfile {
    name: "default",
    retransmissions: 4,
    longest_wait: Duration::from_secs(16),
    ..VendorProfile::RFC_2661
};
/// Time until the peer is declared dead, for a channel with a fixed retransmission interval.
const FULL_CYCLE: Duration = Duration::from_secs(31);
/// Limit on buffered out-of-order messages.
const MAX_OUT_OF_ORDER: u16 = 64;

/// A message queued for the peer.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingMessage {
    /// The peer's session ID, for the header.
    pub session: Option<SessionId>,
    pub body: Vec<u8>,
    /// Returned to the caller when the message is first sent and when it is acknowledged.
    pub tag: MessageTag,
}

impl OutgoingMessage {
    /// Encodes `message` for the peer's session, if it concerns one.
    pub(super) fn new(message: &Message, session: Option<SessionId>, tag: MessageTag) -> Self {
        // The header fields are known only at transmission, and the body does not depend on them.
        let placeholder = ControlHeader { tunnel: None, session, ns: 0, nr: 0 };
        let body = message.encode(placeholder, None).split_off(CONTROL_HEADER_LEN);
        Self { session, body, tag }
    }
}

/// Identifies a message, so that the caller can track its transmission and acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageTag {
    Plain,
    Hello,
    /// The ICRQ of this subscriber.
    Call(u32),
    /// An ICCN.
    Connect,
    /// A CDN.
    Clear,
}

/// A message from the peer, delivered in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IncomingMessage {
    /// The local session ID from the header.
    pub session: Option<SessionId>,
    pub body: Vec<u8>,
}

/// A datagram to send. `first` holds the message's tag on its first transmission.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingDatagram {
    pub octets: Vec<u8>,
    pub first: Option<MessageTag>,
    /// Whether the message is a HELLO, including a retransmitted one.
    pub hello: bool,
}

/// The peer acknowledged nothing during a full retransmission cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerDead;

/// One end of a reliable control channel.
#[derive(Debug)]
pub(crate) struct Channel {
    /// The peer's tunnel ID, for the header. `None` until the peer has assigned it.
    pub peer: Option<TunnelId>,
    /// The peer's receive window, in messages.
    pub peer_window: u16,
    pub profile: VendorProfile,
    /// Unacknowledged messages, oldest first. The Ns of the first one is `oldest`.
    queue: VecDeque<OutgoingMessage>,
    oldest: u16,
    /// Number of queued messages sent at least once. `next` is the index of the next message to send.
    sent: usize,
    next: usize,
    /// Consecutive timeouts. The peer is declared dead when they exceed the profile's retransmissions.
    timeouts: u8,
    deadline: Option<Duration>,
    /// Fixed retransmission interval. `None` means the profile's backoff.
    repeat: Option<Duration>,
    expected: u16,
    early: BTreeMap<u16, IncomingMessage>,
    acknowledgement_due: bool,
    /// Time since which the oldest message has been waiting for its acknowledgement.
    unanswered_since: Option<Duration>,
    /// Number of retransmissions.
    pub retransmitted: u64,
}

impl Channel {
    pub(super) fn new() -> Self {
        Self {
            peer: None,
            // RFC 2661 §4.4.3: the default receive window is four.
            peer_window: 4,
            profile: DEFAULT_PROFILE,
            queue: VecDeque::new(),
            oldest: 0,
            sent: 0,
            next: 0,
            timeouts: 0,
            deadline: None,
            repeat: None,
            expected: 0,
            early: BTreeMap::new(),
            acknowledgement_due: false,
            unanswered_since: None,
            retransmitted: 0,
        }
    }

    /// Queues a message.
    pub(super) fn send(&mut self, message: OutgoingMessage) {
        self.queue.push_back(message);
    }

    /// Sets a fixed retransmission interval. The peer is then declared dead after [`FULL_CYCLE`].
    pub(crate) fn set_retransmit_interval(&mut self, repeat: Option<Duration>) {
        self.repeat = repeat;
    }

    /// Whether everything sent was acknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the time since which the channel has been waiting for an acknowledgement.
    pub(crate) fn unanswered_since(&self) -> Option<Duration> {
        self.unanswered_since
    }

    /// Returns when to call `handle_timeout` next.
    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.deadline
    }

    /// Processes a datagram from the peer. Appends the tags of newly acknowledged messages to `acknowledged`,
    /// and in-order messages to `deliver`.
    pub(super) fn handle_input(
        &mut self,
        now: Duration,
        packet: &ControlPacket<'_>,
        acknowledged: &mut Vec<MessageTag>,
        deliver: &mut Vec<IncomingMessage>,
    ) {
        self.handle_acknowledgement(now, packet.header.nr, acknowledged);
        if packet.is_zlb() {
            return;
        }
        let message = IncomingMessage { session: packet.header.session, body: packet.body.to_vec() };
        match packet.header.ns.wrapping_sub(self.expected) {
            0 => {
                self.acknowledgement_due = true;
                self.expected = self.expected.wrapping_add(1);
                deliver.push(message);
                while let Some(next) = self.early.remove(&self.expected) {
                    self.expected = self.expected.wrapping_add(1);
                    deliver.push(next);
                }
            }
            ahead @ 1..0x8000 => {
                // Buffer only after the SCCRP. Before it, the message belongs to an earlier tunnel with the
                // same local ID that the peer has not given up yet.
                if ahead < MAX_OUT_OF_ORDER && self.peer.is_some() {
                    self.early.insert(packet.header.ns, message);
                }
            }
            // A duplicate: our acknowledgement was lost or delayed.
            0x8000.. => self.acknowledgement_due = true,
        }
    }

    /// Schedules all unacknowledged messages for retransmission, or declares the peer dead.
    pub(super) fn handle_timeout(&mut self, now: Duration) -> Result<(), PeerDead> {
        if self.deadline.is_none_or(|deadline| deadline > now) {
            return Ok(());
        }
        if self.repeat.is_none() {
            self.timeouts += 1;
        }
        let timed_out = self.unanswered_since.is_some_and(|since| now >= since + FULL_CYCLE);
        if self.timeouts > self.profile.retransmissions || self.repeat.is_some() && timed_out {
            return Err(PeerDead);
        }
        self.next = 0;
        self.deadline = Some(now + self.retransmit_timeout());
        Ok(())
    }

    /// Returns the next datagram to send: a message within the window, or a pending acknowledgement.
    pub(super) fn poll_transmit(&mut self, now: Duration) -> Option<OutgoingDatagram> {
        let open = usize::from(self.peer_window).min(self.queue.len());
        if self.next < open {
            let (index, ns) = (self.next, self.oldest.wrapping_add(self.next as u16));
            let message = &self.queue[index];
            let mut octets = self.header(message.session, ns).encode(message.body.len()).to_vec();
            octets.extend_from_slice(&message.body);
            let hello = message.tag == MessageTag::Hello;
            let first = (index >= self.sent).then_some(message.tag);
            self.next += 1;
            self.retransmitted += u64::from(first.is_none());
            self.sent = self.sent.max(self.next);
            let timeout = self.retransmit_timeout();
            self.deadline.get_or_insert(now + timeout);
            self.unanswered_since.get_or_insert(now);
            self.acknowledgement_due = false;
            return Some(OutgoingDatagram { octets, first, hello });
        }
        if !std::mem::take(&mut self.acknowledgement_due) {
            return None;
        }
        // A ZLB carries the next Ns without consuming it.
        let ns = self.oldest.wrapping_add(self.sent as u16);
        Some(OutgoingDatagram { octets: self.header(None, ns).encode(0).to_vec(), first: None, hello: false })
    }

    fn header(&self, session: Option<SessionId>, ns: u16) -> ControlHeader {
        ControlHeader { tunnel: self.peer, session, ns, nr: self.expected }
    }

    fn handle_acknowledgement(&mut self, now: Duration, nr: u16, acknowledged: &mut Vec<MessageTag>) {
        let count = usize::from(nr.wrapping_sub(self.oldest));
        if count == 0 || count > self.sent {
            return;
        }
        acknowledged.extend(self.queue.drain(..count).map(|message| message.tag));
        self.oldest = nr;
        self.sent -= count;
        self.next = self.next.saturating_sub(count);
        self.timeouts = 0;
        self.deadline = (self.sent > 0).then(|| now + self.retransmit_timeout());
        self.unanswered_since = (self.sent > 0).then_some(now);
    }

    fn retransmit_timeout(&self) -> Duration {
        let backoff = self.profile.waits().nth(self.timeouts.into());
        self.repeat.or(backoff).unwrap_or(self.profile.longest_wait)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::header::{self, Packet};

    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn message(tag: MessageTag) -> OutgoingMessage {
        OutgoingMessage { session: None, body: vec![0x80, 0x08, 0, 0, 0, 0, 0, 6], tag }
    }

    fn feed(channel: &mut Channel, octets: &[u8]) -> (Vec<MessageTag>, usize) {
        let (mut tags, mut delivered) = (Vec::new(), Vec::new());
        let Ok(Packet::Control(packet)) = header::decode(octets) else {
            panic!("expected a control message")
        };
        channel.handle_input(NOW, &packet, &mut tags, &mut delivered);
        (tags, delivered.len())
    }

    fn from_peer(ns: u16, nr: u16, body: bool) -> Vec<u8> {
        let body: &[u8] = if body { &[0x80, 0x08, 0, 0, 0, 0, 0, 6] } else { &[] };
        let header = ControlHeader { tunnel: TunnelId::new(1), session: None, ns, nr };
        [&header.encode(body.len())[..], body].concat()
    }

    #[test]
    fn a_hello_of_an_earlier_tunnel_with_the_same_id_is_never_delivered() {
        let mut channel = Channel::new();
        feed(&mut channel, &from_peer(12, 22, true));
        for ns in 0..12 {
            assert_eq!(feed(&mut channel, &from_peer(ns, 0, true)).1, 1, "message {ns}");
            channel.peer = TunnelId::new(1);
        }
    }

    #[test]
    fn window_limits_unacknowledged_messages() {
        let mut channel = Channel::new();
        for index in 0..6 {
            channel.send(message(MessageTag::Call(index)));
        }
        let sent: Vec<_> = std::iter::from_fn(|| channel.poll_transmit(NOW)).collect();
        assert_eq!(sent.len(), 4);
        assert_eq!(sent[3].first, Some(MessageTag::Call(3)));
        let (tags, _) = feed(&mut channel, &from_peer(0, 2, false));
        assert_eq!(tags, [MessageTag::Call(0), MessageTag::Call(1)]);
        assert_eq!(std::iter::from_fn(|| channel.poll_transmit(NOW)).count(), 2);
    }

    #[test]
    fn peer_is_dead_after_the_retransmissions_of_the_profile() {
        assert_eq!(seconds_waited(DEFAULT_PROFILE), [1, 2, 4, 8, 16]);
        assert_eq!(seconds_waited(VendorProfile::RFC_2661), [1, 2, 4, 8, 8, 8]);
    }

    fn seconds_waited(profile: VendorProfile) -> Vec<u64> {
        let mut channel = Channel { profile, ..Channel::new() };
        channel.send(message(MessageTag::Hello));
        assert!(channel.poll_transmit(NOW).is_some());
        let mut waited = Vec::new();
        let mut now = NOW;
        loop {
            let deadline = channel.poll_timeout().unwrap();
            waited.push((deadline - now).as_secs());
            now = deadline;
            if channel.handle_timeout(now).is_err() {
                break;
            }
            let again = channel.poll_transmit(now).unwrap();
            assert_eq!(again.first, None, "a retransmission is not a first transmission");
        }
        waited
    }

    #[test]
    fn fixed_retransmit_interval_also_gives_up_after_31_seconds() {
        let mut channel = Channel::new();
        channel.set_retransmit_interval(Some(Duration::from_millis(50)));
        channel.send(message(MessageTag::Hello));
        assert!(channel.poll_transmit(NOW).unwrap().hello);
        let mut copies = 1;
        let end = loop {
            let now = channel.poll_timeout().unwrap();
            if channel.handle_timeout(now).is_err() {
                break now;
            }
            let again = channel.poll_transmit(now).unwrap();
            assert!(again.hello && again.first.is_none());
            copies += 1;
        };
        assert_eq!((end - NOW, copies), (FULL_CYCLE, 620));
    }

    #[test]
    fn messages_are_reordered_and_duplicates_only_acknowledged() {
        let mut channel = Channel::new();
        channel.peer = TunnelId::new(1);
        assert_eq!(feed(&mut channel, &from_peer(1, 0, true)), (vec![], 0));
        assert!(channel.poll_transmit(NOW).is_none(), "a gap is not acknowledged");
        assert_eq!(feed(&mut channel, &from_peer(0, 0, true)), (vec![], 2));
        assert_eq!(channel.poll_transmit(NOW).unwrap().octets[10..12], [0, 2]);
        assert!(channel.poll_transmit(NOW).is_none());
        assert_eq!(feed(&mut channel, &from_peer(0, 0, true)), (vec![], 0));
        assert_eq!(channel.poll_transmit(NOW).unwrap().octets.len(), 12);
    }
}
