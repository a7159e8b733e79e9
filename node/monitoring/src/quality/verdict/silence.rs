//! Detects that a line has stopped answering.

use holdfast_api::LineSymptom;
use holdfast_dataplane::probe::ProbeStreak;

use super::comparison::Resemblance;
use super::{BinWidth, Episode, Evidence, LineRecord, MeasurementBin, STALE_S};
use crate::quality::report::RECENT_S;

/// A shorter interruption counts as loss.
const SILENT_S: u64 = 15;
/// The accepted probability that the line's earlier loss explains the unanswered probes.
const CHANCE_MAX: f64 = 0.000_5;
/// The earlier loss is taken to lie in this range, so silence takes between 2 and 22 probes.
const EARLIER_LOSS: (f64, f64) = (0.02, 0.7);
/// The earlier loss is that of about this many probes.
const EARLIER_PROBES: u64 = 60;

pub(super) fn episode(evidence: &Evidence) -> Option<Episode> {
    let (line, now_s) = (&evidence.line, evidence.now_s);
    let streak = streak(line, now_s).filter(|it| it.is_lost && it.seconds >= SILENT_S)?;
    // Some CPEs never answer. After a failover, only the stored bins show that this one did.
    let has_answered =
        streak.has_answered || line.fine.sum(BinWidth::Fine.start(evidence.online_since_s)..).replies > 0;
    let chance = earlier_loss(line, streak).powf(streak.probes as f64);
    let from_s = now_s.saturating_sub(streak.seconds);
    let whole_bins = line.fine.sum(from_s..);
    (has_answered && chance <= CHANCE_MAX).then(|| Episode {
        symptom: LineSymptom::Silence,
        from_s,
        until_s: None,
        sum: MeasurementBin {
            seconds: whole_bins.seconds,
            bytes: whole_bins.bytes,
            probes: streak.probes,
            lost: streak.probes,
            ..MeasurementBin::default()
        },
        compared: BinWidth::Fine.start(now_s.saturating_sub(STALE_S))..=now_s,
        reference: None,
    })
}

pub(super) fn resemblance(other: &LineRecord, episode: &Episode) -> Option<Resemblance> {
    let streak = streak(other, *episode.compared.end())
        .filter(|it| it.has_answered || other.fine.sum(..).replies > 0)?;
    let silent_s = episode.compared.end() - episode.from_s;
    let interval_s = streak.seconds.checked_div(streak.probes)?;
    match streak.is_lost {
        true if streak.seconds >= SILENT_S.min(silent_s / 2) => Some(Resemblance::SAME),
        false if interval_s < silent_s => Some(Resemblance::NONE),
        // The next probe will tell.
        true | false => None,
    }
}

fn earlier_loss(line: &LineRecord, streak: ProbeStreak) -> f64 {
    let mut sum = MeasurementBin::default();
    for bin in line.fine.0.values().rev() {
        if sum.probes >= streak.probes.saturating_add(EARLIER_PROBES) {
            break;
        }
        sum = sum.then(*bin);
    }
    let [lost, probes] = [sum.lost, sum.probes].map(|count| count.saturating_sub(streak.probes) as f64);
    (lost / probes.max(1.0)).clamp(EARLIER_LOSS.0, EARLIER_LOSS.1)
}

/// The reported streak. If no member reports one, whole bins give an estimate.
fn streak(line: &LineRecord, now_s: u64) -> Option<ProbeStreak> {
    line.streak.or_else(|| {
        let recent = line.fine.0.range(now_s.saturating_sub(RECENT_S)..).map(|(_, bin)| *bin);
        let mut bins = recent.rev().filter(|bin| bin.probes > 0).peekable();
        let is_lost = bins.peek()?.replies == 0;
        let has_same_outcome = |bin: &MeasurementBin| if is_lost { bin.replies == 0 } else { bin.lost == 0 };
        let sum = bins.take_while(has_same_outcome).reduce(MeasurementBin::then)?;
        Some(ProbeStreak { is_lost, probes: sum.probes, seconds: sum.seconds, has_answered: false })
    })
}
