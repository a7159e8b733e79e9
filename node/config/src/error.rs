//! Configuration errors and their locations.

use std::fmt;
use std::io;
use std::path::PathBuf;

/// An error in loading the configuration.
#[derive(Debug)]
pub enum LoadError {
    /// The file could not be read.
    Read {
        /// The path as the operator gave it.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// All errors in the configuration, sorted by line. Never empty.
    Mistakes(Vec<ValidationError>),
}

/// One error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationError {
    /// The line or environment variable that has the error.
    pub place: Location,
    /// The key's path, such as `ppp.mru` or `user[2].password`, with list indexes from 0. Empty if the file
    /// is not valid TOML.
    pub key: String,
    /// The problem and, where useful, how to fix it. It never contains a secret.
    pub text: String,
}

/// The location of a configuration error.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// The configuration file. A missing section has no line number.
    File {
        /// The path as the operator gave it.
        path: PathBuf,
        /// The line number, starting at 1.
        line: Option<usize>,
    },
    /// The environment variable with this name.
    Environment(String),
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line: Some(line) } => write!(f, "{}:{line}", path.display()),
            Self::File { path, line: None } => write!(f, "{}", path.display()),
            Self::Environment(variable) => write!(f, "environment variable {variable}"),
        }
    }
}

impl fmt::Display for ValidationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key.as_str() {
            "" => write!(f, "{}: {}", self.place, self.text),
            key => write!(f, "{}: {key}: {}", self.place, self.text),
        }
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { path, source } if source.kind() == io::ErrorKind::NotFound => {
                write!(
                    f,
                    "the configuration file {0} does not exist; run \"holdfast init {0}\" to create a \
                     starter file",
                    path.display()
                )
            }
            Self::Read { path, source } if source.kind() == io::ErrorKind::PermissionDenied => {
                let path = path.display();
                write!(
                    f,
                    "cannot read {path}: {source}; the file must belong to the user that runs holdfast: \
                     chown USER {path}"
                )
            }
            Self::Read { path, source } => write!(f, "cannot read {}: {source}", path.display()),
            Self::Mistakes(errors) => {
                let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
                f.write_str(&lines.join("\n"))
            }
        }
    }
}

impl std::error::Error for LoadError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Read { source, .. } => Some(source),
            Self::Mistakes(_) => None,
        }
    }
}
