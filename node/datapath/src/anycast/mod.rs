//! One address, many nodes: what this node announces to the routers, and that it is silent when it should be.
//!
//! ```text
//!   parent process, watch beside BIRD <--beats-- heart <--pulses-- table's thread, packet threads, control threads
//!        | link down                               | link up again
//!        v                                         v
//!     the TUN device: anycast addresses, pool, and the table by which BIRD is told what to announce
//!        ^
//!        | routes                                                       BGP, BFD
//!   announcer <--standing, slices-- whoever knows the session table     BIRD ----------> routers
//! ```
//!
//! `slices`, `outside` and `watch` decide and are pure; `announcer`, `heartbeat`, `parent` and `beside_bird` act; `line` joins the last
//! to the server; `bird` prints BIRD's configuration, `speaker` asks BIRD how the routers are.
//! [`Presence`] is all of it for a running node. BGP itself is BIRD's: no packet of it is seen here.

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
pub mod watch;

pub use announcer::{Announcement, Announcer, Standing};
pub use outside::Outside;
pub use parent::Leash;
pub use presence::{Networks, Presence};
pub use slices::{Origin, Slices};
