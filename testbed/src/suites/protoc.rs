//! Checks that the workspace builds without protoc.
//!
//! If protoc is not installed, the testbed's own build proves this. Otherwise the crates with generated code
//! are rebuilt in a separate target directory, with protoc removed from the path.

use std::time::Duration;

use holdfast_host::command::on_path;
use holdfast_host::toolchain::cargo;

use super::cargo::run_captured;
use super::{SuiteOutcome, TestRunContext};

const BUILD_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    if !on_path("protoc") {
        return SuiteOutcome::single("built without protoc", Ok(()));
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let without = std::env::split_paths(&path).filter(|dir| !dir.join("protoc").exists());
    let Ok(path) = std::env::join_paths(without) else {
        return SuiteOutcome::single("build without protoc", Err("PATH cannot be split".to_owned()));
    };
    let mut command = cargo();
    command.args(["build", "--release", "-p", "holdfast-cluster", "--target-dir", "target/no-protoc"]);
    command.env("PATH", path).env("PROTOC", "/nonexistent/protoc").current_dir(&context.workspace);
    let (success, transcript) = run_captured(&mut command, BUILD_TIMEOUT);
    SuiteOutcome::single("build without protoc", if success { Ok(()) } else { Err(transcript) })
}
