//! A subscriber's PPP for tests. [`Client`] imitates pppd, and shares no state machine or cryptography with the server.
//! The load generator has its own client, and uses only the public modules.

mod client;
mod encrypted;
pub mod mppe;
pub mod mschap;
pub mod packet;

pub use client::{Client, Event, Fall};
pub use encrypted::PACKETS_PER_PING;
