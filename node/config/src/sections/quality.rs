//! `[quality]`: how often LCP echoes ("probes") measure the loss and latency of subscriber lines, and how
//! long the results are kept.

use std::time::Duration;

use crate::Config;
use crate::keys::{default_from_keys, duration, number, section};
use crate::load::read::Section;
use crate::values::duration::{MINUTE, SECOND};

/// The longest time between the probes of a line. Results are stored in 100-second bins, and each bin must
/// get at least one.
pub(crate) const PROBE_INTERVAL_MAX: Duration = MINUTE;

section! {
    /// `[quality]`: how often lines are measured, and how long the results are kept.
    pub struct QualityConfig {
        /// The time between the LCP echoes that [measure each line](support.md#line-quality), in whole seconds. `"0s"`
        /// disables them; throughput is still recorded.
        probe_interval: Duration = duration(Duration::ZERO..=PROBE_INTERVAL_MAX).example("5s")
            .unset("`\"1s\"`, or `\"0s\"` if `[ppp] echo_interval` is `\"0s\"`", SECOND).public(),
        /// The CPU time that probing may use on this node, in percent of one core. Above it, the node probes
        /// less often.
        cpu_percent: u32 = number(1..=6400).default(50).public().per_node(),
        /// How many hours the 100-second bins are kept. 0 keeps none.
        hours: u32 = number(0..=744).example("48").unset("25, or 0 if `[history] days` is 0", 25).public(),
        /// How many days the hourly bins are kept. 0 keeps none.
        days: u32 = number(0..=400).example("90").unset("30, or 0 if `[history] days` is 0", 30).public(),
        /// Maximum size of these measurements in the data directory, in MiB. When it is reached, or when the volume
        /// [runs low on space](support.md#storage), the oldest ones are deleted.
        megabytes: u64 = number(1..=1_048_576).default(8192).public().per_node(),
    }
}

default_from_keys!(QualityConfig);

/// Disables probes if LCP echoes are off, and disables storage if the call history is off. Keys that are set
/// explicitly are kept.
pub(crate) fn apply_dependent_defaults(
    quality: &mut QualityConfig,
    s: &Section<'_>,
    has_echoes: bool,
    has_history: bool,
) {
    check_probe_interval(s, quality.probe_interval);
    if !has_echoes && !s.is_set("probe_interval") {
        quality.probe_interval = Duration::ZERO;
    }
    for (key, kept) in [("hours", &mut quality.hours), ("days", &mut quality.days)] {
        if !has_history && !s.is_set(key) {
            *kept = 0;
        }
    }
}

/// Checks the key `probe_interval` of `[quality]` or of a `[[lac]]`.
pub(crate) fn check_probe_interval(s: &Section<'_>, interval: Duration) {
    if interval.subsec_nanos() != 0 {
        s.add_error(
            "probe_interval",
            "must be a whole number of seconds, such as \"1s\", or \"0s\" for no probes",
        );
    }
}

impl Config {
    /// The time between the probes of a line. `lac` names the profile of its LAC; a site-to-site tunnel has
    /// none.
    pub fn probe_interval(&self, lac: Option<&str>) -> Duration {
        let own = lac.and_then(|name| self.lac_named(name)?.probe_interval);
        own.unwrap_or(self.quality.probe_interval)
    }

    /// Whether the lines of any LAC are probed.
    pub fn probes_any_line(&self) -> bool {
        let of_lacs = self.lacs.iter().filter_map(|lac| lac.probe_interval);
        std::iter::once(self.quality.probe_interval).chain(of_lacs).any(|interval| !interval.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config::parse_whole;

    fn parse(more: &str) -> Result<Config, String> {
        let text = format!(
            "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n[[lac]]\nname = 'a'\nhost_name = '*'\n{more}"
        );
        parse_whole(&text)
    }

    #[test]
    fn quality_monitoring_defaults_to_off_if_echoes_and_history_are_off() {
        let off = "[ppp]\necho_interval = '0s'\n[history]\ndays = 0\n";
        let of = |text: &str| {
            parse(text).map(|config| {
                (config.probe_interval(Some("a")).as_secs(), config.quality.hours, config.quality.days)
            })
        };
        assert_eq!(of(""), Ok((1, 25, 30)));
        assert_eq!(of(off), Ok((0, 0, 0)));
        assert_eq!(of(&format!("probe_interval = '5s'\n{off}[quality]\nhours = 2")), Ok((5, 2, 0)));
        assert!(of("probe_interval = '500ms'").unwrap_err().contains("whole number of seconds"));
    }
}
