//! Reads values from the file and the environment, and collects all errors.
//!
//! The `config` crate merges the two sources, and the origin of a value tells them apart. Types in the file
//! are strict: `mru = "1492"` is an error. The environment has only strings, so they are converted, and
//! commas separate the items of a list. A key that remains after a section has been read is unknown.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::{Map, Value, ValueKind};

use super::line_numbers::{LineNumbers, join};
use super::secret_file::SecretFileAccess;
use crate::Secret;
use crate::error::{Location, ValidationError};
use crate::keys::{DeclaredSection, KeyInfo, KeyValueType};
use crate::values::duration;

/// The error message for a missing required key.
pub(crate) const MISSING: &str = "is missing";

/// Tracks where the configuration's values come from, and collects the errors.
#[derive(Debug)]
pub struct Reader {
    file: PathBuf,
    /// Environment variables by the key that they set.
    variables: BTreeMap<String, String>,
    secrets: SecretFileAccess,
    secrets_read: RefCell<Vec<PathBuf>>,
    /// The error messages by key. Each key has at most one.
    mistakes: RefCell<BTreeMap<String, String>>,
}

/// One TOML table that is being read, and the keys that have been requested from it.
#[derive(Debug)]
pub(crate) struct Section<'r> {
    reader: &'r Reader,
    path: String,
    values: Map<String, Value>,
    known: Vec<&'static str>,
    /// The known keys that had a value.
    given: Vec<&'static str>,
    /// The keys in the tables that [`Self::section`] has returned, as `section.key`.
    nested: Vec<String>,
}

/// A type that can be parsed from a single value. An error message describes the valid values, without naming
/// the key.
pub(crate) trait Scalar: Sized {
    /// How the manual and the chart's schema describe the values.
    const KIND: KeyValueType = KeyValueType::Text;

    /// Converts a value.
    fn from_raw(raw: &RawValue) -> Result<Self, String>;

    /// How a reload reports the value, if the `Debug` output is not suitable.
    fn show(&self) -> Option<String> {
        None
    }
}

/// An unparsed value, and whether it comes from the environment.
#[derive(Debug)]
pub(crate) struct RawValue {
    kind: ValueKind,
    from_environment: bool,
}

impl Reader {
    /// `variables` maps each overridden key to the name of its environment variable.
    pub fn new(file: PathBuf, variables: BTreeMap<String, String>, secrets: SecretFileAccess) -> Self {
        Self { file, variables, secrets, secrets_read: RefCell::default(), mistakes: RefCell::default() }
    }

    /// Whether any error has been recorded.
    pub(crate) fn has_errors(&self) -> bool {
        !self.mistakes.borrow().is_empty()
    }

    /// Discards the "is missing" error of `key`, because the key is present but misspelt.
    fn found_misspelt(&self, key: &str) {
        let mut errors = self.mistakes.borrow_mut();
        if errors.get(key).is_some_and(|text| text.starts_with(MISSING)) {
            errors.remove(key);
        }
    }

    /// Whether `key`, or an element of its list, already has an error.
    pub fn is_wrong(&self, key: &str) -> bool {
        let (wrong, element) = (self.mistakes.borrow(), format!("{key}["));
        let first = wrong.range(element.clone()..).next();
        wrong.contains_key(key) || first.is_some_and(|(first, _)| first.starts_with(&element))
    }

    /// Records an error for `key`, unless it already has one. An invalid value is discarded, so later checks
    /// would wrongly report it as missing.
    pub fn mistake(&self, key: &str, text: impl Into<String>) {
        if !self.is_wrong(key) {
            self.mistakes.borrow_mut().insert(key.to_owned(), text.into());
        }
    }

    /// Returns all errors: first those in the file, sorted by line, then those in the environment.
    pub(crate) fn into_errors(self, lines: &LineNumbers) -> Vec<ValidationError> {
        let placed =
            |(key, text): (String, String)| ValidationError { place: self.place(lines, &key), key, text };
        let mut errors: Vec<ValidationError> = self.mistakes.take().into_iter().map(placed).collect();
        errors.sort_by(|a, b| (&a.place, &a.key).cmp(&(&b.place, &b.key)));
        errors
    }

