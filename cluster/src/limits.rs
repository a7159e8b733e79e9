//! Table versions, size limits and timeouts of the session table, the Raft log and failure detection.
//!
//! Each limit states its unit and what happens when it is reached.

mod failure_detection;
mod raft_log;
mod route_reachability;
mod row_sizes;
mod table_versions;

pub use failure_detection::*;
pub use raft_log::*;
pub use route_reachability::*;
pub use row_sizes::*;
pub use table_versions::*;

/// Maximum number of shared networks. A change that would exceed it is refused.
pub const SHARED_NETWORKS_MAX: usize = 16_384;

/// Tolerated clock skew between leaders, in seconds. A smaller gap between one leader's last tick and the
/// next leader's first tick is not treated as time without a leader. Elections take less than this.
pub(crate) const CLOCKS_DIFFER_S: u64 = 10;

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

/// Maximum number of session changes in one `ChangeTunnel`. More are refused.
pub const SESSION_CHANGES_MAX: usize = 256;

/// Maximum number of released addresses whose last use is stored. At the limit, the oldest entries are
/// evicted. While all entries are still in hold-down, new addresses are refused.
pub(crate) const RELEASES_MAX: usize = 1_048_576;

/// Maximum number of pending accounting records, which fits the Stops of all sessions. At the limit, the subscriber
/// line with the most pending records loses its oldest, and `Table::accounting_dropped` counts it.
pub const OUTBOX_MAX: usize = SESSIONS_MAX.next_power_of_two();

/// Maximum number of cluster members, including learners. More are refused.
pub const MEMBERS_MAX: usize = 9;

/// Maximum number of committed entries by which a member may lag and still become a voter, or receive the
/// leadership from a witness. This allows for entries that arrive during the check.
pub(crate) const MEMBER_LAG_MAX: u64 = 256;

/// Interval between attempts of a witness (a member that only votes) to give away the leadership, in Raft
/// ticks. The first attempt waits as long, because a new leader has failovers to decide.
pub const WITNESS_LEAD_TICKS: u32 = 100;

/// Maximum number of control messages per tunnel that are held for the tunnel's next owner during a failover.
/// Further ones are dropped.
pub(crate) const HELD_PER_TUNNEL_MAX: usize = 8;

/// Maximum total number of held control messages. Further ones are dropped.
pub const HELD_MAX: usize = 65_536;

/// How long a control message is held, in milliseconds. By then its sender has retransmitted it.
pub const HELD_MS: u64 = 1_000;

/// Maximum size of a message that a replica passes to its transport, in bytes. An append carries up to 256
/// KiB of entries, or a single larger entry. A snapshot chunk carries up to 256 KiB plus one row.
pub(crate) const PEER_MESSAGE_OCTETS_MAX: usize = 8 * 1024 * 1024;
