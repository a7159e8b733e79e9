//! `[aaa] ignore_attributes` and `[[rate_attribute]]`: the operator's exceptions to the table of RADIUS attributes.

use crate::keys::{choices, default_from_keys, list, no_key, number, section, value};
use crate::load::read::{RawValue, Scalar, Section};
use crate::radius_attributes::{AttributeName, Direction};

/// The maximum length of each list, because every attribute of a reply is compared with every entry.
const ENTRIES_MAX: usize = 256;

section! {
    /// The operator's exceptions to the table of RADIUS attributes.
    pub struct AttributeSettings {
        /// RADIUS attributes to [ignore on purpose](radius-attributes.md#ignoring-an-attribute), at most 256.
        /// They have no effect, never cause a login to be rejected, and are not reported.
        ignored: Vec<AttributeName> = list().named("ignore_attributes")
            .example("ERX-Virtual-Router-Name, ip:vrf-id, 26.14988.19").default("")
            .formatted_with(|names| format!("[{}]", names.iter().map(AttributeName::to_string).collect::<Vec<_>>().join(", ")))
            .public(),
        /// The `[[rate_attribute]]` sections.
        rates: Vec<RateAttribute> = no_key(),
    }
}

default_from_keys!(AttributeSettings);

section! {
    /// `[[rate_attribute]]`: a RADIUS attribute that carries a rate limit in a custom format.
    pub struct RateAttribute {
        /// Name or number of the RADIUS attribute, written as in `[aaa] ignore_attributes`.
        name: AttributeName = value().example("Mikrotik-Rate-Limit").example("26.9999.7").required().public(),
        /// Which rate limit the attribute sets. `down`: download (to the subscriber). `up`: upload (from the
        /// subscriber). `both`: download and upload.
        direction: Option<Direction> = value().default("both"),
        /// The unit, in bit/s, of a value without a suffix. 1000 means that values are in kbit/s.
        unit: u64 = number(1..=1_000_000_000).default(1000).public(),
    }
}

impl AttributeSettings {
    /// Whether the operator ignores this attribute on purpose.
    pub fn ignores(&self, name: &AttributeName) -> bool {
        self.ignored.iter().any(|ignored| ignored.covers(name))
    }

    /// Like [`Self::ignores`], for an attribute that asks for tunnel switching. The server may not have checked the
    /// password of such a login, so an entry for a whole vendor or for all of Cisco's pairs does not count.
    pub fn ignores_switching(&self, name: &AttributeName) -> bool {
        self.ignored
            .iter()
            .any(|ignored| ignored.covers(name) && (ignored == name || !ignored.key().is_empty()))
    }
}

/// Checks `ignore_attributes` of `aaa`, and adds the `[[rate_attribute]]` sections.
pub(crate) fn complete(settings: &mut AttributeSettings, aaa: &Section<'_>, rates: Vec<Section<'_>>) {
    if settings.ignored.len() > ENTRIES_MAX {
        aaa.add_error("ignore_attributes", format!("has more than {ENTRIES_MAX} names"));
        settings.ignored.truncate(ENTRIES_MAX);
    }
    for section in rates {
        section.read_with(|rate: &mut RateAttribute, s| {
            if settings.ignores(&rate.name) {
                s.add_error("name", "is also in [aaa] ignore_attributes; remove one of the two");
            }
            match settings.rates.len() < ENTRIES_MAX {
                true => settings.rates.push(rate.clone()),
                false => s.add_error(
                    "name",
                    format!("there are more than {ENTRIES_MAX} [[rate_attribute]] sections"),
                ),
            }
        });
    }
}

impl Scalar for AttributeName {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        match raw.whole_number() {
            Some(number) => number.to_string().parse(),
            None => raw.text()?.parse(),
        }
    }
}

choices! { @scalar Option<Direction> { None => "both", Some(Direction::Down) => "down", Some(Direction::Up) => "up" } }
