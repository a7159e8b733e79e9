//! Looks up the configured filters by name, including names whose suffix limits a filter to one direction or address
//! family.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_config::FilterConfig;
use holdfast_config::radius_attributes::{Direction, Family};
use holdfast_dataplane::filter::{DenyReply, Filter, FilterCounters, FilterSet, Rule};
use holdfast_telemetry::metrics::CounterRow;

/// The filter name used for rules that a RADIUS server sends inline.
const INLINE_FILTER_NAME: &str = "nas-filter-rule";

/// The traffic that a session's filter applies to. A session's row stores it as a suffix of the filter's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilterScope {
    /// `None` means both directions.
    pub direction: Option<Direction>,
    /// `None` means both address families.
    family: Option<Family>,
}

impl FilterScope {
    /// All traffic.
    pub const ALL: Self = Self { direction: None, family: None };

    const SUFFIXES: [(&str, Self); 6] = [
        (".in", Self::both_families(Direction::Up)),
        (".out", Self::both_families(Direction::Down)),
        (".in4", Self::of(Direction::Up, Family::V4)),
        (".out4", Self::of(Direction::Down, Family::V4)),
        (".in6", Self::of(Direction::Up, Family::V6)),
        (".out6", Self::of(Direction::Down, Family::V6)),
    ];

    /// One direction of one address family.
    pub const fn of(direction: Direction, family: Family) -> Self {
        Self { direction: Some(direction), family: Some(family) }
    }

    /// One direction of both address families.
    pub(crate) const fn both_families(direction: Direction) -> Self {
        Self::of(direction, Family::V4).for_both_families()
    }

    /// Returns the parts of this scope that none of the `others` covers.
    pub fn without(self, others: &[Self]) -> Vec<Self> {
        let includes = |scope: &Self, direction, family| {
            scope.direction.is_none_or(|own| own == direction) && scope.family.is_none_or(|own| own == family)
        };
        let left = |direction| {
            let is_left = |family| {
                includes(&self, direction, family)
                    && !others.iter().any(|other| includes(other, direction, family))
            };
            match [Family::V4, Family::V6].map(is_left) {
                [true, true] => Some(Self::both_families(direction)),
                [true, false] => Some(Self::of(direction, Family::V4)),
                [false, true] => Some(Self::of(direction, Family::V6)),
                [false, false] => None,
            }
        };
        [Direction::Up, Direction::Down].into_iter().filter_map(left).collect()
    }

    /// Extends the scope to both address families.
    pub(crate) const fn for_both_families(self) -> Self {
        Self { family: None, ..self }
    }

    /// Returns `name` with this scope's suffix.
    pub fn name(self, name: &str) -> String {
        let suffix = Self::SUFFIXES.iter().find(|(_, scope)| *scope == self);
        format!("{name}{}", suffix.map_or("", |(suffix, _)| suffix))
    }

    /// Splits a name into the configured name and the scope of its suffix. An exact match with a configured
    /// name takes precedence.
    pub fn resolve(name: &str, is_configured: impl Fn(&str) -> bool) -> Option<(&str, Self)> {
        let scoped =
            Self::SUFFIXES.iter().filter_map(|(suffix, scope)| Some((name.strip_suffix(suffix)?, *scope)));
        [(name, Self::ALL)].into_iter().chain(scoped).find(|(name, _)| is_configured(name))
    }

    /// Rules that permit all traffic outside the scope.
    fn exemptions(self) -> impl Iterator<Item = Rule> {
        let direction = self.direction.map(|direction| match direction {
            Direction::Up => "permit out ip from any to any",
            Direction::Down => "permit in ip from any to any",
        });
        let family = self.family.map(|family| match family {
            Family::V4 => "permit both ip from ::/0 to any",
            Family::V6 => "permit both ip from 0.0.0.0/0 to any",
        });
        direction.into_iter().chain(family).map(|rule| rule.parse().expect("these rules are valid"))
    }
}

