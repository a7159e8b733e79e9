//! A subscriber's login: authentication, authorization, and the assignment of addresses and prefixes.

pub(super) mod authentication;
pub mod authorization;
pub mod ignored_attributes;
pub(super) mod login_rules;
pub(super) mod mppe;
pub mod prefixes;
pub mod profile_checks;
pub mod subscriber_redial;
