//! One event of a live trace, as it travels from the node that observed it to the operator's node.

/// One event of a trace. Its texts are safe to print, and it contains no secret.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TraceEvent {
    /// Microseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub at_us: u64,
    /// The ID of the node that observed the event.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// The local tunnel ID. `session` is 0 for an event of the whole tunnel.
    #[prost(uint32, tag = "3")]
    pub tunnel: u32,
    #[prost(uint32, tag = "4")]
    pub session: u32,
    /// The user name, calling number or LAC, as far as known at the time of the event.
    #[prost(string, tag = "5")]
    pub who: String,
    #[prost(string, tag = "6")]
    pub text: String,
    /// True for a message from the LAC, and false for a sent message or a local action.
    #[prost(bool, tag = "7")]
    pub came: bool,
    /// The L2TP datagram, for packet captures. Empty if the event has none.
    #[prost(bytes = "vec", tag = "8")]
    pub datagram: Vec<u8>,
    /// The LAC's address and port. `local` is the other end of the datagram.
    #[prost(string, tag = "9")]
    pub lac: String,
    #[prost(string, tag = "10")]
    pub local: String,
}
