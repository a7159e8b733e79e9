//! The wire format between members: a four-byte length, followed by a `PeerFrame` of `proto/peers.proto`.

use std::net::{IpAddr, SocketAddr};

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_io::inter_node::SenderThreadId;
use prost::Message;

use super::limits::{FRAME_OCTETS_MAX, LONG_OCTETS_MIN, PART_OCTETS, RAFT_FRAME_OCTETS_MAX, RAFT_OCTETS_MAX};
use super::proto::peer_frame::Kind;
use super::{Hello, StoredMembership, proto};

/// A message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// A message of the Raft group.
    Raft(Vec<u8>),
    /// A LAC's datagram, relayed to the node that owns its tunnel.
    Relay(RelayedControlMessage),
    /// A command or report outside the Raft log. The payload is opaque here.
    Message(Vec<u8>),
    /// Traffic counters; opaque here.
    Counters(Vec<u8>),
    /// A subscriber packet that only the session's owner can process, for example because of MPPE or sequence
    /// numbers. It is never forwarded to a third node.
    Passed(TcpForwardedPacket),
    /// A heartbeat or its reply; opaque here.
    Probe(Vec<u8>),
}

/// A subscriber packet on its way to the session's owner over TCP, because the packet threads cannot use UDP
/// ([`holdfast_io::inter_node`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpForwardedPacket {
    /// The local ID of the session's tunnel.
    pub tunnel: u32,
    /// The packet, unchanged from the packet thread.
    pub packet: Vec<u8>,
}

/// A control message or PPP control frame on its way to the node that owns its tunnel; never relayed again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayedControlMessage {
    /// The tunnel group's count of ownership changes, according to the sender.
    pub epoch: u64,
    /// The LAC's address.
    pub from: SocketAddr,
    /// The local address to which the LAC sent the datagram.
    pub to: SocketAddr,
    /// Our tunnel id.
    pub tunnel: u32,
    /// Our session id, for a PPP frame.
    pub session: Option<u32>,
    /// The datagram.
    pub octets: Vec<u8>,
}

/// Size of a frame's length prefix.
pub(super) const LENGTH_OCTETS: usize = 4;

/// The first octet of a `PeerFrame` that holds a Raft message, or a part of one: fields 2 and 6, length-delimited.
const RAFT_TAGS: [u8; 2] = [0x12, 0x32];

/// Why a frame cannot be encoded or decoded.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum FrameError {
    /// The frame exceeds the size limit for its type.
    #[error("a frame of {0} bytes is too long")]
    TooLong(usize),
    /// The bytes are not a valid `PeerFrame`.
    #[error("cannot parse a frame: {0}")]
    Malformed(String),
}

/// A decoded frame, including the frames that only the transport uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DecodedFrame {
    Hello(Hello),
    Frame(Frame),
    /// A piece of a Raft message, and whether it is the last.
    Part(Vec<u8>, bool),
    /// The member confirms that it receives the datagrams of this packet thread.
    LaneConfirmed(SenderThreadId),
    /// An empty keepalive frame, or a frame of an unknown type from a newer release.
    Beat,
}

/// Returns the size limit of a frame whose first octet is `first`.
pub(super) fn max_length(first: u8) -> usize {
    if RAFT_TAGS.contains(&first) { RAFT_FRAME_OCTETS_MAX } else { FRAME_OCTETS_MAX }
}

impl Frame {
    pub(super) fn encode(self) -> Result<EncodedFrame, FrameError> {
        let kind = match self {
            Self::Raft(octets) if octets.len() > RAFT_OCTETS_MAX => {
                return Err(FrameError::TooLong(octets.len()));
            }
            Self::Raft(octets) if octets.len() > LONG_OCTETS_MIN => return Ok(EncodedFrame::Long(octets)),
            Self::Raft(octets) => Kind::Raft(octets),
            Self::Relay(relay) => Kind::Relay(relay.into()),
            Self::Message(octets) => Kind::Message(octets),
            Self::Counters(octets) => Kind::Counters(octets),
            Self::Probe(octets) => Kind::Probe(octets),
            Self::Passed(TcpForwardedPacket { tunnel, packet }) => {
                Kind::Passed(proto::Passed { tunnel, packet })
            }
        };
        encode(kind).map(EncodedFrame::Frame)
    }
}

