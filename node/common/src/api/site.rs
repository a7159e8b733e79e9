//! What `holdfast sites` shows.

use serde::{Deserialize, Serialize};

/// A line of our own to another site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteInfo {
    /// Of the `[[site]]`.
    pub name: String,
    /// `up`, `dialling`, `down`, or `called`: the far end has a line to us, and that does.
    pub state: String,
    /// The far end's address that is dialled, or was last.
    pub endpoint: String,
    /// Our address on the line; empty without one.
    pub address: String,
    /// The far end's.
    pub far_address: String,
    /// The prefix that the far end has delegated to us.
    pub prefix: String,
    /// Since it is up.
    pub age_seconds: u64,
    /// Our ids, as in `holdfast session`; 0 while there is no session.
    pub tunnel_id: u16,
    /// See `tunnel_id`.
    pub session_id: u16,
    /// Why the line was last lost, or did not come up.
    pub last_end: String,
}
