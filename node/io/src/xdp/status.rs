//! The state of the fast path, as `holdfast status` and the log show it.

use std::fmt;

/// Which NICs the fast path uses, and why it does not use others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FastPathStatus {
    /// The NICs through which packets leave. Empty if the fast path is off.
    pub nics: Vec<String>,
    /// The NICs that need the XDP program but do not have it yet, because attaching it resets their links.
    pub pending: Vec<String>,
    /// Why the fast path is off, or does not use all NICs.
    pub why: Option<String>,
}

impl FastPathStatus {
    pub(super) fn off(why: String) -> Self {
        Self { why: Some(why), ..Self::default() }
    }

    /// Appends `note`, which explains what the pending NICs are waiting for.
    pub(super) fn explained(mut self, note: &str) -> Self {
        if !self.pending.is_empty() && !note.is_empty() {
            self.why = self.why.map(|why| format!("{why}; {note}"));
        }
        self
    }
}

impl fmt::Display for FastPathStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nics = self.nics.join(", ");
        match (self.nics.is_empty(), self.why.as_deref()) {
            (true, why) => write!(f, "off: {}", why.unwrap_or("no interface has been tested yet")),
            (false, None) => write!(f, "active on {nics}"),
            (false, Some(why)) => write!(f, "active on {nics}, but not on all interfaces: {why}"),
        }
    }
}