/// A frame that is ready for the send queue.
#[derive(Debug)]
pub(super) enum EncodedFrame {
    /// A message with its length prefix.
    Frame(Vec<u8>),
    /// A long Raft message that [`encode_part`] splits, so that it does not delay other frames.
    Long(Vec<u8>),
}

/// Encodes the part of a long Raft message that starts at `offset`. Returns the frame and the offset of the
/// next part.
pub(super) fn encode_part(message: &[u8], offset: usize) -> Result<(Vec<u8>, usize), FrameError> {
    let end = message.len().min(offset + PART_OCTETS);
    let part = proto::RaftPart { octets: message[offset..end].to_vec(), last: end == message.len() };
    let octets = encode(Kind::RaftPart(part))?;
    Ok((octets, end))
}

/// Reassembles a long Raft message from its parts.
#[derive(Debug, Default)]
pub(super) struct RaftMessageReassembler(Vec<u8>);

impl RaftMessageReassembler {
    /// Appends a part, and returns the whole message after the last part.
    pub(super) fn add(&mut self, part: Vec<u8>, last: bool) -> Result<Option<Frame>, FrameError> {
        let length = self.0.len() + part.len();
        if length > RAFT_OCTETS_MAX {
            return Err(FrameError::TooLong(length));
        }
        self.0.extend_from_slice(&part);
        Ok(last.then(|| Frame::Raft(std::mem::take(&mut self.0))))
    }
}

/// Encodes a Hello with its length prefix.
pub(super) fn encode_hello(hello: &Hello) -> Result<Vec<u8>, FrameError> {
    encode(Kind::Hello(hello.clone().into()))
}

/// Encodes a confirmation that the datagrams of one of the member's packet threads arrive.
pub(super) fn encode_confirmation(lane: SenderThreadId) -> Vec<u8> {
    encode(Kind::LaneConfirmed(lane.into())).expect("one number is short enough")
}

/// An empty frame.
pub(super) const KEEPALIVE_FRAME: [u8; LENGTH_OCTETS] = [0; LENGTH_OCTETS];

fn encode(kind: Kind) -> Result<Vec<u8>, FrameError> {
    let message = proto::PeerFrame { kind: Some(kind) };
    let length = message.encoded_len();
    let is_raft = matches!(message.kind, Some(Kind::Raft(_) | Kind::RaftPart(_)));
    let limit = if is_raft { RAFT_FRAME_OCTETS_MAX } else { FRAME_OCTETS_MAX };
    let prefix = u32::try_from(length).ok().filter(|_| length <= limit).ok_or(FrameError::TooLong(length))?;
    let mut octets = Vec::with_capacity(LENGTH_OCTETS + length);
    octets.extend_from_slice(&prefix.to_be_bytes());
    message.encode(&mut octets).map_err(|error| FrameError::Malformed(error.to_string()))?;
    Ok(octets)
}

