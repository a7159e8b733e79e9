//! RADIUS dynamic authorization (RFC 5176): Disconnect and Change of Authorization (CoA) for active sessions.
//! This module does no I/O; the caller handles sockets, clocks, the session table and the other nodes.
//!
//! `server` authenticates requests and detects duplicates, `session_match` matches them to sessions, `change`
//! and `acl_merge` compute the changes, `immutable_attributes` checks the attributes that cannot change, and
//! `ack_nak` encodes the reply.
//!
//! A CoA-Request that matches several sessions changes none of them (Error-Cause 508), because the table
//! cannot change rows of several tunnels atomically. A Disconnect-Request ends all matching sessions, because
//! ending a session is idempotent. Authorize-Only is rejected (Error-Cause 405).

pub mod ack_nak;
pub mod acl_merge;
pub mod change;
pub mod immutable_attributes;
pub mod server;
pub mod session_match;

pub use ack_nak::{ErrorCause, NakReason};
pub use server::{CoaAction, CoaDropReason, Request, Server};
pub use session_match::SessionSelector;
