//! The metadata of a key, from which the manual and the Helm chart's schema are generated.

use std::time::Duration;

/// The metadata of a configuration key, independent of its Rust type.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyInfo {
    pub name: &'static str,
    /// Markdown, on one line.
    pub description: String,
    /// The kind of the value, or of each item of a list.
    pub kind: KeyValueType,
    pub is_list: bool,
    /// Example values, in the syntax of environment variables.
    pub examples: Vec<&'static str>,
    pub missing: MissingKeyBehaviour,
    pub needs_restart: bool,
    /// The members of a cluster may have different values.
    pub is_per_node: bool,
    /// A key without this counts as a secret, and fails a test.
    pub disclosure: Option<Disclosure>,
    /// The session table's format version in the first release that has the key; 0 if release 0.4.0 has it.
    pub since: u32,
    /// The key that precedes this one in the "valid keys" list of an unknown-key error. `None` keeps the
    /// order of declaration.
    pub listed_after: Option<&'static str>,
}

/// What a support bundle shows of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disclosure {
    Public,
    PersonalAddresses,
    Personal,
    Secret,
}

/// The values that a key accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyValueType {
    #[default]
    Text,
    Boolean,
    /// An integer within these inclusive bounds.
    Number(i64, i64),
    /// A duration within these inclusive bounds.
    Duration(Duration, Duration),
    /// One of these words.
    Choice(&'static [&'static str]),
    /// One of these, or another text of the same form.
    OpenChoice(&'static [&'static str]),
    /// An IP address or a prefix, with or without a port.
    Address,
    /// A number of bit/s with an optional suffix.
    Rate,
}

/// The behaviour when a key is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum MissingKeyBehaviour {
    /// The key is required.
    #[default]
    Error,
    /// The key has this default, written as in an environment variable.
    Value(String),
    /// No single value expresses the default, so the manual describes it in these words.
    Described(&'static str),
}

impl KeyInfo {
    /// Converts a value from the syntax of environment variables to TOML.
    pub(crate) fn to_toml(&self, value: &str) -> String {
        let item = |item: &str| match self.kind {
            KeyValueType::Boolean | KeyValueType::Number(..) => item.to_owned(),
            _ => format!("\"{item}\""),
        };
        if !self.is_list {
            return item(value);
        }
        let items: Vec<String> = value.split_terminator(", ").map(item).collect();
        format!("[{}]", items.join(", "))
    }

    /// Returns the key's choices, or else its examples, in TOML syntax.
    pub(crate) fn named_values(&self) -> Vec<String> {
        let values: &[&str] = match &self.kind {
            KeyValueType::Boolean => &["true", "false"],
            KeyValueType::Choice(choices) | KeyValueType::OpenChoice(choices) => choices,
            _ => &self.examples,
        };
        values.iter().map(|value| self.to_toml(value)).collect()
    }

    /// Returns the minimum and the maximum, formatted as in error messages.
    pub(crate) fn range(&self) -> Option<[String; 2]> {
        match self.kind {
            KeyValueType::Number(low, high) => Some([low.to_string(), high.to_string()]),
            KeyValueType::Duration(low, high) => Some([low, high].map(crate::values::duration::format)),
            _ => None,
        }
    }
}
