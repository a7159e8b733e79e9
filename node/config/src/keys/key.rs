//! The builder functions that declare a configuration key.
//!
//! A declaration starts with a function that selects the values, such as [`number`] or [`list`]. One method
//! then specifies what a missing key means: `default`, `optional`, `unset` or `required`. A key that takes
//! more than fixed words also says what a support bundle shows: `public`, `personal`, `personal_addresses` or
//! `withheld`. The other methods are optional.
//!
//! Defaults and examples are written as in an environment variable: without quotes, and with ", " between the
//! items of a list.

use std::convert::identity;
use std::fmt::{Debug, Display};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::{
    ChangedSetting, Disclosure, KeyDeclaration, KeyInfo, KeyValueType, MissingKeyBehaviour, Visitor,
};
use crate::Secret;
use crate::digest_text::DigestText;
use crate::load::read::{MISSING, Scalar, Section};
use crate::values::BoundedName;

/// The type of a declared field.
pub(crate) trait FieldValue: Clone + PartialEq + Debug + Send + Sync + 'static {}

impl<T: Clone + PartialEq + Debug + Send + Sync + 'static> FieldValue for T {}

/// Reads the key with the given name. The result is `None` if the key is missing or invalid.
type ReadKeyFn<T> = dyn Fn(&mut Section<'_>, &'static str) -> Option<T> + Send + Sync;

/// The declaration of one field.
pub(crate) struct Key<T> {
    /// Usually one key. If several keys make up the field, a reload reports a change under the first.
    keys: Vec<KeyInfo>,
    read: Box<ReadKeyFn<T>>,
    /// Formats a value for the report of a reload.
    show: Box<dyn Fn(&T) -> String + Send + Sync>,
    /// The value of the field if the key is missing or invalid.
    fallback: Option<T>,
    compared_as: Option<fn(&T) -> Vec<u8>>,
}

/// A single value that the field's type parses.
pub(crate) fn value<T: Scalar + FieldValue>() -> Key<T> {
    converted(identity).formatted_with(|value: &T| value.show().unwrap_or_else(|| format!("{value:?}")))
}

/// A single value that the type `S` parses.
pub(crate) fn converted<S: Scalar + 'static, T: FieldValue>(convert: fn(S) -> T) -> Key<T> {
    Key::new(S::KIND, move |s, key| s.optional(key).map(convert))
}

/// A string that the type `S` validates.
pub(crate) fn text<S: Scalar + 'static>(convert: fn(S) -> String) -> Key<String> {
    converted(convert).formatted_with(String::clone)
}

/// A name of at most `BYTES` bytes.
pub(crate) fn name<const BYTES: usize>() -> Key<String> {
    text(|name: BoundedName<BYTES>| name.0)
}

/// A list of values that the type of the field's items parses.
pub(crate) fn list<T: Scalar + FieldValue>() -> Key<Vec<T>> {
    list_of(identity)
}

/// A list of values that the type `S` parses.
pub(crate) fn list_of<S: Scalar + 'static, T: FieldValue>(convert: fn(S) -> T) -> Key<Vec<T>> {
    let key = Key::new(S::KIND, move |s, key| Some(s.list(key)?.into_iter().map(convert).collect()));
    key.with(|key| key.is_list = true)
}

/// A whole number in this range.
pub(crate) fn number<T>(range: RangeInclusive<T>) -> Key<T>
where
    T: FieldValue + Copy + PartialOrd + Display + TryFrom<i64> + TryInto<i64>,
{
    let end = |end: &T| (*end).try_into().ok().expect("a range fits into TOML's integers");
    let kind = KeyValueType::Number(end(range.start()), end(range.end()));
    Key::new(kind, move |s, key| s.number(key, range.clone()))
}

/// A duration with a unit, in this range.
pub(crate) fn duration(range: RangeInclusive<Duration>) -> Key<Duration> {
    let kind = KeyValueType::Duration(*range.start(), *range.end());
    Key::new(kind, move |s, key| s.duration(key, range.clone()))
        .formatted_with(|time| crate::values::duration::format(*time))
}

/// A duration that is written as a number of seconds, in this range.
pub(crate) fn seconds(range: RangeInclusive<u64>) -> Key<Duration> {
    number(range).map(Duration::from_secs).formatted_with(|time| time.as_secs().to_string())
}

