//! The remote LNSs that this node dials: their addresses, their availability, and when to redial them.

pub mod dns_cache;
pub mod endpoint;
pub mod lns_health_and_hold_down;
pub mod site_redial_backoff;
