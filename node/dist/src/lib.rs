//! Builds the Debian package and the container image. `cargo build-package` and `cargo build-image` run this
//! crate, and the testbed calls it as a library.
//!
//! This crate is internal to Holdfast. It is not a library, and its API may change in any release.

pub mod image;
pub mod package;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use holdfast_host::daemon::{build, build_command};

/// Builds the Debian package and the container image of Holdfast.
#[derive(Debug, clap::Parser)]
#[command(name = "holdfast-dist", version)]
pub enum Cli {
    /// Build the Debian package
    Package(package::Options),
    /// Build the container image with Holdfast and BIRD, without Docker
    Image(image::Options),
}

impl Cli {
    /// Runs the subcommand.
    pub fn run(self) -> Result<ExitCode, Box<dyn std::error::Error>> {
        match self {
            Self::Package(options) => options.run(),
            Self::Image(options) => options.run(),
        }
    }
}

/// The given binary, or else a release build of this workspace.
fn release_binary(given: Option<&Path>) -> io::Result<PathBuf> {
    // Select this crate too, so that the dependencies keep the features that the cargo alias has just built
    // them with.
    let packages = ["--package", "holdfast", "--package", env!("CARGO_PKG_NAME")];
    given.map_or_else(
        || build(&mut build_command("release", &packages)).and_then(without_test_faults),
        Path::canonicalize,
    )
}

/// Fails if the binary contains the fault injection code for tests. Cargo unifies features, so one wrong
/// dependency would compile it into a release.
fn without_test_faults(binary: PathBuf) -> io::Result<PathBuf> {
    let marker = holdfast_planted_bugs::table_panic::VARIABLE.as_bytes();
    if std::fs::read(&binary)?.windows(marker.len()).any(|bytes| bytes == marker) {
        return Err(io::Error::other(format!(
            "{} contains test faults; enable the feature \"enabled\" of holdfast-planted-bugs only for tests",
            binary.display()
        )));
    }
    Ok(binary)
}
