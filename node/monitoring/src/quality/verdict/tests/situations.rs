//! Plants causes in seeded networks, and scores the verdicts.

use std::ops::Range;

use holdfast_api::LineSymptom::{Latency, Load, Loss, Silence};
use holdfast_api::{FaultParty, LineQuality, LineVerdict};

use super::network::{Dice, Network, Scope};
use crate::quality::BinWidth;
use crate::quality::verdict::verdict;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Score {
    Right,
    /// The verdict says that it has too few measurements.
    Undecided,
    /// The verdict misses the fault or names another symptom, but blames no wrong party.
    Missed,
    WrongParty,
}

#[test]
fn planted_causes_are_found_and_no_wrong_party_is_blamed() {
    let [right, _, _, wrong_party] = run(0..240);
    assert!(right >= 228 && wrong_party == 0);
}

#[test]
fn regression_seed_blames_no_wrong_party() {
    assert_eq!(run(1_183..1_184)[Score::WrongParty as usize], 0);
}

mod long {
    /// No threshold was chosen with these seeds. Tune with seeds below 100,000.
    #[test]
    fn planted_causes_are_found_with_other_seeds() {
        let [right, _, _, wrong_party] = super::run(100_000..100_400);
        assert!(right >= 380 && wrong_party == 0);
    }
}

/// Returns how often each [`Score`] occurred.
fn run(seeds: Range<u64>) -> [u32; 4] {
    let mut counts = [0; 4];
    for seed in seeds {
        let (network, expected) = situation(seed);
        let found = verdict(&network.evidence());
        let score = score(&network, expected, &found);
        counts[score as usize] += 1;
        if score != Score::Right {
            println!(
                "{score:?}: {expected:?} as {:?}, {network:?} {:?}",
                found.verdict,
                found.troubles().first()
            );
        }
    }
    println!("right, undecided, missed, wrong party: {counts:?}");
    counts
}

fn situation(seed: u64) -> (Network, LineVerdict) {
    let mut dice = Dice(!seed);
    let any = dice.pick(&[Silence, Loss, Latency]);
    let (expected, scope, symptom) = [
        (LineVerdict::Healthy, Scope::Nothing, any),
        (LineVerdict::Silent, Scope::Line, Silence),
        (LineVerdict::Lossy, Scope::Line, Loss),
        (LineVerdict::Full, Scope::Line, Load),
        (LineVerdict::Slower, Scope::Line, Latency),
        (LineVerdict::CarrierFault, Scope::Carrier, any),
        (LineVerdict::SharedFault, Scope::All, any),
        (LineVerdict::Over, dice.pick(&[Scope::Line, Scope::Carrier, Scope::All]), any),
    ][seed as usize % 8];
    let (interval_s, loss) = (dice.pick(&[1, 1, 1, 2, 5, 10, 20, 30, 60]), dice.between(0.02, 0.4));
    let is_over = expected == LineVerdict::Over;
    // A cause lasts long enough to leave a trace at this interval, such as eight lost probes on average.
    let (probes, seconds) = match symptom {
        Silence => (if is_over { 5.0 } else { 3.0 }, 30.0),
        Loss => (8.0 / loss, 60.0),
        Latency | Load => (12.0, 200.0),
    };
    let lasts_s = (f64::max(probes * interval_s as f64, seconds) * dice.between(1.0, 3.0)) as u64;
    let now_s = 1_800_000_000 + (dice.unit() * 86_400.0) as u64;
    let end_s = now_s - if is_over { lasts_s + 200 + 20 * interval_s } else { 0 };
    let has_history = dice.chance(0.7);
    let is_old = has_history && symptom == Latency && dice.chance(0.4);
    let earlier_s = if is_old { dice.between(1e5, 2e6) as u64 } else { 0 };
    let carriers = [0, 1, 0, 2, 1, 0, 2, 3, 0].into_iter().take(dice.pick(&[2, 3, 4, 9]));
    let lacs: Vec<_> =
        carriers.map(|carrier| (carrier, dice.between(2.0, 2_500.0).min(2_000.0) as u32)).collect();
    let network = Network {
        seed,
        interval_s,
        share: if scope == Scope::Carrier && lacs[0].1 >= 30 { dice.pick(&[1.0, 1.0, 0.5]) } else { 1.0 },
        lacs,
        has_profiles: dice.chance(0.5),
        scope,
        symptom,
        period: end_s - lasts_s - earlier_s..end_s,
        loss,
        delay_ms: dice.between(60.0, 500.0),
        fine_since_s: BinWidth::Fine
            .start(end_s - lasts_s - 40 * interval_s - dice.between(600.0, 20_000.0) as u64),
        has_history,
        now_s,
    };
    (network, expected)
}

fn score(network: &Network, expected: LineVerdict, found: &LineQuality) -> Score {
    let troubles = found.troubles();
    let current = troubles.first().filter(|it| it.until_unix_s.is_none());
    let has_symptom = current.is_none_or(|it| it.symptom == network.symptom || network.symptom == Load);
    match (current.map(|it| it.party), network.scope) {
        (Some(FaultParty::Undecided), _)
        | (Some(FaultParty::CarrierOrProvider), Scope::Carrier | Scope::All) => Score::Undecided,
        (None, _) if found.verdict == Some(LineVerdict::TooFewMeasurements) => Score::Undecided,
        (None, _)
        | (Some(FaultParty::Line | FaultParty::Traffic), Scope::Line)
        | (Some(FaultParty::Carrier), Scope::Carrier)
        | (Some(FaultParty::Provider), Scope::All) => match found.verdict == Some(expected) && has_symptom {
            true => Score::Right,
            false => Score::Missed,
        },
        (Some(_), _) => Score::WrongParty,
    }
}
