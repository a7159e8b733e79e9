//! The `holdfast` program.

use std::process::ExitCode;

use holdfast_io::process::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// The source commit, or "unknown" if the build has no Git checkout. It is read here and not in the library, so
/// that a new commit rebuilds only this file.
const COMMIT: &str = git_version::git_version!(
    args = ["--always", "--abbrev=10", "--exclude=*", "--dirty=-modified"],
    fallback = "unknown"
);

fn main() -> ExitCode {
    holdfast::cli::main(COMMIT)
}
