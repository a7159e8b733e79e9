//! Writes to standard output, which may be closed at any time: `holdfast sessions | head` exits without an
//! error.

pub(super) mod graph;
pub(super) mod list;
pub(super) mod text_table;

use std::fmt::Display;
use std::io::{self, BufWriter, StdoutLock, Write};

use holdfast_telemetry::names;
use serde::Serialize;

use super::CliError;

/// Buffered lines to standard output.
pub(crate) struct BufferedStdout(BufWriter<StdoutLock<'static>>);

impl BufferedStdout {
    /// Locks standard output.
    pub(super) fn new() -> Self {
        Self(BufWriter::with_capacity(64 * 1024, io::stdout().lock()))
    }

    /// Writes a line.
    pub(super) fn line(&mut self, line: impl Display) -> Result<(), CliError> {
        writeln!(self.0, "{line}").map_err(map_write_error)
    }

    /// Writes without ending the line.
    pub(super) fn text(&mut self, text: impl Display) -> Result<(), CliError> {
        write!(self.0, "{text}").map_err(map_write_error)
    }

    /// Flushes the buffer. Without this call, a write error could go unreported.
    pub(super) fn finish(mut self) -> Result<(), CliError> {
        self.0.flush().map_err(map_write_error)
    }
}

/// Prints a line to standard error, and ignores write errors.
pub(crate) fn print_stderr(text: impl Display) {
    holdfast_telemetry::logging::stderr::line(text);
}

/// Prints `text` and a newline to standard output.
pub(super) fn print(text: impl Display) -> Result<(), CliError> {
    let mut output = BufferedStdout::new();
    output.line(text)?;
    output.finish()
}

/// Prints a value as indented JSON.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), CliError> {
    print(escape_for_terminal(&serde_json::to_string_pretty(value).map_err(serialization_error)?))
}

/// Formats a value as JSON on one line.
pub(crate) fn json_line(value: &impl Serialize) -> Result<String, CliError> {
    Ok(escape_for_terminal(&serde_json::to_string(value).map_err(serialization_error)?))
}

/// Converts the error for a value that cannot be serialized as JSON.
pub(crate) fn serialization_error(error: serde_json::Error) -> CliError {
    CliError::Failure(error.to_string())
}

/// Adds `\u` escapes for characters that are legal in a JSON string but could control a terminal. The JSON
/// value stays the same.
fn escape_for_terminal(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for character in json.chars() {
        match character != '\n' && names::is_unprintable(character) {
            true => safe += &format!("\\u{:04x}", u32::from(character)),
            false => safe.push(character),
        }
    }
    safe
}

fn map_write_error(error: io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::BrokenPipe => CliError::OutputClosed,
        _ => CliError::Output(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_escapes_terminal_controls_without_changing_the_value() {
        let name = "ü\\\u{1b}\u{7f}\u{9b}\u{202e}\n";
        let json = json_line(&name).expect("a string");
        assert_eq!(json, r#""ü\\\u001b\u007f\u009b\u202e\n""#);
        assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), name);
    }
}
