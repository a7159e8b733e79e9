//! Decides which node serves the clients that use IPsec in transport mode. This module does no I/O.
//!
//! Only one node can hold a client's SA, and that node must own the client's tunnel. Tunnels move between
//! nodes in 256 groups. The owner of one fixed group therefore announces the IPsec addresses, and opens these
//! tunnels in groups that move together with that group.

use holdfast_protocol::Group;

/// The group whose owner announces `[ipsec] addresses`.
pub const HOLDER_GROUP: Group = Group::new(0);
