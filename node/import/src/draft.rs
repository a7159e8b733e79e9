//! The Holdfast configuration that an import is building. Each value records its line in the old file, so that a
//! rejected value can be reported with that line.

use toml_edit::Value;

use super::notes::{ImportNote, NoteSeverity};
use super::source::SourceLocation;

/// The sections in output order. The flag is true for an array of tables.
pub(crate) const SECTIONS: [(&str, bool); 18] = [
    ("node", false),
    ("tun", false),
    ("l2tp", false),
    ("ppp", false),
    ("login", false),
    ("aaa", false),
    ("radius", true),
    ("rate_attribute", true),
    ("accounting", false),
    ("coa", false),
    ("coa_client", true),
    ("pool", true),
    ("lac", true),
    ("forward", true),
    ("policy", true),
    ("filter", true),
    ("user", true),
    ("anycast", false),
];

/// A value, or an element of a list.
#[derive(Clone, Debug)]
pub(crate) struct ValueWithOrigin {
    /// The TOML value.
    pub value: Value,
    /// The line in the old file. `None` for a value that the import generated, which is kept even if
    /// validation rejects it.
    pub origin: Option<SourceLocation>,
}

/// The value of a key.
#[derive(Clone, Debug)]
pub(crate) enum ValueOrList {
    /// `key = value`
    One(ValueWithOrigin),
    /// `key = [value, value]`
    List(Vec<ValueWithOrigin>),
}

/// A key with its setting.
#[derive(Clone, Debug)]
pub(crate) struct DraftKeyValue {
    pub key: &'static str,
    pub setting: ValueOrList,
    /// A comment to write above the key.
    pub remark: Option<String>,
}

/// A TOML table: a `[section]`, or one element of a `[[section]]` array.
#[derive(Clone, Debug)]
pub(crate) struct DraftTable {
    /// The name of the section.
    pub section: &'static str,
    /// The keys, in the order in which they were set.
    pub entries: Vec<DraftKeyValue>,
    /// The line from which the whole table was converted. A table with an origin is removed if validation
    /// rejects one of its essential keys.
    pub origin: Option<SourceLocation>,
    /// A comment to write above the table.
    pub remark: Option<String>,
}

/// The configuration that is being built, and the notes on it.
#[derive(Clone, Debug, Default)]
pub(crate) struct DraftConfig {
    /// The order matters only among the tables of one array.
    pub tables: Vec<DraftTable>,
    left: Vec<ImportNote>,
    /// Sections that are written as comments, ready to be used.
    pub suggestions: Vec<String>,
}

impl ValueWithOrigin {
    /// Creates a value that comes from the old file.
    pub(crate) fn new(value: impl Into<Value>, origin: SourceLocation) -> Self {
        Self { value: value.into(), origin: Some(origin) }
    }

    /// Creates a value that the import generates, without a source line.
    pub(crate) fn own(value: impl Into<Value>) -> Self {
        Self { value: value.into(), origin: None }
    }
}

impl DraftTable {
    /// Creates an empty table.
    pub(crate) fn new(section: &'static str, origin: Option<SourceLocation>) -> Self {
        Self { section, entries: Vec::new(), origin, remark: None }
    }

    /// Sets a key, replacing any previous value.
    pub(crate) fn set(&mut self, key: &'static str, item: ValueWithOrigin) -> &mut DraftKeyValue {
        self.entry(key, ValueOrList::One(item))
    }

    /// Sets a key to a list.
    pub(crate) fn list(&mut self, key: &'static str, items: Vec<ValueWithOrigin>) -> &mut DraftKeyValue {
        self.entry(key, ValueOrList::List(items))
    }

    /// Returns the entry for a key.
    pub(crate) fn get(&self, key: &str) -> Option<&DraftKeyValue> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    /// Returns a key's value as a string.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.items().first()?.value.as_str()
    }

    fn entry(&mut self, key: &'static str, setting: ValueOrList) -> &mut DraftKeyValue {
        self.entries.retain(|entry| entry.key != key);
        self.entries.push(DraftKeyValue { key, setting, remark: None });
        self.entries.last_mut().expect("just pushed")
    }
}

impl DraftKeyValue {
    /// Sets the comment above the key.
    pub(crate) fn remark(&mut self, text: impl Into<String>) {
        self.remark = Some(text.into());
    }

    /// All values with their origins.
    pub(crate) fn items(&self) -> &[ValueWithOrigin] {
        match &self.setting {
            ValueOrList::One(item) => std::slice::from_ref(item),
            ValueOrList::List(items) => items,
        }
    }
}

impl DraftConfig {
    /// Returns a section that occurs only once, and creates it if necessary.
    pub(crate) fn section(&mut self, section: &'static str) -> &mut DraftTable {
        let index = self.tables.iter().position(|table| table.section == section);
        let index = index.unwrap_or_else(|| {
            self.tables.push(DraftTable::new(section, None));
            self.tables.len() - 1
        });
        &mut self.tables[index]
    }

    /// Appends a table to an array of tables.
    pub(crate) fn add(&mut self, table: DraftTable) {
        self.tables.push(table);
    }

    /// The tables of a section in their order.
    pub(crate) fn all(&self, section: &'static str) -> impl Iterator<Item = &DraftTable> {
        self.tables.iter().filter(move |table| table.section == section)
    }

    /// Adds a note on a line that is not converted, or only in part, with no effect on subscribers or
    /// billing.
    pub(crate) fn leave(&mut self, origin: SourceLocation, why: impl Into<String>) {
        let (kind, why) = (NoteSeverity::Unused, why.into());
        self.left.push(ImportNote { kind, origin, why });
    }

    /// Notes a difference that subscribers, RADIUS servers or billing can notice. These notes are shown first.
    pub(crate) fn warn(&mut self, origin: SourceLocation, why: impl Into<String>) {
        let (kind, why) = (NoteSeverity::Change, why.into());
        self.left.push(ImportNote { kind, origin, why });
    }

    /// Returns the notes added so far.
    pub(crate) fn left(&self) -> &[ImportNote] {
        &self.left
    }

    /// Sorts the notes and removes duplicates.
    pub(crate) fn sort_left(&mut self) {
        self.left.sort();
        self.left.dedup();
    }

    /// Consumes the draft and returns its notes.
    pub(crate) fn into_left(self) -> Vec<ImportNote> {
        self.left
    }

    /// Lists the settings that must differ while the old LNS and Holdfast run side by side.
    pub(crate) fn beside(&self) -> Vec<String> {
        let has = |section: &'static str, keys: &[&str]| {
            self.all(section).any(|table| keys.iter().any(|key| table.get(key).is_some()))
        };
        let texts = [
            (has("node", &["listen"]), "[node] listen: use an address of this host that the LACs can reach"),
            (
                has("pool", &["prefixes", "link_prefixes", "delegated_prefixes"]),
                "[[pool]]: use prefixes that the old LNS does not assign",
            ),
            (
                has("aaa", &["nas_identifier", "nas_ip_address"]),
                "[aaa] nas_identifier and nas_ip_address: use different values from the old LNS; otherwise \
                 an Accounting-On from either LNS makes the RADIUS server close the sessions of both",
            ),
        ];
        let wanted = texts.into_iter().filter(|(is_present, _)| *is_present);
        wanted.map(|(_, text)| text.to_owned()).collect()
    }
}
