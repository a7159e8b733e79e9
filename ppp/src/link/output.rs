//! The outputs and counters of a link, and its row: the stored state from which an open link can be restored.

use std::collections::VecDeque;

use sha1::{Digest, Sha1};

use crate::auth::{AuthMethod, AuthRequest};
use crate::disconnect_cause::Cause;
use crate::frame;
use crate::ncp::{Ncp, NcpConfig};
use crate::packet::Packet;

/// An action or event that a link passes to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this PPP frame to the peer.
    Frame(Vec<u8>),
    /// Verify these credentials, and call [`Link::verdict`](super::Link::verdict) with the same serial.
    Authenticate { serial: u32, request: Box<AuthRequest> },
    /// Commit this change, and call [`Link::commit_accepted`](super::Link::commit_accepted). Only one commit
    /// is pending at a time.
    Commit { serial: u32, transition: Transition },
    /// The peer may use this protocol.
    Up(Ncp),
    /// The peer may no longer use this protocol.
    Down(Ncp),
    /// In the client role: the peer rejected the login with this message, which may contain any bytes.
    Refused(Vec<u8>),
    /// The link has ended and produces no more output.
    Finished(Cause),
    /// Increment this counter.
    Count(Counter),
}

/// A change to the link's row in the session table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// Store this row, because the link is about to open or its open protocols change.
    Open(Box<OpenLink>),
    /// Remove the row, because the link is about to leave the open state.
    Leave {
        /// The reason why the link ends, or `None` if it is renegotiated.
        ending: Option<Cause>,
    },
}

/// The stored state (row) of an open link, from which [`Link::resume`](super::Link::resume) restores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenLink {
    /// Our magic number; 0 for none.
    pub local_magic: u32,
    /// The peer's magic number; 0 for none.
    pub peer_magic: u32,
    /// The local MRU, in octets.
    pub local_mru: u16,
    /// The peer's MRU, in octets.
    pub peer_mru: u16,
    /// The peer accepts a compressed protocol field.
    pub peer_pfc: bool,
    /// The peer accepts frames without the address and control fields.
    pub peer_acfc: bool,
    /// The authentication method that the peer used, or in the client role the one that this side used.
    pub auth: Option<AuthMethod>,
    /// The peer's user name, as received.
    pub user: Vec<u8>,
    /// The protocols that are open; never empty.
    pub ncps: Vec<OpenNcp>,
    /// The configuration of the protocols that are not open, but that the peer may still open.
    pub granted: Vec<NcpConfig>,
}

/// An open network control protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenNcp {
    /// The negotiated configuration.
    pub config: NcpConfig,
    /// Identifier of the peer's Configure-Request that we acknowledge.
    pub request_id: u8,
    /// The hash of the options in that Configure-Request.
    pub request_hash: u64,
}

impl OpenNcp {
    /// The protocol.
    pub fn ncp(&self) -> Ncp {
        self.config.ncp()
    }

    /// Whether this is the request that was acknowledged.
    pub(crate) fn is_request(&self, packet: &Packet<'_>) -> bool {
        self.request_id == packet.id && self.request_hash == request_hash(packet.data)
    }
}

/// Returns the first eight octets of the SHA-1 of `options`. This function must not change, because other
/// versions and nodes read the hash from the row.
pub(crate) fn request_hash(options: &[u8]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = <[u8; 20]>::from(Sha1::digest(options));
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// The events that a link reports for statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    /// A frame lacks the protocol field or the information field.
    MalformedFrame,
    /// A packet or its options do not parse.
    MalformedPacket,
    /// A packet of a known protocol arrived outside its phase, or user data reached the link.
    WrongPhase,
    /// A packet was dropped: a reply that matches no request, a malformed option list, or a packet whose
    /// reject would exceed the rate limit.
    Discarded,
    /// A frame has an unsupported protocol. It gets a Protocol-Reject if LCP is open and the rate limit
    /// allows it.
    UnknownProtocol,
    /// The peer sent a Protocol-Reject.
    ProtocolRejected,
    /// An echo has the local magic number, so the line is looped back or the peer is faulty.
    LoopedEcho,
    /// An echo has a magic number that is not the peer's.
    ForeignMagic,
    /// An Identification or Time-Remaining was received.
    Information,
    /// An authentication request was retransmitted. It got the same reply again, or was dropped because
    /// verification is still pending.
    AuthRepeated,
    /// A Configure-Request was dropped because its Ack had waited too long, either for the peer's own Ack or
    /// for the commit.
    WithheldDropped,
    /// A duplicate Configure-Request arrived. The request that opened a protocol is acknowledged again, and a
    /// previously refused request is dropped.
    RequestRepeated,
    /// Proxy LCP was offered but not used.
    ProxyLcpRefused,
    /// Proxy authentication was offered but not used.
    ProxyAuthRefused,
}

/// The queue of outputs. It is drained after each input, so it holds at most the outputs of one input.
#[derive(Debug, Default)]
pub(super) struct OutputQueue(VecDeque<Output>);

impl OutputQueue {
    pub(super) fn push(&mut self, output: Output) {
        self.0.push_back(output);
    }

    pub(super) fn send(&mut self, protocol: u16, packet: &[u8]) {
        self.push(Output::Frame(frame::encode(protocol, packet)));
    }

    pub(super) fn count(&mut self, counter: Counter) {
        self.push(Output::Count(counter));
    }

    /// Returns the next output. An empty queue frees its memory, because an open link is idle most of the
    /// time.
    pub(super) fn pop(&mut self) -> Option<Output> {
        let output = self.0.pop_front();
        if output.is_none() {
            self.0 = VecDeque::new();
        }
        output
    }
}
