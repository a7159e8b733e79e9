//! The lab's error type.

use holdfast_host::{Error, Result};

/// Fails with `what` unless `holds`.
pub fn expect_that(holds: bool, what: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::Unmet(what())) }
}
