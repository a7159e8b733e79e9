//! `[aaa] ignore_attributes` and `[[rate_attribute]]`: the operator's exceptions to the table of RADIUS attributes.

use super::read::{Raw, Scalar, Section};
use crate::attributes::{AttributeName, Direction};

/// Entries of either list. Every attribute of a reply is compared with all of them.
const ENTRIES_MAX: usize = 256;
const KBIT: u64 = 1_000;
const GBIT: u64 = 1_000_000_000;

/// How Holdfast reads attributes where the operator wants something else than the table says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AttributeSettings {
    /// Attributes that have no effect and are not reported.
    pub ignored: Vec<AttributeName>,
    /// Attributes that carry a rate limit.
    pub rates: Vec<RateAttribute>,
}

/// `[[rate_attribute]]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateAttribute {
    /// The attribute.
    pub name: AttributeName,
    /// The direction that it sets; `None` for both.
    pub direction: Option<Direction>,
    /// The bit/s that 1 stands for in a number without a suffix.
    pub unit: u64,
}

impl AttributeSettings {
    /// Whether the operator ignores this attribute on purpose.
    pub fn ignores(&self, name: &AttributeName) -> bool {
        self.ignored.iter().any(|ignored| ignored.covers(name))
    }
}

/// Reads `ignore_attributes` from `aaa`, and the `[[rate_attribute]]` sections.
pub(super) fn settings(aaa: &mut Section<'_>, rates: Vec<Section<'_>>) -> AttributeSettings {
    let mut settings = AttributeSettings {
        ignored: aaa.list("ignore_attributes").unwrap_or_default(),
        rates: Vec::new(),
    };
    if settings.ignored.len() > ENTRIES_MAX {
        aaa.mistake("ignore_attributes", format!("has more than {ENTRIES_MAX} names"));
        settings.ignored.truncate(ENTRIES_MAX);
    }
    for mut s in rates {
        let rate = RateAttribute {
            name: s.required("name"),
            direction: s.optional("direction").flatten(),
            unit: s.number("unit", 1..=GBIT).unwrap_or(KBIT),
        };
        if settings.ignores(&rate.name) {
            s.mistake(
                "name",
                "is also in [aaa] ignore_attributes; remove one of the two",
            );
        }
        match settings.rates.len() < ENTRIES_MAX {
            true => settings.rates.push(rate),
            false => s.mistake(
                "name",
                format!("there are more than {ENTRIES_MAX} [[rate_attribute]] sections"),
            ),
        }
        s.finish();
    }
    settings
}

impl Scalar for AttributeName {
    fn from_raw(raw: &Raw) -> Result<Self, String> {
        match raw.whole_number() {
            Some(number) => number.to_string().parse(),
            None => raw.text()?.parse(),
        }
    }
}

impl Scalar for Option<Direction> {
    fn from_raw(raw: &Raw) -> Result<Self, String> {
        match raw.text()? {
            "both" => Ok(None),
            "down" => Ok(Some(Direction::Down)),
            "up" => Ok(Some(Direction::Up)),
            other => Err(format!("must be \"both\", \"down\" or \"up\", not \"{other}\"")),
        }
    }
}
