//! Every bound of the table and the log, with its unit and what happens at it.

/// Version of the commands' and rows' meaning that this program knows. An entry of a newer one stops the replica. A table uses
/// the version that all members know ([`crate::Table::version`]), and begins with version 1. Version 2 knows `Assign`, `Move` and
/// `Raise`; from version 3 on it matters who proposes; version 4 knows `Finalize`, and may replace another user's session; version 5
/// knows a session's orders; version 6 knows for how long nobody led; version 7 drops accounting records of whoever owes most; version 8
/// adds outbound tunnels and switched sessions; version 9 adds site-to-site tunnels; version 10 stores the timers of
/// failure detection, outgoing calls, the IPsec mode of a tunnel, MPPE keys, L2TPv3 and rates from the line; version 11 gives
/// the nodes even shares of the groups, and has room for the addresses and accounting records of a larger mass redial;
/// version 12 adds the extension lists of rows, and ride-through; version 13 stores the networks that subscribers share,
/// and expiry dates.
///
/// A build with `--cfg holdfast_next` stands for a later release: one version more, and rows with one field more, which is
/// written from that version on (`replica::next`). It exists to test upgrades, and no release is built so.
pub const COMMAND_VERSION: u32 = if cfg!(holdfast_next) { 14 } else { 13 };

/// The table version of the oldest release to which an upgrade can be rolled back. The daemon raises a table to this version
/// automatically, and beyond it only when the upgrade is finalized.
pub const ROLLBACK_VERSION: u32 = 11;

/// From this version on a tunnel is changed by its owner's node alone: an older program would accept what this one refuses.
pub const PROPOSER_CHECKED_FROM: u32 = 3;

/// From this version on a Stop that is owed carries the session's traffic, and both records our address in the tunnel.
pub const TRAFFIC_FINAL_FROM: u32 = 4;

/// From this version on a session may take the address of another user's, where it says so.
pub const REPLACE_ANY_FROM: u32 = 4;

/// From this version on a session's row has the orders of RADIUS servers that it has followed.
pub const ORDERS_FROM: u32 = 5;

/// From this version on the time counts in which nobody led, see [`crate::Table::elapsed_ms`].
pub const ELAPSED_FROM: u32 = 6;

/// From this version on a full outbox drops the oldest record of the line that owes most, and not the oldest of all.
pub const MOST_OWED_FROM: u32 = 7;

/// From this version on a node opens tunnels to other LNSs and passes sessions on.
pub const ONWARD_FROM: u32 = 8;

/// From this version on a node dials out for itself.
pub const SITES_FROM: u32 = 9;

/// From this version on nodes hand each other frames that another LNS has sent for a LAC that demands numbers.
pub const NUMBERED_ONWARD_FROM: u32 = 9;

/// From this version on a site's session may be an outgoing call, and may share the tunnel of a LAC.
pub const OUTGOING_CALLS_FROM: u32 = 10;

/// From this version on a tunnel's row may say that the tunnel uses IPsec.
pub const IPSEC_FROM: u32 = 10;

/// From this version on a tunnel may use L2TPv3, for PPP and for Ethernet.
pub const L2TPV3_FROM: u32 = 10;

/// From this version on a session's row may hold MPPE keys.
pub const MPPE_FROM: u32 = 10;

/// A member that knows this version accepts the packets of anchored sessions as UDP datagrams.
pub const PASSED_DATAGRAMS_FROM: u32 = 10;

/// From this version on the table stores the failure timeout and the lease ([`crate::Timers`]).
pub const TIMERS_FROM: u32 = 10;

/// From this version on `Assign` follows [`crate::table::Shares`] instead of rendezvous hashing.
pub const EVEN_SHARES_FROM: u32 = 11;

/// From this version on [`outbox_max`] is higher, and [`RELEASES_MAX`] refuses no address that was released before.
pub const MASS_REDIAL_FROM: u32 = 11;

/// From this version on a node without a quorum may acknowledge and discard control messages, because every possible
/// owner of a tunnel can skip the resulting gap in the sequence numbers.
pub const RIDE_THROUGH_FROM: u32 = 12;

