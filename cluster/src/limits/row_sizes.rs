//! The size limits of a tunnel's row and a session's row.

/// Maximum size of an encoded session row, or of a tunnel row without its queued messages, in bytes. A larger row is
/// refused.
pub(crate) const ROW_OCTETS_MAX: usize = 32 * 1024;

/// Maximum number of unacknowledged messages per tunnel: the control channel's queue limit, plus one slot
/// reserved for the StopCCN. A change that would exceed it is refused.
pub const UNACKNOWLEDGED_MAX: usize = 4_096 + 1;

/// Maximum total size of a tunnel's unacknowledged messages, in bytes. A change that would exceed it is
/// refused.
pub(crate) const UNACKNOWLEDGED_OCTETS_MAX: usize = 1024 * 1024;

/// Maximum number of addresses and prefixes per session. More are refused.
pub const ADDRESSES_PER_SESSION_MAX: usize = 16;

/// Maximum number of sessions that share one address or prefix. More are refused.
pub const LINES_PER_ADDRESS_MAX: usize = 8;

/// The highest ID of a VRF. 0 is the default VRF.
pub const VRF_ID_MAX: u16 = 1023;
