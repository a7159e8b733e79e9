//! The sizes of the Raft log's files, entries and queues.

/// Format version of the log and snapshot files. A newer file is refused.
pub(crate) const FILE_VERSION: u32 = 1;

/// Preallocated size of a log segment, in bytes.
pub(crate) const SEGMENT_OCTETS: u64 = 16 * 1024 * 1024;

/// Number of spare segments. On a full disk they keep the log writable, for about 10 minutes at 20,000
/// tunnels. `DiskLog::reserve_in_use` reports that state.
pub(crate) const SPARE_SEGMENTS: usize = 4;

/// Minimum size of the log before a snapshot is taken, in bytes.
pub(crate) const SNAPSHOT_LOG_OCTETS_MIN: u64 = 16 * 1024 * 1024;

/// Size of the in-memory cache of recent log entries, in bytes. Older entries are read from disk.
pub(crate) const ENTRY_CACHE_OCTETS: usize = 8 * 1024 * 1024;

/// Maximum size of a record in a log or snapshot file, in bytes. A longer record is treated as corruption.
pub(crate) const RECORD_OCTETS_MAX: usize = 8 * 1024 * 1024;

/// Maximum number of commands per log entry.
pub const BATCH_COMMANDS_MAX: usize = 1_024;

/// Maximum total size of the commands in a log entry, in bytes. A larger command gets its own entry.
pub(crate) const BATCH_OCTETS_MAX: usize = 1024 * 1024;

/// Maximum size of a command, in bytes. A larger command cannot be proposed.
pub(crate) const COMMAND_OCTETS_MAX: usize = 2 * 1024 * 1024;

/// Maximum number of commands waiting to be proposed. More are rejected.
pub(crate) const QUEUE_COMMANDS_MAX: usize = 65_536;

/// Maximum total size of the commands waiting to be proposed, in bytes. More are rejected.
pub const QUEUE_OCTETS_MAX: usize = 64 * 1024 * 1024;

/// Timeout after which a batch sent to the leader is assumed lost, in Raft ticks (10 ms each). The proposers
/// then resubmit their commands.
pub(crate) const BATCH_TIMEOUT_TICKS: u32 = 10;

/// Interval of the log's background maintenance, in Raft ticks.
pub(crate) const MAINTENANCE_TICKS: u32 = 100;

/// How long the replica keeps waiting for the result of a batch after proposing later ones, in Raft ticks.
pub(crate) const BATCH_MEMORY_TICKS: u32 = 200;

/// Maximum number of proposed batches that await their result. At the limit, the oldest is dropped.
pub(crate) const BATCHES_UNJUDGED_MAX: usize = 32;

/// Committed entries that may wait to be applied. At the limit, the replica takes no new entries, but still
/// exchanges heartbeats and votes.
pub(crate) const UNAPPLIED_MAX: usize = 256;
