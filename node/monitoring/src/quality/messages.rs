//! The messages that members exchange about line quality: to choose which member probes a tunnel, to query
//! measurements, and to replicate files.

use prost::Message as _;

#[derive(Clone, PartialEq, prost::Message)]
struct QualityMessageEnvelope {
    #[prost(oneof = "Message", tags = "1, 2, 3, 4, 5, 6")]
    message: Option<Message>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Message {
    /// The tunnels that the sender receives packets from and probes; see [`super::prober_election`]. Sent
    /// every second, which also shows that the sender's release supports probing.
    #[prost(bytes, tag = "1")]
    Claims(Vec<u8>),
    #[prost(message, tag = "2")]
    Question(SeriesQuery),
    #[prost(message, tag = "3")]
    Answer(SeriesReply),
    #[prost(message, tag = "4")]
    Chunk(FileChunk),
    #[prost(message, tag = "5")]
    Receipt(FileChunkAck),
    /// The sender has dropped packets in the last second, which may have been replies to the receiver's probes.
    #[prost(message, tag = "6")]
    Dropped(()),
}

/// A request for the series in a range of keys.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SeriesQuery {
    #[prost(fixed64, tag = "1")]
    pub number: u64,
    /// The first and last key of the range: 16 bytes each, little-endian.
    #[prost(bytes, tag = "2")]
    pub first: Vec<u8>,
    #[prost(bytes, tag = "3")]
    pub last: Vec<u8>,
    /// The maximum number of series to return.
    #[prost(uint32, tag = "4")]
    pub most: u32,
    #[prost(bool, tag = "5")]
    pub is_hourly: bool,
    #[prost(uint64, tag = "6")]
    pub since_unix_s: u64,
    /// Single keys, 16 bytes each, instead of a range. An older release finds no range, and returns nothing.
    #[prost(bytes, tag = "7")]
    pub keys: Vec<u8>,
    /// With `keys`: the start of the last bin to return.
    #[prost(uint64, tag = "8")]
    pub until_unix_s: u64,
}

/// One chunk of the reply to a query. The concatenated chunks are records in the file format, each with the
/// measuring node's ID before its series.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SeriesReply {
    #[prost(fixed64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(uint64, tag = "3")]
    pub size: u64,
    #[prost(bytes, tag = "4")]
    pub bytes: Vec<u8>,
}

/// A chunk of a file that is replicated to the receiver.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FileChunk {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(uint64, tag = "3")]
    pub size: u64,
    #[prost(bytes, tag = "4")]
    pub bytes: Vec<u8>,
}

/// The acknowledgement of a [`FileChunk`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FileChunkAck {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The bytes of the file that have been written. `None` if the receiver refuses the file.
    #[prost(uint64, optional, tag = "2")]
    pub written: Option<u64>,
}

/// The size of a chunk. It fits into one frame, and delays a Raft message on the same connection by 0.5 ms at
/// 1 Gbit/s.
pub(super) const CHUNK_BYTES: usize = 60_000;

impl Message {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        QualityMessageEnvelope::decode(bytes).ok()?.message
    }
}
