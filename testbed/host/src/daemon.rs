//! Builds the `holdfast` binary from this workspace.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::toolchain::{cargo, workspace};

/// Returns the cargo command for [`build`]. `packages` holds options such as `--package=holdfast`. They also
/// determine which features of the dependencies cargo enables.
pub fn build_command(profile: &str, packages: &[&str]) -> Command {
    let mut command = cargo();
    command
        .args(["build", "--profile", profile, "--bin", "holdfast"])
        .args(packages)
        .arg("--message-format=json-render-diagnostics")
        .current_dir(workspace());
    command
}

/// Runs a [`build_command`], and returns the path of the binary.
pub fn build(command: &mut Command) -> io::Result<PathBuf> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(io::Error::other("cargo could not build the node"));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    executable(&text).ok_or_else(|| io::Error::other("cargo reports no binary"))
}

/// Returns the last `executable` field in cargo's output, which has one JSON object per line.
fn executable(messages: &str) -> Option<PathBuf> {
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter_map(|message| message["executable"].as_str().map(PathBuf::from))
        .next_back()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_executable_in_cargo_output_is_used() {
        let messages = r#"{"reason":"compiler-artifact","executable":null}
{"reason":"compiler-artifact","executable":"/x/release/holdfast"}
{"reason":"build-finished","success":true}"#;
        assert_eq!(executable(messages), Some("/x/release/holdfast".into()));
        assert_eq!(executable("not json"), None);
    }
}
