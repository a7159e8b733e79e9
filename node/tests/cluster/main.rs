//! Cluster tests: three or four daemons on loopback, controlled through `holdfast` subcommands.
//!
//! The daemons have no TUN interfaces, so the tests need no privileges. No test depends on how long a step
//! takes.

mod accounting;
mod accounting_identity;
mod address_conflicts;
mod addresses;
mod aggregate;
mod audit;
mod changes;
mod coa;
mod counters;
mod fixture;
mod intercepts;
mod ipv6;
mod line_quality;
mod line_rate;
mod login;
mod members;
mod mock_radius;
mod mppe;
mod netmasks;
mod outgoing_calls;
mod power_cut;
mod privacy;
mod rate_mode;
mod refusals;
mod single_call_lac;
mod site_to_site;
mod subscriber_traffic;
mod support_bundle;
mod switching;
mod task_panics;
mod test_lac;
mod undecodable;
mod user_names;
mod vendors;
mod web;
mod why;
