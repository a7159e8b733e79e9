//! What can go wrong in the lab.

use holdfast_host::{Error, Result};

/// Fails with `what` unless `holds`.
pub fn expect_that(holds: bool, what: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::Unmet(what())) }
}
