//! Acknowledges a control message from the tunnel's row alone.
//!
//! The responder keeps no state and never takes a sequence number, so any number of nodes can answer beside the owner.

use holdfast_cluster::records::TunnelRow;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::{Acknowledger, Progress};

/// How many messages the peer's Nr may lie outside the row's unacknowledged range. The row may lack the last commits.
/// A larger distance means a forged message, or an owner elsewhere that still serves the tunnel.
const NR_TOLERANCE: u16 = 64;

/// How many messages of one tunnel may be discarded. An owner cannot skip 32,768, which is half of the number space.
pub const DISCARDED_MAX: u16 = 30_000;

/// Why a datagram is not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// It needs no acknowledgement, is not authentic, or is a StopCCN, whose retransmission may still reach an owner.
    NotEligible,
    /// Its Ns or Nr is too far from the row's.
    OutOfRange,
}

/// The sequence numbers of a row.
pub fn progress(row: &TunnelRow) -> Progress {
    Progress {
        received: row.nr as u16,
        queued: row.ns as u16,
        acknowledged: (row.ns as u16).wrapping_sub(row.unacknowledged.len() as u16),
    }
}

/// The acknowledgements for a datagram from the peer of a tunnel.
///
/// # Errors
/// The datagram must not be acknowledged.
pub fn respond(tunnel: Acknowledger<'_>, row: Progress, datagram: &[u8]) -> Result<Vec<Vec<u8>>, Unanswered> {
    let message = tunnel
        .read(datagram)
        .filter(|message| message.kind != Some(MessageType::StopCcn));
    let message = message.ok_or(Unanswered::NotEligible)?;
    let nr = match message.ns.wrapping_sub(row.received) {
        _ if !is_plausible(row, message.nr) => return Err(Unanswered::OutOfRange),
        ..DISCARDED_MAX => message.ns.wrapping_add(1),
        DISCARDED_MAX..0x8000 => return Err(Unanswered::OutOfRange),
        0x8000.. => row.received,
    };
    // xl2tpd ignores a ZLB unless it has the expected Ns. That is the message's Nr, except that xl2tpd does not refresh
    // the Nr of a retransmission. The second copy covers that case.
    let mirrored = Some(message.nr).filter(|ns| *ns != row.queued && !is_planted(Bug::NsOnlyFromRow));
    let copies = mirrored.into_iter().chain([row.queued]);
    Ok(copies.map(|ns| tunnel.acknowledgement(ns, nr)).collect())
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
    const ROW: Progress = Progress {
        received: 65_000,
        queued: 10,
        acknowledged: 8,
    };

    fn encode(message: &Message, tunnel: TunnelId, ns: u16, nr: u16) -> Vec<u8> {
        let (tunnel, session) = (Some(tunnel), None);
        message.encode(
            ControlHeader {
                tunnel,
                session,
                ns,
                nr,
            },
            None,
        )
    }

    /// The Ns and Nr of each reply.
    fn replies(datagram: &[u8]) -> Result<Vec<(u16, u16)>, Unanswered> {
        let numbers = |reply: &Vec<u8>| match header::decode(reply) {
            Ok(Packet::Control(zlb)) if zlb.is_zlb() && zlb.header.tunnel == Some(PEER) => {
                (zlb.header.ns, zlb.header.nr)
            }
            other => panic!("not a ZLB for the peer: {other:?}"),
        };
        Ok(respond(Acknowledger::v2(LOCAL, PEER), ROW, datagram)?
            .iter()
            .map(numbers)
            .collect())
    }

    fn hello(ns: u16, nr: u16) -> Result<Vec<(u16, u16)>, Unanswered> {
        replies(&encode(&Message::Hello, LOCAL, ns, nr))
    }

    #[test]
    fn the_reply_mirrors_the_message_and_never_falls_behind_the_row() {
        assert_eq!(hello(65_000, 10), Ok(vec![(10, 65_001)]));
        assert_eq!(hello(65_535, 12), Ok(vec![(12, 0), (10, 0)]));
        assert_eq!(hello(64_990, 10), Ok(vec![(10, 65_000)]));
    }

    #[test]
    fn numbers_far_from_the_row_get_no_reply() {
        let limit = ROW.received.wrapping_add(DISCARDED_MAX);
        for (inside, outside) in [
            ((limit - 1, 10), (limit, 10)),
            ((0, 74), (0, 75)),
            ((0, 65_480), (0, 65_479)),
        ] {
            assert!(hello(inside.0, inside.1).is_ok(), "{inside:?}");
            assert_eq!(hello(outside.0, outside.1), Err(Unanswered::OutOfRange));
        }
    }

    #[test]
    fn a_stopccn_a_zlb_and_a_message_of_another_tunnel_get_no_reply() {
        let stop = Message::StopCcn(StopCcn {
            assigned_tunnel_id: Some(PEER),
            result: ResultCode::new(1),
        });
        for datagram in [
            encode(&stop, LOCAL, 0, 10),
            encode(&Message::Hello, PEER, 0, 10),
            Acknowledger::v2(PEER, LOCAL).acknowledgement(0, 10),
            vec![0xc8],
        ] {
            assert_eq!(replies(&datagram), Err(Unanswered::NotEligible));
        }
    }
}