/// A secret, and a second key `file_key` that names a file with the secret instead. `what` names the secret in
/// the description of the second key.
pub(crate) fn secret(file_key: &'static str, file_example: &'static str, what: &str) -> Key<Secret> {
    let own_key = file_key.trim_end_matches("_file");
    let mut key = Key::new(KeyValueType::Text, move |s, key| s.secret(key, file_key));
    key.keys.push(KeyInfo {
        name: file_key,
        description: format!("A file that contains the {what}. Use it instead of `{own_key}`."),
        examples: vec![file_example],
        missing: MissingKeyBehaviour::Described("none"),
        listed_after: Some(own_key),
        ..KeyInfo::default()
    });
    key.withheld()
}

/// Several keys that make up one value. `combine` may record errors in the section.
pub(crate) fn combined<S: 'static, T: FieldValue>(
    parts: Box<dyn KeyDeclaration<S>>,
    combine: fn(S, &Section<'_>) -> T,
) -> Key<T> {
    Key {
        keys: parts.describe().into_iter().cloned().collect(),
        ..Key::new(KeyValueType::Text, move |s, _| Some(combine(parts.read(s), s)))
    }
}

/// A field that no key sets. The section's rules function, which runs after all keys are read, fills it in.
pub(crate) fn no_key<T: FieldValue + Default>() -> Box<dyn KeyDeclaration<T>> {
    Box::new(Key { keys: Vec::new(), ..Key::new(KeyValueType::Text, |_, _| Some(T::default())) })
}

impl<T: FieldValue> Key<T> {
    /// Sets the default. It is parsed and validated like a value from the environment.
    pub(crate) fn default(mut self, value: impl Display) -> Self {
        let value = value.to_string();
        self.fallback = Section::detached(Some(("default", &value)), |mut s| (self.read)(&mut s, "default"));
        self.with(|key| key.missing = MissingKeyBehaviour::Value(value))
    }

    /// A missing key is `None`. The manual shows `meaning` as the default.
    pub(crate) fn optional(self, meaning: &'static str) -> Key<Option<T>> {
        let Self { keys, read, show, .. } = self;
        let key = Key { keys, ..Key::new(KeyValueType::Text, move |s, key| read(s, key).map(Some)) };
        key.unset(meaning, None)
            .formatted_with(move |value| value.as_ref().map_or_else(|| "not set".to_owned(), &show))
    }

    /// A missing key gives `value`, which the section's rules function may replace. The manual shows
    /// `meaning` as the default.
    pub(crate) fn unset(mut self, meaning: &'static str, value: T) -> Self {
        self.fallback = Some(value);
        self.with(|key| key.missing = MissingKeyBehaviour::Described(meaning))
    }

    /// A missing key is an error.
    pub(crate) fn required(self) -> Self
    where
        T: Default,
    {
        self.required_or(T::default())
    }

    /// A missing key is an error. The field holds `placeholder` while the other keys are checked.
    pub(crate) fn required_or(self, placeholder: T) -> Self {
        let alternative = self.keys.get(1).map(|key| key.name);
        let read = self.read;
        Self {
            read: Box::new(move |s, key| {
                if !s.has(key) && !alternative.is_some_and(|key| s.has(key)) {
                    s.add_error(key, MISSING);
                }
                read(s, key)
            }),
            fallback: Some(placeholder),
            ..self
        }
    }

    /// A missing key is an error that other code reports, with a more specific message than "is missing".
    pub(crate) fn required_elsewhere(mut self) -> Self
    where
        T: Default,
    {
        self.fallback = Some(T::default());
        self
    }

    /// A changed value takes effect only at the next start of the daemon.
    pub(crate) fn restart(mut self) -> Self {
        self.keys.iter_mut().for_each(|key| key.needs_restart = true);
        self
    }

    /// Members do not compare the value, because it describes the host or its place in the network.
    pub(crate) fn per_node(mut self) -> Self {
        self.keys.iter_mut().for_each(|key| key.is_per_node = true);
        self
    }

    /// Members compare only this part of the value.
    pub(crate) fn compared_as(self, part: fn(&T) -> Vec<u8>) -> Self {
        Self { compared_as: Some(part), ..self }
    }

    /// A support bundle shows the value.
    pub(crate) fn public(self) -> Self {
        self.disclosed(Disclosure::Public)
    }

    /// The value is personal data. A `[[lac]]` can describe one VPN client, and a site or a pseudowire one customer.
    pub(crate) fn personal(self) -> Self {
        self.disclosed(Disclosure::Personal)
    }

    /// The value is public, except for its addresses, which may be those of subscribers.
    pub(crate) fn personal_addresses(self) -> Self {
        self.disclosed(Disclosure::PersonalAddresses)
    }

    /// A support bundle never shows the value. Use this for the path of a secret too, because operators paste the
    /// secret itself there, and for a URL, of which any part can be a credential.
    pub(crate) fn withheld(self) -> Self {
        self.disclosed(Disclosure::Secret)
    }

