//! The reasons for which the packet path drops a packet, with their names in counters and metrics.

macro_rules! drop_reasons {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// Why a packet was not forwarded. The first [`DropReason::OF_SESSIONS`] are counted per session as well.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum DropReason { $($(#[$doc])* $name,)* }

        impl DropReason {
            /// All reasons, in index order.
            pub const ALL: &'static [DropReason] = &[$(DropReason::$name,)*];

            /// The name that metrics and logs use.
            pub const fn name(self) -> &'static str {
                match self { $(DropReason::$name => $text,)* }
            }
        }
    };
}

drop_reasons! {
    /// User data before the session's network protocol is open (S-91).
    NotOpen = "not_open",
    /// Ns or MPPE coherency count older than the expected one (S-95).
    SequenceOld = "sequence_old",
    /// No Ns although the session requires it (S-96).
    SequenceMissing = "sequence_missing",
    /// The session's committed Ns values are used up, or another node has just taken over its sequencing.
    SequenceExhausted = "sequence_exhausted",
    /// Not a well-formed IPv4 or IPv6 packet.
    MalformedIp = "malformed_ip",
    /// The source address does not belong to the session (S-99).
    SourceAddress = "source_address",
    /// L2TP inside L2TP: a packet in a session is to or from a local tunnel endpoint (S-100).
    Recursion = "recursion",
    /// The packet exceeds the session's MTU and must not be fragmented (S-101).
    TooBig = "too_big",

    /// A subscriber acts as a router or DHCPv6 server (S-139). Also an ICMP Redirect to a subscriber, whose
    /// only gateway is the LNS.
    Guard = "ipv6_guard",
    /// Link-local or multicast IPv6 that the LNS does not answer, or a packet to the sending session's own
    /// prefixes, which would loop. Despite the name, also IPv4 broadcast and multicast.
    LinkScope = "ipv6_link_scope",
    /// From a subscriber to this host, another member, a member's adjacent router, a LAC, or a network in
    /// `[protect]`.
    Protected = "protected",
    /// Denied by a filter of the session.
    Filter = "filter",
    /// A filter denied an upstream packet, and the reply was suppressed by the per-second limit.
    FilterAnswerRate = "filter_answer_rate",
    /// Exceeds the session's upstream rate limit.
    RateUp = "rate_up",
    /// Exceeds the session's downstream rate limit.
    RateDown = "rate_down",
    /// The packet had to be queued for shaping, but the shard's queue memory was full or the packet is too
    /// long for it.
    RateFull = "rate_full",
    /// A data message with a truncated PPP Protocol field or an empty payload (S-92).
    EmptyPpp = "empty_ppp",
    /// The node forwards no user data: it has no TUN device.
    NoTun = "no_tun",
    /// The owner of the anchored session is down or not known yet.
    NoOwner = "no_owner",
    /// The queue to the owner of the anchored session was full, or there is no connection to the owner.
    PassFull = "pass_full",
    /// The outer header has an ECN congestion mark, but the inner packet is not ECN-capable (RFC 6040 §4.2).
    /// The congested router would have dropped such a packet.
    Congestion = "congestion",
    /// An IP packet in clear text, in a session that has negotiated MPPE.
    Unencrypted = "mppe_unencrypted",
    /// No key was found for an MPPE packet: it is forged or corrupt, or the key search was deferred.
    Undecryptable = "mppe_undecryptable",
    /// For a subscriber with MPPE: the session table did not reserve further keys in time.
    NoKey = "mppe_no_key",
    /// An L2TPv3 data message whose cookie is not the assigned one (V-04).
    Cookie = "cookie",
    /// An L2TPv3 data message whose sublayer marks it as a fragment or as VCCV (V-39).
    Sublayer = "sublayer",
    /// For an L2TPv3 peer that has reported its circuit as down or in standby (V-40).
    CircuitDown = "circuit_down",
    /// An Ethernet frame without a header or a valid source address, or without the tag that its pseudowire carries.
    MalformedFrame = "ethernet_malformed",
    /// An Ethernet link control frame, such as a BPDU.
    LinkControl = "ethernet_link_control",
    /// A broadcast or multicast frame beyond the pseudowire's `broadcast_rate`.
    BroadcastRate = "ethernet_broadcast_rate",
    /// The owner cannot use the trunk, may not use it yet, or has no lease.
    TrunkDown = "trunk_down",
    /// This node may not forward: it has been out of sync with the cluster beyond the isolation limit, or has
    /// not synchronized yet.
    Isolated = "isolated",

    /// The TUN device rejected the packet.
    TunRefused = "tun_refused",
    /// A frame that exceeds the MTU of its trunk.
    TrunkTooBig = "trunk_too_big",
    /// The trunk rejected a frame, or its socket buffer was full.
    TrunkFull = "trunk_full",
    /// The trunk's NIC has merged frames in a way that cannot be undone.
    TrunkOffload = "trunk_offload",
    /// Shorter than the smallest header (S-1).
    Runt = "runt",
    /// Not L2TP version 2 or 3 (S-2), or not the version of its tunnel (V-06).
    Version = "version",
    /// A control message with invalid flag bits (S-3).
    Flags = "flags",
    /// Length field beyond the datagram or shorter than the header (S-4).
    Length = "length",
    /// Offset Size beyond the end (S-6).
    Offset = "offset",
    /// A datagram larger than the receive buffer.
    Truncated = "truncated",
    /// No such tunnel (S-7, S-90).
    UnknownTunnel = "unknown_tunnel",
    /// No such session in the tunnel, or session 0 (S-90).
    UnknownSession = "unknown_session",
    /// From another address or port than the tunnel's peer (S-8).
    Spoof = "spoof",
    /// No session has the destination address of a downstream packet.
    NoRoute = "no_route",
    /// The queue to the control plane was full.
    InboundFull = "inbound_full",
    /// A message with tunnel ID 0 arrived while the queue to the control plane was half full. The other half
    /// is reserved for established tunnels.
    SetupFull = "setup_full",
    /// The queue to the shard that handles the datagram's tunnel was full.
    HandOverFull = "hand_over_full",
    /// Passed here by another node although the session is not anchored here: ownership has just moved.
    PassAstray = "pass_astray",
    /// A datagram with passed packets that no connected member authenticated, or that is replayed or late.
    PassRefused = "pass_refused",
    /// An LCP Echo-Request above the shard's per-second limit.
    EchoRate = "echo_rate",
    /// A reply to a probe that is late, repeated or forged.
    StrayProbeReply = "stray_probe_reply",
    /// The packet was queued in a socket, the TUN device or a mailbox while its packet thread stalled.
    Backlog = "backlog",
    /// A PPP frame whose deadline expired before it could be sent.
    Stale = "stale",
    /// The packet's VRF is missing or not isolated on this host, and no other member can forward the packet.
    NoVrf = "no_vrf",
    /// No local socket has the peer's address family.
    NoSocket = "no_socket",
    /// A control or PPP message longer than `MAX_DATAGRAM` octets.
    Oversize = "oversize",
    /// A datagram exceeds the MTU of the egress interface, because the session MTU is configured too high.
    OuterTooBig = "outer_too_big",
    /// The kernel rejected a datagram for sending.
    SendFailed = "send_failed",
    /// A socket's receive buffer overflowed because this thread could not keep up. The kernel counts a GRO
    /// message of many datagrams as one drop, and reports drops with the next received message.
    SocketFull = "socket_full",
    /// A datagram that had to be encrypted, while this node had no IPsec SA or no IPsec route for its tunnel.
    NoIpsec = "no_ipsec",
    /// A datagram that did not arrive through IPsec, although its LAC must use IPsec.
    ClearText = "clear_text",
}

impl DropReason {
    /// Number of leading reasons that are also counted per session.
    pub const OF_SESSIONS: usize = DropReason::Isolated as usize + 1;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique() {
        let names: std::collections::BTreeSet<_> =
            DropReason::ALL.iter().map(|reason| reason.name()).collect();
        assert_eq!(names.len(), DropReason::ALL.len());
    }
}
