//! The definitions of the control plane's counters and limits, in one flat table so that every counter is visible to
//! the operator.
//!
//! The control plane updates them with relaxed atomics. The packet threads have their own counters, which are converted
//! to [`CounterRow`]s on request. The names follow Prometheus conventions, because `/metrics` exports them.

mod counter_names;
mod limit_names;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::counter_names::Counter;
pub use self::limit_names::Limit;

/// The counters and limits of one process. It is not a global, so that each test can have its own.
pub struct Metrics {
    counters: [AtomicU64; Counter::ALL.len()],
    limits: [LimitMetrics; Limit::ALL.len()],
}

struct LimitMetrics {
    value: AtomicU64,
    current: AtomicU64,
    hits: AtomicU64,
}

/// The current value of a counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CounterRow {
    /// Name of the counter; ends in `_total`.
    pub name: String,
    /// Labels of the counter, such as `"shard": "3"`. Absent for control-plane counters, which have none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Count since the process started.
    pub value: u64,
    /// Description of what is counted. Absent if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub help: String,
}

/// A limit and its current usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitRow {
    /// Name of the limit. A configurable limit has the name of its configuration key.
    pub name: String,
    /// Unit of `value` and `current`.
    pub unit: String,
    /// Maximum allowed; null if the limit is set per profile or per user.
    pub value: Option<u64>,
    /// Current usage; null for rate limits and for limits that apply per source, tunnel, profile or user.
    pub current: Option<u64>,
    /// Number of times that the limit caused something to be refused or dropped since the process started.
    pub hits: u64,
    /// What happens when the limit is reached. Absent if there is no description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub help: String,
}

/// Marks a value in a [`LimitMetrics`] as not set.
const UNSET: u64 = u64::MAX;

impl Default for Metrics {
    fn default() -> Self {
        let limits = std::array::from_fn(|_| LimitMetrics {
            value: AtomicU64::new(UNSET),
            current: AtomicU64::new(UNSET),
            hits: AtomicU64::new(0),
        });
        Self { counters: std::array::from_fn(|_| AtomicU64::new(0)), limits }
    }
}

impl Metrics {
    /// Increments a counter.
    pub fn count(&self, counter: Counter) {
        self.add(counter, 1);
    }

    /// Adds `by` to a counter.
    pub fn add(&self, counter: Counter, by: u64) {
        self.counters[counter as usize].fetch_add(by, Ordering::Relaxed);
    }

    /// Returns the count since the process started.
    pub fn get(&self, counter: Counter) -> u64 {
        self.counters[counter as usize].load(Ordering::Relaxed)
    }

    /// Records the configured value of a limit.
    pub fn set_limit(&self, limit: Limit, value: u64) {
        self.limits[limit as usize].value.store(value, Ordering::Relaxed);
    }

    /// Records the current usage of a limit.
    pub fn set_current(&self, limit: Limit, current: u64) {
        self.limits[limit as usize].current.store(current, Ordering::Relaxed);
    }

    /// Records that the limit caused something to be refused or dropped.
    pub fn hit(&self, limit: Limit) {
        self.limits[limit as usize].hits.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the hit count of a limit whose hits are counted elsewhere.
    pub fn set_hits(&self, limit: Limit, hits: u64) {
        self.limits[limit as usize].hits.store(hits, Ordering::Relaxed);
    }

    /// Returns how often the limit was hit.
    pub fn hits(&self, limit: Limit) -> u64 {
        self.limits[limit as usize].hits.load(Ordering::Relaxed)
    }

    /// Returns all counters, including those at zero, in the order of their definition.
    pub fn counters(&self) -> Vec<CounterRow> {
        let row =
            |counter: &Counter| CounterRow::new(counter.name(), &[], self.get(*counter), counter.help());
        Counter::ALL.iter().map(row).collect()
    }

    /// Returns all limits, in the order of their definition.
    pub fn limits(&self) -> Vec<LimitRow> {
        let read = |cell: &AtomicU64| Some(cell.load(Ordering::Relaxed)).filter(|value| *value != UNSET);
        let row = |limit: &Limit| {
            let cell = &self.limits[*limit as usize];
            LimitRow {
                name: limit.name().to_owned(),
                unit: limit.unit().to_owned(),
                value: read(&cell.value),
                current: read(&cell.current),
                hits: cell.hits.load(Ordering::Relaxed),
                help: limit.help().to_owned(),
            }
        };
        Limit::ALL.iter().map(row).collect()
    }
}

impl CounterRow {
    /// Creates a row for a counter that is kept outside [`Metrics`], for example by a packet thread.
    pub fn new(name: &str, labels: &[(&str, String)], value: u64, help: &str) -> Self {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        Self { name: name.to_owned(), labels, value, help: help.to_owned() }
    }
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let moved = Counter::ALL.iter().map(|c| (c.name(), self.get(*c))).filter(|(_, value)| *value > 0);
        f.debug_map().entries(moved).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn counter_report_includes_incremented_and_zero_counters() {
        let metrics = Metrics::default();
        metrics.count(Counter::SccrqReceived);
        metrics.add(Counter::PoolExhausted, 3);
        let rows = metrics.counters();
        assert_eq!(rows.len(), Counter::ALL.len());
        let value = |name: &str| rows.iter().find(|row| row.name == name).map(|row| row.value);
        assert_eq!(value("sccrq_received_total"), Some(1));
        assert_eq!(value("pool_exhausted_total"), Some(3));
        assert_eq!(value("reloads_total"), Some(0));
    }

    #[test]
    fn limit_report_leaves_unset_values_empty() {
        let metrics = Metrics::default();
        metrics.set_limit(Limit::HalfOpen, 1000);
        metrics.set_current(Limit::HalfOpen, 7);
        metrics.hit(Limit::HalfOpen);
        let rows = metrics.limits();
        assert_eq!((rows[0].value, rows[0].current, rows[0].hits), (Some(1000), Some(7), 1));
        assert_eq!((rows[1].value, rows[1].current, rows[1].hits), (None, None, 0));
    }

    #[test]
    fn names_are_unique_and_well_formed() {
        let names: BTreeSet<_> = Counter::ALL.iter().map(|c| c.name()).collect();
        assert_eq!(names.len(), Counter::ALL.len());
        let fits = |name: &&str| name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
        assert!(names.iter().all(|name| fits(name) && name.ends_with("_total")));
        let names: BTreeSet<_> = Limit::ALL.iter().map(|l| l.name()).collect();
        assert_eq!(names.len(), Limit::ALL.len());
        assert!(names.iter().all(fits));
    }
}
