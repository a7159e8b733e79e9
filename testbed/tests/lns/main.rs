//! End-to-end tests of the daemon's tunnel and session logic, in virtual time, with LACs and subscribers
//! behind a network that may lose, duplicate and reorder.

mod calls;
mod closing;
mod commit_before_reply;
mod crash;
mod expiry;
mod handover;
mod load;
mod outgoing;
mod quotas;
mod setup;
mod speeds;
mod subscriber_isolation;
mod undecodable;
mod world;

use std::time::Duration;

use holdfast_protocol::SessionId;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const fn session(id: u16) -> SessionId {
    SessionId::new(id).expect("not zero")
}
