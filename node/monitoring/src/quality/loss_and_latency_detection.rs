//! Finds the periods ("episodes") in which a line had loss or high latency, and whether the other lines of
//! its LAC had them too. The input is a series of 100-second bins. This module does no I/O.
//!
//! The daemon uses [`super::verdict`] instead. These functions remain because the library exports them.

use std::ops::RangeInclusive;

use super::{BinWidth, MeasurementBin, TimeSeries};

/// This many consecutive good bins end an episode.
const GOOD_BINS: usize = 4;
/// An episode is ongoing if its last bad bin began within this time.
const CURRENT_S: u64 = 3 * BinWidth::Fine.seconds();
/// An episode with fewer lost probes, or a lower loss ratio, is not reported.
const LOST_MIN: u64 = 3;
const LOSS_MIN: f64 = 0.005;
/// Latency is high if it is at least twice the usual latency, and exceeds it by at least this much.
const RISE_MIN_US: u64 = 20_000;
/// A mean of fewer replies is not meaningful.
const REPLIES_MIN: u64 = 10;
/// A fault is shared if it affects at least one in this many of the LAC's other lines.
const SHARED_BY_ONE_IN: u64 = 10;

/// A period of packet loss or high latency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoorQualityPeriod {
    /// The starts of its first and last bins.
    pub bins: RangeInclusive<u64>,
    pub is_current: bool,
    pub sum: MeasurementBin,
    /// The other lines of the LAC that were measured, and how many of them had loss.
    pub other_lines: u64,
    pub other_lossy_lines: u64,
    /// Whether the LAC's other lines had the same problem.
    pub is_shared: bool,
}

/// The current period of loss, or else the worst one.
pub fn loss(line: &TimeSeries, lac: &TimeSeries, now_s: u64) -> Option<PoorQualityPeriod> {
    let periods = periods(line, now_s, |bin| bin.loss().is_some_and(|loss| loss > 0.0));
    let is_notable =
        |period: &PoorQualityPeriod| period.sum.lost >= LOST_MIN && period.sum.loss() >= Some(LOSS_MIN);
    let mut episode =
        periods.into_iter().filter(is_notable).max_by_key(|period| (period.is_current, period.sum.lost))?;
    let others = compare_with_other_lines(&mut episode, line, lac);
    let share = |part: f64, whole: f64| part * SHARED_BY_ONE_IN as f64 >= whole;
    episode.is_shared = episode.other_lossy_lines >= 2
        && share(episode.other_lossy_lines as f64, episode.other_lines as f64)
        && share(others.loss().unwrap_or(0.0), episode.sum.loss().unwrap_or(0.0));
    Some(episode)
}

/// The current period of high latency, or else the longest one, with the line's usual latency in microseconds.
pub fn delay(line: &TimeSeries, lac: &TimeSeries, now_s: u64) -> Option<(PoorQualityPeriod, u64)> {
    let usual = usual_us(line)?;
    let is_high = |bin: &MeasurementBin| {
        mean_us(bin).is_some_and(|mean| mean >= usual.saturating_add(usual.max(RISE_MIN_US)))
    };
    let mut episode = periods(line, now_s, is_high)
        .into_iter()
        .max_by_key(|period| (period.is_current, period.sum.seconds))?;
    let others = compare_with_other_lines(&mut episode, line, lac);
    let rise = |bin: &MeasurementBin, usual: Option<u64>| {
        mean_us(bin).zip(usual).map_or(0, |(mean, usual)| mean.saturating_sub(usual))
    };
    episode.is_shared =
        episode.other_lines >= 2 && rise(&others, usual_us(lac)) >= rise(&episode.sum, Some(usual)) / 2;
    Some((episode, usual))
}

fn mean_us(bin: &MeasurementBin) -> Option<u64> {
    bin.round_trip_mean_us().filter(|_| bin.replies >= REPLIES_MIN)
}

/// Returns the usual latency: the 10th percentile of the bins' mean latencies.
fn usual_us(series: &TimeSeries) -> Option<u64> {
    let mut means: Vec<u64> = series.0.values().filter_map(mean_us).collect();
    means.sort_unstable();
    means.get(means.len() / 10).copied()
}

fn periods(
    line: &TimeSeries,
    now_s: u64,
    is_bad: impl Fn(&MeasurementBin) -> bool,
) -> Vec<PoorQualityPeriod> {
    let bad = line.0.iter().filter(|(_, bin)| is_bad(bin));
    let bad: Vec<u64> = bad.map(|(start, _)| *start).collect();
    let episode = |starts: &[u64]| {
        let (first, last) = (starts[0], starts[starts.len() - 1]);
        PoorQualityPeriod {
            bins: first..=last,
            is_current: last + CURRENT_S > now_s,
            sum: line.sum(first..=last),
            other_lines: 0,
            other_lossy_lines: 0,
            is_shared: false,
        }
    };
    let is_near = |one: &u64, next: &u64| next - one <= GOOD_BINS as u64 * BinWidth::Fine.seconds();
    bad.chunk_by(is_near).map(episode).collect()
}

