//! Converts the configuration of another LNS to a Holdfast configuration, for `holdfast import`.
//!
//! This crate does no I/O: it gets the first file as bytes, and a closure that finds the files that it
//! refers to. One reader per format ([`l2tpns`], [`accel_ppp`]) fills a [`draft::DraftConfig`], whose values record
//! their source lines. The normal configuration validation then checks the draft, and rejected values are
//! removed and listed ([`validate`]), so no range or rule is duplicated here. The output is therefore valid,
//! or the result names the values that the operator must still fill in.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod accel_ppp;
mod addresses;
mod coa_and_interim;
mod draft;
mod l2tpns;
pub mod notes;
pub mod source;
#[cfg(test)]
mod tests;
mod validate;
mod write;

use std::path::Path;

use holdfast_config::ValidationError;

use draft::DraftConfig;
use notes::Notes;
use source::{FileLoader, Files, SourceError, SourceFile};

/// The warning for a secret that Holdfast would encode differently from the old LNS.
const NOT_UTF8: &str = "contains non-ASCII characters that are not UTF-8. Holdfast uses their UTF-8 form, \
                        which the peer will not accept; agree on a new secret with the peer";

/// The remark on accepting unsigned RADIUS replies. Holdfast requires a signature by default, but neither
/// l2tpns nor accel-ppp checks it.
const UNSIGNED_REPLIES: &str = "The old LNS did not check the Message-Authenticator of replies. Set \
                                \"yes\", which is safer, once your RADIUS server signs its replies (see \
                                docs/radius.md).";

/// The LNS whose configuration is imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceFormat {
    /// `/etc/l2tpns/startup-config`
    L2tpns,
    /// `/etc/accel-ppp.conf`
    AccelPpp,
}

impl SourceFormat {
    /// The program's name, as its users write it.
    pub const fn program(self) -> &'static str {
        match self {
            Self::L2tpns => "l2tpns",
            Self::AccelPpp => "accel-ppp",
        }
    }
}

/// The result of an import.
#[derive(Debug)]
pub struct ImportResult {
    /// The new file, which holds the secrets of the old one.
    pub text: String,
    /// The changes in behaviour, and every line that was not converted. The notes never contain secrets.
    pub notes: Notes,
    /// The settings that the operator must fill in before the file can be used, with their lines in `text`.
    pub missing: Vec<ValidationError>,
    /// The settings that must differ between the old LNS and Holdfast while they run side by side, one
    /// sentence each.
    pub beside: Vec<String>,
}

/// Converts the configuration whose main file is `first`. `find` loads the files that it refers to. `target`
/// is the output file's name for error messages.
///
/// # Errors
/// The file is not in this format, or is too large.
pub fn import(
    format: SourceFormat,
    first: SourceFile,
    find: &mut FileLoader<'_>,
    target: &Path,
) -> Result<ImportResult, SourceError> {
    let mut files = Files::new(first, find)?;
    let mut draft = DraftConfig::default();
    match format {
        SourceFormat::L2tpns => l2tpns::read(&mut files, &mut draft)?,
        SourceFormat::AccelPpp => accel_ppp::read(&mut files, &mut draft)?,
    }
    let names = files.into_names();
    let missing = validate::remove_rejected(&mut draft, format, &names, target);
    let side_by_side = draft.beside();
    let text = write::file(&draft, format, &names);
    let notes = Notes::new(names, draft.into_left());
    Ok(ImportResult { text, notes, missing, beside: side_by_side })
}
