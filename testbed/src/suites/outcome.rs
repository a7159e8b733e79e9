//! The result of a suite.

use std::time::Instant;

use serde::{Deserialize, Serialize};

/// The number of passed tests of a suite, and its failures.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SuiteOutcome {
    pub passed: usize,
    pub failures: Vec<FailedTest>,
}

/// A failed test and its diagnostic output.
#[derive(Debug, Serialize, Deserialize)]
pub struct FailedTest {
    pub name: String,
    pub output: String,
}

impl SuiteOutcome {
    /// The outcome of a suite that is one test.
    pub fn single(name: &str, result: Result<(), String>) -> Self {
        let mut outcome = Self::default();
        outcome.add(name, result);
        outcome
    }

    /// Adds the results of another part of the suite.
    pub(crate) fn merge(&mut self, other: SuiteOutcome) {
        self.passed += other.passed;
        self.failures.extend(other.failures);
    }

    /// Runs one test, prints its verdict and duration, and records its result.
    pub(crate) fn run_timed(&mut self, name: &str, test: impl FnOnce() -> holdfast_host::Result<()>) {
        let start = Instant::now();
        let result = test();
        let word = if result.is_ok() { "ok    " } else { "FAILED" };
        println!("    {word} {name} ({:.1} s)", start.elapsed().as_secs_f32());
        self.add(name, result.map_err(|error| error.to_string()));
    }

    /// Records the result of one test.
    pub(crate) fn add(&mut self, name: &str, result: Result<(), String>) {
        match result {
            Ok(()) => self.passed += 1,
            Err(output) => self.failures.push(FailedTest { name: name.to_owned(), output }),
        }
    }
}

impl FromIterator<Self> for SuiteOutcome {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut all = Self::default();
        parts.into_iter().for_each(|part| all.merge(part));
        all
    }
}
