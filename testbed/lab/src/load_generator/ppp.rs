//! The load generator's PPP client. It is independent of the server's crate, so that the two do not share
//! bugs.
//!
//! It does not implement the automaton of RFC 1661 §4.1. It sends requests, replies and retransmissions, and
//! detects what a real client would notice, above all a renegotiation on an open link. Frames have the format
//! that L2TP carries (RFC 2661 §5.1).

mod client;

pub use client::AllowedAuthMethods;
pub(crate) use client::LoginSettings;
pub(crate) use client::{Client, Context, Event, Phase};