    fn place(&self, lines: &LineNumbers, key: &str) -> Location {
        let whole = key.split('[').next().unwrap_or(key);
        match self.variables.get(key).or_else(|| self.variables.get(whole)) {
            Some(variable) => Location::Environment(variable.clone()),
            None => Location::File { path: self.file.clone(), line: lines.line(key) },
        }
    }
}

impl<'r> Section<'r> {
    /// Creates the section for the file's top-level table.
    pub(crate) fn root(reader: &'r Reader, values: Map<String, Value>) -> Self {
        Self::new(reader, String::new(), values)
    }

    fn new(reader: &'r Reader, path: String, values: Map<String, Value>) -> Self {
        Self { reader, path, values, known: Vec::new(), given: Vec::new(), nested: Vec::new() }
    }

    /// Calls `read` with a section that belongs to no file, to obtain defaults. The section is empty, or has one
    /// key whose value is written as in an environment variable.
    pub(crate) fn detached<T>(entry: Option<(&str, &str)>, read: impl FnOnce(Section<'_>) -> T) -> T {
        let reader = Reader::new(PathBuf::new(), BTreeMap::new(), SecretFileAccess::Unread);
        let value = |(key, text): (&str, &str)| (key.to_owned(), Value::new(Some(&String::new()), text));
        let result = read(Section::root(&reader, entry.into_iter().map(value).collect()));
        assert!(!reader.has_errors(), "a default is invalid: {:?}", reader.mistakes);
        result
    }

    /// Reads the declared keys, and reports unknown ones.
    pub(crate) fn read<T: DeclaredSection>(self) -> T {
        self.read_with(|_, _| {})
    }

    /// As [`Self::read`]. `rules` checks the keys against each other, and sets defaults that depend on other keys.
    pub(crate) fn read_with<T: DeclaredSection>(mut self, rules: impl FnOnce(&mut T, &Self)) -> T {
        let mut value = T::declaration().read(&mut self);
        rules(&mut value, &self);
        if !self.values.is_empty() {
            self.known = in_hint_order(&T::declaration().describe());
        }
        self.finish();
        value
    }

    /// Whether secret files are really read. If not, each file's path stands in for its secret.
    pub(crate) fn reads_secret_files(&self) -> bool {
        matches!(self.reader.secrets, SecretFileAccess::Below(_))
    }

    /// The path of `key` in this table.
    pub(crate) fn path_of(&self, key: &str) -> String {
        join(&self.path, key)
    }

    /// Reads a secret from a file.
    pub(crate) fn secret_from_file(&self, path: &Path) -> Result<Secret, String> {
        let (whole, secret) = self.reader.secrets.read(path);
        self.reader.secrets_read.borrow_mut().push(whole);
        secret
    }

    /// The files that secrets were read from so far.
    pub(crate) fn files_read(&self) -> Vec<PathBuf> {
        self.reader.secrets_read.borrow().clone()
    }

    /// Records an error for a key of this table.
    pub(crate) fn add_error(&self, key: &str, text: impl Into<String>) {
        self.reader.mistake(&self.path_of(key), text);
    }

    /// Records an error at a key of this table, and discards an earlier error at that key.
    pub(crate) fn replace_error(&self, key: &str, text: &str) {
        self.reader.mistakes.borrow_mut().insert(self.path_of(key), text.to_owned());
    }

    /// Whether the file or the environment has the key, even with an invalid value.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.values.contains_key(key) || self.given.contains(&key)
    }

