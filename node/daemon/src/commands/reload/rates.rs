//! Gives the online sessions of the whole cluster the rates that their policies have on this node.

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::policy::new_rates::{self, RateUpdate};
use holdfast_api::{ApiError, AppliedRates};
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::session_commands;
use holdfast_lns::rows::quota;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_members::remote_session_commands::RemoteSessionCommand;
use holdfast_protocol::SessionIds;
use tokio::time::{Instant, sleep};

/// One request works for this long, which is well within a client's timeout.
const REQUEST_TIME: Duration = Duration::from_secs(10);
/// The changes in flight. More would delay logins.
const BATCH_SESSIONS: usize = 128;
/// After this time, a batch's unchanged sessions are left for the next request.
const BATCH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Changes as many sessions as the time of one request allows.
pub async fn apply_rates(backend: &crate::NodeBackend) -> Result<AppliedRates, ApiError> {
    let shared = &backend.shared;
    let (node, until) = (shared.clone(), Instant::now() + REQUEST_TIME);
    let (due, skipped) = holdfast_io::tasks::blocking(move || scan(&node)).await;
    for batch in due.chunks(BATCH_SESSIONS).take_while(|_| Instant::now() < until) {
        let (mut waiting, timeout) = (batch.to_vec(), Instant::now() + BATCH_TIMEOUT);
        batch
            .iter()
            .filter_map(|ids| command(shared, *ids))
            .for_each(|it| session_commands::send(&shared.engine, &it));
        while !waiting.is_empty() && Instant::now() < timeout {
            sleep(POLL_INTERVAL).await;
            waiting.retain(|ids| command(shared, *ids).is_some());
        }
    }
    // A change may have arrived after the time of its batch.
    let (node, all) = (shared.clone(), due.len() as u64);
    let is_due = move |ids: &SessionIds| matches!(update(&node, *ids), Some(RateUpdate::Due(_)));
    let remaining = holdfast_io::tasks::blocking(move || due.into_iter().filter(is_due).count() as u64).await;
    Ok(AppliedRates { changed: all - remaining, remaining, skipped })
}

/// Returns the sessions that are due, and the number of those that must be skipped.
fn scan(shared: &NodeHandles) -> (Vec<SessionIds>, u64) {
    let (mut due, mut skipped) = (Vec::new(), 0);
    for ids in shared.directory.all_sessions() {
        match update(shared, ids) {
            Some(RateUpdate::Due(_)) => due.push(ids),
            Some(RateUpdate::UnknownSource) => skipped += 1,
            Some(RateUpdate::Current) | None => {}
        }
    }
    // The changes of one tunnel share their commits.
    due.sort_unstable();
    (due, skipped)
}

fn update(shared: &NodeHandles, ids: SessionIds) -> Option<RateUpdate> {
    let session = shared.directory.session(ids.0, ids.1).filter(|it| it.row.is_open())?;
    matches!(SessionKind::of(&session.row), SessionKind::Terminated | SessionKind::Site(_)).then_some(())?;
    let row = quota::unthrottled(Arc::unwrap_or_clone(session.row));
    Some(new_rates::of_session(&shared.engine.subscribers.policies.load(), &row))
}

fn command(shared: &NodeHandles, ids: SessionIds) -> Option<RemoteSessionCommand> {
    let row = shared.directory.session(ids.0, ids.1)?.row;
    let RateUpdate::Due(change) = update(shared, ids)? else { return None };
    Some(RemoteSessionCommand::new(ids, &row, *change, false))
}
