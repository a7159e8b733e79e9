//! The reasons for which the packet path drops a packet, with their names in counters and metrics.

macro_rules! drop_reasons {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// Why a packet was not forwarded. The first [`DropReason::OF_SESSIONS`] are counted per session as well.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum DropReason { $($(#[$doc])* $name,)* }

        impl DropReason {
            /// All of them, in order of their index.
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
    /// All committed Ns of the session are used up, or another node has just begun to give them.
    SequenceExhausted = "sequence_exhausted",
    /// Not a well-formed IPv4 or IPv6 packet.
    MalformedIp = "malformed_ip",
    /// The source address does not belong to the session (S-99).
    SourceAddress = "source_address",
    /// L2TP through L2TP: to or from a tunnel endpoint of ours, inside a session (S-100).
    Recursion = "recursion",
    /// Larger than the session's MTU and not to be fragmented (S-101).
    TooBig = "too_big",

    /// A subscriber that plays the router or the DHCPv6 server (S-139), or a Redirect for one: there is no other way than ours.
    Guard = "ipv6_guard",
    /// IPv6 for the link alone, or for a group, and nothing that is answered there; or to the prefixes of the session that sends it,
    /// which would come back for ever. Despite the name, also IPv4 broadcast and multicast.
    LinkScope = "ipv6_link_scope",
    /// From a subscriber to this host, another member, a router beside one, a LAC, or a network of `[protect]`.
    Protected = "protected",
    /// A filter of the session denies it.
    Filter = "filter",
    /// From a subscriber, denied by a filter and not answered: too many others were in this second.
    FilterAnswerRate = "filter_answer_rate",
    /// From a subscriber, beyond the session's rate limit.
    RateUp = "rate_up",
    /// For a subscriber, beyond the session's rate limit.
    RateDown = "rate_down",
    /// It had to wait for a rate limit, but the shard's queues were short of room, or it is too long for them.
    RateFull = "rate_full",
    /// A data message without a whole PPP protocol field, or with nothing behind it (S-92).
    EmptyPpp = "empty_ppp",
    /// The node forwards no user data: it has no TUN device.
    NoTun = "no_tun",
    /// Of an anchored session whose owner is dead or not known yet.
    NoOwner = "no_owner",
    /// Of an anchored session: there was no room on the way to its owner, or no connection to it.
    PassFull = "pass_full",
    /// Marked as congested on its way from the LAC while its sender cannot hear of it (RFC 6040 §4.2): the router that had to mark it would
    /// have dropped it.
    Congestion = "congestion",
    /// An IP packet in clear text, in a session that has negotiated MPPE.
    Unencrypted = "mppe_unencrypted",
    /// An MPPE packet for which no key was found: it is forged or damaged, or the search has to wait.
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
    /// An Ethernet frame for the switch itself, such as a BPDU.
    LinkControl = "ethernet_link_control",
    /// A broadcast or multicast frame beyond the pseudowire's `broadcast_rate`.
    BroadcastRate = "ethernet_broadcast_rate",
    /// For a trunk that the owner cannot use, or may not use yet, or not without a lease.
    TrunkDown = "trunk_down",
    /// This node may not forward: it has not followed the cluster for the isolation limit, or not yet.
    Isolated = "isolated",

    /// The TUN device did not take the packet.
    TunRefused = "tun_refused",
    /// A frame that exceeds the MTU of its trunk.
    TrunkTooBig = "trunk_too_big",
    /// The trunk did not take a frame, or its socket had no room for one.
    TrunkFull = "trunk_full",
    /// The trunk's NIC has merged frames in a way that cannot be undone.
    TrunkOffload = "trunk_offload",
    /// Shorter than the smallest header (S-1).
    Runt = "runt",
    /// Not L2TP version 2 or 3 (S-2), or not the version of its tunnel (V-06).
    Version = "version",
    /// A control message whose flag bits are not those of one (S-3).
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
    /// A packet for the subscribers whose destination no session has.
    NoRoute = "no_route",
    /// The control side was slower than the messages for it.
    InboundFull = "inbound_full",
    /// A message with tunnel id 0 while half of the control side's queue was taken: established tunnels have the rest.
    SetupFull = "setup_full",
    /// The shard to which a datagram was to be handed over was slower than we.
    HandOverFull = "hand_over_full",
    /// Passed here by another node although the session is not anchored here: ownership has just moved.
    PassAstray = "pass_astray",
    /// A datagram with passed packets that no connected member authenticated, or that is replayed or late.
    PassRefused = "pass_refused",
    /// An LCP Echo-Request beyond those that a shard answers in one second.
    EchoRate = "echo_rate",
    /// A reply to a probe that is late, repeated or forged.
    StrayProbeReply = "stray_probe_reply",
    /// It had waited in a socket, the TUN device or a mailbox while its packet thread stalled.
    Backlog = "backlog",
    /// A PPP frame whose deadline had passed when its turn to be sent came.
    Stale = "stale",
    /// No socket of ours has the address family of the peer.
    NoSocket = "no_socket",
    /// A control or PPP message longer than `MAX_DATAGRAM` octets.
    Oversize = "oversize",
    /// A datagram larger than the MTU of the interface it leaves by: the sessions' MTU is set too high for it.
    OuterTooBig = "outer_too_big",
    /// The kernel did not take a datagram.
    SendFailed = "send_failed",
    /// The kernel had no room for it in a socket of ours: this thread was slower than the LACs. The kernel counts a large
    /// message of many datagrams once, and tells with the next message that arrives.
    SocketFull = "socket_full",
    /// A datagram that had to be encrypted, while this node had no IPsec SA or no IPsec route for its tunnel.
    NoIpsec = "no_ipsec",
    /// A datagram that did not arrive through IPsec, although its LAC must use IPsec.
    ClearText = "clear_text",
}

impl DropReason {
    /// How many reasons, from the first, are counted per session too.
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
