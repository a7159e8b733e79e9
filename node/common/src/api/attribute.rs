//! What `holdfast status` shows of RADIUS attributes.

use serde::{Deserialize, Serialize};

/// An attribute that had no effect or caused a rejection since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AttributeCount {
    /// Its name, as `[aaa] ignore_attributes` takes it.
    pub attribute: String,
    /// Whether it rejected the login or the CoA-Request; otherwise it was ignored.
    pub rejected: bool,
    /// How often.
    pub count: u64,
    /// Why, the last time.
    pub reason: String,
}
