//! Decides whether a subscriber's own traffic fills the line. The rate limit plays no part, because probes
//! bypass it.

use holdfast_api::{FaultParty, LineSymptom, Trouble};

use super::latency::Baseline;
use super::{BIN_S, Episode, LineRecord, MeasurementBin};

/// A line is full at this share of its speed. Headers take up to a fifth, and far more traffic than the speed
/// shows that the LAC reports a wrong one.
const FULL: std::ops::Range<f64> = 0.75..3.0;
/// Full load without another symptom is reported after this time.
const FULL_MIN_S: u64 = 30;
/// Less traffic fills no line, downstream and upstream, in bit/s.
const RATES_MIN: [f64; 2] = [500e3, 200e3];
/// Traffic explains high latency if it is this many times the most that the line carried with usual latency.
const ABOVE_HARMLESS: f64 = 1.6;

/// The current period in which the traffic is near the line's speed.
pub(super) fn episode(line: &LineRecord, now_s: u64) -> Option<Episode> {
    let bins = line.fine.0.iter().rev();
    let mut full = bins.take_while(|(_, bin)| filled_speed(line, bin).is_some()).map(|(start, _)| *start);
    let last = full.next().filter(|last| last + 2 * BIN_S > now_s)?;
    let from_s = full.last().unwrap_or(last);
    let sum = line.fine.sum(from_s..);
    (sum.seconds >= FULL_MIN_S).then_some(Episode {
        symptom: LineSymptom::Load,
        from_s,
        until_s: None,
        sum,
        compared: last..=last,
        reference: None,
    })
}

/// The reported speed that the line's traffic reached during most of an episode.
pub(super) fn reached_speed(line: &LineRecord, episode: &Episode) -> Option<u64> {
    let mut bins = line.fine.0.range(episode.compared.clone());
    let speed = bins.find_map(|(_, bin)| filled_speed(line, bin))?;
    explains(line, episode, |bin| filled_speed(line, bin).is_some()).then_some(speed)
}

/// Whether the latency rose with traffic that the line has never carried well. Many LACs report no speed, or
/// that of their own port.
pub(super) fn follows_traffic(line: &LineRecord, episode: &Episode, baseline: Baseline) -> bool {
    let mut limits = RATES_MIN;
    let mut has_reference = false;
    // Hourly means hide the peaks, and the few probes of a long interval can miss a part of a bin.
    for (start, bin) in &line.fine.0 {
        let mut around = line.fine.0.range(start.saturating_sub(BIN_S)..=start + BIN_S);
        has_reference |= baseline.is_usual(bin);
        if around.all(|(_, bin)| baseline.is_usual(bin)) {
            limits = [0, 1].map(|at| limits[at].max(ABOVE_HARMLESS * rates(bin)[at]));
        }
    }
    let is_heavy =
        |bin: &MeasurementBin| rates(bin).into_iter().zip(limits).any(|(rate, limit)| rate >= limit);
    // The traffic is not the cause if the line was slow without it. The first and last bins are mixed.
    let inner =
        line.fine.0.range(episode.from_s + BIN_S..).take_while(|(start, _)| *start < episode.compared.end());
    let (heavy, light): (Vec<_>, Vec<_>) =
        inner.filter(|(_, bin)| baseline.is_high(bin)).partition(|(_, bin)| is_heavy(bin));
    // A speed that the line has reached before is the real one.
    let has_real_speed = line.fine.0.values().any(|bin| filled_speed(line, bin).is_some());
    has_reference
        && !has_real_speed
        && 4 * light.len() <= heavy.len()
        && explains(line, episode, |bin| is_heavy(bin) && (bin.replies == 0 || baseline.is_high(bin)))
}

/// Lets the loss of a full line begin and end with the load, which shows far sooner than slight loss does.
pub(super) fn align_loss(mut loss: Trouble, episode: &Episode, delay: Option<&Trouble>) -> Trouble {
    let full = delay.filter(|it| it.party == FaultParty::Traffic && it.until_unix_s.is_none());
    match full {
        Some(full) if !loss.is_shared && episode.from_s >= full.measured.from_unix_s => {
            (loss.party, loss.reached_bits_per_second) = (full.party, full.reached_bits_per_second);
        }
        None if loss.party == FaultParty::Traffic && delay.is_some_and(|it| it.until_unix_s.is_some()) => {
            loss.until_unix_s.get_or_insert(episode.compared.end() + BIN_S);
        }
        Some(_) | None => {}
    }
    loss
}

/// Whether at least half of an episode's losses, or of its delay, fell into bins with full load.
fn explains(line: &LineRecord, episode: &Episode, is_full: impl Fn(&MeasurementBin) -> bool) -> bool {
    let weight = |bin: &MeasurementBin| match episode.symptom {
        LineSymptom::Silence => 0.0,
        LineSymptom::Loss => bin.lost as f64,
        LineSymptom::Latency => bin.round_trip_sum_us as f64,
        LineSymptom::Load => 1.0,
    };
    let bins = line.fine.0.range(episode.compared.clone()).map(|(_, bin)| bin);
    let explained: f64 = bins.clone().filter(|bin| is_full(bin)).map(weight).sum();
    explained > 0.0 && 2.0 * explained >= bins.map(weight).sum()
}

fn filled_speed(line: &LineRecord, bin: &MeasurementBin) -> Option<u64> {
    let mut directions = line.speeds.into_iter().zip(rates(bin));
    directions
        .find(|(speed, rate)| *speed > 0 && FULL.contains(&(rate / *speed as f64)))
        .map(|(speed, _)| speed)
}

fn rates(bin: &MeasurementBin) -> [f64; 2] {
    bin.bytes.map(|bytes| 8.0 * bytes as f64 / bin.seconds.max(1) as f64)
}