/// From this version on rows have [extension lists](crate::extensions).
pub const EXTENSIONS_FROM: u32 = 12;

/// From this version on a session may have an [`Expiry`](crate::records::Expiry).
pub const EXPIRY_FROM: u32 = 13;

/// From this version on the table stores [shared networks](crate::Table::shared_networks).
pub const SHARED_NETWORKS_FROM: u32 = 13;

/// Shared networks in the table. A change that would exceed it is refused.
pub const SHARED_NETWORKS_MAX: usize = 16_384;

/// What seems to have passed between the last tick of one leader and the first one of the next, in seconds, where it may as well be the
/// difference of two clocks. Elections take less.
pub const CLOCKS_DIFFER_S: u64 = 10;

/// The oldest version that this program still applies. Nodes without a version in common do not work together.
pub const OLDEST_COMMAND_VERSION: u32 = 1;

/// Version of the snapshot's meaning. A newer one is refused when opened. Version 2 is that of a cluster which was recovered: it
/// has a generation, which a program that knows version 1 alone would drop.
pub const SNAPSHOT_VERSION: u32 = 2;

/// The number of tunnel groups; the same as [`holdfast_protocol::Group::COUNT`].
pub const GROUPS: usize = holdfast_protocol::Group::COUNT;

/// The leader advances table time by proposing a tick every so many milliseconds. Events between two ticks bear
/// the time of the earlier one, so whatever must last a time is given one step more.
pub const TABLE_TIME_STEP_MS: u64 = 1_000;

/// Table time advances by no more than this in one tick, in milliseconds: a stalled leader does not make ids and
/// addresses look rested.
pub const TABLE_TIME_JUMP_MAX_MS: u64 = 5_000;

/// A tunnel or session id is not given out again for this long, in milliseconds.
pub const ID_REST_MS: u64 = 60_000;

/// An address is not given to another user for this long, in milliseconds.
pub const ADDRESS_REST_MS: u64 = 30_000;

/// A tombstone is kept for a full retransmission cycle of the peer, 31 s, in milliseconds of table time.
pub const TOMBSTONE_MS: u64 = 31_000 + TABLE_TIME_STEP_MS;

/// Sessions in the table. More are refused.
pub const SESSIONS_MAX: usize = 1_000_000;

/// Octets of an encoded tunnel row without its queued messages. A larger one is refused.
pub const TUNNEL_ROW_OCTETS_MAX: usize = 16 * 1024;

/// Entries in the extension list of one row. A change that would exceed it is refused.
pub const EXTENSIONS_PER_ROW_MAX: usize = 32;

/// Bytes of all values in the extension list of one row. A change that would exceed it is refused.
pub const EXTENSION_OCTETS_MAX: usize = 16 * 1024;

/// Octets of an encoded session row. A larger one is refused.
pub const SESSION_ROW_OCTETS_MAX: usize = 16 * 1024;

/// Unacknowledged messages of one tunnel: as many as a control channel queues, and the StopCCN for which there is always room.
/// A change that would exceed it is refused.
pub const UNACKNOWLEDGED_MAX: usize = 4_096 + 1;

/// Octets of all unacknowledged messages of one tunnel. A change that would exceed it is refused.
pub const UNACKNOWLEDGED_OCTETS_MAX: usize = 1024 * 1024;

/// Session changes in one change of a tunnel. More are refused.
pub const SESSION_CHANGES_MAX: usize = 256;

/// Addresses and prefixes of one session. More are refused.
pub const ADDRESSES_PER_SESSION_MAX: usize = 16;

/// Released addresses whose last use is remembered. Beyond it the longest released are forgotten; while none
/// of them has rested, new addresses are refused.
pub const RELEASES_MAX: usize = 1_048_576;

/// Accounting records owed. Beyond it the line that owes most loses its oldest, which is counted (`Table::accounting_dropped`).
/// This is the limit before table version 11; see [`outbox_max`].
pub const OUTBOX_MAX: usize = 262_144;

