//! The Holdfast configuration that an import is building. Each value records its line in the old file, so that a
//! rejected value can be reported with that line.

use toml_edit::Value;

use super::notes::{Kind, Left};
use super::source::Origin;

/// Sections in the order in which they are written; those marked are lists of tables.
pub const SECTIONS: [(&str, bool); 18] = [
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
pub struct Item {
    /// As TOML has it.
    pub value: Value,
    /// `None`: it is ours, and stays whatever the check says.
    pub origin: Option<Origin>,
}

/// What a key is set to.
#[derive(Clone, Debug)]
pub enum Setting {
    /// `key = value`
    One(Item),
    /// `key = [value, value]`
    List(Vec<Item>),
}

/// A key with its setting.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its name.
    pub key: &'static str,
    /// What it is set to.
    pub setting: Setting,
    /// Stands above it as a comment.
    pub remark: Option<String>,
}

/// A section, or one table of a list.
#[derive(Clone, Debug)]
pub struct DraftTable {
    /// Its name.
    pub section: &'static str,
    /// Its keys, in the order in which they were set.
    pub entries: Vec<Entry>,
    /// Where it comes from as a whole. Such a table goes when a key is refused without which it makes no sense.
    pub origin: Option<Origin>,
    /// Stands above it as a comment.
    pub remark: Option<String>,
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    /// In no particular order, but that of a list's tables.
    pub tables: Vec<DraftTable>,
    left: Vec<Left>,
    /// Sections that are written as comments, ready to be used.
    pub suggestions: Vec<String>,
}

impl Item {
    /// A value of the old file.
    pub fn new(value: impl Into<Value>, origin: Origin) -> Self {
        Self {
            value: value.into(),
            origin: Some(origin),
        }
    }

    /// One of ours.
    pub fn own(value: impl Into<Value>) -> Self {
        Self {
            value: value.into(),
            origin: None,
        }
    }
}

impl DraftTable {
    /// An empty one.
    pub fn new(section: &'static str, origin: Option<Origin>) -> Self {
        Self {
            section,
            entries: Vec::new(),
            origin,
            remark: None,
        }
    }

    /// Sets a key, in the place of what it was set to.
    pub fn set(&mut self, key: &'static str, item: Item) -> &mut Entry {
        self.entry(key, Setting::One(item))
    }

    /// Sets a key to a list.
    pub fn list(&mut self, key: &'static str, items: Vec<Item>) -> &mut Entry {
        self.entry(key, Setting::List(items))
    }

    /// What a key is set to.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    /// The text that a key is set to.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.items().first()?.value.as_str()
    }

    fn entry(&mut self, key: &'static str, setting: Setting) -> &mut Entry {
        self.entries.retain(|entry| entry.key != key);
        self.entries.push(Entry {
            key,
            setting,
            remark: None,
        });
        self.entries.last_mut().expect("just pushed")
    }
}

impl Entry {
    /// Puts a comment above it.
    pub fn remark(&mut self, text: impl Into<String>) {
        self.remark = Some(text.into());
    }

    /// All values with their origins.
    pub fn items(&self) -> &[Item] {
        match &self.setting {
            Setting::One(item) => std::slice::from_ref(item),
            Setting::List(items) => items,
        }
    }
}

impl Draft {
    /// A section that exists once.
    pub fn section(&mut self, section: &'static str) -> &mut DraftTable {
        let place = self.tables.iter().position(|table| table.section == section);
        let place = place.unwrap_or_else(|| {
            self.tables.push(DraftTable::new(section, None));
            self.tables.len() - 1
        });
        &mut self.tables[place]
    }

    /// One more table of a list.
    pub fn add(&mut self, table: DraftTable) {
        self.tables.push(table);
    }

    /// The tables of a section in their order.
    pub fn all(&self, section: &'static str) -> impl Iterator<Item = &DraftTable> {
        self.tables.iter().filter(move |table| table.section == section)
    }

    /// Notes a line that is not carried over, or only in part, where subscribers and billing do not notice.
    pub fn leave(&mut self, origin: Origin, why: impl Into<String>) {
        let (kind, why) = (Kind::Unused, why.into());
        self.left.push(Left { kind, origin, why });
    }

    /// Notes a difference that subscribers, RADIUS servers or billing can notice. These notes are shown first.
    pub fn warn(&mut self, origin: Origin, why: impl Into<String>) {
        let (kind, why) = (Kind::Change, why.into());
        self.left.push(Left { kind, origin, why });
    }

    /// What was left out so far.
    pub fn left(&self) -> &[Left] {
        &self.left
    }

    /// Puts it in the order of the files.
    pub fn sort_left(&mut self) {
        self.left.sort();
        self.left.dedup();
    }

    /// The same, for good.
    pub fn into_left(self) -> Vec<Left> {
        self.left
    }

    /// What cannot be the same in two LNSs that run side by side.
    pub fn beside(&self) -> Vec<String> {
        let has = |section: &'static str, keys: &[&str]| {
            self.all(section)
                .any(|table| keys.iter().any(|key| table.get(key).is_some()))
        };
        let texts = [
            (
                has("node", &["listen"]),
                "[node] listen: use an address of this host that the LACs can reach",
            ),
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
        let wanted = texts.into_iter().filter(|(is_there, _)| *is_there);
        wanted.map(|(_, text)| text.to_owned()).collect()
    }
}
