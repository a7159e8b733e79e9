//! The outcome of each attribute of a packet: whether it was applied, was ignored or caused a rejection, and why.

use std::fmt;

use holdfast_config::radius_attributes::Action;

use super::classification::ClassifiedAttribute;
use super::error::AttributeValueError;
use crate::policy::UnknownPolicy;

/// An attribute and the outcome of processing it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeResult<'a> {
    /// The attribute.
    pub item: ClassifiedAttribute<'a>,
    /// What Holdfast does with it.
    pub outcome: Outcome,
}

/// What Holdfast does with an attribute. The reasons never quote a value, because values may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The attribute takes effect.
    Applied,
    /// The attribute is listed in `[aaa] ignore_attributes`.
    IgnoredOnPurpose,
    /// The attribute is ignored, entirely or in part.
    Ignored(&'static str),
    /// The value is invalid, and ignoring it lifts no restriction.
    Invalid(&'static str),
    /// The attribute is a restriction that cannot be applied.
    Rejected(&'static str),
    /// The attribute names a policy or filter that is not configured.
    UnknownName(UnknownPolicy),
}

impl Outcome {
    /// Returns the outcome for an invalid value in an attribute that restricts the subscriber.
    pub fn rejected(wrong: AttributeValueError) -> Self {
        Self::Rejected(wrong.expected)
    }

    /// Returns the outcome for an invalid value in an attribute that restricts nothing.
    pub fn invalid(wrong: AttributeValueError) -> Self {
        Self::Invalid(wrong.expected)
    }
}

impl AttributeResult<'_> {
    /// Whether the attribute is ignored, and the subscriber loses nothing by that.
    pub fn is_needless(&self) -> bool {
        use super::reply::{addresses_dns_and_mtu as addresses, switching};
        let reasons = [
            super::classification::EMPTY,
            super::dry_run::NO_IPV6,
            super::quota::WITHOUT_LIMIT,
            super::rates_and_filters::NOT_BINDING,
            super::reply::SWITCHED,
            super::unsupported::MAIN_VRF,
            super::unsupported::NO_LIMIT,
            super::unsupported::COUNTER,
            addresses::FIXED_INSTEAD,
            switching::THIS_LNS,
        ];
        matches!(self.outcome, Outcome::Ignored(why) if self.item.action == Action::Harmless || reasons.contains(&why))
    }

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

impl fmt::Display for AttributeResult<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.item.name, self.detail())
    }
}
