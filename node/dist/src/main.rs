//! The `holdfast-dist` program.

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    holdfast_dist::Cli::parse().run().unwrap_or_else(|error| {
        eprintln!("holdfast-dist: {error}");
        ExitCode::from(2)
    })
}
