//! Table versions, size limits and timeouts of the session table, the Raft log and failure detection.
//!
//! Each limit states its unit and what happens when it is reached.

/// The newest table version (format and meaning of commands and rows) that this binary supports. A log entry
/// of a newer version stops the replica. A table starts at version 1, and uses a version that all members
/// support ([`crate::Table::version`]).
///
/// * Version 2 adds `Assign`, `Move` and `Raise`.
/// * Version 3 checks which node proposed a change.
/// * Version 4 adds `Finalize`, and lets a session replace that of another user.
/// * Version 5 stores the CoA and Disconnect requests that were applied to a session.
/// * Version 6 tracks the time spent without a leader.
/// * Version 7 makes a full outbox drop from the subscriber line with the most pending accounting records.
/// * Version 8 adds outbound tunnels and switched sessions.
/// * Version 9 adds site-to-site tunnels.
/// * Version 10 stores the timers of failure detection, outgoing calls, the IPsec mode of a tunnel, MPPE
///   keys, L2TPv3 and rate limits derived from the line speed.
/// * Version 11 gives the nodes even shares of the groups, and has capacity for the addresses and accounting
///   records of a larger mass redial.
/// * Version 12 adds the extension lists of rows, and ride-through.
/// * Version 13 stores the networks that subscribers share, and expiry dates.
///
/// A build with `--cfg holdfast_next` imitates a future release. It has one more version, in which rows gain
/// a field (`replica::next_release`). Such a build only serves to test upgrades, and is never released.
pub const COMMAND_VERSION: u32 = if cfg!(holdfast_next) { 14 } else { 13 };

/// The table version of the oldest release to which an upgrade can be rolled back. The daemon raises a table
/// to this version automatically, and beyond it only when the upgrade is finalized.
pub const ROLLBACK_VERSION: u32 = 11;

/// First table version in which only the owner node may change a tunnel. The check needs a version because an
/// older binary would accept changes that this one refuses.
pub const PROPOSER_CHECKED_FROM: u32 = 3;

/// First table version in which a pending Accounting Stop carries the session's traffic counters, and both
/// Start and Stop carry the local tunnel address.
pub const TRAFFIC_FINAL_FROM: u32 = 4;

/// First table version in which a session may explicitly take over the address of another user's session.
pub const REPLACE_ANY_FROM: u32 = 4;

/// First table version in which a session's row records the CoA and Disconnect requests applied to it.
pub const ORDERS_FROM: u32 = 5;

/// First table version that tracks the time spent without a leader; see [`crate::Table::elapsed_ms`].
pub const ELAPSED_FROM: u32 = 6;

/// First table version in which a full outbox (the queue of pending accounting records) drops the oldest
/// record of the subscriber line with the most pending records, instead of the oldest record overall.
pub const MOST_OWED_FROM: u32 = 7;

/// First table version with tunnel switching to other LNSs.
pub const ONWARD_FROM: u32 = 8;

/// First table version with site-to-site tunnels.
pub const SITES_FROM: u32 = 9;

/// First table version with inter-node forwarding of frames from the next LNS to a LAC that requires
/// sequencing.
pub const NUMBERED_ONWARD_FROM: u32 = 9;

/// First table version in which a site-to-site session may be an outgoing call, and may share a LAC's tunnel.
pub const OUTGOING_CALLS_FROM: u32 = 10;

/// First table version in which a tunnel's row stores its IPsec mode.
pub const IPSEC_FROM: u32 = 10;

/// First table version with L2TPv3, for PPP and for Ethernet.
pub const L2TPV3_FROM: u32 = 10;

/// First table version in which a session's row may hold MPPE keys.
pub const MPPE_FROM: u32 = 10;

/// A member that supports this version accepts UDP datagrams from other members with the packets of anchored
/// sessions (those whose packets only the owner node can send).
pub const PASSED_DATAGRAMS_FROM: u32 = 10;

/// First table version that stores the failure timeout and the lease ([`crate::Timers`]).
pub const TIMERS_FROM: u32 = 10;

/// First table version in which `Assign` spreads the tunnel groups evenly over the nodes
/// ([`crate::table::Shares`]) instead of using rendezvous hashing.
pub const EVEN_SHARES_FROM: u32 = 11;

/// First table version in which [`outbox_max`] is higher, and [`RELEASES_MAX`] never blocks the reuse of a
/// released address.
pub const MASS_REDIAL_FROM: u32 = 11;

