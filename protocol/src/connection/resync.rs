//! Resynchronizes the sequence numbers with the peer. This is needed after an [`Acknowledger`] has
//! acknowledged and discarded messages, or after a restore from a state that lacks messages which the peer
//! has received.

use super::{Connection, State};
use crate::Acknowledger;
use crate::message::Message;
use crate::sequence::distance;

/// How many lost messages [`Connection::catch_up`] replaces at most.
const LOST_MESSAGES_MAX: u16 = 1_024;

impl Connection {
    /// Returns a stateless acknowledger for this tunnel, or `None` unless it is established.
    pub fn acknowledger(&self) -> Option<Acknowledger<'_>> {
        (self.state == State::Established).then(|| Acknowledger {
            local: self.local,
            peer: self.peer.tunnel,
            v3: self.v3.as_ref().map(|v3| (&v3.control, &v3.secrets)),
        })
    }

    /// Advances Ns to the peer's Nr after a restore from a possibly outdated state. Call it before handling
    /// each datagram.
    ///
    /// If the peer acknowledges messages that the restored state lacks, it would treat new messages with the
    /// same Ns as duplicates. This method queues a HELLO for each missing sequence number, and returns how
    /// many. The peer's first acknowledgement after [`Self::accept`] covers them all.
    pub fn catch_up(&mut self, datagram: &[u8]) -> u16 {
        let Some(header) = self.acknowledger().and_then(|tunnel| tunnel.validated_header(datagram)) else {
            return 0;
        };
        self.channel.assume_sent(header.nr);
        match distance(header.nr, self.channel.progress().queued) {
            lost @ ..=LOST_MESSAGES_MAX => {
                (0..lost).map_while(|_| self.send(None, &Message::Hello).ok()).count() as u16
            }
            _ => 0,
        }
    }

    /// Skips the peer's messages before `ns`, and expects `ns` next. Like any other progress, the new Nr is
    /// sent only after [`Self::accept`]. An `ns` that is not ahead has no effect.
    pub fn skip_to(&mut self, ns: u16) {
        self.channel.skip_to(ns);
    }
}
