//! Assigns a number to each combination of filters that sessions use, and builds the filter set that the
//! packet threads apply for that number.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use holdfast_aaa::Filters;
use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::filter::FilterSet;
use holdfast_dataplane::table::NO_FILTERS;
use holdfast_telemetry::metrics::{Limit, Metrics};
use holdfast_telemetry::throttled;

/// Maximum distinct combinations of filters and rules in use. All packets of a session with a further
/// combination are dropped.
pub(crate) const COMBINATIONS_MAX: u16 = u16::MAX - 1;
/// A number for which the packet threads never get a filter set, so they drop all packets.
const DROP_ALL: u16 = u16::MAX;
/// How many missing filters are reported by name. Further ones appear when these have been added.
const MISSING_NAMES_MAX: usize = 32;

/// A session's named filters and its per-subscriber rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FilterCombination {
    filters: Vec<String>,
    rules: Vec<String>,
}

impl FilterCombination {
    /// Returns `None` for a session without filters or rules, which is the common case.
    pub fn of(row: &SessionRow) -> Option<Self> {
        let service = &row.grant.service;
        let any = !service.filters.is_empty() || !service.rules.is_empty();
        any.then(|| Self { filters: service.filters.clone(), rules: service.rules.clone() })
    }

    /// Adds rules that drop the downloads of these networks.
    pub(super) fn denying(own: Option<Self>, nets: &[ipnet::IpNet]) -> Option<Self> {
        nets.iter().fold(own, |combination, net| {
            let mut combination = combination.unwrap_or_default();
            combination.rules.insert(0, format!("deny out ip from any to {net}"));
            Some(combination)
        })
    }
}

#[derive(Debug)]
struct FilterCombinationUsage {
    number: u16,
    sessions: usize,
}

/// The reference-counted filter combinations in use. The table's thread owns them.
#[derive(Debug)]
pub struct FilterCombinations {
    filters: Arc<Filters>,
    known: HashMap<FilterCombination, FilterCombinationUsage>,
    /// The session count of each combination that got no number because of [`COMBINATIONS_MAX`].
    over_limit: HashMap<FilterCombination, usize>,
    /// Released numbers that can be reused.
    free: Vec<u16>,
    /// The filters that the configuration lacks, each with the number of combinations that use it.
    missing: BTreeMap<String, usize>,
    has_missing_changed: bool,
    metrics: Arc<Metrics>,
}

impl FilterCombinations {
    pub fn new(filters: Arc<Filters>, metrics: Arc<Metrics>) -> Self {
        metrics.set_limit(Limit::FilterCombinations, COMBINATIONS_MAX.into());
        Self {
            filters,
            known: HashMap::new(),
            over_limit: HashMap::new(),
            free: Vec::new(),
            missing: BTreeMap::new(),
            has_missing_changed: false,
            metrics,
        }
    }

    /// Moves a session from one combination to another. Returns the new combination's number, and any update
    /// that the packet threads need before that number is used.
    pub fn settle(
        &mut self,
        before: Option<&FilterCombination>,
        now: Option<&FilterCombination>,
    ) -> (u16, Option<TableUpdate>) {
        if before == now {
            return (self.number(now), None);
        }
        let update = now.and_then(|now| self.acquire(now));
        if let Some(before) = before {
            self.release(before);
        }
        self.metrics.set_current(Limit::FilterCombinations, self.known.len() as u64);
        (self.number(now), update)
    }

    /// Replaces the filter definitions, and returns the updates for the packet threads.
    pub fn replace(&mut self, filters: Arc<Filters>) -> Vec<TableUpdate> {
        self.filters = filters;
        self.missing.clear();
        self.has_missing_changed = true;
        for combination in Vec::from_iter(self.known.keys().cloned()) {
            self.count_missing(&combination, 1);
        }
        let known = self.known.iter();
        known.map(|(combination, known)| self.update(combination, known.number)).collect()
    }

    /// The filters that sessions use and the configuration lacks, if they may have changed since the last call.
    pub(crate) fn take_missing(&mut self) -> Option<BTreeSet<String>> {
        std::mem::take(&mut self.has_missing_changed)
            .then(|| self.missing.keys().take(MISSING_NAMES_MAX).cloned().collect())
    }

    fn count_missing(&mut self, combination: &FilterCombination, change: isize) {
        for name in combination.filters.iter().filter(|name| self.filters.scoped(name).is_none()) {
            let count = self.missing.entry(name.clone()).or_default();
            *count = count.saturating_add_signed(change);
            if *count == 0 {
                self.missing.remove(name);
            }
            self.has_missing_changed = true;
        }
    }

    fn number(&self, combination: Option<&FilterCombination>) -> u16 {
        let known = |combination| self.known.get(combination).map_or(DROP_ALL, |known| known.number);
        combination.map_or(NO_FILTERS, known)
    }

    fn acquire(&mut self, combination: &FilterCombination) -> Option<TableUpdate> {
        if let Some(known) = self.known.get_mut(combination) {
            known.sessions += 1;
            return None;
        }
        let fresh = u16::try_from(self.known.len() + 1).ok().filter(|number| *number <= COMBINATIONS_MAX);
        let Some(number) = self.free.pop().or(fresh) else {
            *self.over_limit.entry(combination.clone()).or_default() += 1;
            self.metrics.hit(Limit::FilterCombinations);
            throttled!(
                error,
                filters = combination.filters.join(", "),
                rules = combination.rules.len(),
                "the limit of {COMBINATIONS_MAX} filter combinations is reached: all packets of sessions \
                 with a further combination are dropped"
            );
            return None;
        };
        // Sessions that hit the limit earlier also release this entry when they end.
        let sessions = 1 + self.over_limit.remove(combination).unwrap_or(0);
        self.known.insert(combination.clone(), FilterCombinationUsage { number, sessions });
        self.count_missing(combination, 1);
        Some(self.update(combination, number))
    }

