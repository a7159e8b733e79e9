//! Fuzz target for the configuration. The input is the file's text, then a NUL and the environment with one
//! `NAME=VALUE` per line. Nothing may panic, and every error must have a message.

use std::path::Path;

use holdfast_config::Config;

pub(super) fn run(text: &[u8]) {
    let text = &*String::from_utf8_lossy(text);
    let (file, variables) = text.split_once('\0').unwrap_or((text, ""));
    let environment = variables.lines().filter_map(|line| line.split_once('='));
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    match Config::parse(Path::new("holdfast.toml"), file, environment) {
        Ok(config) => assert!(!config.node.listen.is_empty(), "a valid config has a listen address"),
        Err(error) => assert!(!error.to_string().is_empty(), "an error has a text"),
    }
}
