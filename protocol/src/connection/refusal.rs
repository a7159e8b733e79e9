//! Stateless refusal of an SCCRQ with a single StopCCN (RFC 2661 §7.2.1, idle).
//!
//! The StopCCN is not retransmitted. A peer that misses it repeats its SCCRQ and is refused again.

use crate::avp::{Fault, Reaction, ResultCode};
use crate::header::ControlHeader;
use crate::ids::TunnelId;
use crate::message::{Message, StopCcn};

/// The answer to an SCCRQ that is not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason for the refusal.
    pub result: ResultCode,
    /// The encoded StopCCN, ready to send.
    pub octets: Vec<u8>,
}

impl Refusal {
    /// Refuses the tunnel with the peer's tunnel ID `peer`. `local` can be any ID: a StopCCN just has to
    /// carry one.
    pub fn new(local: TunnelId, peer: TunnelId, result: ResultCode) -> Self {
        let stop = StopCcn { assigned_tunnel_id: Some(local), result: result.clone() };
        let header = ControlHeader { tunnel: Some(peer), session: None, ns: 0, nr: 1 };
        Self { result, octets: Message::StopCcn(stop).encode(header, None) }
    }

    /// Builds the refusal of an invalid SCCRQ. Returns `None` if the SCCRQ must be dropped without a reply.
    pub fn of_fault(local: TunnelId, fault: &Fault) -> Option<Self> {
        match fault.reaction() {
            Reaction::StopTunnel(result) => Some(Self::new(local, fault.assigned_tunnel?, result)),
            Reaction::Drop
            | Reaction::ClearSession(_)
            | Reaction::TunnelCleared
            | Reaction::SessionCleared => None,
        }
    }
}
