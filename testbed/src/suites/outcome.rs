//! The result of a suite.

use serde::{Deserialize, Serialize};

/// What a suite found.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub passed: usize,
    pub failures: Vec<Failure>,
}

/// A test that failed, with all that helps to see why.
#[derive(Debug, Serialize, Deserialize)]
pub struct Failure {
    pub name: String,
    pub output: String,
}

impl Outcome {
    /// The outcome of a suite that is one test.
    pub fn single(name: &str, result: Result<(), String>) -> Self {
        let mut outcome = Self::default();
        outcome.add(name, result);
        outcome
    }

    /// Adds what another part of the suite found.
    pub fn merge(&mut self, other: Outcome) {
        self.passed += other.passed;
        self.failures.extend(other.failures);
    }

    /// Counts one more test.
    pub fn add(&mut self, name: &str, result: Result<(), String>) {
        match result {
            Ok(()) => self.passed += 1,
            Err(output) => self.failures.push(Failure {
                name: name.to_owned(),
                output,
            }),
        }
    }
}

impl FromIterator<Self> for Outcome {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut all = Self::default();
        parts.into_iter().for_each(|part| all.merge(part));
        all
    }
}
