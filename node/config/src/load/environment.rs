//! Reads the `HOLDFAST_SECTION__KEY` variables, which override the keys of the file.

use std::collections::BTreeMap;

use super::key_of;
use crate::error::{Location, ValidationError};
use crate::sections::{is_list, single_names};

/// The prefix of environment variables that set a key. It is followed by `SECTION__KEY`.
pub(super) const PREFIX: &str = "HOLDFAST_";

/// Returns this process's environment. Invalid UTF-8 is replaced, so that validation reports it.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().map(|(variable, value)| {
        (variable.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
    })
}

pub(super) fn is_name(key: &str) -> bool {
    !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
}

/// Returns the environment variables that set a key, and an error for each malformed one.
///
/// A `HOLDFAST_` variable without `__` names no key, and is ignored here.
pub(crate) fn overrides(
    environment: impl IntoIterator<Item = (String, String)>,
) -> (BTreeMap<String, String>, Vec<ValidationError>) {
    let (mut variables, mut errors) = (BTreeMap::new(), Vec::new());
    for (variable, value) in environment {
        let Some((section, key)) = variable.strip_prefix(PREFIX).and_then(|rest| rest.split_once("__"))
        else {
            continue;
        };
        let section = section.to_lowercase();
        let text = if is_list(&section) {
            format!("[[{section}]] is a list of tables and can only be set in the file")
        } else if !single_names().contains(&section.as_str()) {
            format!("there is no section [{section}]; valid sections: {}", single_names().join(", "))
        } else if key.is_empty()
            || !key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
            || key.contains("__")
        {
            "must have the form HOLDFAST_SECTION__KEY".to_owned()
        } else {
            variables.insert(variable, value);
            continue;
        };
        errors.push(ValidationError { key: key_of(&variable), place: Location::Environment(variable), text });
    }
    (variables, errors)
}
