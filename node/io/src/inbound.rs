//! The messages from the packet threads to the control plane, and their bounded channels.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::Epoch;
use holdfast_dataplane::mppe;
use holdfast_protocol::{SessionId, TunnelId};
use tokio::sync::mpsc;

/// Capacity of one control thread's queue. Further messages are dropped and counted as
/// `inbound_full`. Messages without a known tunnel, which any host can send, may fill half of it, and are then
/// counted as `setup_full` (S-9). PPP frames may fill three quarters.
pub const INBOUND_CAPACITY: usize = 4096;

/// A message from a packet thread to the control thread of its tunnel, or to any if the tunnel ID is 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InboundMessage {
    /// A control message with a well-formed header, from its tunnel's peer if the tunnel id is not 0.
    Control {
        /// The sender's address and port.
        from: SocketAddr,
        /// The local address and port, from which the reply must be sent.
        to: SocketAddr,
        /// The local tunnel ID from the header, or 0 if none is assigned yet.
        tunnel: u16,
        /// The message, truncated to its Length field.
        datagram: Vec<u8>,
    },
    /// A control message for a tunnel that the packet thread does not know yet. Its source has not been checked.
    EarlyControl {
        /// The sender's address and port.
        from: SocketAddr,
        /// The local address and port.
        to: SocketAddr,
        /// The local tunnel ID from the header.
        tunnel: TunnelId,
        /// The message, truncated to its Length field.
        datagram: Vec<u8>,
    },
    /// A PPP frame other than user data, as the data message carried it (`FF 03` and a two-octet protocol may be
    /// missing).
    Ppp {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The frame.
        frame: Vec<u8>,
    },
    /// A message that another node relayed, because its table shows this node as the tunnel's owner.
    Relayed {
        /// The epoch (the count of ownership changes) of the tunnel's group, according to the relaying node.
        epoch: Epoch,
        /// A control message or a PPP frame.
        message: Box<InboundMessage>,
    },
    /// An operator's request, from another node, to end a session or a whole tunnel.
    Disconnect {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID, or `None` for the whole tunnel.
        session: Option<SessionId>,
    },
    /// A session has used half of its last block of data sequence numbers (Ns). The control plane must
    /// reserve the next block in the session table, and then grant it
    /// ([`holdfast_dataplane::sequence::SendSequence::grant`]).
    SequenceLow {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The end of the committed numbers, where the next block starts.
        reserved: u64,
    },
    /// An MPPE session needs more keys, or has a receive position to store.
    Mppe {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The change to commit.
        request: Box<mppe::KeyCheckpointRequest>,
    },
}

/// Returns the tunnel that a packet is for, or `None` for an SCCRQ.
pub fn tunnel_of(packet: &InboundMessage) -> Option<TunnelId> {
    match packet {
        InboundMessage::Control { tunnel, .. } => TunnelId::new(*tunnel),
        InboundMessage::EarlyControl { tunnel, .. }
        | InboundMessage::Ppp { tunnel, .. }
        | InboundMessage::SequenceLow { tunnel, .. }
        | InboundMessage::Mppe { tunnel, .. }
        | InboundMessage::Disconnect { tunnel, .. } => Some(*tunnel),
        InboundMessage::Relayed { message, .. } => tunnel_of(message),
    }
}

/// Returns whether a PPP frame is an LCP Terminate-Request. In a tunnel-switched session, the packet thread
/// relays such a frame and copies it to the control plane, to signal that the subscriber is hanging up.
pub fn is_terminate_request(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    frame.starts_with(&[0xc0, 0x21, 5])
}

/// Whether an old copy of this PPP frame could restart or disturb a negotiation.
pub fn is_setup_frame(frame: &[u8]) -> bool {
    !is_echo(frame) && !is_terminate_request(frame)
}

/// Whether a PPP frame is an LCP Echo-Request or Echo-Reply.
fn is_echo(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    matches!(frame, [0xc0, 0x21, 9 | 10, ..])
}

/// Maximum age of a queued PPP setup frame or SCCRQ. After a longer stall, it may have been retransmitted to
/// another node, and the old copy would restart the setup.
pub const SETUP_MESSAGE_MAX_AGE: Duration = Duration::from_secs(1);

/// Creates one bounded channel per control thread.
pub fn channels(shards: usize) -> (Vec<mpsc::Sender<InboundMessage>>, Vec<mpsc::Receiver<InboundMessage>>) {
    (0..shards).map(|_| mpsc::channel(INBOUND_CAPACITY)).unzip()
}
