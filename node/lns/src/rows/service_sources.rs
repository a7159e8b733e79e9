//! Where a session's rates and named filters come from, for `holdfast why`.
//!
//! The row has only the resulting values and the name of the first policy. The sources cannot be derived from it once
//! a second policy, a CoA-Request or a reload is involved, so they are stored too.

use holdfast_cluster::records::{Grant, ServiceSource};
use serde::{Deserialize, Serialize};

/// Maximum number of stored sources: the four rates, and as many filters as a policy may have. With the longest names,
/// they still leave room for the rest of the row. `why` shows further filters without their source.
const SOURCES_MAX: usize = 20;

/// A value that restricts a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Setting {
    RateUp,
    RateDown,
    LinePercentUp,
    LinePercentDown,
    /// The configured name, without a suffix for its direction.
    Filter(String),
}

/// What has set a value, or named its policy. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    AccessAccept = 1,
    Coa = 2,
    User = 3,
    Site = 4,
    DefaultPolicy = 5,
    UnknownPolicy = 6,
    Lac = 7,
}

/// The source of one setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub setting: Setting,
    pub origin: Origin,
    /// The policy that has the value. Empty if the origin has set it directly.
    pub policy: String,
}

/// Adds `new` sources, which replace those of the same settings, and drops the sources of filters that are gone.
pub(crate) fn update(grant: &mut Grant, new: &[Source]) {
    let mut sources = [new, &of(grant)].concat();
    sources.retain(|source| match &source.setting {
        Setting::Filter(name) => {
            grant.service.filters.iter().any(|with_suffix| with_suffix.starts_with(name))
        }
        _ => grant.service != Default::default(),
    });
    store(grant, sources);
}

/// Stores the first of the `sources` of each setting.
pub fn store(grant: &mut Grant, mut sources: Vec<Source>) {
    sources.sort_by(|a, b| a.setting.cmp(&b.setting));
    sources.dedup_by(|a, b| a.setting == b.setting);
    grant.sources = sources.into_iter().take(SOURCES_MAX).map(encode).collect();
}

pub fn of(grant: &Grant) -> Vec<Source> {
    grant.sources.iter().cloned().filter_map(decode).collect()
}

fn encode(Source { setting, origin, policy }: Source) -> ServiceSource {
    let (setting, filter) = match setting {
        Setting::RateUp => (1, String::new()),
        Setting::RateDown => (2, String::new()),
        Setting::LinePercentUp => (3, String::new()),
        Setting::LinePercentDown => (4, String::new()),
        Setting::Filter(name) => (5, name),
    };
    ServiceSource { setting, filter, origin: origin as u32, policy }
}

fn decode(stored: ServiceSource) -> Option<Source> {
    use Origin::{AccessAccept, Coa, DefaultPolicy, Lac, Site, UnknownPolicy, User};
    let setting = match stored.setting {
        1 => Setting::RateUp,
        2 => Setting::RateDown,
        3 => Setting::LinePercentUp,
        4 => Setting::LinePercentDown,
        5 => Setting::Filter(stored.filter),
        _ => return None,
    };
    let origins = [AccessAccept, Coa, User, Site, DefaultPolicy, UnknownPolicy, Lac];
    let origin = origins.into_iter().find(|origin| *origin as u32 == stored.origin)?;
    Some(Source { setting, origin, policy: stored.policy })
}
