//! Rewrites a configuration for a support bundle, without secrets and by default without personal data.
//!
//! The result is built from the known keys, and nothing else is copied: no comment, no unknown name, and no error
//! message, because any of them can quote a secret. The configuration need not be valid.

mod disclosure;
mod syntax_recovery;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use holdfast_cluster::NodeId;
use holdfast_telemetry::redaction::{PersonalData, WITHHELD};
use toml_edit::{Item, Table, TableLike, Value};

use crate::keys::Disclosure;
use crate::keys::{KeyInfo, KeyValueType};
use crate::load::{key_of, overrides, read_text};
use crate::sections::anycast::BIRD_SOCKET;
use crate::sections::{SECTIONS, SectionInfo};
use crate::{Config, LoadError, Location, NodeConfig, ReloadDiff, STANDARD_SOCKET, ValidationError, dev};

/// The entries of one repeated section, and the errors, that are shown. The result says how many there are.
const ENTRIES_MAX: usize = 1_000;
const FROM_ENVIRONMENT: &str = " # from the environment";

/// The readable parts of a configuration file, with the overrides from the environment.
pub struct LenientConfig {
    file: Table,
    /// The values of the environment, by `section.key`.
    overrides: BTreeMap<String, String>,
    syntax_error_lines: Vec<usize>,
    errors: Vec<ValidationError>,
}

impl LenientConfig {
    /// Reads the file and this process's environment, but no file that they name. The error quotes no content.
    pub fn load(file: &Path) -> Result<Self, String> {
        match read_text(file) {
            Ok(text) => Ok(Self::parse(&text, crate::environment().collect())),
            Err(LoadError::Read { source, .. }) => Err(format!("cannot read {}: {source}", file.display())),
            Err(LoadError::Mistakes(_)) => {
                Err(format!("{} is too large or is not UTF-8 text; run \"holdfast check\"", file.display()))
            }
        }
    }

    /// The built-in settings of `holdfast run --dev`.
    pub fn dev() -> Self {
        Self::parse(dev::TEXT, crate::environment().collect())
    }

    fn parse(text: &str, environment: Vec<(String, String)>) -> Self {
        let recovered = syntax_recovery::parse(text);
        let errors = match Config::parse(Path::new(""), &recovered.text, environment.clone()) {
            Err(LoadError::Mistakes(errors)) => errors,
            Ok(_) | Err(LoadError::Read { .. }) => Vec::new(),
        };
        let variables = overrides(environment).0.into_iter();
        Self {
            file: recovered.table,
            overrides: variables.map(|(name, value)| (key_of(&name), value)).collect(),
            syntax_error_lines: recovered.error_lines,
            errors,
        }
    }

    pub fn socket(&self) -> PathBuf {
        self.path("api", "socket").unwrap_or_else(|| STANDARD_SOCKET.into())
    }

    /// A valid configuration that has only this one's data directory and `[history]`, to read stored data with.
    pub fn storage(&self) -> Config {
        let section = leading_section("history").expect("the section exists");
        let history = self.section(section, &BTreeSet::new(), PersonalData::Withheld);
        let readable = Vec::from_iter(history.into_iter().filter(|line| !line.contains(WITHHELD)));
        let parse = |more: &str| Config::parse(Path::new(""), &[dev::TEXT, more].concat(), []);
        let config = parse(&readable.join("\n")).or_else(|_| parse(""));
        let mut config = config.expect("the built-in settings are valid");
        config.node.data_dir = self.path("node", "data_dir").unwrap_or(config.node.data_dir);
        config
    }

    /// BIRD's control socket, if the node uses BIRD.
    pub fn bird_socket(&self) -> Option<PathBuf> {
        let standard = || self.value("anycast", "neighbours").map(|_| BIRD_SOCKET.into());
        self.path("anycast", "bird_socket").or_else(standard)
    }

    pub fn node(&self) -> NodeId {
        let id = self.value("node", "id").as_ref().and_then(node_id);
        id.unwrap_or_else(|| NodeConfig::default().id)
    }

    pub fn members(&self) -> Vec<NodeId> {
        let members = self.entries("member").into_iter();
        members.filter_map(|member| node_id(member.get("id")?.as_value()?)).collect()
    }

    /// Returns the configuration as TOML, with the locations of its errors as comments.
    pub fn redacted(&self, personal: PersonalData) -> String {
        let mut lines = vec!["# Comments, unknown keys and secrets were removed.".to_owned()];
        let syntax = self.syntax_error_lines.iter();
        lines.extend(syntax.map(|line| format!("# Error in line {line}: not valid TOML")));
        lines.extend(self.errors.iter().take(ENTRIES_MAX).map(describe_error));
        if self.errors.len() > ENTRIES_MAX {
            lines.push(format!("# There are {} errors in all.", self.errors.len()));
        }
        let invalid = self.errors.iter().map(|error| without_index(&error.key)).collect();
        for section in SECTIONS {
            lines.extend(self.section(section, &invalid, personal));
        }
        lines.join("\n") + "\n"
    }

