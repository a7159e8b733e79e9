//! Builds what a support bundle shows of a configuration value.

use holdfast_telemetry::redaction::{PERSONAL, PersonalData, SECRET, WITHHELD, is_address, mask_addresses};
use toml_edit::Value;

use crate::keys::Disclosure::{self, Personal, PersonalAddresses, Secret};
use crate::keys::{KeyInfo, KeyValueType};
use crate::values::duration;

impl Disclosure {
    /// Builds the value to show. It is a new value, because a parsed one carries the comments around it.
    pub(crate) fn apply(self, key: &KeyInfo, value: &Value, is_valid: bool, personal: PersonalData) -> Value {
        let text = match value {
            _ if self == Secret => return SECRET.into(),
            Value::Array(items) => {
                return items.iter().map(|item| self.apply(key, item, is_valid, personal)).collect();
            }
            Value::Boolean(flag) => return (*flag.value()).into(),
            Value::Integer(number) => number.value().to_string(),
            Value::String(text) => text.value().clone(),
            Value::Datetime(time) => time.value().to_string(),
            Value::Float(_) | Value::InlineTable(_) => return WITHHELD.into(),
        };
        match (self, personal) {
            _ if !fits(key, &text, is_valid) => WITHHELD.into(),
            (Personal, PersonalData::Withheld) if text != "*" => PERSONAL.into(),
            (PersonalAddresses, PersonalData::Withheld) => mask_addresses(&text).into(),
            _ => value.as_integer().map_or_else(|| text.into(), Value::from),
        }
    }
}

/// Whether the text is what the key takes. Any other text may be a secret in the wrong line.
fn fits(key: &KeyInfo, text: &str, is_valid: bool) -> bool {
    match key.kind {
        KeyValueType::Boolean => text.parse::<bool>().is_ok(),
        KeyValueType::Choice(words) => words.contains(&text),
        KeyValueType::Number(low, high) => text.parse().is_ok_and(|number| (low..=high).contains(&number)),
        KeyValueType::Duration(..) => duration::parse(text).is_ok(),
        KeyValueType::Address => is_address(text),
        KeyValueType::Text | KeyValueType::OpenChoice(_) | KeyValueType::Rate => {
            is_valid && !text.contains("://") && !text.contains('\n')
        }
    }
}
