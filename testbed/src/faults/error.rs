//! Result and error types of the fault scenarios.

use holdfast_api::ClientError;
use holdfast_lab::{daemon, load_generator};

/// The result of a scenario that did not fail.
#[derive(Debug)]
pub(crate) enum ScenarioOutcome {
    /// The scenario passed, with a one-sentence summary.
    Held(String),
    /// The scenario cannot run on this host.
    Skipped(&'static str),
}

/// The failure of a scenario.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The node behaved incorrectly.
    #[error("{0}")]
    Violation(String),
    #[error(transparent)]
    Lab(#[from] holdfast_host::Error),
    #[error(transparent)]
    Daemon(#[from] daemon::Error),
    #[error(transparent)]
    Simulator(#[from] load_generator::Error),
    #[error(transparent)]
    Api(#[from] ClientError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Returns a violation unless `holds` is true.
pub(crate) fn ensure(holds: bool, violation: impl FnOnce() -> String) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::Violation(violation())) }
}

/// Returns a violation unless `text` contains every string in `wanted`.
pub(crate) fn ensure_contains(text: &str, wanted: &[&str]) -> Result<(), Error> {
    let missing: Vec<_> = wanted.iter().filter(|part| !text.contains(**part)).collect();
    ensure(missing.is_empty(), || format!("the output lacks {missing:?}:\n{text}"))
}
