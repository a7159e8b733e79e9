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

pub mod answer;
pub mod change;
pub mod identify;
pub mod remainder;
pub mod repeats;
pub mod server;

pub use answer::{ErrorCause, Refusal};
pub use identify::Wanted;
pub use server::{Arrival, Dropped, Request, Server};
