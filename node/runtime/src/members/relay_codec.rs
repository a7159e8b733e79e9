//! The encoding of what is relayed to a tunnel's owner: a LAC's packets, and an operator's command to end a session or
//! tunnel.

use holdfast_cluster::Epoch;
use holdfast_io::Inbound;
use holdfast_protocol::{SessionId, TunnelId};

use crate::peers::Relay;

/// Returns the tunnel that a packet is for, or `None` for an SCCRQ.
pub fn tunnel_of(packet: &Inbound) -> Option<TunnelId> {
    match packet {
        Inbound::Control { tunnel, .. } => TunnelId::new(*tunnel),
        Inbound::Ppp { tunnel, .. }
        | Inbound::SequenceLow { tunnel, .. }
        | Inbound::Mppe { tunnel, .. }
        | Inbound::Disconnect { tunnel, .. } => Some(*tunnel),
        Inbound::Relayed { message, .. } => tunnel_of(message),
    }
}

/// Encodes an operator's command to end a session or a whole tunnel: the tunnel ID and the session ID, two
/// octets each. Session ID 0 means the whole tunnel.
pub fn encode_disconnect(tunnel: TunnelId, session: Option<SessionId>) -> Vec<u8> {
    let session = session.map_or(0, SessionId::get);
    [tunnel.get().to_be_bytes(), session.to_be_bytes()].concat()
}

/// Decodes a disconnect command. Returns `None` if it is malformed.
pub fn decode_disconnect(order: &[u8]) -> Option<Inbound> {
    let [a, b, c, d] = *order else { return None };
    Some(Inbound::Disconnect {
        tunnel: TunnelId::new(u16::from_be_bytes([a, b]))?,
        session: SessionId::new(u16::from_be_bytes([c, d])),
    })
}

/// Converts a packet that another node relayed. Returns `None` if an ID or the epoch is out of range.
pub fn from_relay(relay: Relay) -> Option<Inbound> {
    let tunnel = u16::try_from(relay.tunnel).ok()?;
    let message = match relay.session {
        Some(session) => Inbound::Ppp {
            tunnel: TunnelId::new(tunnel)?,
            session: SessionId::new(u16::try_from(session).ok()?)?,
            frame: relay.octets,
        },
        None => Inbound::Control {
            from: relay.from,
            to: relay.to,
            tunnel,
            datagram: relay.octets,
        },
    };
    Some(Inbound::Relayed {
        epoch: Epoch::new(u32::try_from(relay.epoch).ok()?),
        message: Box::new(message),
    })
}
