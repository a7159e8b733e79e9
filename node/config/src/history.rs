//! `[history]`: what is kept of calls that are over, and what support may see of those that are not.

use std::time::Duration;

use super::read::Section;

/// `[history]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryConfig {
    /// For how long; 0: nothing is.
    pub days: u32,
    /// 2^20 octets that it may take on the disk.
    pub megabytes: u64,
    /// Whether operators may look at subscribers' own packets (`holdfast trace --packets`).
    pub trace_packets: bool,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self {
            days: 7,
            megabytes: 1024,
            trace_packets: false,
        }
    }
}

impl HistoryConfig {
    /// For how long a call is remembered.
    pub fn keep(&self) -> Duration {
        Duration::from_secs(u64::from(self.days) * 24 * 3600)
    }

    /// Octets that all may take.
    pub fn octets(&self) -> u64 {
        self.megabytes << 20
    }
}

/// Reads it.
pub(super) fn history(mut s: Section<'_>) -> HistoryConfig {
    let default = HistoryConfig::default();
    let config = HistoryConfig {
        days: s.number("days", 0..=3650).unwrap_or(default.days),
        megabytes: s.number("megabytes", 32..=1_048_576).unwrap_or(default.megabytes),
        trace_packets: s.value("trace_packets", default.trace_packets),
    };
    s.finish();
    config
}
