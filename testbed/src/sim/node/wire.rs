//! What one node says to another.

use holdfast::peers::{Passed, Relay};

#[derive(Clone, Debug)]
pub enum Wire {
    Raft(Vec<u8>),
    Relay(Relay),
    Passed(Passed),
    Order(Vec<u8>),
    Probe(Vec<u8>),
    /// The same on the stream.
    StreamProbe(Vec<u8>),
    /// The stream is alive, and has nothing else to say.
    Beat,
    /// What the sender has forwarded itself.
    Counters(Vec<u8>),
    /// A message of the exchange of counters.
    Tallies(Vec<u8>),
    /// The stream from the receiver is new.
    Connected,
}

impl Wire {
    /// Whether it goes over a connection, which loses nothing while it lasts.
    pub fn is_stream(&self) -> bool {
        !matches!(self, Self::Probe(_) | Self::Passed(_))
    }

    /// For the digest of all that was sent.
    pub fn octets(&self) -> &[u8] {
        match self {
            Self::Raft(octets)
            | Self::Order(octets)
            | Self::Probe(octets)
            | Self::StreamProbe(octets)
            | Self::Tallies(octets)
            | Self::Counters(octets) => octets,
            Self::Relay(relay) => &relay.octets,
            Self::Passed(passed) => &passed.packet,
            Self::Beat | Self::Connected => &[],
        }
    }
}
