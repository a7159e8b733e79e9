//! Counts the RADIUS attributes that had no effect or caused a rejection, for `status` and the metrics.

use std::collections::BTreeMap;

use holdfast_api::AttributeCount;
use holdfast_config::AttributeSettings;
use holdfast_config::radius_attributes::AttributeName;
use holdfast_telemetry::metrics::CounterRow;

use super::radius::attribute_results::{AttributeResult, Outcome};

/// Maximum attributes that are counted by name. The server controls the names, so all further attributes
/// share the row [`OTHERS`].
const NAMES_MAX: usize = 256;
const OTHERS: &str = "(others)";

/// What happened to an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AttributeDisposition {
    Rejected,
    Ignored,
}

#[derive(Debug, Default)]
struct CountWithReasons {
    times: u64,
    /// Every distinct reason that has occurred, the latest one last. The list is bounded, because reasons are
    /// string constants.
    reasons: Vec<&'static str>,
}

/// Counts of ignored and rejected attributes since the process started. The key `None` collects the
/// attributes beyond [`NAMES_MAX`].
#[derive(Debug, Default)]
pub struct AttributeCounts(BTreeMap<(AttributeDisposition, Option<AttributeName>), CountWithReasons>);

impl AttributeCounts {
    /// Counts an attribute's outcome. Returns true the first time that this combination of attribute, outcome
    /// and reason occurs.
    pub fn note(&mut self, finding: &AttributeResult<'_>) -> bool {
        let (disposition, reason) = match finding.outcome {
            Outcome::Applied | Outcome::IgnoredOnPurpose | Outcome::UnknownName(_) => return false,
            Outcome::Ignored(reason) | Outcome::Invalid(reason) => (AttributeDisposition::Ignored, reason),
            Outcome::Rejected(reason) => (AttributeDisposition::Rejected, reason),
        };
        let mut key = (disposition, Some(finding.item.name.clone()));
        if self.0.len() >= NAMES_MAX && !self.0.contains_key(&key) {
            key.1 = None;
        }
        let count = self.0.entry(key).or_default();
        let known = count.reasons.iter().position(|known| *known == reason);
        known.map(|at| count.reasons.remove(at));
        count.reasons.push(reason);
        count.times += 1;
        known.is_none()
    }

    /// Forgets the attributes that the operator now ignores on purpose.
    pub fn forget_ignored(&mut self, settings: &AttributeSettings) {
        self.0.retain(|(_, name), _| !name.as_ref().is_some_and(|name| settings.ignores(name)));
    }

    /// Returns the counts for `holdfast status`, with rejections first.
    pub fn report(&self) -> Vec<AttributeCount> {
        let row = |((disposition, name), count): (
            &(AttributeDisposition, Option<AttributeName>),
            &CountWithReasons,
        )| {
            AttributeCount {
                attribute: name.as_ref().map_or(OTHERS.to_owned(), ToString::to_string),
                rejected: *disposition == AttributeDisposition::Rejected,
                count: count.times,
                reason: count.reasons.last().copied().unwrap_or_default().to_owned(),
            }
        };
        self.0.iter().map(row).collect()
    }

    /// Returns one metric row for each attribute and outcome.
    pub fn counters(&self) -> Vec<CounterRow> {
        let row = |count: AttributeCount| {
            let (name, help) = match count.rejected {
                true => (
                    "radius_attribute_rejected_total",
                    "Attributes that rejected a login or a CoA-Request, because Holdfast cannot apply them.",
                ),
                false => (
                    "radius_attribute_ignored_total",
                    "Attributes of Access-Accepts and CoA-Requests that had no effect.",
                ),
            };
            CounterRow::new(name, &[("attribute", count.attribute)], count.count, help)
        };
        self.report().into_iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::radius::classification::items;
    use super::super::radius::{Code, Packet};
    use super::*;
    use crate::fixtures::encoded;

    fn note(counts: &mut AttributeCounts, vendor: u32, outcome: Outcome) -> bool {
        let octets = encoded(Code::ACCESS_ACCEPT, |b| _ = b.vendor(vendor, 200, b"x"));
        let item = items(&Packet::parse(&octets).expect("well-formed")).remove(0);
        counts.note(&AttributeResult { item, outcome })
    }

    fn shown(counts: &AttributeCounts) -> Vec<String> {
        let row =
            |row: AttributeCount| format!("{} {} {} {}", row.attribute, row.rejected, row.count, row.reason);
        counts.report().into_iter().map(row).collect()
    }

    #[test]
    fn attribute_problem_is_reported_once_and_cleared_when_set_to_ignored() {
        let mut counts = AttributeCounts::default();
        let outcomes = [
            Outcome::Ignored("a"),
            Outcome::Invalid("b"),
            Outcome::Ignored("a"),
            Outcome::Applied,
            Outcome::IgnoredOnPurpose,
        ];
        assert_eq!(outcomes.map(|outcome| note(&mut counts, 1, outcome)), [true, true, false, false, false]);
        assert!(note(&mut counts, 2, Outcome::Rejected("c")));
        assert_eq!(shown(&counts), ["Attr-26.2.200 true 1 c", "Attr-26.1.200 false 3 a"]);
        counts.forget_ignored(&AttributeSettings {
            ignored: vec!["26.1".parse().expect("a vendor")],
            rates: Vec::new(),
        });
        assert_eq!(shown(&counts), ["Attr-26.2.200 true 1 c"]);
    }

    #[test]
    fn number_of_counted_attribute_names_is_bounded() {
        let mut counts = AttributeCounts::default();
        (0..1_000).for_each(|vendor| _ = note(&mut counts, vendor, Outcome::Ignored("a")));
        assert_eq!(counts.counters().len(), NAMES_MAX + 1);
        assert_eq!(shown(&counts)[0], "(others) false 744 a");
    }
}
