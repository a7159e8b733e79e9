//! Keeps the fast path forwarding while no daemon runs.
//!
//! The kernel detaches an XDP program, removes a TUN interface and closes a port when the last file
//! descriptor for it is closed. A small process, the keeper, therefore holds a copy of each descriptor until
//! the next daemon starts or the fast path's lease expires. XDP hooks whose closing would reset a NIC's link
//! stay with the keeper even after that. The keeper handles no packets.
//!
//! ```text
//!   daemon: deposit --hooks, sockets, TUN, counters--> keeper: process --the same--> next daemon: claim
//!                                                        | no daemon starts in time
//!                                                        v
//!                               writes the counters to the data directory, and closes the descriptors
//! ```
//!
//! `descriptors` labels the file descriptors, `connection` transfers them, and `network_setup` checks whether
//! they fit a configuration. `docs/design/keeper.md` explains the design.

mod claim;
mod connection;
mod deposit;
mod descriptors;
mod network_setup;
pub mod process;
#[cfg(test)]
mod tests;

pub use claim::{InheritedResources, StartupKeeperConnection};
pub use deposit::{DaemonDescriptors, ForwardingAfterExit, KeeperDescriptorSync};
