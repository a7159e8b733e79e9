//! Subcommands and their options.

use std::error::Error;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use holdfast_dist::{image, package};
use holdfast_lab::{cleanup, load_generator};
use holdfast_testbed::{bench, chaos, chart, faults, fuzz, kubernetes, restart, sim, suites, test_command};

/// Test tool for Holdfast: demo, benchmarks, LAC simulator, fault injection and test suites.
#[derive(Debug, Parser)]
#[command(name = "holdfast-testbed", version, about)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Demo(holdfast_demo::Options),
    /// Benchmark packet forwarding, session setup rate and memory use
    ///
    /// Without `--setup`, `--hold`, `--cluster` or `--outage`, this command benchmarks packet forwarding.
    Bench(bench::Options),
    /// Kill and restart a standalone node repeatedly, and check that no session is lost
    Restart(restart::Options),
    /// Inject faults into a node: panics, shutdowns, hostile peers, disk and startup errors
    Faults(faults::Options),
    /// Kill, freeze and partition the nodes of a cluster behind BGP routers (needs root)
    Chaos(chaos::Options),
    /// Simulate a cluster and its LACs in virtual time, inject faults and check invariants
    Sim(sim::Options),
    /// Connect simulated LACs and subscribers to an LNS and print the result as JSON
    Simulate(Box<load_generator::command_line::Options>),
    /// Install the test dependencies and run the test suites (needs root)
    Test(test_command::Arguments),
    /// Check or regenerate testbed/scenarios.md, which maps scenarios to tests
    Scenarios(suites::scenarios::Arguments),
    /// Build the container image with Holdfast and BIRD, without Docker
    Image(image::Options),
    /// Test the Helm chart on a real Kubernetes cluster (needs root)
    Kubernetes(Box<kubernetes::Options>),
    /// Regenerate helm/values.schema.json, docs/metrics.md, docs/alerts.md and the key tables of docs/configuration.md
    ChartSchema,
    /// Build the Debian package
    Package(package::Options),
    /// Fuzz the decoders
    Fuzz(fuzz::Arguments),
}

impl Cli {
    /// Runs the subcommand. An error means that it could not be run; a failed check is an exit code.
    pub(crate) fn run(self) -> Result<ExitCode, Box<dyn Error>> {
        // Subcommands that create namespaces install their own cleanup.
        if matches!(self.command, Command::Restart(_) | Command::Faults(_)) {
            cleanup::install()?;
        }
        match self.command {
            Command::Demo(options) => options.run(&["--workspace"]),
            Command::Bench(options) => options.run(),
            Command::Restart(options) => options.run(),
            Command::Faults(options) => options.run(),
            Command::Chaos(options) => options.run(),
            Command::Sim(options) => options.run(),
            Command::Simulate(options) => options.run(),
            Command::Test(arguments) => Ok(test_command::run(&arguments)),
            Command::Scenarios(arguments) => Ok(suites::scenarios::command(&arguments)),
            Command::Image(options) => options.run(),
            Command::Package(options) => options.run(),
            Command::Kubernetes(options) => options.run(),
            Command::ChartSchema => chart::write_schema(),
            Command::Fuzz(arguments) => Ok(fuzz::command(&arguments)),
        }
    }
}
