//! The options and shared state that the test command passes to each suite.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::SuiteOutcome;
use crate::kubernetes::KubernetesAccessOptions;
use crate::test_command::PassedSteps;

/// Options of the current test run.
#[derive(Debug)]
pub struct TestRunContext {
    /// The directory of the workspace's `Cargo.toml`.
    pub workspace: PathBuf,
    /// Only lab tests whose name contains this string run.
    pub filter: String,
    /// Whether the cases that CI adds to the default run are included. `long` implies it.
    pub ci: bool,
    /// All scenarios and more seeds, instead of one scenario of each kind.
    pub long: bool,
    /// The seed of the suite's random choices. It is the same in every run, except with `long`.
    pub seed: u64,
    pub is_root: bool,
    /// The Kubernetes cluster on which the chart may be installed.
    pub kubernetes: KubernetesAccessOptions,
    /// The steps that an earlier run with `--long` has passed.
    pub progress: PassedSteps,
    /// A directory that all suites of this run share. Each suite is a process of its own.
    pub scratch: PathBuf,
}

impl TestRunContext {
    /// The result of work that is done once in a run, by the first suite that needs it.
    pub fn once<T: Serialize + DeserializeOwned>(&self, name: &str, work: impl FnOnce() -> T) -> T {
        let path = self.scratch.join(format!("once-{name}.json"));
        let stored = fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        stored.unwrap_or_else(|| {
            let result = work();
            let json = serde_json::to_vec(&result).expect("serializable");
            // If this fails, the next suite repeats the work.
            let _ = fs::write(path, json);
            result
        })
    }

    /// The `holdfast` program. The test command builds it before the first suite starts.
    pub fn node(&self) -> Result<PathBuf, String> {
        self.once("node", || {
            holdfast_lab::node_program::find_or_build(None).map_err(|error| error.to_string())
        })
    }

    /// Calls `suite` with the path of the `holdfast` binary, or reports that its build failed.
    pub(crate) fn with_node(&self, suite: impl FnOnce(&Path) -> SuiteOutcome) -> SuiteOutcome {
        match self.node() {
            Ok(program) => suite(&program),
            Err(error) => SuiteOutcome::single("build of holdfast", Err(error)),
        }
    }
}
