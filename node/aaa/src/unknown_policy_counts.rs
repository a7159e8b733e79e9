//! Counts the policy and filter names that RADIUS servers send but the configuration does not define.

use std::collections::BTreeMap;

use holdfast_telemetry::metrics::CounterRow;

use super::Policies;

/// Maximum names that are counted separately. Further names share one counter.
const NAMES_MAX: usize = 64;
/// Maximum names that a warning lists.
const NAMES_SHOWN: usize = 5;
/// The label for all names beyond [`NAMES_MAX`].
const OTHERS: &str = "(others)";

/// How often RADIUS has named each policy or filter that is not configured.
#[derive(Debug, Default)]
pub struct UnknownPolicyCounts(BTreeMap<String, u64>);

impl UnknownPolicyCounts {
    /// Counts one use of an unknown name.
    pub fn note(&mut self, name: &str) {
        let is_tracked = self.0.contains_key(name) || self.0.len() < NAMES_MAX;
        let name = if is_tracked { name } else { OTHERS };
        *self.0.entry(name.to_owned()).or_default() += 1;
    }

    /// Removes the names that are now configured.
    pub fn forget_known(&mut self, policies: &Policies) {
        self.0.retain(|name, _| !policies.knows(name));
    }

    /// Returns one metric row per name.
    pub fn counters(&self) -> Vec<CounterRow> {
        let row = |(name, times): (&String, &u64)| {
            let help = "Logins and CoA-Requests in which RADIUS named a policy or filter that is not in \
                the configuration.";
            CounterRow::new("policy_unknown_name_total", &[("name", name.clone())], *times, help)
        };
        self.0.iter().map(row).collect()
    }

    /// Returns a warning for the operator that lists the most frequent names.
    pub fn warning(&self) -> Option<String> {
        let mut names: Vec<_> = self.0.iter().collect();
        names.sort_by_key(|(_, times)| std::cmp::Reverse(**times));
        let shown: Vec<String> =
            names.iter().take(NAMES_SHOWN).map(|(name, times)| format!("{name:?} ({times})")).collect();
        let more = match names.len().saturating_sub(NAMES_SHOWN) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        (!shown.is_empty()).then(|| {
            format!(
                "RADIUS names policies or filters that are not in the configuration (number of logins in \
                 parentheses): {}{more}; add a [[policy]] or [[filter]] for each name, or set [aaa] \
                 unknown_policy",
                shown.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::empty_filter;

    #[test]
    fn warning_lists_frequent_names_first_and_name_count_is_bounded() {
        let mut names = UnknownPolicyCounts::default();
        assert_eq!(names.warning(), None);
        for number in 0..1_000 {
            names.note(&format!("n{number}"));
        }
        names.note("n7");
        names.note("n7");
        let warning = names.warning().expect("not empty");
        assert!(warning.contains(": \"(others)\" (936), \"n7\" (3), \"n0\" (1)"), "{warning}");
        assert!(warning.contains(" and 60 more;"), "{warning}");
        assert_eq!(names.counters().len(), NAMES_MAX + 1);
    }

    #[test]
    fn control_characters_are_escaped() {
        let mut names = UnknownPolicyCounts::default();
        names.note("a\u{1b}[2J\n");
        let warning = names.warning().expect("not empty");
        assert!(warning.contains("\"a\\u{1b}[2J\\n\""), "{warning}");
    }

    #[test]
    fn name_is_removed_when_a_reload_defines_it() {
        let mut names = UnknownPolicyCounts::default();
        names.note("gold");
        names.forget_known(&Policies::default());
        assert!(names.warning().is_some());
        names.forget_known(&Policies::new(&[], &[empty_filter("gold")], None));
        assert_eq!(names.warning(), None);
    }
}
