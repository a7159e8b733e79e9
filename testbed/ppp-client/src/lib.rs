//! A subscriber's PPP for tests. [`Client`] imitates pppd, and shares no state machine or cryptography with the server.
//! The load generator has its own client, and uses only the public modules.

mod client;
pub mod mppe;
mod mppe_client;
pub mod mschap;
pub mod packet;

pub use client::{Client, DownReason, Event};
pub use mppe_client::PACKETS_PER_PING;
