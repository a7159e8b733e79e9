//! Runs cargo with the environment, profile and target directory of the current build, to avoid rebuilds.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::de::DeserializeOwned;

use crate::command::current_executable;

/// Prefixes of the package variables that `cargo run` sets. The build scripts of some crates (`ring`) rerun
/// when these variables change, which rebuilds every dependent crate.
const PACKAGE_ENV_PREFIXES: [&str; 3] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_"];

/// Returns a command for the cargo that started this process, or else the cargo on the path. Removes the
/// package variables, so that the environment matches a call from the shell.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    std::env::vars_os().filter(|(name, _)| is_package_variable(name)).for_each(|(name, _)| {
        command.env_remove(name);
    });
    command
}

/// Returns the parsed output of `cargo metadata` for the workspace and its dependencies.
pub fn metadata<T: DeserializeOwned>(workspace: &Path) -> Result<T, String> {
    let mut command = cargo();
    command
        .args(["metadata", "--format-version", "1", "--locked"])
        .args(["--filter-platform", "x86_64-unknown-linux-gnu"])
        .current_dir(workspace);
    let output = command.output().map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())
}

fn is_package_variable(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    PACKAGE_ENV_PREFIXES.iter().any(|start| name.starts_with(start))
}

/// Returns the root directory of the workspace from which this executable was built.
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is two directories below the workspace")
}

/// Returns cargo's target directory, the parent of the profile directories.
pub fn target_dir() -> PathBuf {
    let dir = current_executable().ancestors().nth(2).map(Path::to_path_buf);
    dir.unwrap_or_else(|| workspace().join("target"))
}

/// Returns the cargo profile of the running executable, so that further builds can use the same profile.
pub fn current_profile() -> String {
    profile_of(&current_executable()).to_owned()
}

/// Derives the profile from an executable's path: `target/quick/PROGRAM`, or `target/quick/deps/PROGRAM` for
/// a test.
fn profile_of(program: &Path) -> &str {
    let dirs = program.ancestors().skip(1).filter_map(Path::file_name);
    match dirs.filter_map(OsStr::to_str).find(|name| *name != "deps") {
        Some("debug") => "dev",
        Some(profile) => profile,
        None => "release",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_is_derived_from_the_directory_name() {
        let profile = |path: &str| profile_of(Path::new(path)).to_owned();
        assert_eq!(profile("/x/target/quick/holdfast-testbed"), "quick");
        assert_eq!(profile("/x/target/release/deps/holdfast_testbed-0a1b"), "release");
        assert_eq!(profile("/x/target/debug/holdfast-testbed"), "dev");
    }

    #[test]
    fn only_cargo_package_variables_are_removed_from_the_environment() {
        assert!(is_package_variable(OsStr::new("CARGO_PKG_NAME")));
        assert!(is_package_variable(OsStr::new("CARGO_MANIFEST_DIR")));
        assert!(!is_package_variable(OsStr::new("CARGO_TARGET_DIR")));
        assert!(!is_package_variable(OsStr::new("CARGO_HOME")));
    }
}
