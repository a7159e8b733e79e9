//! The site-to-site tunnel report of `holdfast sites`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of a site-to-site tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SiteInfo {
    /// Name of the `[[site]]` in the configuration.
    pub name: String,
    /// `up`, `dialling`, `down`, or `called` if the remote site has opened a tunnel to this side, which is used
    /// instead.
    pub state: String,
    /// Address and port of the remote site that is being dialled, or was dialled last; empty if there is none.
    pub endpoint: String,
    /// Local IP address on the link; empty if there is none.
    pub address: String,
    /// IP address of the remote site on the link; empty if there is none.
    pub far_address: String,
    /// IPv6 prefix that the remote site has delegated to this side; empty if there is none.
    pub prefix: String,
    /// Time since the link came up, in seconds; 0 while it is not up.
    pub age_seconds: u64,
    /// Local tunnel ID, as used by `holdfast session`; 0 while there is no session.
    pub tunnel_id: u16,
    /// Local session ID, as used by `holdfast session`; 0 while there is no session.
    pub session_id: u16,
    /// Why the link last went down or failed to come up; empty if neither has happened.
    pub last_end: String,
}
