//! Events that the simulation records for the invariant checkers.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_cluster::replica::Members;
use holdfast_cluster::{Effect, Refusal};
use holdfast_ppp_client::DownReason;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::{Connection, SessionId, TunnelId};

use super::obstacles::Peer;

/// Identifies one tunnel of a LAC, from its SCCRQ on. Unlike tunnel IDs, these numbers are never reused.
pub(crate) type TunnelSerial = u64;

/// Identifies one call of a LAC. Never reused.
pub type CallNumber = u32;

/// The tunnel or call that produced a datagram for a LAC. This is simulation metadata and not on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatagramOrigin {
    /// A control message of the tunnel with this LNS-side ID.
    Tunnel(TunnelId),
    /// An acknowledgement for this tunnel from a node without a quorum, which has discarded the message
    /// (ride-through).
    RideThrough(TunnelId),
    /// The refusal of an SCCRQ.
    Refusal,
    /// A PPP frame that the LNS built for this call.
    Call(CallNumber),
}

/// Why an established session or tunnel ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// The subscriber hung up, or the LAC cleared the call, closed the tunnel or restarted.
    Intended,
    /// The LAC's control channel got no answer.
    TimedOut,
    /// The LNS renegotiated the link.
    Renegotiated,
    /// The LNS ended the link.
    Terminated,
    /// The LNS cleared the call with this reason.
    Cleared(String),
    /// The LNS closed the tunnel with this reason.
    Closed(String),
}

impl From<DownReason> for LossReason {
    fn from(why: DownReason) -> Self {
        match why {
            DownReason::Wanted => Self::Intended,
            DownReason::Renegotiated => Self::Renegotiated,
            DownReason::Terminated => Self::Terminated,
        }
    }
}

/// An event in a node's handling of traffic counters. `responders` lists the nodes that have certainly answered
/// its query.
#[derive(Debug)]
pub enum BillingEvent {
    /// A process has loaded its counter files and starts counting.
    Started,
    Forwarded {
        id: String,
        octets: u64,
    },
    /// These totals are on a reliable disk.
    Stored {
        id: String,
        by_node: Vec<(u64, u64)>,
    },
    Queried {
        ids: Vec<String>,
        is_for_stop: bool,
    },
    Interim {
        id: String,
        octets: u64,
        responders: Vec<u64>,
    },
    /// A Stop's final counters are proposed to the session table. `closed` lists the nodes that had seen the
    /// session end.
    Stop {
        id: String,
        octets: u64,
        responders: Vec<u64>,
        closed: Vec<u64>,
    },
}