/// First table version in which a node without a quorum may acknowledge and discard control messages, because
/// every possible owner of a tunnel can skip the resulting gap in the sequence numbers.
pub const RIDE_THROUGH_FROM: u32 = 12;

/// First table version in which rows have [extension lists](crate::extensions).
pub const EXTENSIONS_FROM: u32 = 12;

/// First table version in which a session may have an [`Expiry`](crate::records::Expiry).
pub const EXPIRY_FROM: u32 = 13;

/// First table version that stores [shared networks](crate::Table::shared_networks): IPv4 networks that
/// contain the addresses of several subscribers.
pub const SHARED_NETWORKS_FROM: u32 = 13;

/// Maximum number of shared networks. A change that would exceed it is refused.
pub const SHARED_NETWORKS_MAX: usize = 16_384;

/// Tolerated clock skew between leaders, in seconds. A smaller gap between one leader's last tick and the
/// next leader's first tick is not treated as time without a leader. Elections take less than this.
pub const CLOCKS_DIFFER_S: u64 = 10;

/// The oldest table version that this binary can apply. Nodes without a common version cannot form a cluster.
pub const OLDEST_COMMAND_VERSION: u32 = 1;

/// The newest supported version of the snapshot's contents. A newer snapshot is refused. Only a cluster that
/// was recovered writes version 2: it has a cluster generation, which a binary that supports only version 1
/// would drop.
pub const SNAPSHOT_VERSION: u32 = 2;

/// The number of tunnel groups; the same as [`holdfast_protocol::Group::COUNT`].
pub const GROUPS: usize = holdfast_protocol::Group::COUNT;

/// Interval at which the leader proposes a tick to advance table time (the replicated clock), in
/// milliseconds. Events get the time of the preceding tick, so every minimum duration is extended by one
/// step.
pub const TABLE_TIME_STEP_MS: u64 = 1_000;

/// Maximum advance of table time in one tick, in milliseconds. This keeps a stalled leader from ending the
/// hold-down of IDs and addresses early.
pub const TABLE_TIME_JUMP_MAX_MS: u64 = 5_000;

/// Hold-down before a tunnel or session ID is reused, in milliseconds.
pub const ID_REST_MS: u64 = 60_000;

/// Hold-down before a released address is assigned to a different user, in milliseconds.
pub const ADDRESS_REST_MS: u64 = 30_000;

/// How long the row of a closed tunnel (tombstone) is kept, in milliseconds of table time. This covers the
/// peer's full retransmission cycle of 31 s.
pub const TOMBSTONE_MS: u64 = 31_000 + TABLE_TIME_STEP_MS;

/// Maximum number of sessions in the table. More are refused.
pub const SESSIONS_MAX: usize = 1_000_000;

/// Maximum size of an encoded tunnel row without its queued messages, in bytes. A larger row is refused.
pub const TUNNEL_ROW_OCTETS_MAX: usize = 16 * 1024;

/// Maximum number of entries in a row's extension list. A change that would exceed it is refused.
pub const EXTENSIONS_PER_ROW_MAX: usize = 32;

/// Maximum total size of the values in a row's extension list, in bytes. A change that would exceed it is
/// refused.
pub const EXTENSION_OCTETS_MAX: usize = 16 * 1024;

/// Maximum size of an encoded session row, in bytes. A larger row is refused.
pub const SESSION_ROW_OCTETS_MAX: usize = 16 * 1024;

/// Maximum number of unacknowledged messages per tunnel: the control channel's queue limit, plus one slot
/// reserved for the StopCCN. A change that would exceed it is refused.
pub const UNACKNOWLEDGED_MAX: usize = 4_096 + 1;

/// Maximum total size of a tunnel's unacknowledged messages, in bytes. A change that would exceed it is
/// refused.
pub const UNACKNOWLEDGED_OCTETS_MAX: usize = 1024 * 1024;

/// Maximum number of session changes in one `ChangeTunnel`. More are refused.
pub const SESSION_CHANGES_MAX: usize = 256;

/// Maximum number of addresses and prefixes per session. More are refused.
pub const ADDRESSES_PER_SESSION_MAX: usize = 16;

/// Maximum number of released addresses whose last use is stored. At the limit, the oldest entries are
/// evicted. While all entries are still in hold-down, new addresses are refused.
pub const RELEASES_MAX: usize = 1_048_576;

