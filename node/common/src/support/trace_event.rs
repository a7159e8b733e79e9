//! One event of a live trace, as it travels from the node that observed it to the operator's node.

/// One event of a trace. Its texts are safe to print, and it contains no secret.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TraceEvent {
    /// Microseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub at_us: u64,
    /// The node.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Our ids; 0: of the tunnel as a whole.
    #[prost(uint32, tag = "3")]
    pub tunnel: u32,
    #[prost(uint32, tag = "4")]
    pub session: u32,
    /// Whose it is: user, calling number or LAC, as far as known then.
    #[prost(string, tag = "5")]
    pub who: String,
    #[prost(string, tag = "6")]
    pub text: String,
    /// It came from the LAC; otherwise we sent or did it.
    #[prost(bool, tag = "7")]
    pub came: bool,
    /// The L2TP datagram, for a capture; empty: there was none.
    #[prost(bytes = "vec", tag = "8")]
    pub datagram: Vec<u8>,
    /// Its two ends, address and port.
    #[prost(string, tag = "9")]
    pub lac: String,
    #[prost(string, tag = "10")]
    pub local: String,
}
