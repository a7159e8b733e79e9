//! Three or four processes as a cluster on loopback, steered by the program's own subcommands.
//!
//! Without TUN interfaces, so that it needs no privileges. Nothing here depends on how long something takes.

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
#[allow(dead_code, unreachable_pub, reason = "`simulated_lac` needs only a part")]
#[path = "../../../testbed/src/load_generator/ppp"]
mod load_generator {
    pub mod mppe;
    pub mod mschap;
    mod packet;
    pub use packet::split as split_frame;
}
mod line_rate;
mod login;
mod mistakes;
mod mppe;
mod names;
mod netmasks;
mod orders;
mod outgoing;
mod privacy;
#[path = "../process_common/mod.rs"]
mod process;
mod quality;
mod radius;
mod rate_mode;
mod recover;
mod refusals;
#[allow(
    dead_code,
    unreachable_pub,
    unused_imports,
    reason = "the simulation and the LNS's own tests use all of it"
)]
#[path = "../../../testbed/src/caller/mod.rs"]
mod simulated_lac;
mod site;
mod sites;
mod undecodable;
mod web;
mod whole;
mod why;
