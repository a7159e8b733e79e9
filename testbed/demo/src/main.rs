//! The demo as a program of its own, which builds without the rest of the testbed.

use std::process::ExitCode;

use clap::Parser;
use holdfast_lab::load_generator;

#[derive(Debug, Parser)]
#[command(bin_name = "holdfast-testbed")]
enum Command {
    Demo(holdfast_demo::Options),
    /// Internal: the demo starts its simulated LACs with this command
    Simulate(Box<load_generator::command_line::Options>),
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Demo(options) => options.run(&["--package=holdfast", "--package=holdfast-demo"]),
        Command::Simulate(options) => options.run(),
    };
    result.unwrap_or_else(|error| {
        eprintln!("holdfast-testbed: {error}");
        ExitCode::from(2)
    })
}
