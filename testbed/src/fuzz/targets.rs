//! One fuzz target for each family of decoders. A target panics if it finds a fault.
//!
//! `testbed/fuzz` compiles these files too, for libFuzzer, so they must not use anything else of the testbed.

mod avp;
mod chunks;
mod commands;
mod config;
mod control;
mod dhcp6;
mod ethernet;
mod log;
mod packet;
mod ppp;
mod proxy;
mod radius;
mod table;
mod tunnel;
mod v3;

/// A fuzz target, whose function must handle any input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub name: &'static str,
    /// The length of the longest input, in bytes.
    pub longest: usize,
    pub run: fn(&[u8]),
}

/// The environment variable that tells the libFuzzer program which target to run.
pub(crate) const SELECTOR: &str = "HOLDFAST_FUZZ_TARGET";

pub(crate) const ALL: &[Target] = &[
    target("control", 2048, control::run),
    target("avp", 1100, avp::run),
    target("tunnel", 2048, tunnel::run),
    target("v3", 2048, v3::run),
    target("ppp", 1024, ppp::run),
    target("proxy", 512, proxy::run),
    target("table", 2048, table::run),
    target("commands", 256, commands::run),
    target("log", 120, log::run),
    target("config", 4096, config::run),
    target("packet", 600, packet::run),
    target("ethernet", 400, ethernet::run),
    target("radius", 1024, radius::run),
    target("dhcp6", 1400, dhcp6::run),
];

/// The target with this name.
pub(crate) fn find(name: &str) -> Option<Target> {
    ALL.iter().find(|target| target.name == name).copied()
}

const fn target(name: &'static str, longest: usize, run: fn(&[u8])) -> Target {
    Target { name, longest, run }
}
