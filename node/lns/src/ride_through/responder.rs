//! Acknowledges control messages while this node has no quorum ("ride-through"), using only the tunnel's row
//! in the session table.
//!
//! The responder writes nothing to the table and never uses up a sequence number, so any number of nodes can
//! answer in addition to the tunnel's owner.

use holdfast_cluster::records::TunnelRow;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::{Acknowledger, Progress};

/// How many messages the peer's Nr may lie outside the row's unacknowledged range. The row may lack the last commits.
/// A larger distance means a forged message, or an owner elsewhere that still serves the tunnel.
const NR_TOLERANCE: u16 = 64;

/// How many messages of one tunnel may be discarded. An owner cannot skip 32,768, which is half of the number space.
pub const DISCARDED_MAX: u16 = 30_000;

/// How many Ns values beyond the stored one are tried, in case the row lacks the owner's last messages.
/// xl2tpd accepts only a ZLB with the exact Ns.
const MISSED_MAX: u16 = 8;

/// Why a datagram is not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoAckReason {
    /// The message needs no acknowledgement, is not authentic, or is a StopCCN, whose retransmission may
    /// still reach an owner.
    NotEligible,
    /// The message's Ns or Nr is too far from the row's.
    OutOfRange,
}

/// Returns the control channel's sequence numbers as stored in the row.
pub fn progress(row: &TunnelRow) -> Progress {
    Progress {
        received: row.nr as u16,
        queued: row.ns as u16,
        acknowledged: (row.ns as u16).wrapping_sub(row.unacknowledged.len() as u16),
    }
}

/// The Ns values of the messages that a node has acknowledged and discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiscardedRange {
    /// The Nr in that node's row.
    pub first: u16,
    /// The Nr that it has sent.
    pub next: u16,
}

impl DiscardedRange {
    /// Whether a tunnel that expects this Ns is waiting for a discarded message.
    pub fn contains(self, ns: u16) -> bool {
        let length = self.next.wrapping_sub(self.first);
        ns.wrapping_sub(self.first) < length && length <= DISCARDED_MAX
    }

    /// Whether this range reaches further than another one of the same tunnel.
    pub fn ends_after(self, other: Self) -> bool {
        (1..0x8000).contains(&self.next.wrapping_sub(other.next))
    }
}

/// Acknowledges the messages of one tunnel during one outage.
#[derive(Debug, Default)]
pub struct OutageAckResponder {
    highest_ns: Option<u16>,
}

impl OutageAckResponder {
    /// The messages beyond the row that have been acknowledged so far.
    pub fn discarded(&self, row: Progress) -> Option<DiscardedRange> {
        let range = DiscardedRange { first: row.received, next: self.highest_ns?.wrapping_add(1) };
        range.contains(row.received).then_some(range)
    }

    /// The acknowledgements for a datagram from the peer of a tunnel.
    ///
    /// # Errors
    /// The datagram must not be acknowledged.
    pub fn respond(
        &mut self,
        tunnel: Acknowledger<'_>,
        row: Progress,
        datagram: &[u8],
    ) -> Result<Vec<Vec<u8>>, NoAckReason> {
        let message = tunnel.read(datagram).filter(|message| message.kind != Some(MessageType::StopCcn));
        let message = message.ok_or(NoAckReason::NotEligible)?;
        let nr = match message.ns.wrapping_sub(row.received) {
            _ if !is_plausible(row, message.nr) => return Err(NoAckReason::OutOfRange),
            ..DISCARDED_MAX => message.ns.wrapping_add(1),
            DISCARDED_MAX..0x8000 => return Err(NoAckReason::OutOfRange),
            0x8000.. => row.received,
        };
        let is_repeated = self.highest_ns.is_some_and(|highest| highest.wrapping_sub(message.ns) < 0x8000);
        if !is_repeated {
            self.highest_ns = Some(message.ns);
        }
        if is_planted(Bug::NsOnlyFromRow) {
            return Ok(vec![tunnel.acknowledgement(row.queued, nr)]);
        }
        // xl2tpd ignores a ZLB unless it has the expected Ns. That is the message's Nr, except that xl2tpd
        // does not refresh the Nr of a retransmission. The row's Ns covers that case. If neither has worked,
        // the row lacks the owner's last messages, and the Ns can only be guessed.
        let missed = if is_repeated { MISSED_MAX } else { 0 };
        let from_row = (0..=missed).map(|missed| row.queued.wrapping_add(missed));
        let copies = [message.nr].into_iter().chain(from_row.filter(|ns| *ns != message.nr));
        Ok(copies.map(|ns| tunnel.acknowledgement(ns, nr)).collect())
    }
}

