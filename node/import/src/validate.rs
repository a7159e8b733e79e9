//! Runs the normal configuration validation on a draft, and removes the values that it rejects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use holdfast_config::{Config, LoadError, ValidationError};

use super::draft::{DraftConfig, DraftTable, ValueOrList};
use super::source::SourceLocation;
use super::{SourceFormat, write};

/// The maximum number of validation rounds. Conflicts between values show only after the invalid values are
/// removed, so several rounds are needed, but never this many.
const ROUNDS: usize = 16;
/// If one of these keys is rejected, its whole table is removed.
const ESSENTIAL_KEYS: [&str; 7] = ["name", "password", "secret", "rules", "endpoints", "users", "unit"];

/// Keys of accel-ppp's users that may hold part of a password (see `accel_ppp::secrets`). Each has a message
/// that replaces the validation error, which would show the value.
const REDACTED_ERRORS: [(&str, &str); 3] = [
    (
        "address",
        "the address cannot be assigned to a subscriber, or another user has it; this user gets an address \
         from a pool",
    ),
    ("pool", "names a [[pool]] that does not exist"),
    ("policy", "names a [[policy]] that does not exist"),
];

/// The section, key and list element that an error refers to. The order is that of the file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeyPath {
    section: String,
    /// Index among the tables of the section.
    table: usize,
    key: Option<String>,
    /// Index in the key's list.
    element: Option<usize>,
}

/// What was removed from the draft for one error.
enum RemovedSettings {
    /// The whole table.
    Table(SourceLocation),
    /// Some values of the table.
    Values(Vec<SourceLocation>),
}

/// Removes the imported values that fail validation. Returns the remaining errors, which only the user can
/// fix.
pub(crate) fn remove_rejected(
    draft: &mut DraftConfig,
    format: SourceFormat,
    names: &[String],
    target: &Path,
) -> Vec<ValidationError> {
    let mut rounds = 0;
    loop {
        draft.sort_left();
        let text = write::file(draft, format, names);
        let errors = match Config::parse_to_check(target, &text) {
            Ok(_) => return Vec::new(),
            Err(LoadError::Mistakes(errors)) if format == SourceFormat::AccelPpp => {
                errors.into_iter().map(redact_value).collect()
            }
            Err(LoadError::Mistakes(errors)) => errors,
            Err(LoadError::Read { .. }) => unreachable!("parsing a text reads no file"),
        };
        rounds += 1;
        if rounds == ROUNDS || !remove_invalid_values(draft, &errors) {
            return errors;
        }
    }
}

fn redact_value(mut error: ValidationError) -> ValidationError {
    let key = error.key.strip_prefix("user[").and_then(|key| key.split_once("]."));
    let reason = key.and_then(|(_, key)| REDACTED_ERRORS.iter().find(|(name, _)| *name == key));
    if let Some((_, reason)) = reason {
        error.text = (*reason).to_owned();
    }
    error
}

/// Removes the values that the errors refer to, if they came from the old file. Returns whether anything was
/// removed.
fn remove_invalid_values(draft: &mut DraftConfig, errors: &[ValidationError]) -> bool {
    let key_paths: BTreeMap<KeyPath, &str> =
        errors.iter().filter_map(|error| Some((key_path(&error.key)?, error.text.as_str()))).collect();
    let mut tables: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, table) in draft.tables.iter().enumerate() {
        tables.entry(table.section).or_default().push(index);
    }
    let (mut removed, mut left) = (BTreeSet::new(), Vec::new());
    // Iterate backwards, so that a removal does not shift the remaining list indices.
    for (key_path, why) in key_paths.into_iter().rev() {
        let index = tables.get(key_path.section.as_str()).and_then(|all| all.get(key_path.table));
        let Some(index) = index.copied().filter(|index| !removed.contains(index)) else {
            continue;
        };
        let table = &mut draft.tables[index];
        let whole = table.origin.clone();
        let origins = match remove_from_table(table, &key_path) {
            RemovedSettings::Values(origins) => origins,
            RemovedSettings::Table(origin) => {
                removed.insert(index);
                vec![origin]
            }
        };
        let is_kept = !removed.contains(&index);
        left.extend(origins.into_iter().map(|origin| {
            // Name the key if the rest of the source line is still imported.
            let part = key_path.key.as_ref().filter(|_| is_kept && whole.as_ref() == Some(&origin));
            let part = part.map_or_else(String::new, |key| format!("{key} "));
            (origin, format!("{part}left out: {why}"))
        }));
    }
    let mut indices = 0..;
    draft.tables.retain(|_| indices.next().is_some_and(|index| !removed.contains(&index)));
    let changed = !left.is_empty();
    left.into_iter().for_each(|(origin, why)| draft.warn(origin, why));
    changed
}

fn remove_from_table(table: &mut DraftTable, key_path: &KeyPath) -> RemovedSettings {
    let key = key_path.key.as_deref();
    if let Some(origin) = table.origin.as_ref()
        && key.is_none_or(|key| ESSENTIAL_KEYS.contains(&key))
    {
        return RemovedSettings::Table(origin.clone());
    }
    let at = table.entries.iter().position(|entry| Some(entry.key) == key);
    let Some(at) = at else {
        return RemovedSettings::Values(Vec::new());
    };
    let entry = &mut table.entries[at];
    if let Some(origin) = table.origin.as_ref().filter(|_| entry.items().is_empty()) {
        return RemovedSettings::Table(origin.clone());
    }
    let element = key_path.element.filter(|element| *element < entry.items().len());
    let origins: Vec<SourceLocation> = match element {
        Some(element) => entry.items()[element].origin.clone().into_iter().collect(),
        None => entry.items().iter().filter_map(|item| item.origin.clone()).collect(),
    };
    if !origins.is_empty() {
        match (&mut entry.setting, element) {
            (ValueOrList::List(items), Some(element)) => drop(items.remove(element)),
            _ => drop(table.entries.remove(at)),
        }
    }
    RemovedSettings::Values(origins)
}

/// Parses an error's key, such as `ppp.mru`, `user[2].password`, `pool[0].prefixes[3]` or `lac[1]`. Returns
/// `None` if the error is about a missing section.
fn key_path(path: &str) -> Option<KeyPath> {
    let indexed = |part: &str| match part.split_once('[') {
        None => Some((part.to_owned(), None)),
        Some((name, rest)) => Some((name.to_owned(), Some(rest.strip_suffix(']')?.parse().ok()?))),
    };
    let (section, rest) = path.split_once('.').unwrap_or((path, ""));
    let (section, table) = indexed(section)?;
    let (key, element) = match rest {
        "" if table.is_none() => return None,
        "" => (None, None),
        key => indexed(key).map(|(key, element)| (Some(key), element))?,
    };
    Some(KeyPath { section, table: table.unwrap_or(0), key, element })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_paths_of_errors_are_parsed() {
        let key_path = |path| {
            key_path(path).map(|key_path| (key_path.section, key_path.table, key_path.key, key_path.element))
        };
        let found = |section: &str, table, key: &str, element| {
            let key = (!key.is_empty()).then(|| key.to_owned());
            Some((section.to_owned(), table, key, element))
        };
        assert_eq!(key_path("ppp.mru"), found("ppp", 0, "mru", None));
        assert_eq!(key_path("user[2].password"), found("user", 2, "password", None));
        assert_eq!(key_path("pool[1].prefixes[3]"), found("pool", 1, "prefixes", Some(3)));
        assert_eq!(key_path("lac[1]"), found("lac", 1, "", None));
        assert_eq!(key_path("user"), None);
        assert_eq!(key_path(""), None);
    }
}
