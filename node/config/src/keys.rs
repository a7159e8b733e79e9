//! Declares the keys of a section. Everything else that concerns a key is derived from its declaration.
//!
//! ```text
//! section! {
//!     /// `[ppp]`: the options and timers of PPP with subscribers.
//!     pub struct PppConfig {
//!         /// The first paragraph is the description in the manual and in the chart's schema.
//!         ///
//!         /// Further paragraphs are for programmers.
//!         mru: u16 = number(576..=9000).default(1492).public(),
//!         /// IPv4 DNS servers for subscribers.
//!         dns: Vec<Ipv4Addr> = list().example("192.0.2.53").default("").restart().public(),
//!     }
//! }
//! ```
//!
//! Each entry gives the public field, the key of the same name, its values and its default. [`key`] lists
//! what can follow the `=`. A reload applies a key unless it is marked `restart()`, and the members of a
//! cluster compare it unless it is marked `per_node()`. Rules that involve several keys are ordinary code in a
//! function such as `ppp_rules`.
//!
//! After a change, `cargo testbed chart-schema` regenerates `docs/configuration.md` and the chart's schema.

mod info;
mod key;

use std::fmt;

pub(crate) use info::KeyValueType;
pub(crate) use info::{Disclosure, KeyInfo, MissingKeyBehaviour};
pub(crate) use key::*;

use crate::load::read::Section;

/// A callback that receives a key's name and the text that members compare, which may be a secret.
pub(crate) type Visitor<'a> = &'a mut dyn FnMut(&'static str, &[u8]);

/// The declaration of one key, or of all keys of a struct, whose value has the type `T`.
pub(crate) trait KeyDeclaration<T>: Send + Sync {
    /// Reads the value. After an error, which the section records, the value is the default or a placeholder.
    fn read(&self, s: &mut Section<'_>) -> T;
    /// The keys, in the order of their declaration.
    fn describe(&self) -> Vec<&KeyInfo>;
    /// Appends a change for each key whose value differs.
    fn compare(&self, old: &T, new: &T, changes: &mut Vec<ChangedSetting>);
    /// Copies the values of the keys that need a restart from `running` to `new`.
    fn keep_running(&self, running: &T, new: &mut T);
    /// Visits each value that must be equal on all members.
    fn visit(&self, value: &T, visitor: Visitor<'_>);
}

impl<T> dyn KeyDeclaration<T> {
    /// Does nothing, because the keys of a nested struct already have names and descriptions. It mirrors
    /// [`Key::for_field`] for the macros.
    pub(crate) fn for_field(self: Box<Self>, _field: &'static str, _comment: &'static str) -> Box<Self> {
        self
    }
}

/// A struct that `section!` has declared.
pub(crate) trait DeclaredSection: Sized + 'static {
    /// Builds the declaration. Use it to nest this struct in another one that is read from the same section.
    fn keys() -> Box<dyn KeyDeclaration<Self>>;
    /// Returns the declaration, which is built once and cached.
    fn declaration() -> &'static dyn KeyDeclaration<Self>;
}

/// A key whose value differs between two configurations. The values are formatted for the operator.
#[derive(Debug)]
pub(crate) struct ChangedSetting {
    pub key: &'static str,
    pub needs_restart: bool,
    pub old: String,
    pub new: String,
}

impl fmt::Display for ChangedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} -> {}", self.key, self.old, self.new)
    }
}

/// Defines a struct with public fields, and implements [`DeclaredSection`] for it. The module's comment has an example.
macro_rules! section {
    ($(#[$attribute:meta])* $visibility:vis struct $name:ident {
        $($(#[doc = $doc:literal])* $field:ident: $type:ty = $key:expr,)*
    }) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $visibility struct $name {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl $crate::keys::DeclaredSection for $name {
            fn keys() -> Box<dyn $crate::keys::KeyDeclaration<Self>> {
                $crate::keys::keys_of!($name { $($(#[doc = $doc])* $field: $type = $key,)* })
            }

            fn declaration() -> &'static dyn $crate::keys::KeyDeclaration<Self> {
                use std::sync::LazyLock;
                static KEYS: LazyLock<Box<dyn $crate::keys::KeyDeclaration<$name>>> = LazyLock::new($name::keys);
                KEYS.as_ref()
            }
        }
    };
}

/// Declares the keys of a struct that is defined elsewhere. The fields are written as in `section!`.
macro_rules! keys_of {
    ($name:ident { $($(#[doc = $doc:literal])* $field:ident: $type:ty = $key:expr,)* }) => {{
        use $crate::keys::{ChangedSetting, KeyDeclaration, KeyInfo};

        struct Fields {
            $($field: Box<dyn KeyDeclaration<$type>>,)*
        }

        impl KeyDeclaration<$name> for Fields {
            fn read(&self, s: &mut $crate::load::read::Section<'_>) -> $name {
                $name { $($field: self.$field.read(s),)* }
            }

            fn describe(&self) -> Vec<&KeyInfo> {
                [$(self.$field.describe(),)*].concat()
            }

            fn compare(&self, old: &$name, new: &$name, changes: &mut Vec<ChangedSetting>) {
                $(self.$field.compare(&old.$field, &new.$field, changes);)*
            }

            fn visit(&self, value: &$name, visitor: $crate::keys::Visitor<'_>) {
                $(self.$field.visit(&value.$field, visitor);)*
            }

            fn keep_running(&self, running: &$name, new: &mut $name) {
                $(self.$field.keep_running(&running.$field, &mut new.$field);)*
            }
        }

        let fields = Fields {
            $($field: $key.for_field(stringify!($field), concat!($($doc, "\n"),*)),)*
        };
        Box::new(fields) as Box<dyn KeyDeclaration<$name>>
    }};
}

/// Defines an enum whose variants are written as words, or assigns words to the values of an existing type.
macro_rules! choices {
    ($(#[$attribute:meta])* pub enum $name:ident { $($(#[$mark:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$mark])* $variant,)*
        }

        impl $name {
            /// Returns the value as it is written in the configuration file.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $word,)* }
            }
        }

        $crate::keys::choices!($name { $(Self::$variant => $word),* });
    };
    ($type:ty { $($value:expr => $word:literal),* }) => {
        impl $crate::digest_text::DigestText for $type {
            fn digest_text(&self) -> String {
                $crate::digest_text::of_word(&$crate::load::read::Scalar::show(self).unwrap_or_default())
            }
        }

        $crate::keys::choices!(@scalar $type { $($value => $word),* });
    };
    (@scalar $type:ty { $($value:expr => $word:literal),* }) => {
        impl $crate::load::read::Scalar for $type {
            const KIND: $crate::keys::KeyValueType = $crate::keys::KeyValueType::Choice(&[$($word),*]);

            fn from_raw(raw: &$crate::load::read::RawValue) -> Result<Self, String> {
                match raw.text()? {
                    $($word => Ok($value),)*
                    other => Err($crate::values::not_a_choice(&[$($word),*], other)),
                }
            }

            fn show(&self) -> Option<String> {
                [$(($value, $word)),*].iter().find(|(value, _)| value == self).map(|(_, word)| word.to_string())
            }
        }
    };
}

/// Implements `Default` for declared structs: the default is what an empty section means.
macro_rules! default_from_keys {
    ($($name:ty),*) => {$(
        impl Default for $name {
            fn default() -> Self {
                $crate::load::read::Section::detached(None, |s| s.read())
            }
        }
    )*};
}

pub(crate) use {choices, default_from_keys, keys_of, section};

#[cfg(test)]
mod tests;