    fn release(&mut self, combination: &FilterCombination) {
        let Some(known) = self.known.get_mut(combination) else {
            if let Some(sessions) = self.over_limit.get_mut(combination) {
                *sessions -= 1;
                if *sessions == 0 {
                    self.over_limit.remove(combination);
                }
            }
            return;
        };
        known.sessions -= 1;
        if known.sessions == 0 {
            self.free.push(known.number);
            self.known.remove(combination);
            self.count_missing(combination, -1);
        }
    }

    fn update(&self, combination: &FilterCombination, number: u16) -> TableUpdate {
        let set = self.filters.set(&combination.filters, &combination.rules);
        let set = set.unwrap_or_else(|unknown| {
            throttled!(
                error,
                filter = unknown,
                "sessions have a filter that is not in the configuration: all their packets are dropped"
            );
            FilterSet::Closed
        });
        TableUpdate::Filters(number, Arc::new(set))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use holdfast_config::FilterConfig;

    use super::*;

    fn filters(names: &[&str]) -> Arc<Filters> {
        let config = |name: &&str| FilterConfig {
            name: (*name).to_owned(),
            rules: Vec::new(),
            answer: Default::default(),
            portal: None,
        };
        let configs: Vec<_> = names.iter().map(config).collect();
        Arc::new(Filters::new(&configs, &Filters::default()))
    }

    fn combination(filters: &[&str], rules: &[&str]) -> FilterCombination {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        FilterCombination { filters: owned(filters), rules: owned(rules) }
    }

    fn is_closed(update: &TableUpdate) -> bool {
        matches!(update, TableUpdate::Filters(_, set) if matches!(**set, FilterSet::Closed))
    }

    #[test]
    fn a_filter_is_missing_until_it_is_added_or_its_last_session_ends() {
        let mut known = FilterCombinations::new(filters(&["a"]), Arc::default());
        let (one, two) = (combination(&["a.in", "x"], &[]), combination(&["x", "y"], &[]));
        let missing = |known: &mut FilterCombinations| Vec::from_iter(known.take_missing().expect("changed"));
        known.settle(None, Some(&one));
        known.settle(None, Some(&two));
        assert_eq!(missing(&mut known), ["x", "y"]);
        known.settle(Some(&two), None);
        assert_eq!(missing(&mut known), ["x"]);
        known.replace(filters(&["a", "x"]));
        assert!(missing(&mut known).is_empty());
    }

    #[test]
    fn filter_set_is_sent_once_and_its_number_is_reused_after_release() {
        let mut known = FilterCombinations::new(filters(&["a", "b"]), Arc::default());
        assert_matches!(known.settle(None, None), (NO_FILTERS, None));
        let (both, swapped) = (combination(&["a", "b"], &[]), combination(&["b", "a"], &[]));
        let (number, update) = known.settle(None, Some(&both));
        assert!(number != NO_FILTERS && update.is_some_and(|update| !is_closed(&update)));
        let (again, update) = known.settle(None, Some(&both));
        assert!(again == number && update.is_none());
        let (other, update) = known.settle(Some(&both), Some(&swapped));
        assert!(other != number && update.is_some(), "the filter order matters");
        assert_eq!(known.settle(Some(&both), Some(&both)).0, number, "one session still uses the set");
        assert_eq!(known.settle(Some(&both), None).0, NO_FILTERS);
        let (third, update) = known.settle(None, Some(&combination(&["a"], &["deny in ip from any to any"])));
        assert!(third == number && update.is_some_and(|update| !is_closed(&update)));
    }

    #[test]
    fn unknown_filter_drops_all_packets_until_it_is_configured() {
        let mut known = FilterCombinations::new(filters(&["a"]), Arc::default());
        let (_, update) = known.settle(None, Some(&combination(&["a", "gone"], &[])));
        assert!(is_closed(&update.expect("it is new")));
        let updates = known.replace(filters(&["a", "gone"]));
        assert!(updates.len() == 1 && !is_closed(&updates[0]));
        assert!(is_closed(&known.replace(filters(&[]))[0]));
        let (_, update) = known.settle(None, Some(&combination(&[], &["allow all"])));
        assert!(is_closed(&update.expect("it is new")), "an unknown rule fails closed");
    }

    #[test]
    fn filter_sets_over_the_limit_drop_all_packets() {
        let metrics = Arc::new(Metrics::default());
        let mut known = FilterCombinations::new(filters(&[]), metrics.clone());
        let one = |number: u32| combination(&[&number.to_string()], &[]);
        for number in 1..=u32::from(COMBINATIONS_MAX) {
            assert!(known.settle(None, Some(&one(number))).0 < DROP_ALL);
        }
        let further = one(0);
        assert_matches!(known.settle(None, Some(&further)), (DROP_ALL, None));
        assert_eq!(metrics.hits(Limit::FilterCombinations), 1);
        assert_eq!(known.settle(Some(&further), None).0, NO_FILTERS);
        known.settle(Some(&one(7)), None);
        assert!(known.settle(None, Some(&further)).0 < DROP_ALL);

        // The end of a session that hit the limit must not free the number of a later session.
        let late = one(u32::MAX);
        assert_eq!(known.settle(None, Some(&late)).0, DROP_ALL);
        known.settle(Some(&further), None);
        let (number, _) = known.settle(None, Some(&late));
        known.settle(Some(&late), None);
        assert_eq!(known.number(Some(&late)), number);
        known.settle(Some(&late), None);
        assert_eq!(known.free, [number]);
        assert!(known.over_limit.is_empty());
    }
}
