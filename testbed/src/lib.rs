//! Everything that attacks the rest: a LAC and subscriber simulator, what drives it against a node process, the network-namespace
//! lab with real clients, and the test command.

pub mod bench;
pub mod caller;
pub mod chaos;
pub mod chart;
pub mod cleanup;
pub mod daemon;
pub mod demo;
pub mod faults;
pub mod fuzz;
pub mod invariants;
pub mod kubernetes;
pub mod lab;
pub mod load_generator;
mod next_lns;
pub mod node_config;
pub mod node_program;
pub mod restart;
pub mod sim;
pub mod stats;
pub mod suites;
pub mod test_command;

pub use holdfast_dist::{image, package};
pub use holdfast_host::toolchain;
