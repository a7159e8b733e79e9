//! `cargo testbed`: builds and runs the program that implements the subcommand.
//!
//! A cargo alias cannot choose a package or a profile by its arguments. This crate has no dependencies, so
//! that it builds in a second.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    let (package, profile) = if env::args_os().nth(1).is_some_and(|command| command == "demo") {
        eprintln!(
            "Building Holdfast and the demo without optimization. The first build takes three to eight minutes on two cores."
        );
        ("holdfast-demo", "demo")
    } else {
        ("holdfast-testbed", "quick")
    };
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["run", "--profile", profile, "--package", package, "--"]);
    // `cargo run` has set these for the launcher. If they leak into the build, `ring` and its dependents are
    // built twice.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    let error = cargo.args(env::args_os().skip(1)).exec();
    eprintln!("cannot run cargo: {error}");
    ExitCode::from(2)
}
