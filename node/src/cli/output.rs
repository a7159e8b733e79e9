//! Standard output that may be closed at any time: `holdfast sessions | head` ends quietly.

use std::fmt::Display;
use std::io::{self, BufWriter, StdoutLock, Write};

use serde::Serialize;

use super::CliError;
use crate::names;

/// Buffered lines to standard output.
pub struct Output(BufWriter<StdoutLock<'static>>);

impl Output {
    /// Locks standard output.
    pub fn new() -> Self {
        Self(BufWriter::with_capacity(64 * 1024, io::stdout().lock()))
    }

    /// Writes a line.
    pub fn line(&mut self, line: impl Display) -> Result<(), CliError> {
        writeln!(self.0, "{line}").map_err(mapped)
    }

    /// Writes without ending the line.
    pub fn text(&mut self, text: impl Display) -> Result<(), CliError> {
        write!(self.0, "{text}").map_err(mapped)
    }

    /// Writes what is buffered; what is not flushed may be lost without a word.
    pub fn finish(mut self) -> Result<(), CliError> {
        self.0.flush().map_err(mapped)
    }
}

/// Says something on standard error, if anybody still reads that.
pub fn complain(text: impl Display) {
    crate::logging::stderr::line(text);
}

/// Prints one text.
pub fn print(text: impl Display) -> Result<(), CliError> {
    let mut output = Output::new();
    output.line(text)?;
    output.finish()
}

/// Prints one value as JSON, for programs and for people.
pub fn print_json(value: &impl Serialize) -> Result<(), CliError> {
    print(for_terminal(
        &serde_json::to_string_pretty(value).map_err(unwritable)?,
    ))
}

/// One value as JSON on one line.
pub fn json_line(value: &impl Serialize) -> Result<String, CliError> {
    Ok(for_terminal(&serde_json::to_string(value).map_err(unwritable)?))
}

/// A value has no JSON form.
pub fn unwritable(error: serde_json::Error) -> CliError {
    CliError::Failure(error.to_string())
}

/// The same JSON value, with `\u` escapes for the characters that JSON allows in a string and that could still control a terminal.
fn for_terminal(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for character in json.chars() {
        match character != '\n' && names::is_unprintable(character) {
            true => safe += &format!("\\u{:04x}", u32::from(character)),
            false => safe.push(character),
        }
    }
    safe
}

fn mapped(error: io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::BrokenPipe => CliError::OutputClosed,
        _ => CliError::Output(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_value_and_controls_no_terminal() {
        let name = "ü\\\u{1b}\u{7f}\u{9b}\u{202e}\n";
        let json = json_line(&name).expect("a string");
        assert_eq!(json, r#""ü\\\u001b\u007f\u009b\u202e\n""#);
        assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), name);
    }
}
