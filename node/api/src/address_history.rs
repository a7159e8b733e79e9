//! The report of `holdfast why ADDRESS --at TIME`, which shows the subscribers that held an IP address at a
//! given time.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The subscribers that held an IP address at a given time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct HolderReport {
    /// Current time on the responding node, in Unix seconds.
    pub now_unix_s: u64,
    /// The queried time, in Unix seconds.
    pub at_unix_s: u64,
    /// Sessions that held the address at the queried time; at most 100. There are several if sessions shared a route,
    /// or if one replaced another in that second.
    pub holders: Vec<Tenure>,
    /// Last session with the address that ended before the queried time; null if none is known.
    pub before: Option<Tenure>,
    /// First session with the address that began after the queried time; null if none is known.
    pub after: Option<Tenure>,
    /// End time of the oldest call in this node's history, in Unix seconds; null if the history is empty.
    pub since_unix_s: Option<u64>,
}

/// A session that held the queried IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Tenure {
    /// User name of the subscriber.
    pub user: String,
    /// Name of the `[[site]]` that the session was dialled for; empty for a subscriber.
    pub site: String,
    /// Calling Number AVP; empty if the LAC sent none.
    pub calling_number: String,
    /// Agent Circuit ID of the access line (RFC 5515); empty if the LAC sent none.
    pub circuit_id: String,
    /// Agent Remote ID of the access line (RFC 5515); empty if the LAC sent none.
    pub remote_id: String,
    /// Host name of the LAC.
    pub lac: String,
    /// RADIUS Acct-Session-Id of the session.
    pub acct_session_id: String,
    /// The session's address, prefix or routed network that contains the queried address, in CIDR notation.
    pub network: String,
    /// Time at which the session came online, in Unix seconds.
    pub from_unix_s: u64,
    /// Time at which the session ended, in Unix seconds; null while it is online.
    pub until_unix_s: Option<u64>,
    /// Name of the session's VRF; empty for the default VRF.
    pub vrf: String,
    /// Set if the user name is only a claim.
    pub unverified: Option<super::UnverifiedLogin>,
}
