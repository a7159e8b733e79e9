//! Reports about subscribers who are flooded, and about blackholes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ShowsSubscribers;

/// An address or a prefix whose downloads are dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BlackholeInfo {
    /// Such as `100.64.0.7/32`.
    pub network: String,
    /// When it ends.
    pub until_unix_s: u64,
    /// The subscriber who has it, or empty if nobody has.
    pub user: String,
}

/// Downloads that are several times a session's rate limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Flood {
    /// What arrives, estimated from the number of packets and from a sample of their sizes.
    pub bits_per_second: u64,
    /// What arrives.
    pub packets_per_second: u64,
    /// The main kinds of traffic in a sample, such as `UDP from port 53 (80 %)`.
    pub traffic: Vec<String>,
    /// The destination of most sampled packets, or empty if there is no sample yet.
    pub target: String,
}

impl ShowsSubscribers for BlackholeInfo {
    fn subscriber_names(&self) -> Vec<&str> {
        vec![&self.user]
    }
}
