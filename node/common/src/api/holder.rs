//! The report for `holdfast why ADDRESS --at TIME`.

use serde::{Deserialize, Serialize};

/// Which subscriber had an address at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HolderReport {
    /// The node's clock, in seconds since 1970.
    pub now_unix_s: u64,
    pub at_unix_s: u64,
    /// There are several if sessions shared a route, or if one replaced another in that second.
    pub holders: Vec<Tenure>,
    /// The last session with the address that ended before the time, and the first one that began after it.
    pub before: Option<Tenure>,
    pub after: Option<Tenure>,
    /// When the oldest call in this node's history ended.
    pub since_unix_s: Option<u64>,
}

/// A session that had the address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tenure {
    pub user: String,
    pub site: String,
    pub calling_number: String,
    pub circuit_id: String,
    pub remote_id: String,
    pub lac: String,
    pub acct_session_id: String,
    /// The session's address, prefix or routed network that contains the address.
    pub network: String,
    pub from_unix_s: u64,
    /// `None` while the session is online.
    pub until_unix_s: Option<u64>,
}
