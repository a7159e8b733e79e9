//! `holdfast init`: a commented configuration file with random secrets.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use holdfast_config::starter;
use rand::RngExt;

use super::file_ownership;
use crate::cli::{CliError, output};

/// Omits letters and digits that look alike, because secrets are sometimes typed by hand.
const ALPHABET: &[u8] = b"abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";
/// 24 characters from an alphabet of 56 give 139 bits of entropy.
const SECRET_LENGTH: usize = 24;

/// Writes `file`, which must not exist.
pub(crate) fn init(file: &Path) -> Result<(), CliError> {
    write_new(file, &starter(&random_secret(), &random_secret()))?;
    let shown = file.display();
    output::print(format_args!(
        "Created {shown} with random secrets, readable only by its owner.\n\
         Edit the file, then run:\n  \
         holdfast check --config {shown}\n  \
         holdfast run --config {shown}\n\
         With the Debian package, start the service instead: systemctl enable --now holdfast"
    ))
}

/// Writes a configuration file that only its owner can read, and creates its directory. The file must not
/// exist.
pub(crate) fn write_new(file: &Path, text: &str) -> Result<(), CliError> {
    let shown = file.display();
    if let Some(dir) = file.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        fs::create_dir_all(dir).map_err(|error| {
            CliError::Failure(format!("cannot create the directory {}: {error}", dir.display()))
        })?;
    }
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    let mut handle = created.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => already_exists_error(file),
        _ => CliError::Failure(format!("cannot create {shown}: {error}")),
    })?;
    let written = handle
        .write_all(text.as_bytes())
        .and_then(|()| file_ownership::chown_to_directory_owner(&handle, file))
        .and_then(|()| handle.sync_all());
    written.map_err(|error| CliError::Failure(format!("cannot write {shown}: {error}")))
}

/// Returns the error for an existing file, which is never overwritten.
pub(crate) fn already_exists_error(file: &Path) -> CliError {
    CliError::Failure(format!(
        "{} already exists and was not changed; choose another file name, or remove the file first",
        file.display()
    ))
}

/// Returns a random alphanumeric secret, which never needs escaping.
pub(crate) fn random_secret() -> String {
    let mut random = rand::rng();
    (0..SECRET_LENGTH).map(|_| char::from(ALPHABET[random.random_range(0..ALPHABET.len())])).collect()
}
