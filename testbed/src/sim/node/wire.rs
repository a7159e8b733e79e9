//! Messages between simulated nodes.

use holdfast_members::peers::{RelayedControlMessage, TcpForwardedPacket};

#[derive(Clone, Debug)]
pub enum NodeMessage {
    Raft(Vec<u8>),
    /// The datagram with a copy of a Raft message.
    RaftCopy(Vec<u8>),
    /// The connection was closed, and a new one was refused.
    Refused,
    Relay(RelayedControlMessage),
    Passed(TcpForwardedPacket),
    Message(Vec<u8>),
    Probe(Vec<u8>),
    /// The copy of a heartbeat that is sent on the stream.
    StreamProbe(Vec<u8>),
    /// A keepalive on an otherwise idle stream.
    Beat,
    /// Counters of the traffic that the sender has forwarded, as a simple report without queries.
    Counters(Vec<u8>),
    /// A report, query or reply about traffic counters, in runs that check billing.
    Tallies(Vec<u8>),
    /// Notifies the receiver that its stream to the sender has reconnected.
    Connected,
}

impl NodeMessage {
    /// Whether it goes over a connection, which loses nothing while it lasts.
    pub(crate) fn is_stream(&self) -> bool {
        !matches!(self, Self::Probe(_) | Self::Passed(_) | Self::RaftCopy(_) | Self::Refused)
    }

    /// Returns the bytes that go into the network's digest.
    pub fn octets(&self) -> &[u8] {
        match self {
            Self::Raft(octets)
            | Self::RaftCopy(octets)
            | Self::Message(octets)
            | Self::Probe(octets)
            | Self::StreamProbe(octets)
            | Self::Tallies(octets)
            | Self::Counters(octets) => octets,
            Self::Relay(relay) => &relay.octets,
            Self::Passed(passed) => &passed.packet,
            Self::Beat | Self::Connected | Self::Refused => &[],
        }
    }
}
