//! The remote LNSs that this node dials: their addresses, their availability, and when to redial them.

pub mod dns_cache;
pub mod endpoint;
pub mod endpoint_health;
pub mod site_redial_backoff;
