//! The outcome of each attribute of a packet: whether it was applied, was ignored or caused a rejection, and why.

use std::fmt;

use super::error::WrongValue;
use super::items::Item;
use crate::policy::UnknownPolicy;

/// An item and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding<'a> {
    /// The attribute.
    pub item: Item<'a>,
    /// What Holdfast does with it.
    pub outcome: Outcome,
}

/// What Holdfast does with an attribute. The reasons repeat no value, since a value may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has its effect.
    Applied,
    /// It is listed in `[aaa] ignore_attributes`.
    IgnoredOnPurpose,
    /// It has no effect, or not all of it.
    Ignored(&'static str),
    /// Its value is wrong, and the subscriber gains nothing if it is left out.
    Invalid(&'static str),
    /// It restricts the subscriber and cannot be applied.
    Rejected(&'static str),
    /// It names a policy or filter that the configuration does not have.
    UnknownName(UnknownPolicy),
}

impl Outcome {
    /// A wrong value in an attribute that restricts the subscriber.
    pub fn rejected(wrong: WrongValue) -> Self {
        Self::Rejected(wrong.expected)
    }

    /// A wrong value in an attribute that restricts nothing.
    pub fn invalid(wrong: WrongValue) -> Self {
        Self::Invalid(wrong.expected)
    }
}

impl Finding<'_> {
    /// The attribute's effect, or the reason why it has none.
    pub fn detail(&self) -> String {
        match &self.outcome {
            Outcome::Applied => self.item.effect.to_owned(),
            Outcome::IgnoredOnPurpose => "listed in [aaa] ignore_attributes".to_owned(),
            Outcome::Ignored(why) | Outcome::Invalid(why) | Outcome::Rejected(why) => (*why).to_owned(),
            Outcome::UnknownName(unknown) => unknown.to_string(),
        }
    }
}

impl fmt::Display for Finding<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.item.name, self.detail())
    }
}
