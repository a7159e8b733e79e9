//! `[history]`: the limits of the call history and the timeline, and whether traces may show data packets.

use std::time::Duration;

use crate::keys::{default_from_keys, number, section, value};
use crate::load::read::Section;

section! {
    /// `[history]`: how long ended calls and events are kept, and whether traces may show data packets.
    pub struct HistoryConfig {
        /// How many days a call stays in the call history. 0 disables the history.
        days: u32 = number(0..=3650).default(7).public(),
        /// Maximum size of the call history in the data directory, in MiB. When it is full, the oldest
        /// records are deleted. 100,000 subscribers who reconnect twice a day need about 300 MiB per week.
        megabytes: u64 = number(32..=1_048_576).default(1024).public().per_node(),
        /// How many days the [timeline](monitoring.md#timeline) keeps events, the session count and the traffic. 0
        /// disables it.
        timeline_days: u32 = number(0..=400).example("90").unset("30, or 0 if `days` is 0", 30).public(),
        /// Maximum size of the timeline in the data directory, in MiB. The node also keeps it in memory.
        timeline_megabytes: u64 = number(1..=256).default(32).public().per_node(),
        /// Whether `holdfast trace --packets` may show the [subscriber data
        /// packets](support.md#capturing-a-subscribers-packets) that pass through this node.
        trace_packets: bool = value().default(false),
    }
}

default_from_keys!(HistoryConfig);

/// Disables the timeline together with the call history, unless its own key is set.
pub(crate) fn history_rules(history: &mut HistoryConfig, s: &Section<'_>) {
    if history.days == 0 && !s.is_set("timeline_days") {
        history.timeline_days = 0;
    }
}

impl HistoryConfig {
    /// Returns how long a call stays in the history.
    pub fn keep(&self) -> Duration {
        Duration::from_secs(u64::from(self.days) * 24 * 3600)
    }

    /// Returns the maximum size of the history in bytes.
    pub fn octets(&self) -> u64 {
        self.megabytes << 20
    }
}
