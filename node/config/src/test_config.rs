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
