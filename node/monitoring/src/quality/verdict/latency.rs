//! Finds the periods in which a line's latency was well above its own baseline.

use holdfast_api::LineSymptom;

use super::comparison::Resemblance;
use super::{BIN_S, BinWidth, BinWindow, Episode, LineRecord, MeasurementBin, STALE_S, TimeSeries, load};

/// Latency is high if it has doubled and risen by at least `RISE_MIN_US`. On a long path, a rise by a quarter
/// plus `RISE_AMPLE_US` is enough.
const RISE_MIN_US: u64 = 20_000;
const RISE_AMPLE_US: u64 = 40_000;
/// The rise must also be this many times what the line's jitter does to a mean of so many replies.
const JITTER_FACTOR: u64 = 8;
/// This many replies begin an episode, and end one.
const REPLIES_MIN: u64 = 3;
/// An episode with fewer replies counts only while it lasts, and if all of them were slow.
const REPLIES_AMPLE: u64 = 10;
/// The baseline is a percentile of means of up to this many replies, or of whole bins.
const BASELINE_REPLIES: u64 = 30;
const BASELINE_PERCENTILE: usize = 5;
/// Other lines are compared in this many bins.
const COMPARED_BINS: u64 = 6;

/// The latency of a line at quiet times.
#[derive(Clone, Copy, Debug)]
pub(super) struct Baseline {
    pub usual_us: u64,
    jitter_us: u64,
    /// For how long the line was measured.
    pub seconds: u64,
}

impl Baseline {
    /// Both series count, because the first hour of a line can have both its usual latency and a fault.
    pub(super) fn of(line: &LineRecord) -> Option<Self> {
        let both = [&line.fine, &line.hourly].map(Self::of_series).into_iter().flatten();
        Some(Self { seconds: both.clone().map(|it| it.seconds).max()?, ..both.min_by_key(|it| it.usual_us)? })
    }

    fn of_series(series: &TimeSeries) -> Option<Self> {
        let all = timed(series).map(|(_, bin)| *bin).reduce(MeasurementBin::then)?;
        let replies = (all.replies / 10).clamp(2, BASELINE_REPLIES);
        let (mut groups, mut group) = (Vec::new(), MeasurementBin::default());
        for (_, bin) in timed(series) {
            group = group.then(*bin);
            if group.replies >= replies {
                groups.push((group.round_trip_mean_us()?, group.round_trip_min_us));
                group = MeasurementBin::default();
            }
        }
        groups.sort_unstable();
        let (usual_us, min_us) = *groups.get(groups.len() * BASELINE_PERCENTILE / 100)?;
        Some(Self { usual_us, jitter_us: usual_us.saturating_sub(min_us), seconds: all.seconds })
    }

    pub(super) fn is_high(self, bin: &MeasurementBin) -> bool {
        self.rise_us(bin) >= self.rise_min_us()
    }

    pub(super) fn is_usual(self, bin: &MeasurementBin) -> bool {
        bin.replies > 0 && self.rise_us(bin) <= self.rise_min_us() / 3
    }

    fn rise_us(self, bin: &MeasurementBin) -> u64 {
        typical_us(bin).unwrap_or(0).saturating_sub(self.usual_us)
    }

    fn rise_min_us(self) -> u64 {
        self.usual_us.clamp(RISE_MIN_US, RISE_AMPLE_US + self.usual_us / 4)
    }

    fn is_notable(self, Episode { sum, until_s, .. }: &Episode) -> bool {
        let is_all_slow = sum.round_trip_min_us.saturating_sub(self.usual_us) >= self.rise_min_us();
        let needed = if is_all_slow && until_s.is_none() { REPLIES_MIN } else { REPLIES_AMPLE };
        sum.replies >= needed
            && self.is_high(sum)
            && self.rise_us(sum) / JITTER_FACTOR >= self.jitter_us / sum.replies.isqrt()
    }
}

