//! What happens to one packet: pure code on octets in place (RFC 2661 §3.1, §5.4; RFC 1661; RFC 791; RFC 8200).
//!
//! Nothing here opens, reads or writes a descriptor, looks at a clock or allocates per packet. A shard of `node`'s `io`
//! owns one [`ForwardingTable`] and asks [`uplink`] what a datagram from a LAC is and [`downlink`] how an IP packet for a
//! subscriber leaves.
//!
//! ```text
//!   datagram --> header --> uplink: shard? tunnel? peer? session? Ns? MPPE, PPP? link scope, source, protected, filters, rate? --> TUN | control | echo | drop
//!                packets of one flow in a batch --> offload::coalesce --> one for the TUN
//!   IP packet --> downlink: route --> filters --> anchored elsewhere? --> MSS --> rate: wait? --> size: fragment, too big --> MPPE, Ns, L2TP, PPP --> datagram
//! ```
//!
//! Deliberately absent: reassembly of outer fragments (the kernel does it), TTL (the kernel routes), compression,
//! Multilink.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod checksum;
pub mod counters;
pub mod downlink;
pub mod drop_reason;
pub mod ecn;
pub mod encapsulation;
mod endpoints;
pub mod entry;
pub mod ethernet;
pub mod fast;
pub mod filter;
pub mod fragment;
pub mod gateway;
pub mod header;
pub mod icmp;
pub mod ip;
pub mod ipsec;
pub mod lcp_echo;
pub mod ledger;
mod link_scope;
pub mod mppe;
pub mod mss;
pub mod offload;
pub mod path;
pub mod probe;
pub mod protect;
pub mod rate;
pub mod routes;
pub mod sequence;
pub mod slab;
pub mod split_map;
pub mod table;
pub mod uplink;

// The samples name this crate as `node` does.
#[cfg(test)]
extern crate self as holdfast_dataplane;
#[cfg(test)]
#[path = "../samples/mod.rs"]
mod samples;

pub use counters::{SessionShared, SessionTotals, ShardCounters, ShardTotals, TunnelShared};
pub use drop_reason::DropReason;
pub use encapsulation::{Encapsulation, Pseudowire};
pub use entry::{SessionEntry, SessionRoute, TableUpdate, TunnelEntry};
pub use lcp_echo::Magics;
pub use protect::Protected;
pub use table::ForwardingTable;
