//! The daemon's kernel interfaces: L2TP and RADIUS sockets, the TUN interface, netlink, XDP, the clock and
//! the packet threads.
//!
//! ```text
//!    LACs                                                     control plane
//!     |  UDP, one SO_REUSEPORT group per listen address             ^  | updates, control and PPP messages
//!     v                                                    Inbound  |  v  (bounded channels, one wake-up each)
//!   steering (BPF in the kernel) --> shard 0 .. n-1: socket <-> dataplane <-> TUN queue
//!                                       ^------- datagrams of other shards' tunnels
//!                                       ^------> packets of anchored sessions, from and to other nodes
//! ```
//!
//! [`socket`] and [`tun`] open the sockets and TUN queues, and [`handle::Dataplane::start`] passes them to
//! the shards, which open nothing themselves.

#![allow(unsafe_code)]

pub mod allocator;
mod allowance;
mod batch;
pub mod clock;
pub mod coa;
pub mod fast;
pub mod handle;
pub mod helper;
pub mod host;
pub mod inbound;
pub mod ipsec;
pub mod kernel_routes;
pub mod local;
pub mod mailbox;
pub mod memory;
pub mod netlink;
mod own_address;
mod packet_loop;
pub mod passage;
pub mod path;
mod poller;
mod pulse;
pub mod radius;
pub mod resolver;
pub mod service_manager;
pub mod socket;
mod stall;
mod steering;
pub mod supervisor;
pub mod tap;
pub mod trunk;
pub mod tun;
mod wake;

pub use handle::{Dataplane, PppRoute, SendError};
pub use inbound::Inbound;
pub use kernel_routes::KernelRoutes;
pub use passage::{Entrance, NotPassed, Passage};
pub use pulse::{Condition, Pulse, Pulses};
pub use socket::{SocketError, SocketGroup};
pub use tun::{LeftTun, Tun, TunConfig, TunError, TunLink};

/// The largest UDP payload that is received or sent, in bytes. It is enough for jumbo frames.
pub const MAX_DATAGRAM: usize = 9216;
