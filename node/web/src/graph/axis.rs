//! The time axis of a graph, and round numbers for its scales.

use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use time::OffsetDateTime;

const COLUMNS_MIN: u64 = 10;
const COLUMNS_MAX: u64 = 300;
/// The number of time labels that fit on a phone's screen.
const TICKS_MAX: u64 = 6;
const DAY_S: u64 = 86_400;
/// The distances between labels, in minutes.
const TICK_MINUTES: [u64; 15] = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 7_200, 20_160];

/// A time axis that is divided into columns of equal duration.
#[derive(Debug)]
pub(crate) struct TimeAxis {
    clock: LocalTimeFormatter,
    start: u64,
    column_s: u64,
    columns: u64,
}

impl TimeAxis {
    /// Creates an axis that starts at the earliest of `times` within the last `seconds`. Each column spans a
    /// whole number of measurement intervals of `bin_s` seconds.
    pub(super) fn new(
        clock: LocalTimeFormatter,
        seconds: u64,
        bin_s: u64,
        times: impl Iterator<Item = u64>,
    ) -> Self {
        Self::ending_at(clock.now_unix_s, clock, seconds, bin_s, times)
    }

    /// As [`Self::new`], with `last` instead of the current time in the last column.
    pub(crate) fn ending_at(
        last: u64,
        clock: LocalTimeFormatter,
        seconds: u64,
        bin_s: u64,
        times: impl Iterator<Item = u64>,
    ) -> Self {
        let bin_s = bin_s.max(1);
        let first = times.filter(|at| at + bin_s > last.saturating_sub(seconds)).fold(last, u64::min);
        let column_s = (last / bin_s - first / bin_s + 1).div_ceil(COLUMNS_MAX) * bin_s;
        let end = last / column_s + 1;
        let columns = (end - first / column_s).max(COLUMNS_MIN).min(end);
        Self { clock, start: (end - columns) * column_s, column_s, columns }
    }

    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn columns(&self) -> usize {
        self.columns as usize
    }

    /// Combines the items of each column with `join`. The items must be sorted by time.
    pub(super) fn group<T, U>(
        &self,
        items: &[T],
        time: impl Fn(&T) -> u64,
        join: impl Fn(&[T]) -> U,
    ) -> Vec<Option<U>> {
        let before =
            |column: u64| items.partition_point(|item| time(item) < self.start + column * self.column_s);
        let of = |column| Some(&items[before(column)..before(column + 1)]).filter(|items| !items.is_empty());
        (0..self.columns).map(|column| of(column).map(&join)).collect()
    }

    /// Formats the start time of a column.
    pub(super) fn name(&self, column: usize) -> String {
        self.clock.at(self.start + column as u64 * self.column_s)
    }

    pub(super) fn time(&self, unix_s: u64) -> String {
        self.clock.at(unix_s)
    }

    /// Returns in which of `places` equal parts of the axis a time lies, or `None` if it is outside.
    pub(super) fn place(&self, unix_s: u64, places: u64) -> Option<u64> {
        let after = unix_s.checked_sub(self.start).filter(|after| *after < self.span())?;
        Some(after * places / self.span())
    }

    /// Returns the x position of a time, in percent of the width.
    pub(super) fn position(&self, unix_s: u64) -> String {
        format!("{:.2}%", 100.0 * unix_s.saturating_sub(self.start) as f64 / self.span() as f64)
    }

    /// Returns the positions and labels of the ticks, which are at round local times and away from the edges.
    pub(super) fn ticks(&self) -> Vec<(String, String)> {
        let (span, offset) = (self.span(), i64::from(self.clock.offset.whole_seconds()));
        let step = TICK_MINUTES.into_iter().map(|minutes| 60 * minutes).find(|step| step * TICKS_MAX >= span);
        let step = step.unwrap_or_else(|| span.div_ceil(TICKS_MAX * DAY_S) * DAY_S);
        let [first, last] =
            [span / 18, span - span / 18].map(|after| (self.start + after).saturating_add_signed(offset));
        let tick = |local: u64| {
            let time =
                OffsetDateTime::from_unix_timestamp(local as i64).unwrap_or(OffsetDateTime::UNIX_EPOCH);
            let label = match local % DAY_S {
                0 => format!("{} {:.3}", time.day(), time.month().to_string()),
                _ => format!("{:02}:{:02}", time.hour(), time.minute()),
            };
            (self.position(local.saturating_add_signed(-offset)), label)
        };
        (first.next_multiple_of(step)..=last).step_by(step as usize).map(tick).collect()
    }

    fn span(&self) -> u64 {
        self.columns * self.column_s
    }
}

/// Rounds up to a number that makes a readable axis label, both whole and halved.
pub(crate) fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    let mut rounds = [1.0, 1.2, 1.6, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|digits| digits * power);
    rounds.find(|round| *round >= value).unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use time::UtcOffset;

    use super::*;

    #[test]
    fn time_axis_has_round_local_time_labels_and_a_bounded_width() {
        let clock =
            LocalTimeFormatter { now_unix_s: 1_800_000_000, offset: UtcOffset::from_hms(5, 30, 0).unwrap() };
        let day = TimeAxis::new(clock, 90_000, 100, [0, clock.now_unix_s - 90_000].into_iter());
        let labels: Vec<String> = day.ticks().into_iter().map(|(_, label)| label).collect();
        assert_eq!(labels, ["18:00", "15 Jan", "06:00", "12:00"]);
        for seconds in [0, 1, 999, 29_999, 30_000, 400 * DAY_S, u64::MAX] {
            let timeline =
                TimeAxis::new(clock, seconds, 100, [clock.now_unix_s.saturating_sub(seconds)].into_iter());
            assert!((10..=301).contains(&timeline.columns()) && timeline.ticks().len() <= 6, "{seconds}");
        }
    }
}
