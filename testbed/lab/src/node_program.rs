//! Finds or builds the `holdfast` program.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use holdfast_host::command::run;
use holdfast_host::daemon::{self, build};
use holdfast_host::toolchain::{current_profile, target_dir, workspace};

/// The commit to which an upgrade can be rolled back.
pub const PREVIOUS_RELEASE: &str = "50d8bc7";

/// The `quick` profile for earlier releases, which are built only once.
const QUICK_PROFILE: [&str; 5] =
    ["inherits='release'", "opt-level=1", "lto='off'", "debug=false", "incremental=false"];

/// Returns `given`, or else builds the daemon from this workspace with the running executable's profile.
pub fn find_or_build(given: Option<&Path>) -> io::Result<PathBuf> {
    find_or_build_in(&current_profile(), given)
}

/// Like [`find_or_build`], with the given cargo profile.
pub fn find_or_build_in(profile: &str, given: Option<&Path>) -> io::Result<PathBuf> {
    match given {
        Some(program) => program.canonicalize(),
        None => build(&mut build_command(profile)),
    }
}

/// Builds a mock future release in a separate target directory. It has a higher storage format version
/// (`COMMAND_VERSION` in `cluster/src/limits/table_versions.rs`) and an extra field in its stored records.
pub fn build_next() -> io::Result<PathBuf> {
    let mut flags = std::env::var("RUSTFLAGS").unwrap_or_default();
    flags += " --cfg holdfast_next";
    build(
        build_command(&current_profile())
            .env("RUSTFLAGS", flags.trim_start())
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            .arg("--target-dir")
            .arg(target_dir().join("next")),
    )
}

/// Builds an earlier release from the Git history. Later runs reuse its sources and its build.
pub fn build_release(commit: &str) -> io::Result<PathBuf> {
    println!("building release {commit} from the Git history");
    let directory = target_dir().join("releases").join(commit);
    let sources = directory.join("sources");
    if !sources.exists() {
        fs::create_dir_all(&directory)?;
        let unfinished = tempfile::tempdir_in(&directory)?;
        let git =
            |arguments: &[&str]| run(Command::new("git").args(arguments).current_dir(unfinished.path()));
        git(&["clone", "--no-checkout", &workspace().to_string_lossy(), "."])
            .and_then(|_| git(&["checkout", "--detach", commit]))
            .map_err(|error| {
                io::Error::other(format!(
                    "cannot check out {commit}; `git fetch --unshallow` completes a shallow clone: {error}"
                ))
            })?;
        fs::rename(unfinished.keep(), &sources)?;
    }
    build(
        build_command(&current_profile())
            .args(QUICK_PROFILE.map(|setting| format!("--config=profile.quick.{setting}")))
            .current_dir(sources)
            .arg("--target-dir")
            .arg(directory.join("target")),
    )
}

/// Returns the command that builds the daemon. It selects the whole workspace's features, with which this
/// program was built too, so that cargo reuses the compiled dependencies.
fn build_command(profile: &str) -> Command {
    daemon::build_command(profile, &["--workspace"])
}
