//! The `holdfast-testbed` binary, with one subcommand for each kind of test.

mod cli;
#[cfg(test)]
mod manual_checks;
#[cfg(test)]
mod manual_scope;
#[cfg(test)]
mod wording;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    match cli::Cli::parse().run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("holdfast-testbed: {error}");
            ExitCode::from(2)
        }
    }
}
