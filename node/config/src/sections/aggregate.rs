//! `[[aggregate]]`: a rate limit on the total traffic of many sessions.

use std::collections::HashSet;

use holdfast_dataplane::rate::AGGREGATES_MAX;

use super::policy::Rate;
use crate::keys::{converted, list, name, number, section};
use crate::load::read::{Reader, Section};
use crate::{Config, Pattern};

section! {
    /// `[[aggregate]]`. A rate that is not set is 0.
    pub struct AggregateConfig {
        /// Unique name of the aggregate.
        name: String = name::<64>().example("carrier-a").required().public(),
        /// Limit on the sum of the uploads in the whole cluster, 1k to 400G bit/s.
        rate_up: u64 = converted(|rate: Rate| rate.0).example("2G").unset("unlimited", 0).public(),
        /// Limit on the sum of the downloads in the whole cluster, 1k to 400G bit/s.
        rate_down: u64 = converted(|rate: Rate| rate.0).example("10G").unset("unlimited", 0).public(),
        /// Bytes to count in addition to each IP packet, if the carrier charges for its headers.
        overhead: u8 = number(0..=u8::MAX).default(0).public(),
        /// Only sessions from these `[[lac]]` profiles. `[]` matches all profiles.
        lacs: Vec<String> = list().example("far").default("").public(),
        /// Only users whose name ends in `@` and one of these realms. `[]` matches all users.
        realms: Vec<String> = list().example("shop.example").default("").public(),
        /// Only sessions with one of these `[[policy]]` sections. `[]` matches all sessions.
        policies: Vec<String> = list().example("fibre").default("").public(),
        /// Only sessions for which RADIUS has sent a Class that matches one of these patterns. `*` and `?`
        /// are wildcards, and letter case is ignored. `[]` matches all sessions.
        classes: Vec<Pattern> = list().example("reseller-7*").default("").personal(),
    }
}

/// The properties of a session that determine its aggregates.
#[derive(Clone, Copy, Debug, Default)]
pub struct AggregateTerms<'a> {
    /// The name of the `[[lac]]`.
    pub lac: &'a str,
    /// The user name as the subscriber sent it.
    pub user: &'a [u8],
    /// The name of the policy, or `UP/DOWN` if each direction has its own policy.
    pub policy: &'a str,
    /// The Class attributes.
    pub classes: &'a [Vec<u8>],
}

pub(crate) fn aggregate_rules(aggregate: &mut AggregateConfig, s: &Section<'_>) {
    if aggregate.realms.iter().any(|realm| realm.contains('@') || realm.is_empty()) {
        s.add_error("realms", "each realm must be the part of a user name after the @, without the @");
    }
}

/// Reports unknown LAC or policy names, and aggregates that are shadowed by an earlier one.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let lacs: HashSet<&String> = config.lacs.iter().map(|lac| &lac.name).collect();
    let policies: HashSet<&String> = config.policies.iter().map(|policy| &policy.name).collect();
    for (index, aggregate) in config.aggregates.iter().enumerate() {
        let report = |key: &str, text: String| reader.mistake(&format!("aggregate[{index}].{key}"), text);
        if index == AGGREGATES_MAX {
            return report("name", format!("there are more than {AGGREGATES_MAX} [[aggregate]] sections"));
        }
        for name in aggregate.lacs.iter().filter(|name| !lacs.contains(name)) {
            report("lacs", format!("there is no [[lac]] named \"{name}\""));
        }
        for name in aggregate.policies.iter().filter(|name| !policies.contains(name)) {
            report("policies", format!("there is no [[policy]] named \"{name}\""));
        }
        if let Some(earlier) = config.aggregates[..index].iter().find(|earlier| overlap(earlier, aggregate)) {
            let text = format!(
                "selects sessions that the aggregate \"{}\" already has; merge the two, or select different sessions",
                earlier.name
            );
            report("name", text);
        }
    }
}

