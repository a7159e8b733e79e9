//! The test suites, fault scenarios, benchmarks, fuzz targets and the simulation. Those with real processes run on
//! [`holdfast_lab`].

pub mod bench;
pub mod chaos;
pub mod chart;
pub mod faults;
pub mod fuzz;
pub mod invariants;
pub mod kubernetes;
pub mod restart;
pub mod sim;
pub mod sources;
pub mod suites;
pub mod test_command;

// See the end of the dependencies in Cargo.toml.
use {criterion as _, proptest as _, rl2tp as _};
