//! Applies the configuration to a tunnel or a login at run time.

mod aggregate_selection;
mod foreign_groups;
pub(crate) mod forward_selection;
mod ipsec_requirements;
mod lac_selection;
mod netmask_routes;
mod own_endpoints;
mod unverified_logins;
mod user_names_and_realms;
pub(crate) mod vrf_entitlement;
