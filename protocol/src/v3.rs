//! L2TPv3 (RFC 3931).
//!
//! A version 3 control connection is a [`Connection`](crate::Connection) too, with the same control channel,
//! state machines, events and methods. This module translates its messages, and holds what version 2 does not
//! have:
//!
//! * [`Opening`] reads a peer's first message, and [`Control`] is the state of a control connection.
//! * [`Pseudowire`] is the state of a session, and [`Format`] reads and writes its data messages.
//!
//! # IDs
//!
//! Version 3 IDs have 32 bits. The upper half of a local ID is the [`TunnelId`](crate::TunnelId). The lower
//! half is random in a Control Connection ID, and is the [`SessionId`](crate::SessionId) in a Session ID.
//!
//! Where the connection's events and methods have a 16-bit ID of the *peer*, it is only a handle. The real
//! IDs are [`Control::peer_id`] and [`Pseudowire::peer_id`].
//!
//! # Transport
//!
//! Control messages are passed in and out as they are over UDP. Over IP, the caller removes and adds
//! [`CONTROL_OVER_IP`].

mod control;
mod data;
mod digest;
mod encode;
pub mod iana;
mod opening;
mod pseudowire;
mod pseudowire_table;

pub(crate) use control::{AnyVersionHeader, PEER_HANDLE, read_opening};
pub use control::{Control, Local, Offer};
pub use data::{CONTROL_OVER_IP, Cookie, DATA_HEADER_MAX, DataError, Format, SEQUENCE_NUMBERS, Transport};
pub use digest::{Algorithm, DigestError, Secrets};
pub(crate) use encode::Encoder;
pub use opening::{First, Opening, Rejection, Request};
pub use pseudowire::Pseudowire;
pub(crate) use pseudowire::nonzero_id;
pub(crate) use pseudowire_table::PseudowireTable;

use crate::ids::SessionIds;

/// The Session ID that this side assigns to a session.
pub const fn session_id((tunnel, session): SessionIds) -> u32 {
    (tunnel.get() as u32) << u16::BITS | session.get() as u32
}