/// Accounting records that a table of this version holds. From version 11 on, the Stops of all sessions fit.
pub const fn outbox_max(version: u32) -> usize {
    if version >= MASS_REDIAL_FROM {
        SESSIONS_MAX.next_power_of_two()
    } else {
        OUTBOX_MAX
    }
}

/// Version of the log's and the snapshot's files. Newer ones are refused when opened.
pub const FILE_VERSION: u32 = 1;

/// Octets of one segment of the log, preallocated.
pub const SEGMENT_OCTETS: u64 = 16 * 1024 * 1024;

/// Spare segments held in reserve. When the disk is full they keep the log going, for about 10 minutes at 20 000
/// tunnels; `DiskLog::reserve_in_use` tells.
pub const SPARE_SEGMENTS: usize = 4;

/// No snapshot is taken before the log has this many octets.
pub const SNAPSHOT_LOG_OCTETS_MIN: u64 = 16 * 1024 * 1024;

/// Octets of recent entries kept in memory; older ones are read from the disk.
pub const ENTRY_CACHE_OCTETS: usize = 8 * 1024 * 1024;

/// Octets of one record in a log or snapshot file. A longer one is taken for damage.
pub const RECORD_OCTETS_MAX: usize = 8 * 1024 * 1024;

/// Commands of one log entry.
pub const BATCH_COMMANDS_MAX: usize = 1_024;

/// Octets of the commands of one log entry; a single larger command goes alone.
pub const BATCH_OCTETS_MAX: usize = 1024 * 1024;

/// Octets of one command. A larger one cannot be proposed.
pub const COMMAND_OCTETS_MAX: usize = 2 * 1024 * 1024;

/// Commands that wait to be proposed. More are not taken.
pub const QUEUE_COMMANDS_MAX: usize = 65_536;

/// Octets of the commands that wait to be proposed. More are not taken.
pub const QUEUE_OCTETS_MAX: usize = 64 * 1024 * 1024;

/// Raft ticks (10 ms each) after which a batch that vanished on its way to the leader is given up. Its owners
/// resubmit.
pub const BATCH_PATIENCE_TICKS: u32 = 10;

/// Raft ticks between two rounds of a log's idle work.
pub const MAINTENANCE_TICKS: u32 = 100;

/// Members of a group, learners among them. More are refused.
pub const MEMBERS_MAX: usize = 9;

/// Decided entries that a member may lack to be given a vote, or the lead by a witness: what comes in while it is asked.
pub const MEMBER_LAG_MAX: u64 = 256;

/// Raft ticks between two attempts of a witness that leads to pass the lead on. The first comes as late: whoever has just been
/// elected has takeovers to decide.
pub const WITNESS_LEAD_TICKS: u32 = 100;

/// Raft ticks after which the verdict of a batch is no longer waited for, though the next one was proposed meanwhile.
pub const BATCH_MEMORY_TICKS: u32 = 200;

/// Batches proposed and not judged. Beyond it the oldest is forgotten.
pub const BATCHES_UNJUDGED_MAX: usize = 32;

/// Committed entries that may wait to be applied. At the limit, the replica accepts no further entries from Raft.
pub const UNAPPLIED_MAX: usize = 256;

/// Milliseconds between two probes of a member. Dead after [`SILENCE_MS`] and answers up to 100 ms old on their
/// way, ten of them have to be lost in a row before a live member is taken for dead.
pub const PROBE_INTERVAL_MS: u64 = 20;

/// The shortest failure timeout, in milliseconds: a member that acknowledged no probe for this long is down. [`STALL_MS`], [`LEASE_MS`],
/// [`LEASE_MARGIN_MS`] and [`LEASE_DOUBT_MS`] belong to this timeout, and grow in proportion to a longer one ([`crate::Timers`]).
pub const SILENCE_MS: u64 = 300;

/// The longest failure timeout, in milliseconds.
pub const SILENCE_MAX_MS: u64 = 2_000;

