//! Counters for Router Advertisements and DHCPv6.

/// An IPv6 event that is counted in the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ipv6Counter {
    /// A Router Advertisement was sent.
    RouterAdvertisements,
    /// A Router Solicitation was received.
    RouterSolicitations,
    /// A DHCPv6 message was answered.
    Dhcp6Answered,
    /// A DHCPv6 message does not parse.
    Dhcp6Malformed,
    /// A DHCPv6 message was ignored: it is for another server, comes from a server, or requests nothing that
    /// is supported.
    Dhcp6Ignored,
    /// A packet addressed to the LNS is neither a valid Router Solicitation nor a valid DHCPv6 packet.
    Ipv6Malformed,
}
