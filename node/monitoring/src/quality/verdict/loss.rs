//! Finds the periods in which a line lost more probes than chance explains. The tests count probes and not
//! bins, so that they hold at every probe interval.

use std::ops::Range;

use holdfast_api::LineSymptom;

use super::comparison::Resemblance;
use super::{BIN_S, Episode, LineRecord, MeasurementBin, STALE_S};

/// The loss of a healthy line.
const NOISE: f64 = 0.001;
/// An episode has at least this many lost probes, and this loss.
const LOST_MIN: f64 = 3.0;
const LOSS_MIN: f64 = 0.005;
/// The [`Outcomes::surprise`] of an episode. A past one needs more, because a day has many chances for it.
const SURPRISE_MIN: f64 = 7.0;
const PAST_SURPRISE_MIN: f64 = 12.0;
/// An episode is over when this many expected losses have not happened, after a minimum of time and probes.
const MISSING_LOSSES: f64 = 5.0;
const CLEAN_MIN_S: u64 = 20;
const CLEAN_PROBES_MIN: f64 = 10.0;
/// Other lines are compared in the episode's last bins that have this many losses, up to `COMPARED_MAX_S`.
const COMPARED_LOSSES: u64 = 40;
const COMPARED_MAX_S: u64 = 3 * 3_600;
/// Another line's probes count only up to this many expected losses, because real loss is not that even.
const EXPECTED_LOSSES_MAX: f64 = 16.0;
/// The share of lines with a fault of their own, and the losses that such faults cause.
const OWN_FAULT_SHARE: f64 = 0.08;
const OWN_FAULT_LOSSES: [f64; 8] = [0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 0.99];

/// A bin with its start.
type Bin<'a> = (&'a u64, &'a MeasurementBin);

#[derive(Clone, Copy, Debug, Default)]
struct Outcomes {
    probes: f64,
    lost: f64,
}

/// The current period of loss, or else the worst one.
pub(super) fn episode(line: &LineRecord, now_s: u64) -> Option<Episode> {
    let bins: Vec<Bin> = line.fine.0.iter().filter(|(_, bin)| bin.probes > 0).collect();
    let worst = strongest(&bins, 0)?;
    let latest = std::iter::successors(Some(worst.clone()), |last| strongest(&bins, last.end)).last()?;
    let is_over = is_over(line, &bins[latest.clone()], &bins[latest.end..], now_s);
    let bins = &bins[if is_over { worst } else { latest }];
    let (first, last) = (*bins.first()?.0, *bins.last()?.0);
    let mut lost = 0;
    let compared = bins.iter().rev().take_while(|(start, bin)| {
        let needs_more = lost < COMPARED_LOSSES;
        lost = bin.lost.saturating_add(lost);
        needs_more && last - **start < COMPARED_MAX_S
    });
    let compared = *compared.last()?.0..=last;
    (!is_over || Outcomes::of(bins).surprise() >= PAST_SURPRISE_MIN).then(|| Episode {
        symptom: LineSymptom::Loss,
        from_s: first,
        until_s: is_over.then(|| now_s.min(last + BIN_S)),
        sum: line.fine.sum(first..=last),
        compared,
        reference: None,
    })
}

pub(super) fn resemblance(line: &LineRecord, other: &LineRecord, episode: &Episode) -> Option<Resemblance> {
    let [own, other] =
        [line, other].map(|it| Outcomes::default().and(&it.fine.sum(episode.compared.clone())));
    if other.probes == 0.0 {
        return None;
    }
    let weight = (EXPECTED_LOSSES_MAX / (other.probes * own.loss().max(other.loss()))).min(1.0);
    let likelihood = |losses: &[f64]| {
        let each = losses.iter().map(|loss| (weight * other.log_likelihood(*loss)).exp());
        each.sum::<f64>() / losses.len() as f64
    };
    // The episode is the line's worst period, so a fault that it shares probably has a lower loss.
    let lowest = (own.lost.sqrt() - 1.5).powi(2) / own.probes;
    let shared = likelihood(&[0.7 * lowest, own.cautious_loss(), 1.5 * own.loss()]);
    let unrelated =
        (1.0 - OWN_FAULT_SHARE) * likelihood(&[NOISE]) + OWN_FAULT_SHARE * likelihood(&OWN_FAULT_LOSSES);
    Some(Resemblance::new(shared / unrelated))
}

