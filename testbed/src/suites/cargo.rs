//! The rustfmt and clippy suites, and functions that run a command and capture its output for failure
//! reports.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_host::command::describe;
use holdfast_host::toolchain::{self, current_profile};
use holdfast_lab::process::ProcessGroup;

use super::{SuiteOutcome, TestRunContext};

/// A build that takes longer is assumed to hang.
pub(crate) const CARGO_TIMEOUT: Duration = Duration::from_secs(2_400);

pub(crate) fn fmt(context: &TestRunContext) -> SuiteOutcome {
    let check = ["fmt", "--all", "--", "--check", "--color=never"];
    let mut outcome = SuiteOutcome::default();
    outcome.add("cargo fmt", succeed(&context.workspace, &check));
    outcome.add("cargo fmt of the fuzz targets", succeed(&context.workspace.join("testbed/fuzz"), &check));
    outcome
}

pub(crate) fn clippy(context: &TestRunContext) -> SuiteOutcome {
    let arguments =
        ["clippy", "--profile", &current_profile(), "--workspace", "--all-targets", "--", "-D", "warnings"];
    SuiteOutcome::single("cargo clippy", succeed(&context.workspace, &arguments))
}

/// Runs cargo. On failure, the error is cargo's output.
pub(crate) fn succeed(workspace: &Path, arguments: &[&str]) -> Result<(), String> {
    match cargo(workspace, arguments) {
        (true, _) => Ok(()),
        (false, transcript) => Err(transcript),
    }
}

/// Runs cargo; returns whether it succeeded and all that it wrote.
pub(crate) fn cargo(workspace: &Path, arguments: &[&str]) -> (bool, String) {
    let mut command = toolchain::cargo();
    command.args(arguments).current_dir(workspace);
    run_captured(&mut command, CARGO_TIMEOUT)
}

/// Runs a command in a process group of its own; returns whether it succeeded and both of its outputs as one text.
pub(crate) fn run_captured(command: &mut Command, limit: Duration) -> (bool, String) {
    let line = describe(command);
    let redirect = |command: &mut Command| {
        let file = tempfile::NamedTempFile::new()?;
        let writer = || File::options().append(true).open(file.path());
        command.stdin(Stdio::null()).stdout(writer()?).stderr(writer()?);
        Ok::<_, std::io::Error>(file)
    };
    let file = match redirect(command) {
        Ok(file) => file,
        Err(error) => return (false, format!("{line}: {error}")),
    };
    let status = ProcessGroup::spawn(command).and_then(|mut group| group.wait(limit));
    let text = String::from_utf8_lossy(&fs::read(file.path()).unwrap_or_default()).into_owned();
    match status {
        Ok(status) if status.success() => (true, text),
        Ok(status) => (false, format!("{text}\n`{line}`: {status}")),
        Err(error) => (false, format!("{text}\n{error}")),
    }
}