/// The configured filters, indexed by name.
#[derive(Debug, Default)]
pub struct Filters {
    /// In configuration order.
    filters: Vec<Arc<Filter>>,
    /// Each filter's reply to a denied packet.
    deny_replies: Vec<DenyReply>,
    by_name: HashMap<String, usize>,
    /// Shared counters for all inline rules from RADIUS servers.
    inline_counters: Arc<FilterCounters>,
}

impl Filters {
    /// Builds the configured filters. Filters that also exist in `before` keep their counters.
    pub fn new(filters: &[FilterConfig], before: &Self) -> Self {
        let build = |config: &FilterConfig| {
            let counts = before.get(&config.name).map(|known| known.counts().clone());
            let (rules, answer) = (config.rules.clone(), config.answer());
            Arc::new(Filter::new(&config.name, rules, answer, counts.unwrap_or_default()))
        };
        let indexed = filters.iter().enumerate();
        Self {
            filters: filters.iter().map(build).collect(),
            deny_replies: filters.iter().map(FilterConfig::answer).collect(),
            by_name: indexed.map(|(index, filter)| (filter.name.clone(), index)).collect(),
            inline_counters: before.inline_counters.clone(),
        }
    }

    /// Returns the filter with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Filter>> {
        Some(&self.filters[*self.by_name.get(name)?])
    }

    /// Resolves an entry of a session's filter list, which may have a [`FilterScope`] suffix.
    pub fn scoped(&self, name: &str) -> Option<Arc<Filter>> {
        let (name, scope) = FilterScope::resolve(name, |name| self.by_name.contains_key(name))?;
        let index = self.by_name[name];
        let filter = &self.filters[index];
        // Do not add exemptions to an empty filter. They would change its default action, which depends on
        // the last rule.
        if scope == FilterScope::ALL || filter.rules().is_empty() {
            return Some(filter.clone());
        }
        let rules = scope.exemptions().chain(filter.rules().iter().cloned()).collect();
        Some(Arc::new(Filter::new(name, rules, self.deny_replies[index].clone(), filter.counts().clone())))
    }

    /// Builds the filter set for a session with these named filters and inline rules.
    ///
    /// # Errors
    /// Returns the unknown name or invalid rule. The caller must then block all traffic, because the intended
    /// restrictions are unknown.
    pub fn set<'a>(&self, names: &'a [String], rules: &'a [String]) -> Result<FilterSet, &'a str> {
        let named = names.iter().map(|name| self.scoped(name).ok_or(name.as_str()));
        let mut filters = named.collect::<Result<Vec<_>, _>>()?;
        if !rules.is_empty() {
            let rules = rules.iter().map(|rule| rule.parse::<Rule>().map_err(|_| rule.as_str()));
            let rules = rules.collect::<Result<_, _>>()?;
            let counts = self.inline_counters.clone();
            filters.push(Arc::new(Filter::new(INLINE_FILTER_NAME, rules, DenyReply::Prohibited, counts)));
        }
        Ok(FilterSet::Filters(filters))
    }

    /// Returns the metrics for denied packets and redirects.
    pub fn counters(&self) -> Vec<CounterRow> {
        let named = self.filters.iter().map(|filter| (filter.name(), filter.counts()));
        let all = named.chain([(INLINE_FILTER_NAME, &self.inline_counters)]);
        all.flat_map(|(name, counts)| rows(name, counts)).collect()
    }
}

fn rows(name: &str, counts: &FilterCounters) -> [CounterRow; 3] {
    let filter = ("filter", name.to_owned());
    let denied = |direction: &str, value: &AtomicU64| {
        let labels = [filter.clone(), ("direction", direction.to_owned())];
        let help = "Packets denied by a filter. A packet that several filters deny is counted for the \
            first filter.";
        CounterRow::new("filter_denied_packets_total", &labels, value.load(Relaxed), help)
    };
    let redirects = CounterRow::new(
        "filter_redirects_total",
        std::slice::from_ref(&filter),
        counts.redirected.load(Relaxed),
        "HTTP requests that were redirected to the filter's portal.",
    );
    [denied("in", &counts.denied_up), denied("out", &counts.denied_down), redirects]
}
