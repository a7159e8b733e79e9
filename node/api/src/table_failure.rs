//! The report on a session table that has failed, and its remedy.

use holdfast_cluster::ReplicaError;
use holdfast_cluster::panics::Panic;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a node's session table has stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TableFailure {
    /// What has happened, for people.
    pub cause: String,
    /// True for an internal error (a panic), and false for other errors, such as those of the disk.
    pub panic: bool,
    /// Index of the log entry that caused the panic; null if no entry was being processed.
    pub log_index: Option<u64>,
    /// Kind of the command that caused the panic, such as `ChangeTunnel`; null if there is none.
    pub command: Option<String>,
    /// Local ID of the tunnel concerned; null if there is none.
    pub tunnel_id: Option<u16>,
}

impl TableFailure {
    /// Returns the recovery instructions for the operator.
    pub fn remedy(&self) -> String {
        if !self.panic {
            return "Fix the cause and restart the node".into();
        }
        let before = self.log_index.map(|index| format!(" --before {index}"));
        let tunnel = self.tunnel_id.map(|tunnel| format!(" --drop-tunnel {tunnel}"));
        let options: String = before.into_iter().chain(tunnel).collect();
        let restart =
            "Report this bug, and restart with a Holdfast release that does not have it, one node at a time";
        match options.is_empty() {
            true => restart.into(),
            false => format!(
                "{restart}. If there is no such release and every node has failed in the same way, stop one \
                 node and run \"holdfast cluster recover{options} --config FILE\" there"
            ),
        }
    }
}

impl From<Panic> for TableFailure {
    fn from(panic: Panic) -> Self {
        Self {
            cause: panic.to_string(),
            panic: true,
            log_index: panic.position.index,
            command: panic.position.command.map(str::to_owned),
            tunnel_id: panic.position.tunnel.map(|tunnel| tunnel.get()),
        }
    }
}

impl From<&ReplicaError> for TableFailure {
    fn from(error: &ReplicaError) -> Self {
        Self { cause: error.to_string(), ..Self::default() }
    }
}
