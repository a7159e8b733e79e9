//! Tests of the verdict: single edge cases here, and seeded networks in [`situations`].

mod network;
mod situations;

use super::*;
use crate::quality::bin::tests::bin;

/// A line with 100 bins, of which those in `bad` have the value `bad_bin`.
fn line(bad: std::ops::Range<u64>, bad_bin: MeasurementBin) -> LineRecord {
    let bins = (0..100).map(|at| (at * 100, if bad.contains(&at) { bad_bin } else { bin(0, 10) }));
    LineRecord { fine: TimeSeries(bins.collect()), ..LineRecord::default() }
}

fn healthy(count: usize) -> Vec<LineRecord> {
    vec![line(0..0, bin(0, 10)); count]
}

fn evidence(line: LineRecord, neighbours: Vec<LineRecord>) -> Evidence {
    Evidence { now_s: 9_999, line, neighbours, ..Evidence::default() }
}

fn conclusion(evidence: &Evidence) -> (LineVerdict, Option<FaultParty>) {
    let found = verdict(evidence);
    (found.verdict.unwrap(), found.troubles().first().map(|it| it.party))
}

#[test]
fn one_neighbour_never_puts_the_blame_on_the_carrier() {
    let slow = line(90..100, bin(0, 110));
    for (neighbour_ms, others, party) in
        [(1_200, 10, FaultParty::Line), (110, 10, FaultParty::Line), (110, 0, FaultParty::Undecided)]
    {
        let neighbours = [vec![line(90..100, bin(0, neighbour_ms))], healthy(others)].concat();
        assert_eq!(conclusion(&evidence(slow.clone(), neighbours)), (LineVerdict::Slower, Some(party)));
    }
}

#[test]
fn a_line_that_was_always_slow_is_healthy_and_needs_no_other_lines() {
    let satellite = evidence(line(0..100, bin(0, 600)), Vec::new());
    assert_eq!((conclusion(&satellite).0, satellite.windows()), (LineVerdict::Healthy, Vec::new()));
}

#[test]
fn loss_needs_no_baseline_and_an_old_outage_does_not_make_one_loss_a_fault() {
    assert_eq!(
        conclusion(&evidence(line(0..100, bin(4, 10)), healthy(1))),
        (LineVerdict::Lossy, Some(FaultParty::Line))
    );
    let mut recovered = line(10..12, bin(100, 0));
    recovered.fine.0.insert(9_900, bin(1, 10));
    assert_eq!(conclusion(&evidence(recovered, healthy(3))).0, LineVerdict::Over);
}

#[test]
fn the_streak_tells_silence_from_loss_and_from_recovery_within_one_bin() {
    for (is_lost, probes, expected) in
        [(true, 30, LineVerdict::Silent), (false, 2, LineVerdict::Lossy), (false, 30, LineVerdict::Over)]
    {
        let streak = Some(ProbeStreak { is_lost, probes, seconds: probes, has_answered: true });
        assert_eq!(
            conclusion(&evidence(LineRecord { streak, ..line(99..100, bin(30, 10)) }, healthy(3))).0,
            expected
        );
    }
}

#[test]
fn silence_is_found_without_a_streak_from_an_older_member() {
    assert_eq!(
        conclusion(&evidence(line(99..100, bin(100, 0)), healthy(3))),
        (LineVerdict::Silent, Some(FaultParty::Line))
    );
}

#[test]
fn a_cpe_that_never_answers_is_not_silent() {
    let streak = Some(ProbeStreak { is_lost: true, probes: 50, seconds: 1_200, has_answered: false });
    let line = LineRecord { streak, ..line(0..100, MeasurementBin::default()) };
    assert_eq!(conclusion(&evidence(line, healthy(3))), (LineVerdict::TooFewMeasurements, None));
}

#[test]
fn a_pause_between_bursts_does_not_end_the_loss() {
    let mut bursty = line(0..0, bin(0, 10));
    bursty.fine.0.extend((70..=97).step_by(3).map(|at| (at * 100, bin(12, 10))));
    assert_eq!(conclusion(&evidence(bursty, healthy(3))).0, LineVerdict::Lossy);
}

#[test]
fn a_line_is_not_blamed_for_the_loss_that_its_lac_is_reported_for() {
    let lossy = line(90..100, bin(15, 10));
    for (sampled, party) in [(2, FaultParty::Undecided), (5, FaultParty::Carrier)] {
        let mut evidence =
            evidence(lossy.clone(), [vec![lossy.clone(); sampled], healthy(32 - sampled)].concat());
        evidence.lac = line(90..100, MeasurementBin { lines: 2_000, lossy_lines: 270, ..bin(2, 10) }).fine;
        assert_eq!(conclusion(&evidence).1, Some(party));
    }
}
