//! A subscriber's login: authentication, authorization, and the assignment of addresses and prefixes.

pub(super) mod authentication;
pub mod authorization;
pub(super) mod duplicate_logins;
pub mod ignored_attributes;
pub mod ipv6_prefixes;
pub(super) mod mppe;
pub mod profile_checks;
pub mod stale_session_check;
