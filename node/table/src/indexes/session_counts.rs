//! Counts the sessions by tunnel and state as they change, so that `status` and the metrics need not read every row.

use dashmap::DashMap;
use holdfast_cluster::records::{SessionRow, SessionState};
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use holdfast_lns::rows::terminating;
use holdfast_protocol::TunnelId;

/// Session counts by tunnel and state. Only the sessions that are listed to operators are included.
#[derive(Debug, Default)]
pub struct SessionCounts(DashMap<(TunnelId, &'static str), u64, BuildTrustedKeyHasher>);

impl SessionCounts {
    /// Updates the counts for a session that was added, changed or removed.
    pub(crate) fn replace(&self, tunnel: TunnelId, before: Option<&SessionRow>, after: Option<&SessionRow>) {
        let key = |row| SessionKind::of(row).is_listed().then(|| (tunnel, state(row)));
        let (before, after) = (before.and_then(key), after.and_then(key));
        if before == after {
            return;
        }
        if let Some(key) = before {
            self.0.remove_if_mut(&key, |_, count| {
                *count -= 1;
                *count == 0
            });
        }
        if let Some(key) = after {
            *self.0.entry(key).or_default() += 1;
        }
    }

    /// Whether a tunnel has a session that carries traffic.
    pub fn has_online(&self, tunnel: TunnelId) -> bool {
        ["open", "forwarded"].iter().any(|state| self.0.contains_key(&(tunnel, *state)))
    }

    /// Returns the non-zero session counts by tunnel and [`state`].
    pub fn counts(&self) -> Vec<((TunnelId, &'static str), u64)> {
        self.0.iter().map(|entry| (*entry.key(), *entry.value())).collect()
    }
}

/// The state of a session in one word.
pub fn state(row: &SessionRow) -> &'static str {
    if row.state() == SessionState::WaitConnect {
        return "wait_connect";
    }
    match SessionKind::of(row) {
        SessionKind::Switched(SwitchedCallLeg::Inbound(_)) => "forwarded",
        SessionKind::Terminated | SessionKind::Site(_) | SessionKind::Ethernet if row.is_open() => "open",
        _ if terminating::terminate_cause(row).is_some() => "disconnecting",
        SessionKind::Terminated
        | SessionKind::Site(_)
        | SessionKind::Ethernet
        | SessionKind::Switched(SwitchedCallLeg::Outbound(_)) => "negotiating",
    }
}