/// Whether the real peer can have sent this Nr.
pub(super) fn is_plausible(own: Progress, nr: u16) -> bool {
    let first = own.acknowledged.wrapping_sub(NR_TOLERANCE);
    nr.wrapping_sub(first) <= own.queued.wrapping_add(NR_TOLERANCE).wrapping_sub(first)
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::TunnelId;
    use holdfast_protocol::avp::ResultCode;
    use holdfast_protocol::header::{self, ControlHeader, Packet};
    use holdfast_protocol::message::{Message, StopCcn};

    use super::*;

    const LOCAL: TunnelId = TunnelId::new(7).expect("not zero");
    const PEER: TunnelId = TunnelId::new(9).expect("not zero");
    const ROW: Progress = Progress { received: 65_000, queued: 10, acknowledged: 8 };

    fn encode(message: &Message, tunnel: TunnelId, ns: u16, nr: u16) -> Vec<u8> {
        let (tunnel, session) = (Some(tunnel), None);
        message.encode(ControlHeader { tunnel, session, ns, nr }, None)
    }

    /// The Ns and Nr of each reply.
    fn replies(responder: &mut OutageAckResponder, datagram: &[u8]) -> Result<Vec<(u16, u16)>, NoAckReason> {
        let numbers = |reply: &Vec<u8>| match header::decode(reply) {
            Ok(Packet::Control(zlb)) if zlb.is_zlb() && zlb.header.tunnel == Some(PEER) => {
                (zlb.header.ns, zlb.header.nr)
            }
            other => panic!("not a ZLB for the peer: {other:?}"),
        };
        Ok(responder.respond(Acknowledger::v2(LOCAL, PEER), ROW, datagram)?.iter().map(numbers).collect())
    }

    fn hello(ns: u16, nr: u16) -> Result<Vec<(u16, u16)>, NoAckReason> {
        replies(&mut OutageAckResponder::default(), &encode(&Message::Hello, LOCAL, ns, nr))
    }

    #[test]
    fn ack_follows_the_peers_ns_but_never_falls_behind_the_stored_nr() {
        assert_eq!(hello(65_000, 10), Ok(vec![(10, 65_001)]));
        assert_eq!(hello(65_535, 12), Ok(vec![(12, 0), (10, 0)]));
        assert_eq!(hello(64_990, 10), Ok(vec![(10, 65_000)]));
    }

    #[test]
    fn only_a_retransmission_is_acknowledged_with_a_range_of_ns_values() {
        let mut responder = OutageAckResponder::default();
        let mut hello = |ns| replies(&mut responder, &encode(&Message::Hello, LOCAL, ns, 10));
        assert_eq!(hello(65_535), Ok(vec![(10, 0)]));
        assert_eq!(hello(65_535), Ok((10..=18).map(|ns| (ns, 0)).collect()));
        assert_eq!(hello(0), Ok(vec![(10, 1)]));
    }

    #[test]
    fn sequence_numbers_far_from_the_stored_ones_get_no_reply() {
        let limit = ROW.received.wrapping_add(DISCARDED_MAX);
        for (inside, outside) in
            [((limit - 1, 10), (limit, 10)), ((0, 74), (0, 75)), ((0, 65_480), (0, 65_479))]
        {
            assert!(hello(inside.0, inside.1).is_ok(), "{inside:?}");
            assert_eq!(hello(outside.0, outside.1), Err(NoAckReason::OutOfRange));
        }
    }

    #[test]
    fn a_stopccn_a_zlb_and_a_message_of_another_tunnel_get_no_reply() {
        let stop = Message::StopCcn(StopCcn { assigned_tunnel_id: Some(PEER), result: ResultCode::new(1) });
        for datagram in [
            encode(&stop, LOCAL, 0, 10),
            encode(&Message::Hello, PEER, 0, 10),
            Acknowledger::v2(PEER, LOCAL).acknowledgement(0, 10),
            vec![0xc8],
        ] {
            assert_eq!(replies(&mut OutageAckResponder::default(), &datagram), Err(NoAckReason::NotEligible));
        }
    }
}