/// Stores in `episode` how many other lines of the LAC were measured and lossy, taken from the bin with the
/// median number of lossy lines. Returns those lines' probes and replies over the whole episode.
fn compare_with_other_lines(
    episode: &mut PoorQualityPeriod,
    line: &TimeSeries,
    lac: &TimeSeries,
) -> MeasurementBin {
    let others = |(start, all): (&u64, &MeasurementBin)| {
        let own = line.0.get(start).filter(|own| own.probes > 0)?;
        Some((all.lossy_lines.saturating_sub(own.is_lossy().into()), all.lines.saturating_sub(1)))
    };
    let mut counts: Vec<_> = lac.0.range(episode.bins.clone()).filter_map(others).collect();
    counts.sort_unstable();
    (episode.other_lossy_lines, episode.other_lines) =
        counts.get(counts.len() / 2).copied().unwrap_or_default();
    let (all, own) = (lac.sum(episode.bins.clone()), episode.sum);
    MeasurementBin {
        probes: all.probes.saturating_sub(own.probes),
        lost: all.lost.saturating_sub(own.lost),
        replies: all.replies.saturating_sub(own.replies),
        round_trip_sum_us: all.round_trip_sum_us.saturating_sub(own.round_trip_sum_us),
        ..MeasurementBin::default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::bin::tests::bin;
    use super::*;

    const NOW: u64 = 9_950;

    /// Returns a series of 100 bins, in which those in the range `bad` have the value `bad_bin`.
    fn line(bad: std::ops::Range<u64>, bad_bin: MeasurementBin) -> TimeSeries {
        TimeSeries(
            (0..100).map(|at| (at * 100, if bad.contains(&at) { bad_bin } else { bin(0, 10) })).collect(),
        )
    }

    /// Returns the series of a LAC with 300 lines, of which `same` behave like `line`.
    fn lac(line: &TimeSeries, same: usize) -> TimeSeries {
        let counted =
            |bin: MeasurementBin| MeasurementBin { lines: 1, lossy_lines: bin.is_lossy().into(), ..bin };
        let all = |own: MeasurementBin| {
            (0..300)
                .map(|at| counted(if at < same { own } else { bin(0, 10) }))
                .fold(MeasurementBin::default(), MeasurementBin::beside)
        };
        TimeSeries(line.0.iter().map(|(start, own)| (*start, all(*own))).collect())
    }

    #[test]
    fn loss_episode_has_a_time_range_and_is_compared_with_other_lines() {
        let line = line(60..100, bin(4, 10));
        let shared = loss(&line, &lac(&line, 213), NOW).unwrap();
        assert_eq!((shared.bins, shared.is_current, shared.sum.loss()), (6_000..=9_900, true, Some(0.04)));
        assert_eq!((shared.other_lossy_lines, shared.other_lines, shared.is_shared), (212, 299, true));
        let line_only = loss(&line, &lac(&line, 3), NOW).unwrap();
        assert_eq!((line_only.other_lossy_lines, line_only.is_shared), (2, false));
    }

    #[test]
    fn an_earlier_outage_does_not_make_a_single_loss_an_episode() {
        let mut line = line(10..12, bin(100, 0));
        line.0.insert(9_900, bin(1, 10));
        let found = loss(&line, &TimeSeries::default(), NOW).unwrap();
        assert_eq!((found.bins, found.is_current), (1_000..=1_100, false));
        assert_eq!(loss(&self::line(99..100, bin(2, 10)), &TimeSeries::default(), NOW), None);
    }

    #[test]
    fn high_latency_is_detected_relative_to_the_baseline_latency() {
        let slow = line(30..100, bin(0, 80));
        let (shared, usual) = delay(&slow, &lac(&slow, 250), NOW).unwrap();
        assert_eq!((shared.bins, shared.is_shared, usual), (3_000..=9_900, true, 10_000));
        assert!(!delay(&slow, &lac(&slow, 1), NOW).unwrap().0.is_shared);
        assert_eq!(delay(&line(30..100, bin(0, 25)), &TimeSeries::default(), NOW), None);
        assert_eq!(delay(&line(0..100, bin(0, 600)), &TimeSeries::default(), NOW), None, "a satellite link");
    }
}
