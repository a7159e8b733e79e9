//! The table of all messages that members send in a `Frame::Message`. The first byte tells them apart, and a member
//! ignores those that it does not know. A new message is a row of `topics`.
//!
//! The row of a report says what happens when a member stops sending it, dies or is removed.

/// A topic's tag repeats one byte. It must be longer than a disconnect command, which has no tag.
pub(crate) const TOPIC_TAG_BYTES: usize = 5;

macro_rules! messages {
    (
        topics { $($(#[$about:meta])* $topic:ident = $byte:literal;)* }
        others { $($(#[$comment:meta])* $kind:ident: $($name:ident = $tag:literal),+;)* }
    ) => {
        /// What a message is about.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Topic { $($(#[$about])* $topic,)* }

        impl Topic {
            pub const COUNT: usize = [$($byte),*].len();

            /// Prefixes a message with the topic's tag, to form the payload of a `Frame::Message`.
            pub fn encode(self, message: &[u8]) -> Vec<u8> {
                [&[match self { $(Self::$topic => $byte,)* }; TOPIC_TAG_BYTES], message].concat()
            }
        }

        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum MessageKind { Disconnect, Topic(Topic), $($(#[$comment])* $kind,)* }

        $($(pub const $name: u8 = $tag;)+)*

        /// Returns `None` for a message of a later release.
        #[deny(unreachable_patterns, reason = "a tag must not be used twice")]
        pub fn classify(message: &[u8]) -> Option<MessageKind> {
            let has_tag = |byte| message.starts_with(&[byte; TOPIC_TAG_BYTES]);
            match message {
                // A tunnel ID and a session ID, which can look like any tag.
                [_, _, _, _] => Some(MessageKind::Disconnect),
                $([$byte, ..] => has_tag($byte).then_some(MessageKind::Topic(Topic::$topic)),)*
                $($([$tag, ..])|+ => Some(MessageKind::$kind),)*
                _ => None,
            }
        }
    };
}

messages! {
    topics {
        /// Line quality measurements, which outlive their member. Its claims to probe tunnels expire.
        Quality = 0xe3;
        /// The primary and backup lines from which a member has received packets. Each report counts for one round.
        LinesHeard = 0xfc;
        /// The round-trip times of bonded lines. Each report is used once.
        BondDelays = 0xc9;
        /// Requests that one member passes to another, and its problems. Those of a live member expire, and those of
        /// a dead one stay until it is removed.
        Management = 0xe4;
        /// The keys that sign console logins and graph links. They outlive their member, like the links.
        Keyring = 0xe5;
        /// A member's deficiencies. They expire, but the report serves as evidence of a RADIUS outage until the member
        /// is removed.
        Fitness = 0xf1;
        /// The digests of a member's configuration keys. They stay until it sends others, or its next process connects.
        Settings = 0xf2;
        /// Accounting records that one member sends for another.
        Records = 0xf3;
        /// The traffic under each aggregate. It expires, and ends at once with a dead or removed member.
        Aggregates = 0xe6;
        /// How much of each busy session's rate a member uses. It ends like `Aggregates`.
        RateUsage = 0xfb;
        /// When a member last received packets of sessions that were cleared during an outage. The latest time of any
        /// member is kept for the session's Stop.
        LastHeard = 0xea;
        /// Until when released addresses go only to their last user. The latest time applies, even of a dead member.
        HoldDown = 0xed;
        /// The state of the members while one is frozen. It expires, and ends with the member's process.
        Frozen = 0xec;
        /// The traffic counters of sessions. They outlive their member, because they are billed.
        Counters = 0xe8;
        /// The open outages, and the problems that have ended. They belong to no member.
        Outages = 0xf7;
        /// The events and samples of the timeline, which outlive their member.
        Timeline = 0xf8;
        /// A member's VRFs. Those of a live member expire, and those of a dead one stay until it is removed.
        Vrfs = 0xca;
        /// The control messages that a member has discarded without a quorum. They belong to the tunnel.
        Discarded = 0xc7;
        /// The calls that wait on a member, and its login rate. They expire, whatever becomes of the member.
        MassRedial = 0xc6;
        /// The RADIUS groups that do not answer a member. They expire, whatever becomes of the member.
        SilentRadius = 0xc5;
        /// The tunnels that have had a late duplicate of their SCCRQ. They expire with the tunnel's age.
        LateSccrq = 0xc4;
    }
    others {
        /// They stay like `Topic::Settings`.
        ConfigDigests: CONFIG_DIGESTS = 1;
        Leader: LEADER_REQUEST = 2, LEADER_REPLY = 3, NOT_MEMBER = 4;
        /// A member counts as stopping until its next process connects.
        Handover: HAND_OVER = 0xd0, STOPPING = 0xd1, DRAINED = 0xdf;
        SessionCommand: SESSION_COMMAND = 0xd2;
        EchoReply: ECHO_REPLY = 0xd3;
        /// They stay protected while the configuration lists the member.
        HostNetworks: HOST_NETWORKS = 0xd4;
        Revocations: REVOCATIONS = 0xd5;
        /// It expires, and ends with the node's process.
        JoinRequest: JOIN_REQUEST = 0xd6;
        HistoryRecord: HISTORY_RECORD = 0xd7;
        ForgetUser: FORGET_USER = 0xd8;
        Trace: TRACE_REQUEST = 0xd9, TRACE_EVENT = 0xda, TRACE_PACKETS = 0xdb, TRACE_TARGET = 0xdc;
        Diagnostics: QUERY = 0xe0, QUERY_REPLY = 0xe1;
        /// The last one counts while the member can own tunnels.
        TrunkReport: TRUNK_REPORT = 0xe2;
    }
}