/// Decodes a frame without its length prefix.
pub(super) fn decode(octets: &[u8]) -> Result<DecodedFrame, FrameError> {
    if octets.len() > octets.first().map_or(FRAME_OCTETS_MAX, |first| max_length(*first)) {
        return Err(FrameError::TooLong(octets.len()));
    }
    let message =
        proto::PeerFrame::decode(octets).map_err(|error| FrameError::Malformed(error.to_string()))?;
    Ok(match message.kind {
        None => DecodedFrame::Beat,
        Some(Kind::Hello(hello)) => DecodedFrame::Hello(hello.into()),
        Some(Kind::LaneConfirmed(lane)) => {
            SenderThreadId::try_from(lane).map_or(DecodedFrame::Beat, DecodedFrame::LaneConfirmed)
        }
        Some(Kind::Raft(octets)) => DecodedFrame::Frame(Frame::Raft(octets)),
        Some(Kind::Relay(relay)) => DecodedFrame::Frame(Frame::Relay(relay.try_into()?)),
        Some(Kind::RaftPart(part)) => DecodedFrame::Part(part.octets, part.last),
        Some(Kind::Message(octets)) => DecodedFrame::Frame(Frame::Message(octets)),
        Some(Kind::Counters(octets)) => DecodedFrame::Frame(Frame::Counters(octets)),
        Some(Kind::Probe(octets)) => DecodedFrame::Frame(Frame::Probe(octets)),
        Some(Kind::Passed(proto::Passed { tunnel, packet })) => {
            DecodedFrame::Frame(Frame::Passed(TcpForwardedPacket { tunnel, packet }))
        }
    })
}

impl From<RelayedControlMessage> for proto::Relay {
    fn from(relay: RelayedControlMessage) -> Self {
        Self {
            epoch: relay.epoch,
            from: Some(relay.from.into()),
            to: Some(relay.to.into()),
            tunnel: relay.tunnel,
            session: relay.session,
            octets: relay.octets,
        }
    }
}

impl TryFrom<proto::Relay> for RelayedControlMessage {
    type Error = FrameError;

    fn try_from(relay: proto::Relay) -> Result<Self, FrameError> {
        Ok(Self {
            epoch: relay.epoch,
            from: address(relay.from)?,
            to: address(relay.to)?,
            tunnel: relay.tunnel,
            session: relay.session,
            octets: relay.octets,
        })
    }
}

impl From<SocketAddr> for proto::Address {
    fn from(address: SocketAddr) -> Self {
        let ip = match address.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        Self { ip, port: address.port().into() }
    }
}

fn address(address: Option<proto::Address>) -> Result<SocketAddr, FrameError> {
    let parse = |address: &proto::Address| {
        let ip = match address.ip.len() {
            4 => IpAddr::from(<[u8; 4]>::try_from(address.ip.as_slice()).ok()?),
            16 => IpAddr::from(<[u8; 16]>::try_from(address.ip.as_slice()).ok()?),
            _ => return None,
        };
        Some(SocketAddr::new(ip, u16::try_from(address.port).ok()?))
    };
    address
        .as_ref()
        .and_then(parse)
        .ok_or_else(|| FrameError::Malformed("a relayed message lacks its addresses".to_owned()))
}

impl From<Hello> for proto::Hello {
    fn from(hello: Hello) -> Self {
        Self {
            cluster_id: hello.cluster_id,
            node: hello.node.get(),
            program: hello.program,
            oldest_version: hello.oldest_version,
            newest_version: hello.newest_version,
            configuration: hello.configuration,
            boot: hello.boot,
            recovery_id: hello.lineage.recovery_id,
            fresh: hello.lineage.fresh,
            group: hello.past.group.into_iter().map(NodeId::get).collect(),
            known: hello.past.known.into_iter().map(NodeId::get).collect(),
            learners: hello.past.learners.into_iter().map(NodeId::get).collect(),
        }
    }
}

impl From<proto::Hello> for Hello {
    fn from(hello: proto::Hello) -> Self {
        Self {
            cluster_id: hello.cluster_id,
            node: NodeId::new(hello.node),
            program: hello.program,
            oldest_version: hello.oldest_version,
            newest_version: hello.newest_version,
            configuration: hello.configuration,
            boot: hello.boot,
            lineage: Lineage { recovery_id: hello.recovery_id, fresh: hello.fresh },
            past: StoredMembership {
                group: NodeId::each(hello.group),
                known: NodeId::each(hello.known),
                learners: NodeId::each(hello.learners),
            },
        }
    }
}
