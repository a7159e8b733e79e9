//! Options that a request carries beside its own fields. A node of an earlier release ignores them.

use serde::{Deserialize, Serialize};

/// The options of a request. The defaults are not sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestOptions {
    /// Shuts a node down even if that loses its sessions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}
