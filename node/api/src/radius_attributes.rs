//! The counts of ignored and rejected RADIUS attributes in `holdfast status`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A RADIUS attribute that had no effect or caused a rejection since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AttributeCount {
    /// Attribute name, in the form that `[aaa] ignore_attributes` accepts.
    pub attribute: String,
    /// True if the attribute caused the login or CoA-Request to be rejected; false if it was ignored.
    pub rejected: bool,
    /// Number of occurrences since the process started.
    pub count: u64,
    /// Reason for the most recent occurrence.
    pub reason: String,
}
