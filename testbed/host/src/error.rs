//! The error type of the tools.

use std::fmt::Display;
use std::process::ExitStatus;
use std::time::Duration;

/// A failure of a tool, or of what the tool checks. The text is shown to the user as it is.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {source}")]
    Io { what: String, source: std::io::Error },
    #[error("`{command}`: {status}\n{output}")]
    Command { command: String, status: ExitStatus, output: String },
    #[error("{what}: not seen within {} s", after.as_secs_f32())]
    Timeout { what: String, after: Duration },
    #[error("{0}")]
    Unmet(String),
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Creates an I/O error that names the file being read or written.
    pub fn io(what: impl AsRef<std::path::Path>, source: std::io::Error) -> Self {
        Self::Io { what: what.as_ref().display().to_string(), source }
    }

    /// Creates an error for a failed expectation.
    pub fn unmet(what: impl Display) -> Self {
        Self::Unmet(what.to_string())
    }
}
