//! Cluster tests: three or four daemons on loopback, controlled through `holdfast` subcommands.
//!
//! The daemons have no TUN interfaces, so the tests need no privileges. No test depends on how long a step
//! takes.

mod accounting;
mod addresses;
mod aggregate;
mod automatic;
mod caller;
mod certificates;
mod coa;
mod conflicts;
mod data;
mod differences;
mod drain;
mod finalize;
mod forward;
mod frozen;
mod line;
mod line_rate;
mod login;
mod mistakes;
mod mppe;
mod names;
mod netmasks;
mod orders;
mod outgoing;
mod privacy;
mod quality;
mod radius;
mod rate_mode;
mod recover;
mod refusals;
mod site;
mod sites;
mod undecodable;
mod web;
mod whole;
mod why;