/// Maximum number of pending accounting records before table version 11; see [`outbox_max`]. At the limit,
/// the subscriber line with the most pending records loses its oldest, and `Table::accounting_dropped` counts
/// it.
pub const OUTBOX_MAX: usize = 262_144;

/// Returns the maximum number of pending accounting records for a table version. From version 11 on, the
/// Stops of all sessions fit.
pub const fn outbox_max(version: u32) -> usize {
    if version >= MASS_REDIAL_FROM {
        SESSIONS_MAX.next_power_of_two()
    } else {
        OUTBOX_MAX
    }
}

/// Format version of the log and snapshot files. A newer file is refused.
pub const FILE_VERSION: u32 = 1;

/// Preallocated size of a log segment, in bytes.
pub const SEGMENT_OCTETS: u64 = 16 * 1024 * 1024;

/// Number of spare segments. On a full disk they keep the log writable, for about 10 minutes at 20,000
/// tunnels. `DiskLog::reserve_in_use` reports that state.
pub const SPARE_SEGMENTS: usize = 4;

/// Minimum size of the log before a snapshot is taken, in bytes.
pub const SNAPSHOT_LOG_OCTETS_MIN: u64 = 16 * 1024 * 1024;

/// Size of the in-memory cache of recent log entries, in bytes. Older entries are read from disk.
pub const ENTRY_CACHE_OCTETS: usize = 8 * 1024 * 1024;

/// Maximum size of a record in a log or snapshot file, in bytes. A longer record is treated as corruption.
pub const RECORD_OCTETS_MAX: usize = 8 * 1024 * 1024;

/// Maximum number of commands per log entry.
pub const BATCH_COMMANDS_MAX: usize = 1_024;

/// Maximum total size of the commands in a log entry, in bytes. A larger command gets its own entry.
pub const BATCH_OCTETS_MAX: usize = 1024 * 1024;

/// Maximum size of a command, in bytes. A larger command cannot be proposed.
pub const COMMAND_OCTETS_MAX: usize = 2 * 1024 * 1024;

/// Maximum number of commands waiting to be proposed. More are rejected.
pub const QUEUE_COMMANDS_MAX: usize = 65_536;

/// Maximum total size of the commands waiting to be proposed, in bytes. More are rejected.
pub const QUEUE_OCTETS_MAX: usize = 64 * 1024 * 1024;

/// Timeout after which a batch sent to the leader is assumed lost, in Raft ticks (10 ms each). The proposers
/// then resubmit their commands.
pub const BATCH_PATIENCE_TICKS: u32 = 10;

/// Interval of the log's background maintenance, in Raft ticks.
pub const MAINTENANCE_TICKS: u32 = 100;

/// Maximum number of cluster members, including learners. More are refused.
pub const MEMBERS_MAX: usize = 9;

/// Maximum number of committed entries by which a member may lag and still become a voter, or receive the
/// leadership from a witness. This allows for entries that arrive during the check.
pub const MEMBER_LAG_MAX: u64 = 256;

/// Interval between attempts of a witness (a member that only votes) to give away the leadership, in Raft
/// ticks. The first attempt waits as long, because a new leader has failovers to decide.
pub const WITNESS_LEAD_TICKS: u32 = 100;

/// How long the replica keeps waiting for the result of a batch after proposing later ones, in Raft ticks.
pub const BATCH_MEMORY_TICKS: u32 = 200;

/// Maximum number of proposed batches that await their result. At the limit, the oldest is dropped.
pub const BATCHES_UNJUDGED_MAX: usize = 32;

/// Committed entries that may wait to be applied. At the limit, the replica accepts no further entries from
/// Raft.
pub const UNAPPLIED_MAX: usize = 256;

/// Interval between probes (heartbeats) to a member, in milliseconds. With a timeout of [`SILENCE_MS`] and
/// replies delayed by up to 100 ms, ten consecutive probes must be lost before a live member is declared
/// down.
pub const PROBE_INTERVAL_MS: u64 = 20;

/// The shortest failure timeout, in milliseconds: a member that acknowledged no probe for this long is down.
/// [`STALL_MS`], [`LEASE_MS`], [`LEASE_MARGIN_MS`] and [`LEASE_DOUBT_MS`] belong to this timeout, and grow in
/// proportion to a longer one ([`crate::Timers`]).
pub const SILENCE_MS: u64 = 300;

/// The longest failure timeout, in milliseconds.
pub const SILENCE_MAX_MS: u64 = 2_000;

