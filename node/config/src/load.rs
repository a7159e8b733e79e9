//! Loads a [`Config`] from a file and the environment, or returns all errors at once.

mod environment;
pub(super) mod file_encoding;
pub(super) mod line_numbers;
pub(super) mod read;
pub(super) mod secret_file;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use config::{ConfigError, Environment, File, FileFormat, Map, Source, Value};
use environment::{PREFIX, is_name};

use super::check::{self, CertificateCheck};
use super::error::{LoadError, Location, ValidationError};
use super::model::Config;
use super::sections::{self, is_list};
use super::{upgrade, warnings};
pub use environment::environment;
pub(crate) use environment::overrides;
use line_numbers::LineNumbers;
use read::{Reader, Section};
use secret_file::SecretFileAccess;

/// The maximum size of the configuration file in MiB, enough for 100,000 users.
const FILE_MIB_MAX: u64 = 12;
/// The most characters outside quotes that can begin a value or a table. The parsers need up to 1.4 KiB for each.
const ITEMS_MAX: usize = 600_000;
/// The most errors that are reported. A wrong file can have one in each line.
const ERRORS_MAX: usize = 1_000;

impl Config {
    /// Loads the file, with overrides from this process's environment. `validate` validates the cluster's
    /// certificate files.
    pub fn load(file: &Path, validate: CertificateCheck) -> Result<Self, LoadError> {
        let secrets = secrets_beside(file);
        Self::read(file, &read_text(file)?, environment(), secrets, |config, reader| {
            check::check_certificate_files(config, reader, validate)
        })
    }

    /// A stricter [`Config::load`] for `holdfast check`. It also rejects a configuration that cannot serve
    /// any subscriber, or that needs something which `missing` reports as absent on this host. Without
    /// `validate`, no certificate is read.
    pub fn load_to_check(
        file: &Path,
        validate: Option<CertificateCheck>,
        missing: fn(&Self) -> Vec<(String, String)>,
    ) -> Result<Self, LoadError> {
        let secrets = secrets_beside(file);
        Self::read(file, &read_text(file)?, environment(), secrets, |config, reader| {
            validate
                .into_iter()
                .for_each(|validate| check::check_certificate_files(config, reader, validate));
            if !reader.has_errors() {
                warnings::check(config, reader);
                for (key, text) in missing(config) {
                    reader.mistake(&key, text);
                }
            }
        })
    }

    /// Reads the file and the environment of this process, but none of the files that the configuration names.
    pub fn load_alone(file: &Path) -> Result<Self, LoadError> {
        Self::parse(file, &read_text(file)?, environment())
    }

    /// Returns the keys in the file and in this process's environment that the release with this table version
    /// would reject.
    pub fn rollback_obstacles(file: &Path, version: u32) -> Result<Vec<ValidationError>, LoadError> {
        let (text, (variables, _)) = (read_text(file)?, overrides(environment()));
        let reader = Reader::new(file.to_owned(), by_key(&variables), SecretFileAccess::Unread);
        let values =
            merge(&text, variables, &reader).map_err(|error| file_error(file, None, error.to_string()))?;
        upgrade::note_new_keys(&values, version, &reader);
        if !reader.has_errors() {
            return Ok(Vec::new());
        }
        let lines = LineNumbers::of(&text).map_err(|error| file_error(file, error.line, error.text))?;
        Ok(reader.into_errors(&lines))
    }

