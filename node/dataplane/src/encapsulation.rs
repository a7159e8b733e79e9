//! Writes the L2TPv2 or L2TPv3 data header in front of outgoing PPP frames.

use std::net::SocketAddr;

use holdfast_protocol::v3::{self, Format, Transport};
use holdfast_protocol::{SessionId, TunnelId};

use super::header::{self, DATA_HEADER, SEQUENCED_DATA_HEADER};
use super::inner_mtu::{self, PPP_HEADER};
use super::uplink::ADDRESS_CONTROL;

/// Maximum header length in bytes.
pub const HEADER_MAX: usize = v3::DATA_HEADER_MAX;

/// The L2TP version of a session, and the IDs that the peer has assigned to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encapsulation {
    /// L2TPv2, with the peer's tunnel ID and session ID.
    V2(TunnelId, SessionId),
    /// L2TPv3, with the peer's Session ID and an optional cookie.
    V3(Pseudowire),
}

/// Forwarding parameters of an L2TPv3 session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pseudowire {
    /// The peer's Session ID.
    pub peer_id: u32,
    /// The transport of the session's tunnel.
    pub transport: Transport,
    /// The format of the data messages to the peer.
    pub send: Format,
    /// The format of the data messages from the peer.
    pub receive: Format,
    /// Whether the peer's circuit is up and accepts frames.
    pub is_active: bool,
}

impl Encapsulation {
    /// Whether frames may be sent. An L2TPv3 peer can report its circuit as down.
    pub fn is_active(&self) -> bool {
        !matches!(self, Self::V3(wire) if !wire.is_active)
    }

    /// Returns the combined length of the L2TP and PPP headers.
    pub fn lead(&self, sequenced: bool) -> usize {
        match self {
            Self::V2(..) if sequenced => SEQUENCED_DATA_HEADER + PPP_HEADER,
            Self::V2(..) => DATA_HEADER + PPP_HEADER,
            Self::V3(wire) => wire.send.header_len(wire.transport) + PPP_HEADER - ADDRESS_CONTROL.len(),
        }
    }

    /// Returns the length of all headers before the inner packet, including the outer IP header.
    pub fn overhead(&self, peer: &SocketAddr, sequenced: bool) -> u16 {
        (inner_mtu::outer_headers(peer) + self.lead(sequenced)) as u16
    }

    /// Writes the header in front of the PPP frame in `buffer[frame_at..]`, and returns its start offset.
    /// `buffer` must have enough headroom; [`HEADER_MAX`] bytes always suffice.
    ///
    /// In version 3, the header replaces the Address and Control fields, because peers expect the frame
    /// without them.
    #[inline]
    pub fn write(&self, buffer: &mut [u8], frame_at: usize, sequence: Option<u32>) -> usize {
        match self {
            Self::V2(tunnel, session) => header::write_data(
                buffer,
                frame_at,
                tunnel.get(),
                session.get(),
                sequence.map(|ns| ns as u16),
            ),
            Self::V3(wire) => {
                let has_fields = buffer[frame_at..].starts_with(&ADDRESS_CONTROL);
                let end = frame_at + if has_fields { ADDRESS_CONTROL.len() } else { 0 };
                let start = end - wire.send.header_len(wire.transport);
                wire.send.write(wire.transport, wire.peer_id, sequence, &mut buffer[start..end]);
                start
            }
        }
    }

    /// The L2TPv3 state; `None` in version 2.
    pub fn pseudowire(&self) -> Option<&Pseudowire> {
        match self {
            Self::V2(..) => None,
            Self::V3(wire) => Some(wire),
        }
    }

    /// Like [`Self::write`], but sets the Priority bit for a keepalive frame. Only version 2 has that bit
    /// (RFC 2661 §3.1).
    pub fn write_urgent(&self, buffer: &mut [u8], frame_at: usize, sequence: Option<u32>) -> usize {
        let start = self.write(buffer, frame_at, sequence);
        if matches!(self, Self::V2(..)) {
            header::set_priority(buffer, start);
        }
        start
    }
}
