//! The lab's error type.

use holdfast_host::{Error, Result};

use crate::{daemon, load_generator};

/// Fails with `what` unless `holds`.
pub fn expect_that(holds: bool, what: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::Unmet(what())) }
}

impl From<daemon::Error> for Error {
    fn from(error: daemon::Error) -> Self {
        Self::unmet(error)
    }
}

impl From<load_generator::Error> for Error {
    fn from(error: load_generator::Error) -> Self {
        Self::unmet(error)
    }
}
