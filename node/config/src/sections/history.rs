//! `[history]`: the limits of the call history, and whether traces may show data packets.

use std::time::Duration;

use crate::keys::{default_from_keys, number, section, value};

section! {
    /// `[history]`: how long ended calls are kept, and whether traces may show data packets.
    pub struct HistoryConfig {
        /// How many days a call stays in the call history. 0 disables the history.
        days: u32 = number(0..=3650).default(7),
        /// Maximum size of the call history in the data directory, in MiB. When it is full, the oldest
        /// records are deleted. 100,000 subscribers who reconnect twice a day need about 300 MiB per week.
        megabytes: u64 = number(32..=1_048_576).default(1024),
        /// Whether `holdfast trace --packets` may show the [subscriber data
        /// packets](support.md#capturing-a-subscribers-packets) that pass through this node.
        trace_packets: bool = value().default(false),
    }
}

default_from_keys!(HistoryConfig);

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
