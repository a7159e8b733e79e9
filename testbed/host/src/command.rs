//! Runs commands to completion and locates executables.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use crate::{Error, Result};

/// Runs a command to completion and returns its standard output.
pub fn run(command: &mut Command) -> Result<String> {
    let (line, output) = (describe(command), output(command)?);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(stdout);
    }
    let output_text = format!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    Err(Error::Command { command: line, status: output.status, output: output_text })
}

/// Runs a command to completion, whatever its exit status.
pub fn output(command: &mut Command) -> Result<Output> {
    let output =
        command.stdin(Stdio::null()).output().map_err(|source| Error::io(describe(command), source))?;
    let text = String::from_utf8_lossy;
    crate::wait::show_reply(|| {
        format!("$ {}\n{}{}", describe(command), text(&output.stdout), text(&output.stderr))
    });
    Ok(output)
}

/// Formats a command line for error messages.
pub fn describe(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Whether a program of this name is on the path.
pub fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Returns the path of the running executable, without the " (deleted)" that the kernel appends after a build
/// has replaced the file.
pub fn current_executable() -> PathBuf {
    let own = std::env::current_exe().unwrap_or_default();
    let text = own.to_string_lossy();
    text.strip_suffix(" (deleted)").map_or(own.clone(), PathBuf::from)
}
