//! Bugs that the simulation can switch on in Holdfast's own code, to prove that it finds them.
//!
//! Each bug is an `if` on [`is_planted`] at the place where the error would be made. Without the feature
//! `enabled`, that function is the constant `false`. With it, a bug is active only on a thread that has
//! called `plant`, which the daemon never does.

pub mod table_panic;
pub mod task_panic;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// A deliberate bug that the simulation can switch on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "enabled", derive(clap::ValueEnum))]
pub enum Bug {
    /// Packets that must wait for a commit are sent when the change is proposed
    OutputBeforeAcceptance,
    /// A rejected change is treated as accepted
    RefusalIgnored,
    /// The Raft log is not synced before its entries are acknowledged
    FsyncSkipped,
    /// A former owner keeps running and the session table accepts its changes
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
    /// The pools end their hold-downs although the table's clock has stood still
    TablePauseIgnored,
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
    LostRouteUnreported,
    /// A node never reports its reachability as uncertain
    DoubtUnsaid,
    /// A node without a route to the core announces its routes as if it had one
    AnnouncedRegardless,
    /// A static IPv6 prefix is assigned although it overlaps the prefix of another subscriber
    PrefixConflictUnchecked,
    /// A subscriber that redials is authenticated without a probe of its stale session
    RedialNotSettled,
    /// A session that has panicked is not restored from its row
    PanicNotRecovered,
    /// An order from RADIUS is not sent to the node that owns the session
    CommandNotForwarded,
    /// After a snapshot, tunnels are restored under the life that their earlier actors have used
    GenerationReused,
    /// A former owner keeps encrypting with the MPPE keys that its successor reserves
    FormerOwnerEncrypts,
    /// A new owner uses the trunk for a pseudowire without waiting for the former one
    TrunkShared,
    /// A node that rides through takes the Ns of its acknowledgements only from its outdated row
    NsOnlyFromRow,
    /// Tunnels keep their timers and their output while the node rides through
    TunnelsNotPaused,
    /// An owner skips a gap at the first message that is ahead
    SkipOnFirstCopy,
    /// Sessions are not checked after control messages were discarded
    NoAudit,
    /// A member passes on no other node's traffic counters
    CountersNotPassedOn,
    /// A process takes its own traffic for that of its predecessors, and adds it again
    CountedTwice,
    /// A new owner ignores the counters of its predecessor's last Interim-Update
    BilledNotShared,
    /// The first accounting record stays in the session table after its delivery
    RecordsKept,
    /// The leader waits five seconds before it moves the groups of a failed node
    SlowFailover,
    /// A node refuses new calls in the tunnels that it has taken over
    NewOwnerRefusesCalls,
    /// An owner drops a tunnel whose messages begin to arrive at another node
    TunnelDroppedAtRehash,
    /// A node does not report which control messages it has discarded without a quorum
    DiscardsNotReported,
    /// The copies of the message after a gap are counted only in the actor's memory
    GapCopiesNotStored,
    /// Raft's heartbeats and votes are not copied over UDP
    RaftOnlyOverTcp,
    /// PPP starts although the node has no lease, so its first frame is dropped
    CallsStartWithoutLease,
    /// An overloaded node answers every call at once
    AllCallsAdmitted,
    /// A delayed Configure-Request reaches a link that has just opened
    LateRequestsDelivered,
    /// A new owner uses the trunk right after a failover, even one that a refused connection has caused
    TrunkUsedAtFailover,
    /// A jump of the clock ends the wait for the leases of other nodes
    ClockJumpEndsLeases,
    /// All nodes allocate addresses from the same slice, which is harmless because the session table checks them
    SliceShared,
}

impl Bug {
    /// Returns whether the bug shows only during a long loss of the quorum (ride-through).
    pub fn affects_ride_through(self) -> bool {
        matches!(
            self,
            Self::NsOnlyFromRow
                | Self::TunnelsNotPaused
                | Self::SkipOnFirstCopy
                | Self::NoAudit
                | Self::DiscardsNotReported
                | Self::GapCopiesNotStored
        )
    }

    /// Returns whether only the checks of billing and of leaked state can find the bug.
    pub fn affects_billing(self) -> bool {
        matches!(
            self,
            Self::CountersNotPassedOn | Self::CountedTwice | Self::BilledNotShared | Self::RecordsKept
        )
    }

    /// Returns whether the bug shows only when a node loses its routes to the LACs or the core.
    pub fn affects_reachability(self) -> bool {
        matches!(self, Self::LostRouteUnreported | Self::DoubtUnsaid | Self::AnnouncedRegardless)
    }
}

/// Returns whether the bug is enabled on this thread.
#[inline]
pub fn is_planted(bug: Bug) -> bool {
    cfg!(feature = "enabled") && PLANTED.get() & 1 << bug as u32 != 0
}

/// Enables exactly these bugs on this thread.
#[cfg(feature = "enabled")]
pub fn plant(bugs: impl IntoIterator<Item = Bug>) {
    PLANTED.set(bugs.into_iter().fold(0, |bits, bug| bits | 1 << bug as u32));
    REMEMBERED.take();
}

/// Returns the first value that this thread has passed for `key`. Used by bugs that wrongly cache a value.
pub fn first_value(key: &[u8], value: &[u8]) -> Vec<u8> {
    REMEMBERED.with_borrow_mut(|known| known.entry(key.to_vec()).or_insert_with(|| value.to_vec()).clone())
}

std::thread_local! {
    static PLANTED: Cell<u64> = const { Cell::new(0) };
    static REMEMBERED: RefCell<BTreeMap<Vec<u8>, Vec<u8>>> = RefCell::default();
}