/// The timers are shortened only after no member has needed them for this long, in milliseconds.
pub const TIMERS_HOLD_MS: u64 = 30_000;

/// A thread that makes no progress for this long, in milliseconds, has stalled. A little more would let the shortest lease expire.
pub const THREAD_STALL_MS: u64 = 150;

/// A node that was stalling or hung counts as healthy again after this long, in milliseconds.
pub const RECOVERY_MS: u64 = 30_000;

/// A member that answers but applies nothing for this long, in milliseconds, while we do, is down. Longer than
/// the silence: a slow disk is no death.
pub const STALL_MS: u64 = 500;

/// A node may send what needs no commit for this long, in milliseconds, after it sent what was acknowledged.
pub const LEASE_MS: u64 = 200;

/// Added to [`LEASE_MS`] by whoever waits for its end, in milliseconds: clocks that differ by a tenth in their
/// rate do no harm.
pub const LEASE_MARGIN_MS: u64 = 20;

/// A leader vouches for a member no longer when it would be down in so many milliseconds.
pub const LEASE_DOUBT_MS: u64 = 100;

/// A member that was never heard is taken for down after this long, in milliseconds: members are rarely started
/// in one instant.
pub const START_GRACE_MS: u64 = 2_000;

/// Without a quorum or a leader for this long, in milliseconds, a node announces as a last resort.
pub const LONELY_MS: u64 = 2_000;

/// A node that has not followed the group for so many seconds stops forwarding, unless the configuration says otherwise.
pub const ISOLATION_LIMIT_S: u64 = 600;

/// Octets of a probe or its acknowledgement. A longer one is refused undecoded.
pub const PROBE_OCTETS_MAX: usize = 256;

/// Milliseconds from one attempt to give a node's groups away to the next.
pub const REASSIGN_RETRY_MS: u64 = 100;

/// An attempt without a verdict for this long, in milliseconds, is taken for lost.
pub const REASSIGN_PATIENCE_MS: u64 = 1_000;

/// A leader whose disk is full waits so many milliseconds for its groups to move before it passes the lead on.
pub const ASIDE_PATIENCE_MS: u64 = 2_000;

/// And so many from one attempt to the next.
pub const ASIDE_RETRY_MS: u64 = 1_000;

/// A process that registered itself in the table has this long, in milliseconds, to be heard before it is judged.
pub const REBORN_GRACE_MS: u64 = 1_000;

/// LACs whose routes a node asks the kernel for, to know whether it has a way to them.
pub const WAY_LACS_MAX: usize = 16;

/// Milliseconds between two looks at the routes to the LACs and to the core.
pub const WAY_LOOK_INTERVAL_MS: u64 = 200;

/// Looks in a row, 0.6 s apart at least, that find no way before it counts as lost: routers that change their mind do it more quickly.
pub const WAY_LOST_LOOKS: u32 = 4;

/// Looks in a row, six seconds, that find a way before it counts as back. After a router's restart its neighbours have their routes again
/// some seconds apart, and the first of them is not to be given everything.
pub const WAY_BACK_LOOKS: u32 = 30;

/// Looks, 15 seconds, in which a process that has just begun and finds no way does not count as having lost it: BGP
/// begins with the machine.
pub const WAY_GRACE_LOOKS: u32 = 75;

/// Looks in a row, five seconds or more, to which the kernel gave no answer before this is said, and before a doubt that nobody can settle
/// is dropped.
pub const WAY_FAILED_LOOKS: u32 = 25;

/// Relays held of one tunnel. The next one is dropped.
pub const HELD_PER_TUNNEL_MAX: usize = 8;

/// Relays held in all. The next one is dropped.
pub const HELD_MAX: usize = 65_536;

/// A relay is held for this long, in milliseconds: later its sender has repeated it.
pub const HELD_MS: u64 = 1_000;

/// Octets of the largest message that a replica hands to its transport. Appended entries take 256 KiB, or a
/// single larger entry; a part of a table takes 256 KiB and one row.
pub const PEER_MESSAGE_OCTETS_MAX: usize = 8 * 1024 * 1024;
