//! Per-packet processing, in place and without I/O (RFC 2661 §3.1, §5.4; RFC 1661; RFC 791; RFC 8200).
//!
//! This crate uses no file descriptors or clocks, and does not allocate per packet. Each packet thread has a version of
//! the [`ForwardingTable`]. It calls [`uplink`] to classify a datagram from a LAC, and [`downlink`] to route and
//! encapsulate an IP packet for a subscriber.
//!
//! ```text
//!   datagram  --> header --> uplink: shard? tunnel? peer? session? Ns? MPPE, PPP?
//!             --> link scope, source, protected, filters, rate? --> TUN | control | echo | drop
//!   packets of one flow in a batch --> offload::coalesce --> one packet for the TUN
//!   IP packet --> downlink: route --> filters --> anchored elsewhere? --> MSS --> rate: wait?
//!             --> size: fragment, too big --> MPPE, Ns, L2TP, PPP --> datagram
//! ```
//!
//! Deliberately absent: reassembly of outer fragments (the kernel does it), TTL handling (the kernel routes),
//! compression and Multilink.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod bond;
pub mod checksum;
pub mod counters;
mod cow;
pub mod downlink;
mod drop_reason;
pub mod ecn;
pub mod encapsulation;
mod entry;
pub mod ethernet;
pub mod filter;
pub mod fragment;
pub mod header;
pub mod icmp;
pub mod inner_mtu;
pub mod ip;
pub mod ipsec;
pub mod ipv6_gateway;
pub mod lcp_echo;
pub mod ledger;
pub mod mppe;
mod mss;
pub mod offload;
pub mod probe;
pub mod protect;
mod ra_guard;
pub mod rate;
mod recursion_check;
pub mod routes;
pub mod sequence;
pub mod shared_settings;
pub mod split_map;
pub mod table;
pub mod uplink;
pub mod vrf;
pub mod xdp;

// The samples are also compiled in other crates, so they refer to this crate by its external name.
#[cfg(test)]
extern crate self as holdfast_dataplane;
#[cfg(test)]
#[path = "../samples/mod.rs"]
pub mod samples;

pub use counters::{SessionTotals, ShardCounters, ShardTotals, SharedSessionState, SharedTunnelState};
pub use drop_reason::DropReason;
pub use encapsulation::{Encapsulation, Pseudowire};
pub use entry::{SessionEntry, SessionRoute, TableUpdate, TunnelEntry};
pub use lcp_echo::MagicNumbers;
pub use protect::ProtectedAddresses;
pub use table::ForwardingTable;

/// Marks "no index" in flat arrays of `u32`.
const NONE: u32 = u32::MAX;