/// The failure timeout and the lease are shortened only after no member has needed the longer values for this
/// long, in milliseconds.
pub const TIMERS_HOLD_MS: u64 = 30_000;

/// A thread that makes no progress for this long, in milliseconds, has stalled. A little more would let the
/// shortest lease expire.
pub const THREAD_STALL_MS: u64 = 150;

/// Time after which a node that was stalling or hung is considered healthy again, in milliseconds.
pub const RECOVERY_MS: u64 = 30_000;

/// A member is declared down if it answers probes but, unlike this node, applies no log entries for this
/// long, in milliseconds. This is longer than the failure timeout, to tolerate a slow disk.
pub const STALL_MS: u64 = 500;

/// Lease duration in milliseconds, counted from the sending of the acknowledged probe. A node may send
/// messages that need no commit only while it holds a lease.
pub const LEASE_MS: u64 = 200;

/// Margin added to [`LEASE_MS`] when waiting for another node's lease to expire, in milliseconds. It covers
/// clock rates that differ by 10 %.
pub const LEASE_MARGIN_MS: u64 = 20;

/// The leader stops renewing a member's lease this many milliseconds before the member would time out.
pub const LEASE_DOUBT_MS: u64 = 100;

/// Timeout for a member that has never answered, in milliseconds. It is long because members rarely start at
/// the same moment.
pub const START_GRACE_MS: u64 = 2_000;

/// Time without a quorum or leader after which a node announces its routes only as a last resort, in
/// milliseconds.
pub const LONELY_MS: u64 = 2_000;

/// Default time after which a node that is out of sync with the leader stops forwarding, in seconds.
pub const ISOLATION_LIMIT_S: u64 = 600;

/// Maximum size of a probe or its acknowledgement, in bytes. A longer one is rejected without decoding.
pub const PROBE_OCTETS_MAX: usize = 256;

/// Interval between attempts to reassign a node's groups, in milliseconds.
pub const REASSIGN_RETRY_MS: u64 = 100;

/// Timeout after which a proposed reassignment without a result is assumed lost, in milliseconds.
pub const REASSIGN_PATIENCE_MS: u64 = 1_000;

/// How long a leader with a full disk waits for its groups to move before it transfers the leadership, in
/// milliseconds.
pub const ASIDE_PATIENCE_MS: u64 = 2_000;

/// Interval between leadership transfer attempts of a leader whose threads stall or hang, or whose disk is
/// full, in milliseconds.
pub const ASIDE_RETRY_MS: u64 = 1_000;

/// Grace period for a restarted process that has registered in the table, in milliseconds. If it has not
/// answered a probe by then, it loses its groups.
pub const REBORN_GRACE_MS: u64 = 1_000;

/// Maximum number of LACs whose routes a node looks up in the kernel to check their reachability.
pub const WAY_LACS_MAX: usize = 16;

/// Poll interval for the routes to the LACs and to the core, in milliseconds.
pub const WAY_LOOK_INTERVAL_MS: u64 = 200;

/// Consecutive polls without a route (spanning at least 0.6 s) before reachability is declared lost. Ordinary
/// route changes complete faster.
pub const WAY_LOST_LOOKS: u32 = 4;

/// Consecutive polls with a route (six seconds) before reachability is declared restored. After a router
/// restart, the nodes regain their routes a few seconds apart, and the first node must not get all groups.
pub const WAY_BACK_LOOKS: u32 = 30;

/// Polls after start-up (15 seconds) during which a missing route is not treated as lost, because BGP may
/// still be starting after a boot.
pub const WAY_GRACE_LOOKS: u32 = 75;

/// Consecutive failed route lookups (five seconds or more) before the failure is reported. An uncertain
/// reachability state is then cleared, because it cannot be resolved.
pub const WAY_FAILED_LOOKS: u32 = 25;

/// Maximum number of control messages per tunnel that are held for the tunnel's next owner during a failover.
/// Further ones are dropped.
pub const HELD_PER_TUNNEL_MAX: usize = 8;

/// Maximum total number of held control messages. Further ones are dropped.
pub const HELD_MAX: usize = 65_536;

/// How long a control message is held, in milliseconds. By then its sender has retransmitted it.
pub const HELD_MS: u64 = 1_000;

/// Maximum size of a message that a replica passes to its transport, in bytes. An append carries up to 256
/// KiB of entries, or a single larger entry. A snapshot chunk carries up to 256 KiB plus one row.
pub const PEER_MESSAGE_OCTETS_MAX: usize = 8 * 1024 * 1024;