/// The current period of high latency, or else the longest one, preferably one without a full line.
pub(super) fn episode(line: &LineRecord, baseline: Baseline, now_s: u64) -> Option<Episode> {
    let high = timed(&line.fine).filter(|(_, bin)| baseline.is_high(bin));
    let high: Vec<u64> = high.map(|(start, _)| start).collect();
    // A dip just below the threshold does not end an episode.
    let has_recovered = |after: u64, before: u64| {
        let between = line.fine.sum(after + 1..before);
        between.replies >= REPLIES_MIN
            && (baseline.rise_us(&between) < baseline.rise_min_us() / 2 || between.seconds > 3 * BIN_S)
    };
    let episode = |starts: &[u64]| {
        let (first, last) = (starts[0], starts[starts.len() - 1]);
        let is_over = last + STALE_S < now_s || has_recovered(last, u64::MAX);
        Episode {
            symptom: LineSymptom::Latency,
            from_s: first,
            until_s: is_over.then_some(last + BIN_S),
            sum: line.fine.sum(first..=last),
            compared: first.max(last.saturating_sub((COMPARED_BINS - 1) * BIN_S))..=last,
            reference: None,
        }
    };
    let all = high.chunk_by(|one, next| !has_recovered(*one, *next)).map(episode);
    let mut episode = all
        .filter(|it| baseline.is_notable(it))
        .max_by_key(|it| (it.until_s.is_none(), load::reached_speed(line, it).is_none(), it.sum.seconds))?;
    if line.fine.sum(..episode.from_s).replies < REPLIES_MIN {
        let hour = BinWidth::Hour.start(episode.from_s);
        let earlier = timed(&line.hourly).rev().filter(|(start, _)| *start < hour);
        for (start, bin) in earlier.take_while(|(_, bin)| baseline.is_high(bin)) {
            (episode.from_s, episode.sum) = (start, bin.then(episode.sum));
        }
    }
    episode.reference = reference(line, baseline, episode.from_s);
    Some(episode)
}

/// A queue or a detour that lines share adds about the same delay to each of them.
pub(super) fn resemblance(line: &LineRecord, other: &LineRecord, episode: &Episode) -> Option<Resemblance> {
    let during = BinWindow { width: BinWidth::Fine, starts: episode.compared.clone() };
    let rise_us = |line| {
        let (now, before) = (sorted_us(line, &during), sorted_us(line, episode.reference.as_ref()?));
        Some(now.get(now.len() / 2)?.saturating_sub(*before.get(before.len() / 4)?))
    };
    let own = rise_us(line).filter(|own| *own >= RISE_MIN_US / 2)?;
    let Some(rise) = rise_us(other) else {
        // A line without a history still shows that it lacks the delay.
        return (*sorted_us(other, &during).last()? < own / 2).then_some(Resemblance::NONE);
    };
    Some(match rise as f64 / own as f64 {
        ..0.3 if rise < RISE_MIN_US => Resemblance::NONE,
        0.6..1.7 => Resemblance::SAME,
        0.3..4.0 => Resemblance::SOME,
        _ => Resemblance::UNCLEAR,
    })
}

/// The last bins with the usual latency before an episode, or else the last ones at all.
fn reference(line: &LineRecord, baseline: Baseline, from_s: u64) -> Option<BinWindow> {
    let places = [(BinWidth::Fine, from_s), (BinWidth::Hour, from_s), (BinWidth::Fine, u64::MAX)];
    places.into_iter().find_map(|(width, before)| {
        let (last, _) = line.series(width).0.range(..before).rfind(|(_, bin)| baseline.is_usual(bin))?;
        Some(BinWindow { width, starts: last.saturating_sub((COMPARED_BINS - 1) * width.seconds())..=*last })
    })
}

fn sorted_us(line: &LineRecord, window: &BinWindow) -> Vec<u64> {
    let bins = line.series(window.width).0.range(window.starts.clone());
    let mut all: Vec<u64> = bins.filter_map(|(_, bin)| typical_us(bin)).collect();
    all.sort_unstable();
    all
}

/// The mean without the slowest reply, because a busy CPE sometimes takes seconds for one.
fn typical_us(bin: &MeasurementBin) -> Option<u64> {
    match bin.replies {
        0 | 1 => bin.round_trip_mean_us(),
        replies => Some(bin.round_trip_sum_us.saturating_sub(bin.round_trip_max_us) / (replies - 1)),
    }
}

fn timed(series: &TimeSeries) -> impl DoubleEndedIterator<Item = (u64, &MeasurementBin)> {
    series.0.iter().filter(|(_, bin)| bin.replies > 0).map(|(start, bin)| (*start, bin))
}
