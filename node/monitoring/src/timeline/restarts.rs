//! The events of a node's start and stop. No I/O.

use holdfast_api::EventKind::{Restart, Upgrade};
use holdfast_api::TimelineEvent;
use holdfast_cluster::limits::COMMAND_VERSION;
use serde::{Deserialize, Serialize};

/// Why a node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    NotReady,
    KeepingSessions,
    Disconnecting,
    Failure,
}

/// What a process leaves for its successor. It outlasts the event of its start, which may have expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessRecord {
    pub release: String,
    pub has_stopped_cleanly: bool,
}

impl StopCause {
    pub(super) fn event(self) -> TimelineEvent {
        match self {
            Self::NotReady => Restart.event("stopped", "the node stopped before it was ready"),
            Self::KeepingSessions => Restart.event("stopped", "the node stopped, and the sessions were kept"),
            Self::Disconnecting => Restart.event("stopped", "the node disconnected its sessions and stopped"),
            Self::Failure => {
                Restart.event("failed", "the node stopped because of a failure; its log has the cause")
            }
        }
    }
}

impl ProcessRecord {
    pub(super) fn running() -> Self {
        Self {
            release: format!("{} (table version {COMMAND_VERSION})", env!("CARGO_PKG_VERSION")),
            has_stopped_cleanly: false,
        }
    }

    /// Returns the events of this process's start.
    pub(crate) fn start_events(&self, previous: Option<&Self>, is_upgrade: bool) -> Vec<TimelineEvent> {
        let release = &self.release;
        let start = match previous.map(|it| it.has_stopped_cleanly) {
            None => Restart.event("started", format!("the node started with Holdfast {release}")),
            Some(true) => Restart.event("restarted", "the node restarted after a clean stop"),
            Some(false) => Restart.event(
                "restarted_after_crash",
                "the node restarted after a crash, a kill or a power failure",
            ),
        };
        let upgrade = match previous {
            Some(old) if old.release != *release => Some(Upgrade.event(
                "version_changed",
                format!("the node changed from Holdfast {} to {release}", old.release),
            )),
            // A release without a timeline has written the table.
            None if is_upgrade => Some(Upgrade.event(
                "not_finalized",
                format!("the node runs Holdfast {release}, and the upgrade is not finalized yet"),
            )),
            _ => None,
        };
        [start].into_iter().chain(upgrade).collect()
    }
}
