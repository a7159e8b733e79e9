//! Forwarding without a daemon. The kernel takes a program off a card, removes a TUN and closes a port when their last descriptor is closed. So
//! a small process, the keeper, has a copy of each, until the next daemon comes or the kernel's lease has run out. It sees no packet.
//! Hooks whose closing would reset a link stay with the keeper even after that.
//!
//! ```text
//!   daemon: deposit --hooks, sockets, TUN, counters--> keeper: process --the same--> next daemon: claim
//!                                                        | nobody came
//!                                                        v
//!                                       writes the counters to the data folder, and lets go
//! ```
//!
//! `kept` names the descriptors, `connection` carries them, `network_setup` says whether they fit a configuration. docs/design/keeper.md has the reasons.

mod claim;
mod connection;
mod deposit;
mod kept;
mod network_setup;
pub mod process;
#[cfg(test)]
mod tests;

pub use claim::{Call, Claim};
pub use deposit::{Deposit, Own, Prospect};