/// An event for the invariant checkers. Its time is that of the step that reports it.
#[derive(Debug)]
pub enum ObservedEvent {
    /// A node sends a control message of a tunnel.
    Control { node: u64, tunnel: TunnelId, to: SocketAddr, octets: Vec<u8> },
    /// A node without a quorum acknowledges a control message and discards it, to keep the tunnel alive.
    RideThroughReply {
        node: u64,
        octets: Vec<u8>,
        /// Whether the node is still within `isolation_limit`, the time for which it may serve without a
        /// quorum.
        is_in_time: bool,
    },
    /// A tunnel's owner has skipped a gap in the peer's Ns, assuming that a node without a quorum discarded
    /// those messages.
    Skipped { tunnel: TunnelId },
    /// The obstacles are up to date. This happens 20 times per second.
    Surveyed,
    /// A peer sends a copy of its oldest unacknowledged message. `local` is its own ID of the tunnel.
    PeerSent { peer: Peer, local: TunnelId, tunnel: Option<TunnelId>, ns: u16 },
    /// A peer gives a tunnel up, because that message was not acknowledged.
    PeerTimedOut { peer: Peer, local: TunnelId },
    /// A LAC places a call.
    CallPlaced { lac: usize, serial: CallNumber, user: u32 },
    /// The LNS has accepted the call, so PPP can begin.
    CallAnswered { serial: CallNumber },
    /// The LNS has cleared the call, or the subscriber's PPP has finished.
    CallCleared { serial: CallNumber, loss: LossReason },
    /// A call no longer exists at its LAC, for any reason.
    CallEnded { serial: CallNumber },
    /// A LAC has received a CDN after which it would avoid the LNS.
    LockedOut { lac: usize },
    /// A node sends a PPP frame.
    Frame {
        node: u64,
        tunnel: TunnelId,
        session: SessionId,
        /// The session's row in the table.
        row: Arc<SessionRow>,
        /// The version of the row that the session's state machine last received.
        known: Arc<SessionRow>,
        octets: Vec<u8>,
    },
    /// A control message arrives at the tunnel of a LAC.
    ControlAtLac {
        lac: usize,
        attempt: TunnelSerial,
        /// The LNS's ID of the tunnel that sent the message.
        tunnel: TunnelId,
        nr: u16,
    },
    /// A PPP frame arrives at call `serial`. It was generated for call `intended`.
    FrameAtLac { lac: usize, serial: u32, intended: u32 },
    /// A subscriber's interface comes up.
    ClientUp { lac: usize, serial: CallNumber, tunnel: TunnelId, session: SessionId, address: Ipv4Addr },
    /// A subscriber's interface goes down.
    ClientDown { lac: usize, serial: CallNumber, loss: LossReason },
    /// A LAC's tunnel ended unexpectedly.
    TunnelLost { lac: usize, attempt: TunnelSerial, loss: LossReason },
    /// A LAC without a tunnel starts to open one.
    TunnelOpening { lac: usize },
    /// A tunnel of a LAC is up.
    TunnelUp { lac: usize },
    /// A site-to-site link went down, as seen by the remote LNS.
    SiteDown { line: usize, loss: LossReason },
    /// A remote LNS or the next LNS drops a link because its LCP echoes were not answered.
    EchoesLost { line: usize },
    /// A node's table changed.
    Effect { node: u64, effect: Effect },
    /// The Raft membership changed, as seen by a node at log index `applied`.
    Members { applied: u64, members: Members },
    /// A node's session table has run one iteration.
    TableStep { node: u64 },
    /// A node accepts a subscriber's login.
    Granted { tunnel: TunnelId, session: SessionId, address: Ipv4Addr },
    /// PPP starts for a session, or resumes if its link is already open.
    PppStarted { tunnel: TunnelId, session: SessionId },
    /// The table has rejected a proposed change to a session.
    Refused { tunnel: TunnelId, session: SessionId, refusal: Refusal },
    /// A RADIUS server sends an Access-Accept.
    Accepted {
        user: Vec<u8>,
        /// The Class attribute, which is unique to this Access-Accept.
        class: Vec<u8>,
    },
    /// A node has received a Disconnect-Request for this call.
    DisconnectRequested { serial: CallNumber },
    /// The accounting server has received a record.
    Accounted {
        sequence: u64,
        kind: AccountingKind,
        id: String,
        /// Bytes from the subscriber, if the record is a Stop.
        octets: Option<u64>,
    },
    /// A session's traffic total over all nodes, as one node would report it.
    Counted { node: u64, id: String, octets: u64 },
    /// Recorded only in runs that check billing.
    Billing { node: u64, event: BillingEvent },
    /// The leader moves the tunnel groups of node `from`, which cannot reach the LACs or the core, to the
    /// nodes in `targets`.
    Handover { node: u64, from: u64, targets: Vec<u64> },
    /// A node has used the MPPE keys from the key chain position `from` up to packet number `until`.
    KeysUsed { from: holdfast_dataplane::mppe::KeyChain, until: u64 },
    /// A process exits without being killed.
    Died { node: u64, reason: String },
    /// A node relays a datagram that has already been relayed `before` times.
    Relayed { node: u64, before: u32 },
}

impl ObservedEvent {
    /// Returns [`Self::PeerSent`] if the datagram is the connection's oldest unacknowledged message.
    pub(super) fn of_sent(peer: Peer, connection: &Connection, datagram: &[u8]) -> Option<Self> {
        let (tunnel, ns) = (connection.peer().tunnel, connection.progress().acknowledged);
        let is_oldest = matches!(header::decode(datagram), Ok(Packet::Control(packet))
            if !packet.is_zlb() && (packet.header.tunnel, packet.header.ns) == (tunnel, ns));
        is_oldest.then(|| Self::PeerSent { peer, local: connection.local(), tunnel, ns })
    }
}
