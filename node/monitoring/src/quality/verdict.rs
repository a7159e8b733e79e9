//! Decides what is wrong with a line, and where the cause lies. This module does no I/O.
//!
//! The line's own measurements give its *episodes*: periods of [`silence`], [`loss`], high [`latency`] or full
//! [`load`]. The [`comparison`] with a [`sample`] of other lines in the same period gives the party.

mod comparison;
pub mod lac;
mod latency;
mod load;
mod loss;
pub mod sample;
mod silence;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use holdfast_api::{FaultParty, LineQuality, LineSymptom, LineVerdict, Trouble};
use holdfast_dataplane::probe::ProbeStreak;

use self::comparison::Comparison;
use self::latency::Baseline;
use super::report::{measurement, recent};
use super::{BinWidth, BinWindow, MeasurementBin, TimeSeries};

/// The period in which episodes are searched, and the period that gives the line's usual latency.
pub const EXAMINED_S: u64 = 25 * 3_600;
pub const BASELINE_S: u64 = 30 * 86_400;

const BIN_S: u64 = BinWidth::Fine.seconds();
/// Older measurements say nothing about the present.
const STALE_S: u64 = 900;
/// A line is called healthy only after this many probes.
const PROBES_MIN: u64 = 30;

/// What is known about one line.
#[derive(Clone, Debug, Default)]
pub struct LineRecord {
    pub fine: TimeSeries,
    pub hourly: TimeSeries,
    /// `None` if no member has reported one.
    pub streak: Option<ProbeStreak>,
    /// The speeds that the LAC reports, downstream and upstream, in bit/s; 0 if unknown.
    pub speeds: [u64; 2],
}

/// A sample of another LAC's lines.
#[derive(Clone, Debug)]
pub struct OtherLac {
    /// Whether it has the same `[[lac]]` section as the line's LAC, and so may belong to the same carrier.
    pub is_same_profile: bool,
    pub lines: Vec<LineRecord>,
}

/// The input of [`verdict`]. Everything but `line` needs only the bins of [`Self::windows`].
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    pub now_s: u64,
    pub online_since_s: u64,
    pub line: LineRecord,
    /// The sum of all lines of the line's LAC.
    pub lac: TimeSeries,
    /// A sample of the LAC's other lines.
    pub neighbours: Vec<LineRecord>,
    pub other_lacs: Vec<OtherLac>,
}

/// A period in which the line had a symptom.
#[derive(Clone, Debug)]
struct Episode {
    symptom: LineSymptom,
    from_s: u64,
    /// `None` while it lasts.
    until_s: Option<u64>,
    sum: MeasurementBin,
    /// The starts of its last bins, in which other lines are compared.
    compared: RangeInclusive<u64>,
    /// For high latency: a time at which the line had its usual latency.
    reference: Option<BinWindow>,
}

/// Returns the verdict on a line, with the figures behind it.
pub fn verdict(evidence: &Evidence) -> LineQuality {
    let (line, baseline) = (&evidence.line, Baseline::of(&evidence.line));
    let [loss, delay] = evidence.episodes(baseline);
    let delay = delay.map(|episode| trouble(evidence, &episode, baseline));
    let loss =
        loss.map(|episode| load::align_loss(trouble(evidence, &episode, baseline), &episode, delay.as_ref()));
    let mut quality = LineQuality {
        verdict: None,
        recent: recent(&line.fine, evidence.now_s),
        loss,
        delay,
        usual_latency_us: baseline.map(|it| it.usual_us),
        baseline_seconds: baseline.map_or(0, |it| it.seconds),
    };
    // Replies count too, because outcomes are held back while the CPE is tested for a rate limit.
    let (all, recent) = (line.fine.sum(..), &quality.recent);
    let is_measured = all.probes.max(all.replies) >= PROBES_MIN && recent.probes.max(recent.replies) > 0;
    quality.verdict = Some(match quality.troubles().first() {
        Some(trouble) if trouble.until_unix_s.is_none() => match (trouble.party, trouble.symptom) {
            (FaultParty::Provider, _) => LineVerdict::SharedFault,
            (FaultParty::Carrier | FaultParty::CarrierOrProvider, _) => LineVerdict::CarrierFault,
            (FaultParty::Traffic, _) | (_, LineSymptom::Load) => LineVerdict::Full,
            (_, LineSymptom::Silence) => LineVerdict::Silent,
            (_, LineSymptom::Loss) => LineVerdict::Lossy,
            (_, LineSymptom::Latency) => LineVerdict::Slower,
        },
        _ if !is_measured => LineVerdict::TooFewMeasurements,
        // A download that has ended was no fault.
        _ if quality.troubles().iter().all(|it| it.party == FaultParty::Traffic) => LineVerdict::Healthy,
        _ => LineVerdict::Over,
    });
    quality
}

