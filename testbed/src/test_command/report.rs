//! Formats the suites' results and the summary of the test command.

use std::process::ExitCode;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::suites::SuiteOutcome;

/// Number of lines from the start and from the end of a failure's output that the summary shows.
const EXCERPT_LINES: usize = 10;

/// Result and resource use of a finished suite.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SuiteResult {
    pub name: String,
    pub outcome: SuiteOutcome,
    pub elapsed: Duration,
    /// CPU time of the suite's process and its reaped children.
    pub cpu: Duration,
}

impl SuiteResult {
    /// The suite's line, and the whole output of its failures.
    pub(super) fn text(&self) -> String {
        let failures = self.outcome.failures.iter().map(|failure| {
            format!("\n---- {}: {}\n{}\n----", self.name, failure.name, failure.output.trim_end())
        });
        self.line() + &failures.collect::<String>()
    }

    fn line(&self) -> String {
        let failed = self.outcome.failures.len();
        let verdict = if failed == 0 { "ok" } else { "FAILED" };
        let passed = self.outcome.passed;
        format!(
            "{:<12} {verdict:<6} {passed:5} passed {failed:4} failed {:6} s {:6} s of CPU",
            self.name,
            self.elapsed.as_secs(),
            self.cpu.as_secs()
        )
    }
}

/// Prints the summary, and returns the exit code of the test command.
pub(crate) fn summarize(results: &[SuiteResult], elapsed: Duration) -> ExitCode {
    println!("\nSummary after {} s", elapsed.as_secs());
    results.iter().for_each(|finished| println!("{}", finished.line()));
    for finished in results {
        for failure in &finished.outcome.failures {
            println!("  failed: {} {}", finished.name, failure.name);
            for line in excerpt(&failure.output) {
                println!("      {line}");
            }
        }
    }
    let passed: usize = results.iter().map(|finished| finished.outcome.passed).sum();
    let failed: usize = results.iter().map(|finished| finished.outcome.failures.len()).sum();
    println!("{passed} passed, {failed} failed");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the first and last lines of a failure's output, for readers who see only the end of a long log.
fn excerpt(output: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = output.trim().lines().collect();
    if lines.len() > 2 * EXCERPT_LINES + 1 {
        lines.splice(EXCERPT_LINES..lines.len() - EXCERPT_LINES, ["..."]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_shows_the_first_and_last_lines_of_long_failure_output() {
        assert_eq!(excerpt("cause\nlog\n"), ["cause", "log"]);
        let long = format!("cause\n{}verdict\n", "log\n".repeat(500));
        let short = excerpt(&long);
        assert_eq!(short.len(), 2 * EXCERPT_LINES + 1);
        assert_eq!((short[0], short[EXCERPT_LINES], short[2 * EXCERPT_LINES]), ("cause", "...", "verdict"));
    }
}
