//! The `holdfast-testbed` binary, with one subcommand for each kind of test.

mod cli;
#[cfg(test)]
mod manual_checks;
#[cfg(test)]
mod message_checks;

use std::process::ExitCode;

use clap::Parser;
use holdfast_io::process::allocator::Allocator;

/// The daemon's allocator, because the simulation runs the daemon's code.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    match cli::Cli::parse().run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("holdfast-testbed: {error}");
            ExitCode::from(2)
        }
    }
}