impl Evidence {
    /// The bins of other lines that the verdict needs: at most three windows, and none if the line has no symptom.
    pub fn windows(&self) -> Vec<BinWindow> {
        let of_episode = |episode: Episode| {
            let during = BinWindow { width: BinWidth::Fine, starts: episode.compared };
            std::iter::once(during).chain(episode.reference)
        };
        self.episodes(Baseline::of(&self.line)).into_iter().flatten().flat_map(of_episode).collect()
    }

    /// The episode of silence or loss, and that of high latency or full load.
    fn episodes(&self, baseline: Option<Baseline>) -> [Option<Episode>; 2] {
        if let Some(silence) = silence::episode(self) {
            return [Some(silence), None];
        }
        let slow = baseline.and_then(|baseline| latency::episode(&self.line, baseline, self.now_s));
        let delay = slow.into_iter().chain(load::episode(&self.line, self.now_s));
        [loss::episode(&self.line, self.now_s), delay.min_by_key(|it| it.until_s.is_some())]
    }
}

impl LineRecord {
    /// Adds the bins of a window. Windows may overlap.
    pub fn add(&mut self, width: BinWidth, series: TimeSeries) {
        match width {
            BinWidth::Fine => self.fine.0.extend(series.0),
            BinWidth::Hour => self.hourly.0.extend(series.0),
        }
    }

    fn series(&self, width: BinWidth) -> &TimeSeries {
        match width {
            BinWidth::Fine => &self.fine,
            BinWidth::Hour => &self.hourly,
        }
    }
}

fn trouble(evidence: &Evidence, episode: &Episode, baseline: Option<Baseline>) -> Trouble {
    let (line, others) = (&evidence.line, Comparison::new(evidence, episode));
    let reached = load::reached_speed(line, episode);
    let follows_traffic = || baseline.is_some_and(|baseline| load::follows_traffic(line, episode, baseline));
    let party = match others.party {
        FaultParty::Line | FaultParty::Undecided if reached.is_some() => FaultParty::Traffic,
        FaultParty::Line if follows_traffic() => FaultParty::Traffic,
        FaultParty::Undecided if others.lines.affected == 0 && follows_traffic() => FaultParty::Traffic,
        party => party,
    };
    let [lac, own] = [&evidence.lac, &line.fine].map(|series| series.sum(episode.compared.clone()));
    Trouble {
        symptom: episode.symptom,
        party,
        measured: measurement(episode.from_s, &episode.sum),
        until_unix_s: episode.until_s,
        // The LAC's sum counts a line twice if the probing node changed, so prefer a complete sample.
        other_lines: match evidence.neighbours.len() < sample::NEIGHBOURS_MAX {
            true => others.lines.compared,
            false => lac.lines.saturating_sub(1),
        },
        other_lossy_lines: lac.lossy_lines.saturating_sub(own.is_lossy().into()),
        is_shared: matches!(
            party,
            FaultParty::Carrier | FaultParty::CarrierOrProvider | FaultParty::Provider
        ),
        compared_lines: others.lines.compared,
        affected_lines: others.lines.affected,
        compared_lacs: others.compared_lacs,
        affected_lacs: others.affected_lacs,
        reached_bits_per_second: reached,
    }
}