    /// Whether the field of a key that has been read holds the operator's value, and not the default.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.has(key) && !self.reader.mistakes.borrow().contains_key(&self.path_of(key))
    }

    /// Returns the value of `key` if an environment variable sets it.
    pub(crate) fn variable(&self, key: &str) -> Option<String> {
        let value = self.values.get(key).filter(|value| value.origin().is_some())?;
        value.clone().into_string().ok()
    }

    /// Marks a key as read, because the caller has handled it separately.
    pub(crate) fn skip(&mut self, key: &'static str) {
        let _ = self.take(key);
    }

    /// Returns the table `[key]`, or an empty table if it is absent.
    pub(crate) fn section(&mut self, key: &'static str) -> Section<'r> {
        let values = match self.take(key).map(|value| value.kind) {
            None => Map::new(),
            Some(ValueKind::Table(values)) => values,
            Some(other) => {
                self.add_error(key, format!("must be a section, [{key}], not {}", kind_name(&other)));
                Map::new()
            }
        };
        self.nested.extend(values.keys().map(|inner| join(key, inner)));
        Section::new(self.reader, self.path_of(key), values)
    }

    /// Whether `section.key` had a value in a table that has been read.
    pub(crate) fn is_given(&self, path: &str) -> bool {
        self.nested.iter().any(|known| known == path)
    }

    /// Reads `[key]` if it exists.
    pub(crate) fn optional_section<T: DeclaredSection>(&mut self, key: &'static str) -> Option<T> {
        let section = self.section(key);
        self.has(key).then(|| section.read())
    }

    /// Reads each `[[key]]`.
    pub(crate) fn each<T: DeclaredSection>(
        &mut self,
        key: &'static str,
        rules: fn(&mut T, &Section<'_>),
    ) -> Vec<T> {
        self.sections(key).into_iter().map(|section| section.read_with(rules)).collect()
    }

    /// Returns the tables `[[key]]` in file order.
    pub(crate) fn sections(&mut self, key: &'static str) -> Vec<Section<'r>> {
        let values = match self.take(key).map(|value| value.kind) {
            None => Vec::new(),
            Some(ValueKind::Array(values)) => values,
            Some(other) => {
                self.add_error(key, format!("must be written as [[{key}]], not as {}", kind_name(&other)));
                Vec::new()
            }
        };
        let mut sections = Vec::new();
        for (index, value) in values.into_iter().enumerate() {
            let path = format!("{}[{index}]", self.path_of(key));
            match value.kind {
                ValueKind::Table(values) => sections.push(Section::new(self.reader, path, values)),
                other => self.reader.mistake(&path, format!("must be a table, not {}", kind_name(&other))),
            }
        }
        sections
    }

    /// Reads a value. Returns `None` if it is missing or invalid.
    pub(crate) fn optional<T: Scalar>(&mut self, key: &'static str) -> Option<T> {
        let value = self.take(key)?;
        self.convert(&self.path_of(key), value)
    }

    /// Reads a number within `range`. Returns `None` if it is missing or invalid.
    pub(crate) fn number<T>(&mut self, key: &'static str, range: RangeInclusive<T>) -> Option<T>
    where
        T: TryFrom<i64> + PartialOrd + Display,
    {
        let number: i64 = self.optional(key)?;
        match T::try_from(number) {
            Ok(value) if range.contains(&value) => Some(value),
            _ => {
                let (low, high) = range.into_inner();
                self.add_error(key, format!("{number} is out of range: {low} to {high}"));
                None
            }
        }
    }

    /// Reads a duration within `range`. Returns `None` if it is missing or invalid.
    pub(crate) fn duration(
        &mut self,
        key: &'static str,
        range: RangeInclusive<Duration>,
    ) -> Option<Duration> {
        let limits = || [*range.start(), *range.end()].map(duration::format).join(" to ");
        let value = self.take(key)?;
        let error = match value.kind {
            ValueKind::I64(number) => {
                let fits = |text: &String| duration::parse(text).is_ok_and(|value| range.contains(&value));
                let offers = ["s", "ms"].map(|unit| format!("{number}{unit}")).into_iter().filter(fits);
                match Vec::from_iter(offers.map(|text| format!("\"{text}\""))).join(" or ") {
                    none if none.is_empty() => format!("needs a unit, and must be from {}", limits()),
                    offers => format!("needs a unit: {offers}"),
                }
            }
            _ => match self.convert(&self.path_of(key), value)? {
                value if range.contains(&value) => return Some(value),
                value => format!("{} is out of range: {}", duration::format(value), limits()),
            },
        };
        self.add_error(key, error);
        None
    }

    /// Reads a list, and omits invalid elements. Returns `None` if the key is missing or not a list.
    pub(crate) fn list<T: Scalar>(&mut self, key: &'static str) -> Option<Vec<T>> {
        let value = self.take(key)?;
        let elements = match value.kind {
            ValueKind::Array(elements) => elements,
            ValueKind::String(ref text) if value.origin().is_some() => {
                let origin = value.origin().map(str::to_owned);
                let element = |text: &str| Value::new(origin.as_ref(), text.trim().to_owned());
                text.split(',').filter(|text| !text.trim().is_empty()).map(element).collect()
            }
            other => {
                self.add_error(key, format!("must be a list, [...], not {}", kind_name(&other)));
                return None;
            }
        };
        let path = self.path_of(key);
        let convert = |(index, value)| self.convert(&format!("{path}[{index}]"), value);
        Some(elements.into_iter().enumerate().filter_map(convert).collect())
    }

    /// Reports the remaining keys as unknown. Call it after all known keys have been read.
    pub(crate) fn finish(self) {
        for (key, value) in &self.values {
            let likely = self
                .known
                .iter()
                .map(|known| (strsim::damerau_levenshtein(key, known), known))
                .min()
                .filter(|(distance, known)| *distance <= 1 + known.len() / 3);
            let hint = match likely {
                _ if self.path.is_empty() && !is_section(value) => {
                    "is outside any section; move it below the header of its section".to_owned()
                }
                Some((_, known)) => {
                    self.reader.found_misspelt(&self.path_of(known));
                    format!("unknown key; did you mean \"{known}\"?")
                }
                None if self.known.is_empty() => "unknown key".to_owned(),
                None => format!("unknown key; valid keys: {}", self.known.join(", ")),
            };
            self.add_error(key, hint);
        }
    }

    fn take(&mut self, key: &'static str) -> Option<Value> {
        self.known.push(key);
        self.values.remove(key).inspect(|_| self.given.push(key))
    }

    fn convert<T: Scalar>(&self, path: &str, value: Value) -> Option<T> {
        let from_environment = value.origin().is_some();
        let result = T::from_raw(&RawValue { kind: value.kind, from_environment });
        result.map_err(|text| self.reader.mistake(path, text)).ok()
    }
}

impl RawValue {
    /// Returns the value if it is a TOML integer. Strings are not converted.
    pub(crate) fn whole_number(&self) -> Option<i64> {
        match self.kind {
            ValueKind::I64(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the value if it is a string, and an error message otherwise.
    pub(crate) fn text(&self) -> Result<&str, String> {
        match &self.kind {
            ValueKind::String(text) => Ok(text),
            other => Err(format!("must be a string, \"...\", not {}", kind_name(other))),
        }
    }
}

impl Scalar for String {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        raw.text().map(str::to_owned)
    }

    fn show(&self) -> Option<String> {
        Some(self.clone())
    }
}

impl Scalar for bool {
    const KIND: KeyValueType = KeyValueType::Boolean;

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match &raw.kind {
            ValueKind::Boolean(value) => Ok(*value),
            ValueKind::String(text) if raw.from_environment => {
                text.parse().map_err(|_| format!("must be true or false, not \"{text}\""))
            }
            other => Err(format!("must be true or false, not {}", kind_name(other))),
        }
    }
}

impl Scalar for i64 {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match &raw.kind {
            ValueKind::I64(value) => Ok(*value),
            ValueKind::String(text) if raw.from_environment => {
                text.trim().parse().map_err(|_| format!("must be a whole number, not \"{text}\""))
            }
            other => Err(format!("must be a whole number, not {}", kind_name(other))),
        }
    }
}

impl Scalar for Duration {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match &raw.kind {
            ValueKind::String(text) => duration::parse(text),
            other => Err(format!("must be a duration such as \"60s\", not {}", kind_name(other))),
        }
    }
}

fn in_hint_order(keys: &[&KeyInfo]) -> Vec<&'static str> {
    let mut names: Vec<&str> = keys.iter().map(|key| key.name).collect();
    for key in keys {
        let Some(other) = key.listed_after else { continue };
        names.retain(|name| *name != key.name);
        let position = names.iter().position(|name| *name == other);
        names.insert(position.expect("listed_after names a key") + 1, key.name);
    }
    names
}

fn is_section(value: &Value) -> bool {
    matches!(value.kind, ValueKind::Table(_) | ValueKind::Array(_))
}

fn kind_name(kind: &ValueKind) -> &'static str {
    match kind {
        ValueKind::Nil => "an empty value",
        ValueKind::Boolean(_) => "a boolean",
        ValueKind::I64(_) | ValueKind::I128(_) | ValueKind::U64(_) | ValueKind::U128(_) => "a whole number",
        ValueKind::Float(_) => "a decimal number",
        ValueKind::String(_) => "a string",
        ValueKind::Table(_) => "a table",
        ValueKind::Array(_) => "a list",
    }
}
