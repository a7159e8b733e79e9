//! The demo's text output: plain lines with the elapsed time, readable without a terminal.

use std::time::Instant;

use holdfast_lab::load_generator::{LivenessResult, SimulatorReport};

/// Prints timestamped lines.
#[derive(Debug)]
pub(crate) struct TimestampedPrinter {
    start: Instant,
}

impl TimestampedPrinter {
    pub(crate) fn new() -> Self {
        Self { start: Instant::now() }
    }

    pub(crate) fn print_message(&self, text: &str) {
        println!("{:6.1} s  {text}", self.start.elapsed().as_secs_f64());
    }

    /// Prints one line with the session and ping counts.
    pub(crate) fn print_status(&self, report: &SimulatorReport) {
        let missing = report.pings_sent - report.pings_answered;
        self.print_message(&format!(
            "{:>4} sessions up, {} lost, {} renegotiated; {:>6} pings answered, {missing:>4} unanswered, \
             longest gap {:>5} ms",
            report.sessions_open,
            report.sessions_lost,
            report.sessions_renegotiated,
            report.pings_answered,
            report.longest_gap_ms
        ));
    }

    /// Prints the final results.
    pub(crate) fn summary(&self, sessions: u32, report: &SimulatorReport, checked: &LivenessResult) {
        println!();
        println!("Results for {sessions} subscribers");
        println!("  sessions up            {}", report.sessions_open);
        println!("  sessions lost          {}", report.sessions_lost);
        println!("  sessions renegotiated  {}", report.sessions_renegotiated);
        println!("  sessions unresponsive  {}", checked.sessions_silent());
        println!("  control channels stuck {}", checked.control_channels_stuck(report));
        println!("  pings answered         {} of {}", report.pings_answered, report.pings_sent);
        println!("  longest traffic gap    {:.1} s", report.longest_gap_ms as f64 / 1000.0);
        for (reason, count) in report.losses.iter().chain(&report.failures) {
            println!("  {count} x {reason}");
        }
        println!();
    }
}
