//! The limits and timeouts of the connections between members, each with its unit and the effect of reaching it.

use std::time::Duration;

/// Maximum bytes in a frame that carries a Raft message. Longer messages are sent in parts. Receiving a
/// longer frame closes the connection.
pub(crate) const RAFT_FRAME_OCTETS_MAX: usize = 2 * 1024 * 1024;

/// Maximum bytes in a Raft message, enough for a snapshot of the largest table. A longer message is not sent,
/// and receiving one closes the connection.
pub(crate) const RAFT_OCTETS_MAX: usize = 512 * 1024 * 1024;

/// Bytes in each part of a long Raft message. A heartbeat may have to wait for one part, which takes 2 ms at
/// 1 Gbit/s.
pub(crate) const PART_OCTETS: usize = 256 * 1024;

/// A Raft message with more bytes than this is sent in parts.
pub(crate) const LONG_OCTETS_MIN: usize = 4 * PART_OCTETS;

/// Maximum queued bytes of long Raft messages per member. Further messages are dropped, but an empty queue
/// always accepts one.
pub(crate) const LONG_OCTETS_MAX: usize = RAFT_FRAME_OCTETS_MAX;

/// Maximum bytes in a non-Raft frame: a 64 KiB datagram plus the relay header.
pub const FRAME_OCTETS_MAX: usize = 70_000;

/// Maximum queued bytes per member, excluding long Raft messages. Further frames are dropped, and senders
/// retransmit the important ones.
pub(crate) const QUEUE_OCTETS_MAX: usize = 64 * 1024 * 1024;

/// Subscriber packets are dropped when a member's queue exceeds this many bytes, which bounds how long they
/// can delay a heartbeat.
pub(crate) const ANCHORED_QUEUE_BYTES_MAX: usize = PART_OCTETS;

/// Heartbeats are sent only over UDP while a member's queue exceeds this many bytes.
pub(crate) const HEARTBEAT_QUEUE_MAX: usize = 16 * 1024;

/// Maximum payload bytes in a datagram. After encryption it must fit any path without fragmentation.
pub(crate) const DATAGRAM_OCTETS_MAX: usize = 1_200;

/// Time limit for a connection's setup, from the SYN until both sides have sent their Hello.
pub const SETUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The initial and the maximum delay between connection attempts. The delay doubles after each attempt.
pub(crate) const RECONNECT_BACKOFF: (Duration, Duration) =
    (Duration::from_millis(50), Duration::from_secs(1));

/// An idle connection sends an empty frame at this interval.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(200);

/// A connection is closed when nothing has arrived for this long, which is seven missed keepalives.
pub const READ_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A connection is closed when sent data stays unacknowledged for this long (TCP_USER_TIMEOUT).
pub(crate) const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_millis(1_200);

/// Maximum concurrent handshakes from members' addresses. All other addresses share a separate limit of the
/// same size.
pub(crate) const HANDSHAKES_MAX: usize = 32;

/// How long the warning about two processes with one node ID is shown after the last rejection.
pub(crate) const DUPLICATE_WARNING_LIFETIME: Duration = Duration::from_secs(60);

/// Each kind of rejection is logged at most once per interval, with the number of suppressed messages.
pub(crate) const LOG_INTERVAL: Duration = Duration::from_secs(30);
