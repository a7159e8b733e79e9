//! Finds the party at fault, from the lines that share a line's symptom. Each line has a limited weight, so
//! one extreme neighbour proves nothing, and many lines with few probes each still add up.

use holdfast_api::{FaultParty, LineSymptom};

use super::{Episode, Evidence, LineRecord, lac, latency, load, loss, sample, silence};

/// The shares of a group's lines that a common fault is taken to affect: nearly all, or half.
const NEARLY_ALL: f64 = 0.98;
const HALF: f64 = 0.5;
/// The odds that make a conclusion. One line cannot reach them; see [`Resemblance::SAME`].
const ODDS_AFFECTED: f64 = 60.0;
const ODDS_CLEAR: f64 = 0.03;
/// So many affected lines in a sample may share a DSLAM or one link of a bundle, even if most lines are well.
const SUSPICIOUS_LINES: u64 = 4;
/// Fewer unanswered probes in a row can be a part of the loss that the whole LAC has.
const SURELY_SILENT_PROBES: u64 = 5;

/// How much likelier another line's measurements are if it shares the fault than if it does not.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) struct Resemblance(f64);

impl Resemblance {
    /// The upper limit: about one line in 30 has a similar symptom for reasons of its own.
    pub(super) const SAME: Self = Self(30.0);
    const CLOSE: Self = Self(15.0);
    pub(super) const SOME: Self = Self(2.0);
    pub(super) const UNCLEAR: Self = Self(0.5);
    pub(super) const NONE: Self = Self(0.0);

    pub(super) fn new(ratio: f64) -> Self {
        Self(ratio.min(Self::SAME.0))
    }
}

/// What a group of lines shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tally {
    pub compared: u64,
    pub affected: u64,
    /// The affected lines that leave little doubt.
    alike: u64,
    /// The odds of a fault on nearly all lines, and on half of them, against no common fault.
    odds_all: f64,
    odds_half: f64,
}

/// The party, and the figures behind it.
#[derive(Debug)]
pub(super) struct Comparison {
    pub party: FaultParty,
    pub lines: Tally,
    pub compared_lacs: u64,
    pub affected_lacs: u64,
}

impl Comparison {
    pub(super) fn new(evidence: &Evidence, episode: &Episode) -> Self {
        let tally = |lines: &[LineRecord]| {
            let each = lines.iter().filter_map(|other| resemblance(&evidence.line, other, episode));
            Tally::sum(each.map(Tally::of_line))
        };
        let lines = tally(&evidence.neighbours);
        let lacs: Vec<_> =
            evidence.other_lacs.iter().map(|lac| (lac.is_same_profile, tally(&lac.lines))).collect();
        let party = match (is_shared(evidence, episode, lines), carrier_or_provider(&lacs)) {
            (Some(false), _) => FaultParty::Line,
            (Some(true), party) | (None, party @ FaultParty::Provider) => party,
            (None, _) => FaultParty::Undecided,
        };
        Self {
            party,
            lines,
            compared_lacs: lacs.iter().filter(|(_, lac)| lac.compared > 0).count() as u64,
            affected_lacs: lacs.iter().filter(|(_, lac)| lac.seems_affected()).count() as u64,
        }
    }
}

fn resemblance(line: &LineRecord, other: &LineRecord, episode: &Episode) -> Option<Resemblance> {
    let found = match episode.symptom {
        LineSymptom::Silence => silence::resemblance(other, episode),
        LineSymptom::Loss => loss::resemblance(line, other, episode),
        LineSymptom::Latency => latency::resemblance(line, other, episode),
        LineSymptom::Load => None,
    };
    // A full line has its own reason for a symptom.
    found.filter(|found| *found < Resemblance::UNCLEAR || load::reached_speed(other, episode).is_none())
}

/// Whether the LAC's other lines share the fault. `None` if the evidence allows both.
fn is_shared(evidence: &Evidence, episode: &Episode, lines: Tally) -> Option<bool> {
    let lac = evidence.lac.sum(episode.compared.clone());
    // The sum of all lines shows a fault on a minority better than the sample does.
    let is_lac_problem = episode.symptom == LineSymptom::Loss
        && lines.affected >= 2
        && lac::is_lossy(100.0 * lac.loss().unwrap_or(0.0), lac.lossy_lines, lac.lines);
    let is_suspicious = lines.affected >= SUSPICIOUS_LINES;
    let is_large = evidence.neighbours.len() >= sample::NEIGHBOURS_MAX;
    let lossy =
        evidence.neighbours.iter().filter(|other| other.fine.sum(episode.compared.clone()).is_lossy());
    let may_be_loss = episode.symptom == LineSymptom::Silence
        && episode.sum.probes < SURELY_SILENT_PROBES
        && 3 * lossy.count() >= evidence.neighbours.len();
    match () {
        () if lines.is_affected() || (is_lac_problem && is_large && lines.alike > SUSPICIOUS_LINES) => {
            Some(true)
        }
        () if is_lac_problem || is_suspicious || may_be_loss => None,
        () => lines.is_clear().then_some(false),
    }
}

/// Decides from the other LACs, each with whether it has the line's profile.
fn carrier_or_provider(lacs: &[(bool, Tally)]) -> FaultParty {
    // LACs of the same profile may fail with the same carrier, so they count only if there are no others.
    let has_other_profile = lacs.iter().any(|(is_same, _)| !is_same);
    let others = lacs.iter().filter(|(is_same, _)| *is_same != has_other_profile).map(|(_, lac)| *lac);
    let all = Tally::sum(others.clone());
    let clear = others.clone().filter(|lac| lac.is_clear()).count();
    let affected = others.clone().filter(|lac| lac.seems_affected()).count();
    let is_any_spared = others.clone().any(|lac| lac.odds_half < 1.0 && lac.odds_all < HALF);
    match () {
        () if lacs.is_empty() || all.is_clear() || (clear > 0 && 2 * clear >= affected) => {
            FaultParty::Carrier
        }
        () if all.is_affected() && !is_any_spared => FaultParty::Provider,
        () => FaultParty::CarrierOrProvider,
    }
}

impl Tally {
    fn of_line(resemblance: Resemblance) -> Self {
        let [odds_all, odds_half] = [NEARLY_ALL, HALF].map(|share| share * resemblance.0 + 1.0 - share);
        Self {
            compared: 1,
            alike: (resemblance >= Resemblance::CLOSE).into(),
            affected: (resemblance >= Resemblance::SOME).into(),
            odds_all,
            odds_half,
        }
    }

    fn sum(parts: impl Iterator<Item = Self>) -> Self {
        let none = Self { compared: 0, alike: 0, affected: 0, odds_all: 1.0, odds_half: 1.0 };
        parts.fold(none, |sum, part| Self {
            compared: sum.compared + part.compared,
            alike: sum.alike + part.alike,
            affected: sum.affected + part.affected,
            odds_all: sum.odds_all * part.odds_all,
            odds_half: sum.odds_half * part.odds_half,
        })
    }

    fn is_affected(self) -> bool {
        self.odds_all.max(self.odds_half) >= ODDS_AFFECTED
    }

    fn seems_affected(self) -> bool {
        self.is_affected() || self.odds_all > 1.0
    }

    fn is_clear(self) -> bool {
        self.odds_all <= ODDS_CLEAR && self.odds_half < 1.0
    }
}