/// Whether the aggregates are of the same kind, and each selector list of `one` is empty or shares an entry
/// with that of `other`. Other overlaps depend on what RADIUS sends, and are not detected.
fn overlap(one: &AggregateConfig, other: &AggregateConfig) -> bool {
    fn share<T>(one: &[T], other: &[T], same: impl Fn(&T, &T) -> bool) -> bool {
        one.is_empty() || one.iter().any(|one| other.iter().any(|other| same(one, other)))
    }
    one.kind() == other.kind()
        && share(&one.lacs, &other.lacs, PartialEq::eq)
        && share(&one.realms, &other.realms, |one, other| one.eq_ignore_ascii_case(other))
        && share(&one.policies, &other.policies, PartialEq::eq)
        && share(&one.classes, &other.classes, PartialEq::eq)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config;

    const POLICY: &str = "[[policy]]\nname = 'gold'\nweight = 4\n";

    fn number_of(name: &str) -> u8 {
        name[1..].parse::<u8>().expect("a position") + 1
    }

    fn file(selectors: &[&str]) -> String {
        let section = |(at, keys)| format!("[[aggregate]]\nname = 'n{at}'\n{keys}\n");
        POLICY.to_owned() + &selectors.iter().enumerate().map(section).collect::<String>()
    }

    #[test]
    fn session_joins_the_first_matching_aggregate_of_each_kind() {
        let config = test_config::with(&file(&[
            "realms = ['Shop.example']\nlacs = ['any']",
            "classes = ['r7*']",
            "policies = ['gold']",
            "lacs = ['any']",
            "",
        ]));
        let classes = [b"x".to_vec(), b"r7:1".to_vec()];
        let of = |lac, user: &str, policy, classes| {
            let membership =
                config.membership(&AggregateTerms { lac, user: user.as_bytes(), policy, classes }, number_of);
            (membership.numbers, membership.weight)
        };
        assert_eq!(of("b", "shop.example", "", &[]), ([5, 0, 0], 1));
        assert_eq!(of("any", "x@y@SHOP.example", "gold", &classes), ([5, 4, 1], 4));
        assert_eq!(of("b", "x@shop.example", "", &classes), ([5, 0, 2], 1));
        assert_eq!(of("b", "", "basic/gold", &[]), ([5, 0, 3], 4));
        assert!(test_config::with(POLICY).membership(&AggregateTerms::default(), number_of).is_empty());
    }

    #[test]
    fn shadowed_or_invalid_aggregates_are_rejected() {
        let realms: Vec<_> = (0..=AGGREGATES_MAX).map(|at| format!("realms = ['r{at}']")).collect();
        let realms: Vec<_> = realms.iter().map(String::as_str).collect();
        for (selectors, expected) in [
            (&["", ""][..], "\"n0\" already has"),
            (&["lacs = ['any']", "lacs = ['any']"], "\"n0\" already has"),
            (&["realms = ['x']", "realms = ['X']\nlacs = ['any']"], "\"n0\" already has"),
            (&["lacs = ['b']"], "there is no [[lac]] named"),
            (&["policies = ['b']"], "there is no [[policy]] named"),
            (&["realms = ['@x']"], "without the @"),
            (&realms, "more than 255"),
        ] {
            let found = format!("{:?}", test_config::parse(&file(selectors)).expect_err("a mistake"))
                .replace('\\', "");
            assert!(found.contains(expected), "{found}");
        }
        test_config::with(&file(&realms[1..]));
    }

    #[test]
    fn session_is_policed_only_if_all_its_policies_use_police_mode() {
        let config = crate::test_config::with(
            "[[policy]]\nname = 'fibre'\nrate_mode = 'police'\n[[policy]]\nname = 'dsl'\n",
        );
        let polices = |policy| config.polices(&AggregateTerms { policy, ..AggregateTerms::default() });
        let policies = ["fibre", "fibre/fibre", "fibre/dsl", "dsl", "removed", ""];
        assert_eq!(policies.map(polices), [true, true, false, false, false, false]);
    }
}
