//! Sends a CoA or Disconnect request to the sessions' owners, and resends it until it has taken effect.

use std::time::Duration;

use holdfast_aaa::coa::{ErrorCause, NakReason, Request};
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::{quotas, session_commands};
use holdfast_io::clock;
use holdfast_lns::applied_coa_requests::REPLAY_HISTORY_MAX;
use holdfast_lns::rows::quota;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_members::remote_session_commands::{RemoteCommandOutcome, RemoteSessionCommand};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use tokio::time::{Instant, sleep};

use super::{MatchedSession, POLL_INTERVAL, RequestError};

/// How often the request is resent to the session's owner.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

/// Sends the request to the owners of these sessions, and waits until the table shows all changes.
pub(super) async fn send_to_owners_and_wait(
    shared: &NodeHandles,
    request: &mut Request,
    found: &[MatchedSession],
    change: &SessionSettingsChange,
    until: Instant,
) -> Result<(), RequestError> {
    let end = request.is_disconnect();
    let mut waiting = Vec::new();
    for (ids, row) in found {
        let command = RemoteSessionCommand::new(*ids, row, change.clone(), end);
        waiting.push((*ids, row, command));
    }
    let mut next = Instant::now();
    loop {
        let mut still = Vec::new();
        for (ids, row, command) in waiting {
            match session_commands::outcome(&shared.engine, &command) {
                Some(RemoteCommandOutcome::Done) => log(ids, row, end),
                Some(RemoteCommandOutcome::Gone)
                    if has_expired(shared, row, change) || is_used_up(shared, ids, row, change) =>
                {
                    log(ids, row, end)
                }
                Some(RemoteCommandOutcome::Gone) => {
                    let why = "the session ended before the change was applied";
                    return Err(NakReason::new(ErrorCause::SessionContextNotFound, why).into());
                }
                Some(RemoteCommandOutcome::Outdated) => {
                    shared.metrics.count(Counter::CoaReplayed);
                    let why = format!(
                        "the request is older than the last {REPLAY_HISTORY_MAX} requests applied to the \
                         session: it was replayed, or too many were sent at once"
                    );
                    return Err(NakReason::new(ErrorCause::ResourcesUnavailable, why).into());
                }
                None => still.push((ids, row, command)),
            }
        }
        waiting = still;
        if waiting.is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        if now >= until {
            let why = "the node that owns the session has not applied it yet";
            return Err(RequestError::Unknown(why));
        }
        if now >= next {
            next = now + RESEND_INTERVAL;
            request.mark_sent_to_owner();
            waiting.iter().for_each(|(_, _, command)| session_commands::send(&shared.engine, command));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the change sets a Session-Timeout or expiry date that has passed, and so ends the session at once.
fn has_expired(shared: &NodeHandles, row: &SessionRow, change: &SessionSettingsChange) -> bool {
    let lasted = row.ppp.as_ref().map(|ppp| ppp.lasted(shared.engine.now().elapsed_ms));
    let timeout = change.grant.session_timeout_s.filter(|seconds| *seconds > 0);
    timeout.is_some_and(|seconds| lasted >= Some(Duration::from_secs(seconds.into())))
        || change.grant.expires_unix_s.is_some_and(|date| date <= clock::unix().as_secs())
}

/// Whether the change sets a quota that the session has already used up.
fn is_used_up(
    shared: &NodeHandles,
    ids: SessionIds,
    row: &SessionRow,
    change: &SessionSettingsChange,
) -> bool {
    let limits = change.quota.and_then(|limits| limits.applied(None));
    limits.is_some_and(|limits| quota::used_up(&limits, quotas::usage(&shared.engine, ids, row)).is_some())
}

fn log((tunnel, session): SessionIds, row: &SessionRow, end: bool) {
    let user = EscapedText(row.user().unwrap_or_default());
    let (what, request) = match end {
        true => ("ended", "Disconnect-Request"),
        false => ("changed", "CoA-Request"),
    };
    tracing::info!(%tunnel, %session, %user, "session {what} by a RADIUS {request}");
}
