//! How often a node checks its routes to the LACs and the core, and when it declares them lost or restored.

/// Maximum number of LACs whose routes a node looks up in the kernel to check their reachability.
pub(crate) const ROUTE_LACS_MAX: usize = 16;

/// Poll interval for the routes to the LACs and to the core, in milliseconds.
pub const ROUTE_POLL_INTERVAL_MS: u64 = 200;

/// Consecutive polls without a route (spanning at least 0.6 s) before reachability is declared lost. Ordinary
/// route changes complete faster.
pub(crate) const ROUTE_LOST_POLLS: u32 = 4;

/// Consecutive polls with a route (six seconds) before reachability is declared restored. After a router
/// restart, the nodes regain their routes a few seconds apart, and the first node must not get all groups.
pub(crate) const ROUTE_BACK_POLLS: u32 = 30;

/// Polls after start-up (15 seconds) during which a missing route is not treated as lost, because BGP may
/// still be starting after a boot.
pub(crate) const ROUTE_GRACE_POLLS: u32 = 75;

/// Consecutive failed route lookups (five seconds or more) before the failure is reported. An uncertain
/// reachability state is then cleared, because it cannot be resolved.
pub const ROUTE_FAILED_POLLS: u32 = 25;
