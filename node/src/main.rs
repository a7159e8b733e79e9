//! The `holdfast` program.

use std::process::ExitCode;

/// A hundred thousand sessions are many small, long-lived allocations made and freed on several threads: this allocator keeps them
/// denser than the C library does, and gives memory back after they are gone.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The source commit, or "unknown" if the build has no Git checkout. It is read here and not in the library, so
/// that a new commit rebuilds only this file.
const COMMIT: &str = git_version::git_version!(
    args = ["--always", "--abbrev=10", "--exclude=*", "--dirty=-modified"],
    fallback = "unknown"
);

fn main() -> ExitCode {
    holdfast::cli::main(COMMIT)
}
