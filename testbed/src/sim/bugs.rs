//! Mistakes that can be planted, to prove that the simulation finds them.
//!
//! Each is put where the shells of a node or its disk do their work: the cores themselves run as they are.

/// A planted mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Bug {
    /// Packets that must wait for a commit are sent when the change is proposed
    OutputBeforeAcceptance,
    /// A rejected change is treated as accepted
    RefusalIgnored,
    /// The disk reports a sync that it did not perform
    FsyncSkipped,
    /// A former owner keeps running and proposes changes with its successor's generation
    EpochUnchecked,
    /// A change is accepted regardless of its revision
    RevisionUnchecked,
    /// A restarted process reuses the incarnation number of its predecessor
    IncarnationKept,
    /// The next Ns expected from the peer is not replicated
    NrNotReplicated,
    /// The IPCP Configure-Ack is sent before the open session is committed
    ConfigureAckEarly,
    /// A session leaves the open state without waiting for the commit
    LeavingOpenNotCommitted,
    /// A node that is not the owner relays an already relayed message again
    RelayedTwice,
    /// An owner sends PPP frames although it is out of sync with the leader
    StaleOwnerSpeaks,
    /// The LNS never sends a HELLO to an idle LAC
    NeverAsks,
    /// A change that got no response is not proposed again
    NoResubmission,
    /// A new owner does not retransmit the previous owner's unacknowledged messages
    UnacknowledgedForgotten,
    /// All nodes allocate addresses from the same slice, and the session table does not check them
    BlockLeasedTwice,
    /// A pending accounting record is removed even if the RADIUS server did not receive it
    AccountingSettledUnseen,
    /// An Accounting Stop reports the current owner's traffic counters instead of the replicated ones
    StopsDiffer,
    /// A starting process does not load the traffic counters of its predecessors and of other nodes
    CountersForgotten,
    /// A subscriber that RADIUS accepted once is accepted again without an Access-Request
    AcceptRemembered,
    /// A subscriber is accepted despite an Access-Reject
    RejectIgnored,
    /// A node does not report that it lost its route to the LACs or to the core
    LostWayUnsaid,
    /// A node never reports its reachability as uncertain
    DoubtUnsaid,
    /// A node without a route to the core announces its routes as if it had one
    AnnouncedRegardless,
}

impl Bug {
    /// Whether it matters only where links fail.
    pub fn is_of_ways(self) -> bool {
        matches!(
            self,
            Self::LostWayUnsaid | Self::DoubtUnsaid | Self::AnnouncedRegardless
        )
    }
}
