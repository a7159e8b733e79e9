//! Anycast routing: the routes that this node announces, and their withdrawal when the node hangs.
//!
//! ```text
//!   parent process, watch process <--heartbeats-- heartbeat <--progress-- table, packet and control threads
//!        | link down                               | link up again
//!        v                                         v
//!     TUN interface: anycast addresses, pool routes, and the kernel table that BIRD announces
//!        ^
//!        | routes                                                       BGP, BFD
//!   announcer <--readiness, slices-- the session table's state          BIRD ----------> routers
//! ```
//!
//! [`slices`], [`outside`] and [`watch`] make the decisions, without I/O. [`announcer`], [`heartbeat`],
//! [`parent`] and [`beside_bird`] carry them out, and [`line`](self::line) connects the watch process to the
//! daemon. [`bird`] generates BIRD's configuration, and [`speaker`] queries BIRD for the state of the
//! routers. [`Presence`] combines these parts for a running node. BIRD speaks BGP; this module never sees a
//! BGP packet.

pub mod announcer;
pub mod beside_bird;
pub mod bird;
pub mod heartbeat;
pub mod line;
pub mod outside;
pub mod parent;
mod presence;
pub mod slices;
pub mod speaker;
mod wanted;
pub mod watch;

pub use announcer::{Announcement, Announcer, Standing};
pub use outside::{Outside, Rank};
pub use parent::Leash;
pub use presence::{Networks, Presence};
pub use slices::Slices;