    /// Records which release added the key, as that release's format version of the session table.
    /// `holdfast check` then lists the key as an obstacle to a rollback.
    pub(crate) fn since(mut self, version: u32) -> Self {
        self.keys.iter_mut().for_each(|key| key.since = version);
        self
    }

    /// Adds an example. A key without a range or choices needs one.
    pub(crate) fn example(self, value: &'static str) -> Self {
        self.with(|key| key.examples.push(value))
    }

    /// Sets the name of the key, if it differs from the name of the field.
    pub(crate) fn named(self, name: &'static str) -> Self {
        self.with(|key| key.name = name)
    }

    /// The manual shows only examples, and the chart's schema accepts any string. Validation is not affected.
    pub(crate) fn described_as_text(self) -> Self {
        self.with(|key| key.kind = KeyValueType::Text)
    }

    /// Places the key after `other` in the "valid keys" list of an unknown-key error.
    pub(crate) fn listed_after(self, other: &'static str) -> Self {
        self.with(|key| key.listed_after = Some(other))
    }

    /// Sets how the report of a reload formats the value.
    pub(crate) fn formatted_with(mut self, show: impl Fn(&T) -> String + Send + Sync + 'static) -> Self {
        self.show = Box::new(show);
        self
    }

    /// Converts the value to the type of the field.
    pub(crate) fn map<U: FieldValue>(self, convert: fn(T) -> U) -> Key<U> {
        let read = self.read;
        Key {
            keys: self.keys,
            fallback: self.fallback.map(convert),
            ..Key::new(KeyValueType::Text, move |s, key| read(s, key).map(convert))
        }
    }

    /// Completes the declaration with the name and the doc comment of its field. Only the macros call this.
    pub(crate) fn for_field(
        mut self,
        field: &'static str,
        comment: &'static str,
    ) -> Box<dyn KeyDeclaration<T>>
    where
        T: DigestText,
    {
        self.compared_as
            .get_or_insert(|value| value.secret_text().unwrap_or_else(|| value.digest_text().into()));
        if let Some(key) = self.keys.first_mut().filter(|key| key.description.is_empty()) {
            let paragraph = comment.lines().map(str::trim).take_while(|line| !line.is_empty());
            key.description = paragraph.collect::<Vec<_>>().join(" ");
            if key.name.is_empty() {
                key.name = field;
            }
        }
        Box::new(self)
    }

    fn new(
        kind: KeyValueType,
        read: impl Fn(&mut Section<'_>, &'static str) -> Option<T> + Send + Sync + 'static,
    ) -> Self {
        let key = Self {
            keys: vec![KeyInfo::default()],
            read: Box::new(read),
            show: Box::new(|value| format!("{value:?}")),
            fallback: None,
            compared_as: None,
        };
        let has_fixed_words = matches!(kind, KeyValueType::Boolean | KeyValueType::Choice(_));
        key.with(|key| (key.kind, key.disclosure) = (kind, has_fixed_words.then_some(Disclosure::Public)))
    }

    fn disclosed(mut self, disclosure: Disclosure) -> Self {
        self.keys.iter_mut().for_each(|key| key.disclosure = Some(disclosure));
        self
    }

    fn with(mut self, change: impl FnOnce(&mut KeyInfo)) -> Self {
        change(&mut self.keys[0]);
        self
    }
}

impl<T: FieldValue> KeyDeclaration<T> for Key<T> {
    fn read(&self, s: &mut Section<'_>) -> T {
        let name = self.keys.first().map_or("", |key| key.name);
        let value = (self.read)(s, name).or_else(|| self.fallback.clone());
        value.expect("each declaration says what a missing key means")
    }

    fn describe(&self) -> Vec<&KeyInfo> {
        self.keys.iter().collect()
    }

    fn compare(&self, old: &T, new: &T, changes: &mut Vec<ChangedSetting>) {
        if let Some(key) = self.keys.first().filter(|_| old != new) {
            changes.push(ChangedSetting {
                key: key.name,
                needs_restart: key.needs_restart,
                old: (self.show)(old),
                new: (self.show)(new),
            });
        }
    }

    fn visit(&self, value: &T, visitor: Visitor<'_>) {
        if let Some((key, compared)) = self.keys.first().filter(|key| !key.is_per_node).zip(self.compared_as)
        {
            // A `Secret` erases the copy afterwards.
            visitor(key.name, Secret::new(compared(value)).expose());
        }
    }

    fn keep_running(&self, running: &T, new: &mut T) {
        if self.keys.iter().any(|key| key.needs_restart) {
            new.clone_from(running);
        }
    }
}
