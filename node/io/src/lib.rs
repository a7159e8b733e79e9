//! The daemon's kernel interfaces: L2TP and CoA sockets, the TUN interface, netlink, XDP, the clock and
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
//! A *shard* is one packet thread with its own sockets and TUN queue. *Steering* selects the shard for a
//! datagram by its tunnel ID. A session is *anchored* if a single thread on its owner node must handle its
//! packets, for example because it uses sequence numbers or MPPE.
//!
//! [`socket`] and [`tun`] open the sockets and TUN queues, and [`handle::Dataplane::start`] passes them to
//! the shards, which open nothing themselves.

#![allow(unsafe_code)]

#[deny(unsafe_code)]
pub mod anycast;
pub mod atomic_file;
mod batch;
pub mod clock;
pub mod coa_socket;
mod event_limiter;
pub mod handle;
#[deny(unsafe_code)]
pub mod host_facts;
#[deny(unsafe_code)]
pub mod host_state;
mod icmp_source;
mod idle_watch;
pub mod inbound;
pub mod inter_node;
pub mod ipsec;
mod kernel_routes;
mod mailbox;
pub mod mirror;
pub mod netlink;
pub mod packet_capture;
mod packet_loop;
pub mod path_mtu_query;
mod poller;
pub mod pool_probe;
pub mod process;
pub mod resolver;
#[cfg(test)]
#[path = "../../dataplane/samples/mod.rs"]
pub mod samples;
pub mod shared_memory;
mod shared_table;
pub mod size_probe;
pub mod socket;
mod steering;
#[deny(unsafe_code)]
pub mod tasks;
#[cfg(test)]
mod test_namespace;
pub mod trunk;
pub mod tun;
pub mod vrf;
mod wake;
pub mod xdp;

pub use handle::{Dataplane, PppFrameAddressing, SendError};
pub use inbound::InboundMessage;
pub use inter_node::{InterNodeError, InterNodeTransport, TlsPacketSink};
pub use kernel_routes::KernelRoutes;
pub use packet_loop::stall_recovery::BacklogFilter;
pub use process::thread_progress::{HealthAssessment, ProgressReporter, ThreadProgressRegistry};
pub use socket::{SocketError, SocketGroup};
pub use tun::{InheritedTun, Tun, TunConfig, TunError, TunInterfaceHandle};

/// The largest UDP payload that is received or sent, in bytes. It is enough for jumbo frames.
pub const MAX_DATAGRAM: usize = 9216;
