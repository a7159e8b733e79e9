use std::assert_matches;

use super::LineChange::{FellSilent, Recovered};
use super::*;

/// A new session on its owner, whose changes the table stores at once.
struct Line {
    detector: SilenceDetector,
    seen: Observation,
    is_probed: bool,
}

impl Line {
    fn new() -> Self {
        Self {
            detector: SilenceDetector::new(true),
            seen: Observation { has_alternative: true, ..Observation::default() },
            is_probed: true,
        }
    }

    fn working() -> Self {
        let mut line = Self::new();
        assert_eq!(line.run(3, |_, _| true), []);
        line
    }

    /// Returns each change with its round. `answers` gets the round and a frame, and is the CPE.
    fn run(
        &mut self,
        rounds: u16,
        mut answers: impl FnMut(u16, LineCheck) -> bool,
    ) -> Vec<(u16, LineChange)> {
        let round = |second| {
            let probe = self.is_probed.then_some(&LineCheck::Echo);
            let sent = self.detector.checks(true, self.is_probed).iter().chain(probe);
            self.seen.is_heard = sent.filter(|check| answers(second, **check)).count() > 0;
            let change = self.detector.end_round(self.seen)?;
            self.seen.is_marked = change == FellSilent;
            Some((second, change))
        };
        (1..=rounds).filter_map(round).collect()
    }
}

#[test]
fn line_is_silent_after_six_rounds_and_returns_after_ten() {
    let mut line = Line::working();
    assert_eq!(line.run(60, |_, _| false), [(6, FellSilent)]);
    assert_eq!(line.run(60, |_, _| true), [(10, Recovered)]);
}

#[test]
fn detection_needs_no_line_probing() {
    let mut line = Line { is_probed: false, ..Line::new() };
    let only_echoes = |_, check| check == LineCheck::Echo;
    assert_eq!(line.run(300, only_echoes), []);
    assert_eq!(line.run(60, |_, _| false), [(6, FellSilent)]);
    assert_eq!(line.run(60, only_echoes), [(11, Recovered)]);
}

#[test]
fn cpe_that_stops_answering_echoes_is_not_silent_and_gets_no_further_ones() {
    let (mut line, mut echoes) = (Line::working(), 0);
    let cpe = |_, check| {
        echoes += u16::from(check == LineCheck::Echo);
        check != LineCheck::Echo
    };
    assert_eq!(line.run(600, cpe), []);
    assert_eq!(echoes, 600);
    assert_eq!(line.run(60, |_, _| false), [(6, FellSilent)]);
}

#[test]
fn cpe_that_limits_all_replies_is_not_silent_even_after_a_transfer() {
    for period in [2, 3, 5, 6, 10, 30] {
        let (mut line, cpe) = (Line::new(), |second: u16, _| second.is_multiple_of(period));
        assert_eq!(line.run(300, cpe), [], "{period}");
        assert_eq!(line.run(300, |_, _| true), []);
        assert_eq!(line.run(300, cpe), [], "{period}");
        assert_matches!(line.run(35, |_, _| false)[..], [(_, FellSilent)]);
        assert_matches!(line.run(100, cpe)[..], [(_, Recovered)], "{period}");
    }
}

#[test]
fn short_interruption_does_not_slow_down_the_next_detection() {
    let mut line = Line::working();
    assert_eq!(line.run(10, |second, _| second > 5), []);
    assert_eq!(line.run(60, |_, _| false), [(6, FellSilent)]);
}

#[test]
fn flapping_line_waits_longer_each_time() {
    let mut line = Line::working();
    let waits = [90, 90, 90, 90, 300, 90].map(|up_s| {
        line.run(20, |_, _| false);
        line.run(up_s, |_, _| true)[0].0
    });
    assert_eq!(waits, [10, 20, 40, 80, 80, 10]);
    line.run(20, |_, _| false);
    assert_eq!(line.run(600, |second, _| second % 12 < 6), []);
}

#[test]
fn only_working_line_returns_at_once() {
    let mut line = Line::working();
    line.run(20, |_, _| false);
    line.seen.has_alternative = false;
    assert_eq!(line.run(20, |_, _| true), [(2, Recovered)]);
}

#[test]
fn fault_of_a_node_delays_the_detection_but_not_forever() {
    let mut line = Line::working();
    line.seen.is_uncertain = true;
    assert_eq!(line.run(90, |second, _| second % 30 == 0), []);
    assert_eq!(line.run(20, |_, _| false), []);
    line.detector.skip_round();
    assert_eq!(line.run(60, |_, _| false), [(35, FellSilent)]);
}

#[test]
fn other_nodes_check_only_a_line_that_is_about_to_be_marked() {
    let mut line = Line::working();
    let mut checks = || {
        line.run(1, |_, _| false);
        line.detector.checks(false, true).len()
    };
    assert_eq!([(); 9].map(|()| checks()), [0, 0, 0, 2, 2, 2, 0, 0, 0]);
}
