//! What can go wrong in the lab.

pub use holdfast_host::{Error as LabError, Result};

/// Fails with `what` unless `holds`.
pub fn expect_that(holds: bool, what: impl FnOnce() -> String) -> Result<()> {
    if holds {
        Ok(())
    } else {
        Err(LabError::Unmet(what()))
    }
}
