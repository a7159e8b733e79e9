//! Converts bins to the form that the API reports.

use holdfast_api::{EchoQuirk, Measurement};

use super::{BinWidth, MeasurementBin, TimeSeries};

/// The time window of the "recent" values: the bins that start within this many seconds.
pub const RECENT_S: u64 = 300;

/// The sum of the last minutes.
pub fn recent(series: &TimeSeries, now_s: u64) -> Measurement {
    let start = BinWidth::Fine.start(now_s.saturating_sub(RECENT_S));
    measurement(start, &series.sum(start..))
}

pub fn measurement(from_unix_s: u64, bin: &MeasurementBin) -> Measurement {
    let (is_timed, has_lines) = (bin.replies > 0, bin.lines > 0);
    let quirks =
        [(bin.limits_echoes, EchoQuirk::RateLimited), (bin.ignores_echoes && !is_timed, EchoQuirk::Ignored)];
    Measurement {
        from_unix_s,
        seconds: bin.seconds,
        probes: bin.probes,
        lost: bin.lost,
        replies: bin.replies,
        latency_min_us: is_timed.then_some(bin.round_trip_min_us),
        latency_mean_us: bin.round_trip_mean_us(),
        latency_max_us: is_timed.then_some(bin.round_trip_max_us),
        down_bytes: bin.bytes[0],
        up_bytes: bin.bytes[1],
        down_drops: bin.drops[0],
        up_drops: bin.drops[1],
        echoes: quirks.into_iter().find_map(|(applies, quirk)| applies.then_some(quirk)),
        lines: has_lines.then_some(bin.lines),
        lossy_lines: has_lines.then_some(bin.lossy_lines),
    }
}