    fn section(
        &self,
        section: &SectionInfo,
        invalid: &BTreeSet<&str>,
        personal: PersonalData,
    ) -> Vec<String> {
        let (name, keys, empty) = (section.name, (section.keys)(), Table::new());
        let (mut lines, mut entries) = (Vec::new(), self.entries(name));
        if entries.is_empty() && self.overrides.keys().any(|key| key.split('.').next() == Some(name)) {
            entries.push(&empty);
        }
        let shown = match (name, personal) {
            ("user", PersonalData::Withheld) => 0,
            _ => ENTRIES_MAX,
        };
        if entries.len() > shown {
            lines.push(format!("\n# {}: {shown} of {} shown", section.header(), entries.len()));
        }
        for (index, entry) in entries.into_iter().take(shown).enumerate() {
            lines.push(format!("\n{}", section.header()));
            for key in &keys {
                let path = match section.is_list {
                    true => format!("{name}[{index}].{}", key.name),
                    false => format!("{name}.{}", key.name),
                };
                let (value, remark) = match (self.overrides.get(&path), entry.get(key.name)) {
                    (Some(text), _) if key.is_list => {
                        (text.split(',').map(str::trim).collect(), FROM_ENVIRONMENT)
                    }
                    (Some(text), _) => (typed(key, text), FROM_ENVIRONMENT),
                    (None, Some(item)) => (item.as_value().cloned().unwrap_or_else(|| WITHHELD.into()), ""),
                    (None, None) => continue,
                };
                // The keys of a malformed section were not validated.
                let is_valid = !invalid.contains(path.as_str()) && !invalid.contains(name);
                let disclosure = key.disclosure.unwrap_or(Disclosure::Secret);
                let value = disclosure.apply(key, &value, is_valid, personal);
                lines.push(format!("{} = {value}{remark}", key.name));
            }
        }
        lines
    }

    fn entries(&self, section: &str) -> Vec<&dyn TableLike> {
        match self.file.get(section) {
            Some(Item::ArrayOfTables(tables)) => tables.iter().map(|table| table as _).collect(),
            Some(Item::Value(Value::Array(items))) => {
                items.iter().map_while(|item| Some(item.as_inline_table()? as _)).collect()
            }
            item => Vec::from_iter(item.and_then(Item::as_table_like)),
        }
    }

    fn value(&self, section: &str, key: &str) -> Option<Value> {
        let overridden = self.overrides.get(&format!("{section}.{key}")).map(Value::from);
        overridden.or_else(|| self.file.get(section)?.get(key)?.as_value().cloned())
    }

    fn path(&self, section: &str, key: &str) -> Option<PathBuf> {
        Some(PathBuf::from(self.value(section, key)?.as_str()?)).filter(|path| path.is_absolute())
    }
}

impl std::fmt::Debug for LenientConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LenientConfig").finish_non_exhaustive()
    }
}

impl ReloadDiff {
    /// The sections that differ. Unlike the sentences of the report, these name no user.
    pub fn sections(&self) -> BTreeSet<&'static str> {
        let changes = self.applied.iter().chain(&self.needs_restart);
        changes.map(|change| leading_section(change).map_or("other", |section| section.name)).collect()
    }
}

/// Gives the value of an environment variable the type that it would have in the file.
fn typed(key: &KeyInfo, text: &str) -> Value {
    match key.kind {
        KeyValueType::Boolean | KeyValueType::Number(..) => text.parse().unwrap_or_else(|_| text.into()),
        _ => text.into(),
    }
}

fn describe_error(error: &ValidationError) -> String {
    let place = match error.place {
        Location::File { line: Some(line), .. } => format!("line {line}"),
        Location::File { line: None, .. } => "the file".to_owned(),
        Location::Environment(_) => "the environment".to_owned(),
    };
    let Some(section) = leading_section(&error.key) else {
        return format!("# Error in {place}: unknown section");
    };
    let key = without_index(&error.key).split_once('.').map_or("", |(_, name)| {
        let known = (section.keys)().into_iter().find(|key| key.name == name);
        known.map_or("has an unknown key", |key| key.name)
    });
    format!("# Error in {place}: {} {key}", section.header())
}

fn leading_section(text: &str) -> Option<&'static SectionInfo> {
    let name = text.split(['.', '[', ' ', ':']).next()?;
    SECTIONS.iter().find(|section| section.name == name)
}

/// Turns the path of a list's item, such as `ppp.dns[1]`, into the path of the list.
fn without_index(path: &str) -> &str {
    let list = path.strip_suffix(']').and_then(|path| path.rsplit_once('['));
    list.map_or(path, |(list, _)| list)
}

fn node_id(value: &Value) -> Option<NodeId> {
    let id = value.as_integer().or_else(|| value.as_str()?.parse().ok())?;
    id.try_into().ok().map(NodeId::new)
}
