//! Compares the quotas with the traffic counters of the whole cluster.
//!
//! Every node checks every quota. The owner has the session enforce it, and a node that forwards for a session near
//! its limit reports its counters early, so that the overshoot does not grow with the reporting interval.

use std::time::Duration;

use holdfast_cluster::limits::MEMBERS_MAX;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::quota::{self, Usage};
use holdfast_members::traffic::TrafficTotals;
use holdfast_protocol::SessionIds;
use holdfast_table::messages::SessionCommand;

use super::ControlPlaneState;

/// The shortest pause between two checks.
pub const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause is at least this time multiplied by the number of quotas, which bounds the CPU load.
const PAUSE_PER_QUOTA: Duration = Duration::from_micros(10);

/// What the caller of [`check`] must do.
#[derive(Debug)]
pub struct QuotaCheck {
    /// The accounting IDs of the sessions whose counters the other members need now.
    pub to_report: Vec<String>,
    /// The time until the next check.
    pub pause: Duration,
}

/// Checks all quotas once. A command that has no effect, for example without a quorum, is repeated by the next check.
pub fn check(shared: &ControlPlaneState) -> QuotaCheck {
    let sessions = shared.directory.quotas().sessions();
    QuotaCheck {
        pause: PAUSE_MIN.max(PAUSE_PER_QUOTA * sessions.len() as u32),
        to_report: Vec::from_iter(sessions.into_iter().filter_map(|ids| check_session(shared, ids))),
    }
}

/// The traffic of a session on this node, plus what the other members have reported.
pub fn usage(shared: &ControlPlaneState, ids: SessionIds, row: &SessionRow) -> Usage {
    let id = &row.acct_session_id;
    let here = shared.directory.counted(ids, id).map(|totals| (&totals).into()).unwrap_or_default();
    bytes(shared.counters.get().map_or(here, |counters| counters.preview(id, here)[1]))
}

/// Returns the session's accounting ID if its counters must be reported.
fn check_session(shared: &ControlPlaneState, ids: SessionIds) -> Option<String> {
    let limits = shared.directory.quotas().get(ids).filter(|it| !quota::is_throttled(it))?;
    let (counters, session) = (shared.counters.get()?, shared.directory.session(ids.0, ids.1)?);
    let (id, here) = (&session.row.acct_session_id, (&session.shared.totals()).into());
    let [recorded, current] = counters.preview(id, here).map(bytes);
    if quota::used_up(&limits, current).is_some() && shared.table.published().owns(ids.0) {
        shared.command_session(ids, SessionCommand::EnforceQuota);
    }
    // Assume that every member has as much unreported traffic as this one. That is no underestimate for the member
    // with the most, so at least that member reports once the limit is reached.
    let extrapolate = |recorded: u64, current: u64| {
        recorded.saturating_add(current.saturating_sub(recorded).saturating_mul(MEMBERS_MAX as u64))
    };
    let possible =
        Usage { up: extrapolate(recorded.up, current.up), down: extrapolate(recorded.down, current.down) };
    (current != recorded && quota::used_up(&limits, possible).is_some()).then(|| {
        counters.count(id, here);
        id.clone()
    })
}

fn bytes(totals: TrafficTotals) -> Usage {
    Usage { up: totals.rx_octets, down: totals.tx_octets }
}