/// The bins from `first` on whose loss is hardest to explain by chance, if they amount to an episode.
fn strongest(bins: &[Bin], first: usize) -> Option<Range<usize>> {
    // Kadane's algorithm finds the end of the period with the most losses above the minimum.
    let excess = (first..bins.len()).scan(0.0, |sum: &mut f64, at| {
        *sum = sum.max(0.0) + bins[at].1.lost as f64 - LOSS_MIN * bins[at].1.probes as f64;
        Some((at, *sum))
    });
    let (end, _) = excess.max_by(|one, other| one.1.total_cmp(&other.1))?;
    let start = best_extent(bins, (first..=end).rev())?;
    let end = best_extent(bins, start..bins.len())?;
    let start = best_extent(bins, (first..=end).rev())?;
    (Outcomes::of(&bins[start..=end]).surprise() >= SURPRISE_MIN).then_some(start..end + 1)
}

/// Adds up the bins in this order, and returns the index at which the sum is most surprising.
fn best_extent(bins: &[Bin], order: impl Iterator<Item = usize>) -> Option<usize> {
    let sums = order.scan(Outcomes::default(), |sum, at| {
        *sum = sum.and(bins[at].1);
        Some((at, sum.surprise()))
    });
    sums.max_by(|one, other| one.1.total_cmp(&other.1)).map(|(at, _)| at)
}

fn is_over(line: &LineRecord, during: &[Bin], after: &[Bin], now_s: u64) -> bool {
    let elapsed_s = during.last().map_or(0, |(start, _)| now_s.saturating_sub(**start));
    let mut clean_s: u64 = after.iter().map(|(_, bin)| bin.seconds).sum();
    if elapsed_s.saturating_sub(BIN_S * after.len() as u64) > STALE_S.max(elapsed_s * 9 / 10) {
        // The line was hardly measured since, so the loss belongs to an earlier time online.
        return true;
    }
    let (mut episode, mut since) = (Outcomes::of(during), Outcomes::of(after));
    // The streak also has the probes that were answered at the end of the episode's last bin.
    if let Some(streak) = line.streak.filter(|it| !it.is_lost && it.probes as f64 > since.probes) {
        episode.probes = (episode.probes + since.probes - streak.probes as f64).max(episode.lost);
        (since.probes, clean_s) = (streak.probes as f64, streak.seconds);
    }
    // Loss that comes in bursts has pauses, which must not pass for its end.
    let pauses = during.split(|(_, bin)| bin.lost > 0).map(|pause| pause.len() as u64);
    let pause_s = BIN_S * (2 * pauses.max().unwrap_or(0) + u64::from(during.len() > 2));
    let missing = since.log_likelihood(NOISE) - since.log_likelihood(episode.cautious_loss());
    missing >= MISSING_LOSSES && clean_s >= pause_s.max(CLEAN_MIN_S) && since.probes >= CLEAN_PROBES_MIN
}

impl Outcomes {
    fn of(bins: &[Bin]) -> Self {
        bins.iter().fold(Self::default(), |sum, (_, bin)| sum.and(bin))
    }

    fn and(self, bin: &MeasurementBin) -> Self {
        Self { probes: self.probes + bin.probes as f64, lost: self.lost + bin.lost as f64 }
    }

    fn loss(self) -> f64 {
        self.lost / self.probes
    }

    /// The loss, less one standard deviation.
    fn cautious_loss(self) -> f64 {
        (self.lost - self.lost.sqrt()) / self.probes
    }

    fn log_likelihood(self, loss: f64) -> f64 {
        let loss = loss.clamp(NOISE, 1.0 - NOISE);
        self.lost * loss.ln() + (self.probes - self.lost) * (1.0 - loss).ln()
    }

    /// The logarithm of how much likelier these outcomes are on a lossy line than on a healthy one.
    fn surprise(self) -> f64 {
        match self.lost >= LOST_MIN && self.loss() >= LOSS_MIN {
            true => self.log_likelihood(self.loss()) - self.log_likelihood(NOISE),
            false => 0.0,
        }
    }
}
