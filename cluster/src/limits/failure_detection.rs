//! The timeouts of heartbeats, leases, isolation and failover.

/// Interval between probes (heartbeats) to a member, in milliseconds. With a timeout of [`SILENCE_MS`] and
/// replies delayed by up to 100 ms, ten consecutive probes must be lost before a live member is declared
/// down.
pub(crate) const PROBE_INTERVAL_MS: u64 = 20;

/// The shortest failure timeout, in milliseconds: a member that acknowledged no probe for this long is down.
/// [`STALL_MS`], [`LEASE_MS`], [`LEASE_MARGIN_MS`] and [`LEASE_DOUBT_MS`] belong to this timeout, and grow in
/// proportion to a longer one ([`crate::Timers`]).
pub(crate) const SILENCE_MS: u64 = 300;

/// The longest failure timeout, in milliseconds.
pub(crate) const SILENCE_MAX_MS: u64 = 2_000;

/// The failure timeout and the lease are shortened only after no member has needed the longer values for this
/// long, in milliseconds.
pub const TIMERS_HOLD_MS: u64 = 30_000;

/// A thread that makes no progress for this long, in milliseconds, has stalled. A little more would let the
/// shortest lease expire.
pub const THREAD_STALL_MS: u64 = 150;

/// Time after which a node that was stalling or hung is considered healthy again, in milliseconds.
pub(crate) const RECOVERY_MS: u64 = 30_000;

/// A member is declared down if it answers probes but, unlike this node, applies no log entries for this
/// long, in milliseconds. This is longer than the failure timeout, to tolerate a slow disk.
pub(crate) const STALL_MS: u64 = 500;

/// Lease duration in milliseconds, counted from the sending of the acknowledged probe. A node may send
/// messages that need no commit only while it holds a lease.
pub(crate) const LEASE_MS: u64 = 200;

/// Margin added to [`LEASE_MS`] when waiting for another node's lease to expire, in milliseconds. It covers
/// clock rates that differ by 10 %.
pub(crate) const LEASE_MARGIN_MS: u64 = 20;

/// The leader stops renewing a member's lease this many milliseconds before the member would time out.
pub(crate) const LEASE_DOUBT_MS: u64 = 100;

/// Timeout for a member that has never answered, in milliseconds. It is long because members rarely start at
/// the same moment.
pub(crate) const START_GRACE_MS: u64 = 2_000;

/// Time without a quorum or leader after which a node announces its routes only as a last resort, in
/// milliseconds.
pub(crate) const NO_QUORUM_MS: u64 = 2_000;

/// Default time after which a node that is out of sync with the leader stops forwarding, in seconds.
pub const ISOLATION_LIMIT_S: u64 = 600;

/// Maximum size of a probe or its acknowledgement, in bytes. A longer one is rejected without decoding.
pub(crate) const PROBE_OCTETS_MAX: usize = 256;

/// Interval between attempts to reassign a node's groups, in milliseconds.
pub(crate) const REASSIGN_RETRY_MS: u64 = 100;

/// Timeout after which a proposed reassignment without a result is assumed lost, in milliseconds.
pub(crate) const REASSIGN_TIMEOUT_MS: u64 = 1_000;

/// How long a leader with a full disk waits for its groups to move before it transfers the leadership, in
/// milliseconds.
pub(crate) const ASIDE_TIMEOUT_MS: u64 = 2_000;

/// Interval between leadership transfer attempts of a leader whose threads stall or hang, or whose disk is
/// full, in milliseconds.
pub(crate) const ASIDE_RETRY_MS: u64 = 1_000;

/// Grace period for a restarted process that has registered in the table, in milliseconds. If it has not
/// answered a probe by then, it loses its groups.
pub(crate) const RESTART_GRACE_MS: u64 = 1_000;
