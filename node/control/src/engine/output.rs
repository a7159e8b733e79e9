//! The actions that an engine outputs for its caller to execute.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::RadiusRequest;
use holdfast_io::PppFrameAddressing;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_radius_client::OutcomeCallback;

use super::{SessionInput, TunnelInput};

/// An input for a tunnel or a session of the same shard.
#[derive(Debug)]
pub enum ActorMessage {
    /// For a tunnel.
    Tunnel(TunnelId, TunnelInput),
    /// For a session.
    Session(SessionIds, SessionInput),
}

/// An action for the engine's caller. Outputs must be executed in order.
pub enum Output {
    /// Start an actor with a new [`super::TunnelEngine`].
    StartTunnel(TunnelId),
    /// Deliver no further messages to this tunnel actor. It still handles those in its mailbox.
    StopTunnel(TunnelId),
    /// Start an actor with a new [`super::SessionEngine`].
    StartSession(SessionIds),
    /// Deliver no further messages to this session actor. It still handles those in its mailbox.
    StopSession(SessionIds),
    /// Deliver this message even to a full mailbox. The sender limits the number of such messages.
    Deliver(ActorMessage),
    /// Deliver this unless the mailbox is full. The peer retransmits what is dropped.
    Offer(ActorMessage),
    /// Deliver this to the actor that has just run, after a delay, unless that actor restarts or is stopped first.
    Later(Duration, ActorMessage),
    /// Have the supervisor restart the actor that has just run. Its next input must be `Restarted`.
    Restart,
    /// Send an L2TP control message. The control channel retransmits it if it is lost.
    Control {
        /// `None` for the refusal of an SCCRQ.
        tunnel: Option<TunnelId>,
        /// `None` leaves the source address to the kernel.
        local: Option<SocketAddr>,
        /// The destination.
        peer: SocketAddr,
        /// The message.
        datagram: Vec<u8>,
    },
    /// Send a PPP frame. PPP's restart timer repeats it if it is lost.
    Frame {
        /// The session and its peer.
        route: PppFrameAddressing,
        /// The frame.
        frame: Vec<u8>,
        /// In a cluster, the end of this node's lease: the leader's time-limited permission to send. The
        /// frame must be dropped if it cannot be sent by then.
        fresh_until: Option<Duration>,
    },
    /// Send an Access-Request, and pass the answer to the callback.
    AskRadius(Box<RadiusRequest>, OutcomeCallback),
    /// Ask the RADIUS client whether it has discarded a reply for this session, and deliver the result as
    /// [`SessionInput::RadiusPending`] with this login number.
    InspectRadius(SessionIds, u64),
    /// Resolve a DNS name, and pass the result to [`super::handle_lookup`].
    Resolve(Arc<str>),
}

impl std::fmt::Debug for Output {
    /// Shows no contents, because an Access-Request has a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::mem::discriminant(self).fmt(f)
    }
}
