//! A subscriber's login: authentication, authorization, and the assignment of addresses and prefixes.

pub(super) mod authentication;
pub(crate) mod authorization;
pub(super) mod duplicate_logins;
pub(super) mod failed_logins;
pub mod ignored_attribute_log;
mod intercept;
pub(crate) mod ipv6_prefixes;
pub(super) mod mppe;
mod own_endpoints;
pub(crate) mod profile_and_network_checks;
pub(super) mod renegotiation;
mod route_tags;
pub(crate) mod sessions_per_user;
pub(super) mod shared_addresses;
pub(crate) mod stale_session_and_stop_wait;
mod vrf;