    /// Parses `text` with overrides from `environment`, without any I/O. `file` is used only in error
    /// messages.
    pub fn parse(
        file: &Path,
        text: &str,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LoadError> {
        Self::read(file, text, environment, SecretFileAccess::Unread, |_, _| {})
    }

    /// Like [`Config::parse`] without an environment, but also rejects a configuration that cannot serve any
    /// subscriber.
    pub fn parse_to_check(file: &Path, text: &str) -> Result<Self, LoadError> {
        Self::read(file, text, [], SecretFileAccess::Unread, |config, reader| {
            if !reader.has_errors() {
                warnings::check(config, reader);
            }
        })
    }

    /// Parses and validates a configuration. `files` runs further checks, such as those of the files that it
    /// names.
    fn read(
        file: &Path,
        text: &str,
        environment: impl IntoIterator<Item = (String, String)>,
        secrets: SecretFileAccess,
        files: impl Fn(&Self, &Reader),
    ) -> Result<Self, LoadError> {
        // Line numbers need a second parse, so they are computed only if there are errors.
        let lines = || LineNumbers::of(text).map_err(|error| file_error(file, error.line, error.text));
        let (variables, errors) = overrides(environment);
        let reader = Reader::new(file.to_owned(), by_key(&variables), secrets);
        let values = match merge(text, variables, &reader) {
            Ok(values) => values,
            Err(error) => {
                return Err(lines().err().unwrap_or_else(|| file_error(file, None, error.to_string())));
            }
        };
        let config = sections::read(Section::root(&reader, values));
        check::check(&config, &reader);
        files(&config, &reader);
        if errors.is_empty() && !reader.has_errors() {
            return Ok(config);
        }
        let mut all = reader.into_errors(&lines()?);
        all.extend(errors);
        if let Some(more @ 1..) = all.len().checked_sub(ERRORS_MAX) {
            all.truncate(ERRORS_MAX);
            let place = Location::File { path: file.to_owned(), line: None };
            let text = format!("has {more} more errors; correct those above, and check the file again");
            all.push(ValidationError { place, key: String::new(), text });
        }
        Err(LoadError::Mistakes(all))
    }
}

/// Builds an error that concerns the file and not a specific key.
fn file_error(file: &Path, line: Option<usize>, text: String) -> LoadError {
    let location = Location::File { path: file.to_owned(), line };
    LoadError::Mistakes(vec![ValidationError { place: location, key: String::new(), text }])
}

fn secrets_beside(file: &Path) -> SecretFileAccess {
    SecretFileAccess::Below(file.parent().unwrap_or(Path::new("")).to_owned())
}

pub(crate) fn read_text(file: &Path) -> Result<String, LoadError> {
    let octets = file_encoding::read_at_most(file, FILE_MIB_MAX << 20).map_err(|source| match source.kind() {
        io::ErrorKind::FileTooLarge => {
            let text = format!(
                "is larger than {FILE_MIB_MAX} MiB, the limit for a configuration file: check that this is the right file, or move the \
                 users to a RADIUS server"
            );
            file_error(file, None, text)
        }
        _ => LoadError::Read {
            path: file.to_owned(),
            source,
        },
    })?;
    let text = file_encoding::decode(&octets).map_err(|error| file_error(file, error.line, error.text))?;
    let unquoted = text.lines().flat_map(|line| line.split(['"', '\'']).step_by(2));
    if unquoted.flat_map(|part| part.matches(['=', ',', '.', '[', '{'])).count() > ITEMS_MAX {
        let text = format!(
            "has more than {ITEMS_MAX} keys, values and brackets, the limit for a configuration file: check that \
             this is the right file, or move the users to a RADIUS server"
        );
        return Err(file_error(file, None, text));
    }
    Ok(text)
}

fn merge(
    text: &str,
    variables: BTreeMap<String, String>,
    reader: &Reader,
) -> Result<Map<String, Value>, ConfigError> {
    let environment = Environment::with_prefix(PREFIX.trim_end_matches('_'))
        .prefix_separator("_")
        .separator("__")
        .source(Some(variables.into_iter().collect()));
    let mut file = File::from_str(text, FileFormat::Toml).collect()?;
    file.retain(|key, _| {
        let is_name = is_name(key);
        if !is_name {
            reader.mistake(key, "unknown key; a key can contain only letters, digits, \"_\" and \"-\"");
        }
        is_name
    });
    // Keep the `[[list]]` sections out of the merge: the environment cannot override them, and the merge
    // would copy them twice.
    let (mut values, sections): (Map<_, _>, Map<_, _>) = file.into_iter().partition(|(key, _)| is_list(key));
    let merged =
        config::Config::builder().add_source(TopLevelEntries(sections)).add_source(environment).build()?;
    values.extend(merged.cache.into_table()?);
    Ok(values)
}

/// The file's top-level entries, restricted to plain names. The `config` crate parses a top-level key as a
/// path, and would allocate 400 million entries for `"list[400000000]"`.
#[derive(Clone, Debug)]
struct TopLevelEntries(Map<String, Value>);

impl Source for TopLevelEntries {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ConfigError> {
        Ok(self.0.clone())
    }
}

fn by_key(variables: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    variables.keys().map(|variable| (key_of(variable), variable.clone())).collect()
}

pub(crate) fn key_of(variable: &str) -> String {
    variable.trim_start_matches(PREFIX).to_lowercase().replace("__", ".")
}

#[cfg(test)]
mod tests;
