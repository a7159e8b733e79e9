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
//! [`slices`], [`subscriber_routes`] and [`watchdog`] make the decisions, without I/O. [`announcer`],
//! [`heartbeat`], [`parent_process`] and [`watch_process`] carry them out, and
//! [`watch_socket`](self::watch_socket) connects the watch process to the daemon. [`bird_config`] generates
//! BIRD's configuration, and [`bird_client`] queries BIRD for the state of the routers. [`AnycastService`]
//! combines these parts for a running node. BIRD speaks BGP; this module never sees a BGP packet.

pub mod announcer;
pub mod bird_client;
pub mod bird_config;
pub(crate) mod desired_routes;
pub(crate) mod heartbeat;
pub mod parent_process;
mod redundant_timer;
mod service;
pub(crate) mod slices;
pub(crate) mod subscriber_routes;
pub mod watch_process;
pub(crate) mod watch_socket;
pub(crate) mod watchdog;

pub use announcer::AnnouncementLevel;
pub use parent_process::ParentConnection;
pub use service::{AnycastService, NetworksToAnnounce};
pub use slices::PoolSliceUsage;
pub use subscriber_routes::SubscriberRoutes;
