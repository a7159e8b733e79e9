//! A minimal valid configuration, for the tests of code that needs one.

use std::path::Path;

use super::{Config, LoadError};

const MINIMAL_CONFIG: &str =
    "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/16\"]\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n";

/// Parses the minimal configuration with `more` appended.
pub fn parse(more: &str) -> Result<Config, LoadError> {
    Config::parse(Path::new("h.toml"), &format!("{MINIMAL_CONFIG}{more}"), [])
}

/// Parses the minimal configuration with `more` appended, and panics if it is invalid.
pub fn with(more: &str) -> Config {
    parse(more).expect("a good configuration")
}

/// Parses a whole file. The error is the text that the operator sees.
#[cfg(test)]
pub(crate) fn parse_whole(text: &str) -> Result<Config, String> {
    Config::parse(Path::new("h.toml"), text, []).map_err(|error| error.to_string())
}

/// Parses a whole file with these environment variables, and returns each error separately.
#[cfg(test)]
pub(crate) fn parse_with(text: &str, environment: &[(&str, &str)]) -> Result<Config, Vec<String>> {
    let environment = environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Config::parse(Path::new("h.toml"), text, environment).map_err(|error| match error {
        LoadError::Mistakes(errors) => errors.iter().map(ToString::to_string).collect(),
        LoadError::Read { .. } => unreachable!("parse reads nothing"),
    })
}
