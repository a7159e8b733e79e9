//! The encoding of what is relayed to a tunnel's owner: a LAC's packets, and an operator's command to end a session or
//! tunnel.

use holdfast_cluster::Epoch;
use holdfast_io::InboundMessage;
pub use holdfast_io::inbound::tunnel_of;
use holdfast_protocol::{SessionId, TunnelId};

use crate::peers::RelayedControlMessage;

/// Encodes an operator's command to end a session or a whole tunnel: the tunnel ID and the session ID, two
/// octets each. Session ID 0 means the whole tunnel.
pub fn encode_disconnect(tunnel: TunnelId, session: Option<SessionId>) -> Vec<u8> {
    let session = session.map_or(0, SessionId::get);
    [tunnel.get().to_be_bytes(), session.to_be_bytes()].concat()
}

/// Decodes a disconnect command. Returns `None` if it is malformed.
pub fn decode_disconnect(message: &[u8]) -> Option<InboundMessage> {
    let [a, b, c, d] = *message else { return None };
    Some(InboundMessage::Disconnect {
        tunnel: TunnelId::new(u16::from_be_bytes([a, b]))?,
        session: SessionId::new(u16::from_be_bytes([c, d])),
    })
}

/// Converts a packet that another node relayed. Returns `None` if an ID or the epoch is out of range.
pub fn from_relay(relay: RelayedControlMessage) -> Option<InboundMessage> {
    let tunnel = u16::try_from(relay.tunnel).ok()?;
    let message = match relay.session {
        Some(session) => InboundMessage::Ppp {
            tunnel: TunnelId::new(tunnel)?,
            session: SessionId::new(u16::try_from(session).ok()?)?,
            frame: relay.octets,
        },
        None => InboundMessage::Control { from: relay.from, to: relay.to, tunnel, datagram: relay.octets },
    };
    Some(InboundMessage::Relayed {
        epoch: Epoch::new(u32::try_from(relay.epoch).ok()?),
        message: Box::new(message),
    })
}
